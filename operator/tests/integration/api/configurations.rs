//! Which sidecars receive a Configuration, and in which form.

use operator::core::api_kind::ApiKind;
use proto::operator::v1 as pb;
use serde_json::{Value, json};
use testkit::api_server::Fault;
use tokio::time::timeout;
use tonic::Code;

use super::{DEADLINE, dapr_pod, key};
use crate::support::Rig;

fn configuration(name: &str, version: u32) -> String {
    json!({
        "metadata": { "name": name, "namespace": "fuse", "resourceVersion": version.to_string() },
        "spec": { "tracing": { "samplingRate": version.to_string() } },
    })
    .to_string()
}

/// Sidecars of 1.16 cannot read headers, so they get the Configuration without them.
#[tokio::test]
async fn a_missing_secret_of_headers_concerns_only_sidecars_that_get_headers() {
    let rig = Rig::synced().await;
    let header = json!({ "name": "authorization", "secretKeyRef": { "name": "gone", "key": "k" } });
    let tracing = json!({ "samplingRate": "1", "otel": { "headers": [header], "timeout": "10s" } });
    let metadata = json!({ "name": "traced", "namespace": "fuse", "resourceVersion": "1" });
    rig.apply(ApiKind::Configuration, &json!({ "metadata": metadata, "spec": { "tracing": tracing } }).to_string());
    rig.secret("gone", None);
    rig.pod("app-0", "app", "traced");
    let mut sidecar = rig.sidecar("app");
    let request = |pod_name: &str| pb::GetConfigurationRequest {
        name: "traced".into(),
        namespace: "fuse".into(),
        pod_name: pod_name.into(),
    };

    // The version of this pod is unknown, so it counts as 1.16.
    let reply = sidecar.get_configuration(request("app-0")).await.unwrap().into_inner();
    let object: Value = serde_json::from_slice(&reply.configuration).unwrap();
    let otel = &object["spec"]["tracing"]["otel"];
    assert_eq!((otel.get("headers"), otel.get("timeout"), otel.is_object()), (None, None, true));

    // Sidecars of 1.18 do not name their pod.
    let refusal = sidecar.get_configuration(request("")).await.unwrap_err();
    let expected = "error processing configuration secrets: failed to get secret gone for header authorization: \
                    Secret \"gone\" not found";
    assert_eq!((refusal.code(), refusal.message()), (Code::Unknown, expected));
}

#[tokio::test]
async fn a_change_of_the_assigned_configuration_arrives_and_of_another_does_not() {
    let rig = Rig::synced().await;
    let mut sidecar = rig.sidecar("app");
    let mut stream = stream!(sidecar, configuration_update, ConfigurationUpdateRequest);
    rig.until_streams(ApiKind::Configuration, 1).await;
    rig.apply(ApiKind::Configuration, &configuration("own", 1));
    rig.apply(ApiKind::Configuration, &configuration("theirs", 1));
    rig.store.apply_pod(&key("pod"), dapr_pod("own"));
    rig.apply(ApiKind::Configuration, &configuration("theirs", 2));
    rig.apply(ApiKind::Configuration, &configuration("own", 2));
    for version in ["1", "2"] {
        let event = timeout(DEADLINE, stream.message()).await.expect("it comes").unwrap().unwrap();
        let object: Value = serde_json::from_slice(&event.configuration).unwrap();
        assert_eq!(object["metadata"]["name"], "own");
        assert_eq!(object["spec"]["tracing"]["samplingRate"], version);
    }
}

#[tokio::test]
async fn a_sidecar_whose_pods_name_no_configuration_gets_none() {
    let rig = Rig::synced().await;
    let mut sidecar = rig.sidecar("app");
    let mut stream = stream!(sidecar, configuration_update, ConfigurationUpdateRequest);
    rig.until_streams(ApiKind::Configuration, 1).await;
    rig.apply(ApiKind::Configuration, &configuration("theirs", 1));
    rig.apply(ApiKind::Configuration, &configuration("theirs", 2));
    rig.stop.cancel();
    let end = timeout(DEADLINE, stream.message()).await.expect("it ends");
    assert_eq!(end.unwrap_err().code(), Code::Unavailable);
}

#[tokio::test]
async fn only_for_an_app_that_the_watch_does_not_know_pods_are_read_from_the_api_server() {
    let rig = Rig::synced().await;
    rig.apply(ApiKind::Configuration, &configuration("own", 1));
    rig.unwatched_pod("app-0", "1.19.0", "10.0.0.1");
    rig.pod("watched-0", "watched", "own");
    let ask = async |app: &str, name: &str| {
        let request =
            pb::GetConfigurationRequest { name: name.into(), namespace: "fuse".into(), pod_name: String::new() };
        rig.sidecar(app).get_configuration(request).await.map(drop).map_err(|status| status.code())
    };
    let answers = tokio::join!(ask("app", "own"), ask("app", "theirs"), ask("none", "own"), ask("watched", "theirs"));
    let denied = Err(Code::PermissionDenied);
    assert_eq!(answers, (Ok(()), denied, denied, denied));
    let lists = |app: &str| {
        let selector = format!("labelSelector=dapr.io%2Fapp-id%3D{app}");
        rig.api_server.asked().iter().any(|asked| asked.query.split('&').any(|part| part == selector))
    };
    assert!(lists("app") && !lists("watched"), "{:?}", rig.api_server.asked());
}

#[tokio::test]
async fn the_stream_of_an_app_that_the_watch_does_not_know_follows_its_pods() {
    let rig = Rig::synced().await;
    rig.unwatched_pod("app-0", "1.19.0", "10.0.0.1");
    let mut stream = stream!(rig.sidecar("app"), configuration_update, ConfigurationUpdateRequest);
    rig.apply(ApiKind::Configuration, &configuration("theirs", 1));
    rig.apply(ApiKind::Configuration, &configuration("own", 2));
    let event = timeout(DEADLINE, stream.message()).await.expect("it comes").unwrap().unwrap();
    assert_eq!(serde_json::from_slice::<Value>(&event.configuration).unwrap()["metadata"]["name"], "own");
}

/// The only pod of the app has a hand-written sidecar, which names the Configuration `own` in a flag.
async fn with_hand_written_sidecar() -> Rig {
    let rig = Rig::synced().await;
    let annotations = json!({ "dapr.io/enabled": "true", "dapr.io/app-id": "app" });
    let containers = json!([{ "name": "daprd", "args": ["--config=own"] }]);
    rig.api_server.put(
        "pods",
        "fuse",
        "pod",
        &json!({ "metadata": { "annotations": annotations }, "spec": { "containers": containers } }),
    );
    let mut watched = dapr_pod("").unwrap();
    watched.is_injected = false;
    rig.store.apply_pod(&key("pod"), Some(watched));
    rig
}

/// A sidecar exits after `PermissionDenied`.
#[tokio::test]
async fn a_sidecar_that_was_not_injected_may_ask_again_while_pods_cannot_be_read() {
    let rig = with_hand_written_sidecar().await;
    rig.apply(ApiKind::Configuration, &configuration("own", 2));
    let mut sidecar = rig.sidecar("app");
    let request = pb::GetConfigurationRequest { name: "own".into(), namespace: "fuse".into(), pod_name: String::new() };
    rig.api_server.fail(|_| Some(Fault::Status(500)));
    assert_eq!(sidecar.get_configuration(request.clone()).await.unwrap_err().code(), Code::Unavailable);
    rig.api_server.heal();
    sidecar.get_configuration(request).await.unwrap();
}

/// Its request for the Configuration went to another replica.
#[tokio::test]
async fn the_stream_of_a_sidecar_that_was_not_injected_follows_its_flag() {
    let rig = with_hand_written_sidecar().await;
    let mut stream = stream!(rig.sidecar("app"), configuration_update, ConfigurationUpdateRequest);
    rig.apply(ApiKind::Configuration, &configuration("own", 2));
    timeout(DEADLINE, stream.message()).await.expect("it comes").unwrap().unwrap();
}
