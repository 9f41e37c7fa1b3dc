//! Pods whose patch is much larger than their review.

use std::collections::BTreeMap;

use axum::body::to_bytes;
use axum::response::Response;
use injector::core::allowed_users::AllowedUsers;
use injector::core::annotations::ALL;
use injector::core::components::ComponentResource;
use injector::core::{ClusterState, Denial, Outcome, ReviewContext, review};
use serde_json::{Value, json};
use testkit::ca::TestCa;

use crate::support::{API_SERVER, anchors, answered, chart_env, config, context, dapr_pod, owners, post, webhook};

fn request(annotations: &Value, containers: usize) -> String {
    let container = json!({"name": "a", "env": [{}], "volumeMounts": [{}]});
    let spec = json!({"containers": vec![container; containers], "volumes": [{"name": "A=b"}]});
    let mut pod = dapr_pod(annotations, &spec);
    pod["metadata"]["ownerReferences"] = owners();
    let user = json!({"groups": ["system:masters"]});
    json!({"request": {"kind": {"kind": "Pod"}, "namespace": "shop", "userInfo": user, "object": pod}}).to_string()
}

fn component(number: usize, container: &Value) -> ComponentResource {
    ComponentResource { name: format!("c{number}"), container: Some(container.to_string()), scopes: Vec::new() }
}

fn with_components() -> ClusterState {
    let mounts = |of| (0..20).map(|number| json!({"name": format!("{of}-{number}")})).collect::<Vec<_>>();
    let components = (0..10).map(|at| component(at, &json!({"image": at.to_string(), "volumeMounts": mounts(at)})));
    ClusterState { components: BTreeMap::from([("shop".to_owned(), components.collect())]), ..ClusterState::default() }
}

async fn response(answer: Response) -> Value {
    let body = to_bytes(answer.into_body(), usize::MAX).await.unwrap();
    serde_json::from_slice::<Value>(&body).unwrap()["response"].take()
}

/// A new annotation that the patch repeats or inflates must count in `size::check_patch`.
#[test]
fn no_annotation_makes_a_patch_larger_than_its_estimate() {
    let (config, users, cluster) =
        (config(&chart_env(), &[]).unwrap(), AllowedUsers::new(Vec::new()), with_components());
    let large = context(&config.installation, &users, &cluster);
    let size = |body: &str| review(body.as_bytes(), &large).answer.patch().map(|patch| json!(patch).to_string().len());
    let smallest = size(&request(&json!({}), 0)).unwrap();
    let own = json!({"dapr.io/pluggable-components": "a", "dapr.io/inject-pluggable-components": "true"});
    for annotation in ALL.iter().filter(|it| !["dapr.io/enabled", "dapr.io/app-id"].contains(&it.key)) {
        for (mut annotations, entry, containers) in
            [(json!({}), "A=b:\u{1},", 1), (json!({}), "\u{1}", 3), (own.clone(), "\u{1}", 3)]
        {
            annotations[annotation.key] = entry.repeat(3000).into();
            let body = request(&annotations, containers);
            let outcome = review(body.as_bytes(), &ReviewContext { may_be_large: false, ..large }).outcome;
            let Outcome::Denied(Denial::Busy { patch }) = outcome else { panic!("{}: {outcome:?}", annotation.key) };
            assert!(size(&body).unwrap() <= smallest + patch, "{} with {entry:?}", annotation.key);
        }
    }
}

#[test]
fn a_pod_whose_patch_no_cluster_could_store_is_refused_with_the_reason() {
    let config = config(&chart_env(), &[]).unwrap();
    let many: Vec<_> = (0..1001).map(|number| component(number, &json!({}))).collect();
    for (annotations, wanted) in [
        (json!({"dapr.io/unix-domain-socket-path": "/".repeat(5000)}), "of which 4194304 are allowed"),
        (json!({"dapr.io/inject-pluggable-components": "true"}), "more than 1000 containers in the Components"),
    ] {
        let pod = dapr_pod(&annotations, &json!({"containers": vec![json!({}); 1000]}));
        let outcome = answered(&config, &pod, &many).outcome;
        assert!(matches!(&outcome, Outcome::Denied(denial) if denial.to_string().contains(wanted)), "{outcome:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn many_pods_with_large_patches_get_their_sidecars_and_components_at_once() {
    let (webhook, registry) =
        webhook(&config(&chart_env(), &[]).unwrap(), anchors(&TestCa::new().root_pem()), with_components());
    let body = request(&json!({"dapr.io/inject-pluggable-components": "true"}), 100);
    let ask = async |_| response(post(&webhook, "/mutate", API_SERVER, body.clone()).await).await;
    for response in futures::future::join_all((0..20).map(ask)).await {
        let patch = crate::support::take_patch(&mut json!({"response": response})).unwrap().to_string();
        assert!(patch.contains(r#""name":"c9""#) && patch.contains("/daprd"));
    }
    let text = runtime::metrics::exposition(&registry).unwrap();
    for line in [r#"{outcome="injected",reason=""} 20"#, r#"reason="busy"} 0"#, r#"reason="unverified_owner"} 0"#] {
        assert!(text.contains(line), "{line}\n{text}");
    }
}

#[tokio::test(start_paused = true)]
async fn an_address_that_does_not_read_its_large_answers_gets_no_more_of_them() {
    let (webhook, _) =
        webhook(&config(&chart_env(), &[]).unwrap(), anchors(&TestCa::new().root_pem()), ClusterState::default());
    let body = request(&json!({"dapr.io/unix-domain-socket-path": "/".repeat(35_000)}), 100);
    let ask = |address| post(&webhook, "/mutate", address, body.clone());
    let unread = ask([10, 0, 7, 7]).await;
    let refused = response(ask([10, 0, 7, 7]).await).await;
    assert!(refused["status"]["message"].as_str().is_some_and(|text| text.ends_with("try again")));
    assert_eq!(response(ask(API_SERVER).await).await["allowed"], true);
    assert_eq!(response(unread).await["allowed"], true);
    assert_eq!(response(ask([10, 0, 7, 7]).await).await["allowed"], true);
}
