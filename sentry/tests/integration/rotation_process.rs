//! A complete root rotation with real sentry processes and a fake API server.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::time::Duration;

use parking_lot::Mutex;
use proto::sentry::v1::SignCertificateRequest;
use proto::sentry::v1::ca_client::CaClient;
use rustls_pki_types::UnixTime;
use serde_json::{Value, json};
use testkit::api_server::{Fault, Verb};
use tonic::transport::Channel;

mod old_root;
mod recorded;

use crate::support::api::{Api, CLUSTER_SENTRY, NAMESPACE, pod, token};
use crate::support::process::{STANDALONE_SENTRY, Sentry, Start};
use crate::support::{certificates, request};

/// Longer than the slowest step.
const PATIENCE: Duration = Duration::from_secs(90);

fn start(api: &Api) -> Start {
    api.sentry().flag("--root-rotation-settle=1s")
}

/// Length of the chain that a caller with these anchors gets, after it has verified the chain.
async fn chain_length(channel: Channel, request: SignCertificateRequest, anchors: &[u8]) -> usize {
    let answer = CaClient::new(channel).sign_certificate(request).await.unwrap().into_inner();
    let chain = certificates(&answer.workload_certificate).into_iter().map(Into::into).collect::<Vec<_>>();
    identity::TrustAnchors::parse(anchors.to_vec()).unwrap().verify(&chain, UnixTime::now()).unwrap();
    chain.len()
}

/// The same for a pod.
async fn signed_with(sentry: &Sentry, anchors: &[u8]) -> usize {
    let asked = SignCertificateRequest { token: token("app", "sa", "p"), ..request("my-app", "app") };
    chain_length(sentry.channel(anchors.to_vec(), CLUSTER_SENTRY), asked, anchors).await
}

/// The same in standalone mode.
async fn signed_standalone(sentry: &Sentry, anchors: &[u8]) -> usize {
    chain_length(sentry.channel(anchors.to_vec(), STANDALONE_SENTRY), request("app", "ns"), anchors).await
}

fn anchors(api: &Api) -> Vec<u8> {
    api.value("configmaps", "ca.crt").unwrap_or_default()
}

/// Creates or updates a pod whose sidecar has these anchors.
fn put_pod(api: &Api, name: &str, phase: &str, anchors: &[u8]) {
    api.world.objects.put("pods", "app", name, &pod_with(phase, anchors));
}

fn pod_with(phase: &str, anchors: &[u8]) -> Value {
    let mut pod = pod("sa", &json!({"dapr.io/app-id": "my-app"}));
    let text = String::from_utf8(anchors.to_vec()).unwrap();
    pod["spec"]["containers"] =
        json!([{"name": "c"}, {"name": "daprd", "env": [{"name": "DAPR_TRUST_ANCHORS", "value": text}]}]);
    pod["status"] = json!({"phase": phase});
    pod
}

async fn until(what: &str, done: impl Fn() -> bool) {
    testkit::wait_until(what, PATIENCE, || async { done().then_some(()) }).await;
}

fn reasons(api: &Api) -> Vec<String> {
    api.events().iter().map(|event| event["reason"].as_str().unwrap().to_owned()).collect()
}

#[tokio::test]
async fn a_root_is_replaced_on_command_without_a_failed_call() {
    let api = Api::start().await;
    let short = json!({"mtls": {"workloadCertTTL": "5s", "allowedClockSkew": "1s"}});
    api.configuration("daprsystem", NAMESPACE, &short);
    let (one, two) = tokio::join!(start(&api).ready(), start(&api).ready());
    let old = anchors(&api);
    put_pod(&api, "p", "Running", &old);
    put_pod(&api, "job", "Succeeded", &old);
    assert_eq!(signed_with(&one, &old).await, 2);
    let counted = || async { one.metric("dapr_sentry_root_rotation_old_anchor_pods").await.filter(|n| *n < 0.5) };
    testkit::wait_until("the metric is there", PATIENCE, counted).await;

    api.edit("secrets", |secret| secret["metadata"]["annotations"] = json!({"dapr.io/ca-rotation": "start"}));
    until("both anchors are published", || certificates(&anchors(&api)).len() == 2).await;
    let both = anchors(&api);
    until("the new issuer is stored", || certificates(&api.value("secrets", "issuer.crt").unwrap()).len() == 3).await;
    // A replica that is killed between a write and its Event cannot report it.
    until("there is an Event", || reasons(&api).iter().any(|reason| reason == "RootRotationSigning")).await;
    // A restarted replica continues in the same phase.
    drop(one);
    let one = start(&api).ready().await;
    for sentry in [&one, &two] {
        let signed = || async { (signed_with(sentry, &old).await == 4).then_some(()) };
        testkit::wait_until("the new issuer signs for a caller with the old anchor", PATIENCE, signed).await;
        assert_eq!(signed_with(sentry, &both).await, 4);
        let counted = || async {
            let left = sentry.metric("dapr_sentry_root_rotation_old_anchor_pods").await;
            (left == Some(1.0)).then_some(())
        };
        testkit::wait_until("the pod is counted, the ended one is not", PATIENCE, counted).await;
    }
    assert_eq!(anchors(&api), both, "the old anchor stays while a pod has only that one");

    put_pod(&api, "p", "Running", &both);
    until("the old root is retired", || certificates(&anchors(&api)).len() == 1).await;
    let new = anchors(&api);
    assert_ne!(new, old);
    for sentry in [&one, &two] {
        let signed = || async { (signed_with(sentry, &both).await == 2).then_some(()) };
        testkit::wait_until("the chain is short again", PATIENCE, signed).await;
        assert_eq!(signed_with(sentry, &new).await, 2);
    }
    let secret = api.bundle("secrets");
    for key in ["root-rotation.json", "next-issuer.crt", "next-issuer.key"] {
        assert!(secret["data"][key].is_null(), "{key}");
    }
    assert!(secret["metadata"]["annotations"]["dapr.io/ca-rotation"].is_null());
    let told: Vec<String> = reasons(&api).into_iter().filter(|reason| reason.starts_with("Root")).collect();
    assert_eq!(told, ["RootRotationAnnounced", "RootRotationSigning", "RootRotationDone"], "each Event exists once");
}

/// Creates the scheduler's pod, or replaces it by one that started at this time.
fn start_scheduler(api: &Api, started: time::OffsetDateTime) {
    let format = time::format_description::well_known::Rfc3339;
    let mut pod = pod("s", &json!({"dapr.io/control-plane": "scheduler"}));
    let started = json!({"startedAt": started.format(&format).unwrap()});
    pod["status"] = json!({"phase": "Running", "containerStatuses": [{"state": {"running": started}}]});
    api.world.objects.put("pods", NAMESPACE, "dapr-scheduler-server-0", &pod);
}

#[tokio::test]
async fn the_old_root_stays_until_the_scheduler_is_restarted() {
    let api = Api::start().await;
    let short = json!({"mtls": {"workloadCertTTL": "1s", "allowedClockSkew": "1s"}});
    api.configuration("daprsystem", NAMESPACE, &short);
    start_scheduler(&api, time::OffsetDateTime::now_utc());
    let sentry = start(&api).ready().await;
    let reads_all_pods = || {
        let asked = api.world.objects.asked();
        asked.iter().any(|asked| asked.path == "/api/v1/pods" && !asked.query.contains("labelSelector"))
    };
    assert!(!reads_all_pods());
    api.edit("secrets", |secret| secret["metadata"]["annotations"] = json!({"dapr.io/ca-rotation": "start"}));
    until("the new issuer signs", || reasons(&api).iter().any(|reason| reason == "RootRotationSigning")).await;
    let told = api.events().iter().map(|event| event["message"].to_string()).collect::<Vec<_>>();
    let names_it = |text: &String| text.contains("restart 1 pods") && text.contains("/dapr-scheduler-server-0");
    assert!(told.iter().any(names_it), "{told:?}");
    assert!(reads_all_pods(), "the scheduler lacks the injector's label");
    let state = api.value("secrets", "root-rotation.json").unwrap();
    let leaves_until = serde_json::from_slice::<Value>(&state).unwrap()["leaves_until"].as_i64().unwrap();
    // All certificates of the old issuer have ended, so only the scheduler needs the old root.
    let looked = || async {
        let count = sentry.metric("dapr_sentry_root_rotation_old_anchor_pods").await;
        (time::OffsetDateTime::now_utc().unix_timestamp() > leaves_until + 3 && count == Some(1.0)).then_some(())
    };
    testkit::wait_until("the scheduler is counted after the old certificates have ended", PATIENCE, looked).await;
    assert_eq!(certificates(&anchors(&api)).len(), 2);
    start_scheduler(&api, time::OffsetDateTime::now_utc());
    until("the old root is retired", || certificates(&anchors(&api)).len() == 1).await;
    assert!(reasons(&api).iter().any(|reason| reason == "RootRotationDone"));
}

/// By sentry's own clock, the scheduler started after the new issuer began to sign.
#[tokio::test]
async fn a_rotation_uses_the_clock_of_the_api_server() {
    let api = Api::start().await;
    let lifetimes = json!({"mtls": {"workloadCertTTL": "1h", "allowedClockSkew": "1h"}});
    api.configuration("daprsystem", NAMESPACE, &lifetimes);
    api.world.ahead.store(1200, Ordering::Relaxed);
    start_scheduler(&api, time::OffsetDateTime::now_utc() + time::Duration::seconds(600));
    let sentry = start(&api).ready().await;
    api.edit("secrets", |secret| secret["metadata"]["annotations"] = json!({"dapr.io/ca-rotation": "start"}));
    let counted = || async {
        let signs = sentry.metric(r#"dapr_sentry_root_rotation_phase{phase="sign"}"#).await? > 0.5;
        let pods = sentry.metric("dapr_sentry_root_rotation_old_anchor_pods").await;
        (signs && pods == Some(1.0)).then_some(())
    };
    testkit::wait_until("the scheduler is counted although the new issuer signs", PATIENCE, counted).await;
}

/// The pod was created after the watch had silently failed.
#[tokio::test]
async fn a_pod_that_the_watch_missed_keeps_the_old_root() {
    let api = Api::start().await;
    let short = json!({"mtls": {"workloadCertTTL": "1s", "allowedClockSkew": "1s"}});
    api.configuration("daprsystem", NAMESPACE, &short);
    let _sentry = start(&api).ready().await;
    let old = anchors(&api);
    let (objects, missed) = (api.world.objects.clone(), Mutex::new(Some(pod_with("Running", &old))));
    api.world.objects.fail(move |asked| {
        let watches_all = asked.verb == Verb::Watch && asked.path == "/api/v1/pods" && !asked.query.contains("label");
        if let Some(pod) = missed.lock().take_if(|_| watches_all) {
            objects.put("pods", "app", "p", &pod);
        }
        watches_all.then_some(Fault::Silence)
    });
    api.edit("secrets", |secret| secret["metadata"]["annotations"] = json!({"dapr.io/ca-rotation": "start"}));
    until("the new issuer signs", || reasons(&api).iter().any(|reason| reason == "RootRotationSigning")).await;
    let lists = || api.world.objects.count(Verb::List, "/api/v1/pods");
    let before = lists();
    until("the pods are listed before the old root goes, again and again", || lists() >= before + 3).await;
    assert_eq!(certificates(&anchors(&api)).len(), 2);
    api.world.objects.delete("pods", "app", "p");
    until("the old root is retired", || certificates(&anchors(&api)).len() == 1).await;
}

#[tokio::test]
async fn a_secret_emptied_during_a_rotation_is_restored_with_its_state() {
    let api = Api::start().await;
    let sentry = api.sentry().flag("--root-rotation-settle=1h").ready().await;
    api.edit("secrets", |secret| secret["metadata"]["annotations"] = json!({"dapr.io/ca-rotation": "start"}));
    until("both anchors are published", || certificates(&anchors(&api)).len() == 2).await;
    let before = api.bundle("secrets")["data"].clone();
    // The metric shows the phase when a replica has read and stored it.
    let in_phase = || async {
        let (_, _, text) = testkit::http::get(sentry.metrics, "/", &[]).await.unwrap();
        text.contains("\ndapr_sentry_root_rotation_phase{phase=\"announce\"} 1\n").then_some(())
    };
    testkit::wait_until("the phase was read", PATIENCE, in_phase).await;
    api.edit("secrets", |secret| secret["data"] = Value::Null);
    until("the bundle is back", || api.value("secrets", "issuer.key").is_some()).await;
    let after = api.bundle("secrets")["data"].clone();
    for key in ["ca.crt", "issuer.crt", "issuer.key", "root-rotation.json", "next-issuer.crt", "next-issuer.key"] {
        assert!(before[key].is_string(), "{key}");
        assert_eq!(after[key], before[key], "{key}");
    }
}

#[tokio::test]
async fn without_a_list_of_pods_callers_are_served_but_not_counted() {
    let api = Api::start().await;
    api.forbid_lists();
    let sentry = start(&api).ready().await;
    let old = anchors(&api);
    put_pod(&api, "p", "Running", &old);
    assert_eq!(signed_with(&sentry, &old).await, 2);
    assert_eq!(api.world.objects.count(Verb::Get, "/pods/p"), 1, "the API server was asked");
    api.edit("secrets", |secret| secret["metadata"]["annotations"] = json!({"dapr.io/ca-rotation": "start"}));
    let uncounted = || async {
        let count = sentry.metric("dapr_sentry_root_rotation_old_anchor_pods").await;
        (count == Some(-1.0)).then_some(())
    };
    testkit::wait_until("the metric says that pods cannot be counted", PATIENCE, uncounted).await;
    let signed = || async { (signed_with(&sentry, &old).await == 4).then_some(()) };
    testkit::wait_until("the new issuer signs", PATIENCE, signed).await;
    assert_eq!(certificates(&anchors(&api)).len(), 2);
}

fn standalone() -> Start {
    Start::standalone().flag("--root-rotation-settle=1s")
}

/// A new process on the files that a crash leaves.
async fn restarted(mut sentry: Sentry) -> Sentry {
    sentry.process.kill();
    let again = standalone();
    copy(&sentry.dir.path().join("creds"), &again.dir.path().join("creds"));
    again.ready().await
}

fn copy(from: &std::path::Path, to: &std::path::Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().flatten() {
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[tokio::test]
async fn in_standalone_mode_a_file_starts_a_rotation_that_survives_a_restart() {
    let sentry = standalone().ready().await;
    let creds = sentry.dir.path().join("creds");
    let old = sentry.creds("ca.crt");
    std::fs::write(creds.join("ca-rotation"), "start\n").unwrap();
    until("both anchors are published", || certificates(&sentry.creds("ca.crt")).len() == 2).await;
    let both = sentry.creds("ca.crt");
    assert!(both.ends_with(&old), "the old anchor stays");
    let sentry = restarted(sentry).await;
    let creds = sentry.dir.path().join("creds");
    let signed = || async { (signed_standalone(&sentry, &old).await == 4).then_some(()) };
    testkit::wait_until("the new issuer signs", PATIENCE, signed).await;
    assert_eq!(signed_standalone(&sentry, &both).await, 4);
    assert!(!creds.join("ca-rotation").exists() && !creds.join("next-issuer.key").exists());
    // Sidecars cannot be counted, so the old root stays until the command `retire`.
    assert_eq!(sentry.metric("dapr_sentry_root_rotation_old_anchor_pods").await, Some(-1.0));
    let sentry = restarted(sentry).await;
    assert_eq!(signed_standalone(&sentry, &old).await, 4);
    let creds = sentry.dir.path().join("creds");
    std::fs::write(creds.join("ca-rotation"), "retire").unwrap();
    until("the old root is gone", || !creds.join("root-rotation.json").exists()).await;
    let new = sentry.creds("ca.crt");
    assert!(certificates(&new).len() == 1 && both.starts_with(&new));
    let signed = || async { (signed_standalone(&sentry, &new).await == 2).then_some(()) };
    testkit::wait_until("the chain ends at the new root", PATIENCE, signed).await;
    // Temporary files of a killed process are removed after a minute.
    until("only the bundle is left", || {
        let names = std::fs::read_dir(&creds).unwrap().flatten().map(|entry| entry.file_name().into_string().unwrap());
        names.collect::<BTreeSet<_>>()
            == ["ca.crt", "issuer.crt", "issuer.key", "removed-roots.json"].map(str::to_owned).into()
    })
    .await;
}

#[tokio::test]
async fn a_start_finishes_a_step_that_a_crash_interrupted() {
    // The long settle time keeps the rotation in the step that is copied.
    let sentry = Start::standalone().flag("--root-rotation-settle=1h").ready().await;
    let old = sentry.creds("ca.crt");
    std::fs::write(sentry.dir.path().join("creds/ca-rotation"), "start").unwrap();
    let is_there = |name: &str| sentry.dir.path().join("creds").join(name).exists();
    until("the new root is announced", || is_there("root-rotation.json") && !is_there(".sentry-pending")).await;
    let whole: Vec<(String, Vec<u8>)> = ["ca.crt", "root-rotation.json", "next-issuer.crt", "next-issuer.key"]
        .map(|name| (name.to_owned(), sentry.creds(name)))
        .into();
    // The state after a crash that followed the first file. A user has changed one file since.
    let again = Start::standalone().flag("--root-rotation-settle=1h").file("ca-rotation", "cancel");
    let creds = again.dir.path().join("creds");
    for name in ["issuer.crt", "issuer.key"] {
        std::fs::write(creds.join(name), sentry.creds(name)).unwrap();
    }
    std::fs::write(creds.join("ca.crt"), &old).unwrap();
    std::fs::write(creds.join("next-issuer.key"), &whole[3].1).unwrap();
    let pending = creds.join(".sentry-pending");
    std::fs::create_dir(&pending).unwrap();
    let digest = |content: &[u8]| hex::encode(aws_lc_rs::digest::digest(&aws_lc_rs::digest::SHA256, content));
    let steps =
        [("0", &whole[0].1, &old[..]), ("5", &whole[1].1, b""), ("6", &whole[2].1, b""), ("7", &whole[3].1, b"")];
    for (index, new, was) in steps {
        std::fs::write(pending.join(index), new).unwrap();
        std::fs::write(pending.join(format!("{index}.was")), digest(was)).unwrap();
    }
    // The command of this step. The user has given another one since.
    std::fs::write(pending.join("8"), "").unwrap();
    std::fs::write(pending.join("8.was"), digest(b"start")).unwrap();
    let again = again.ready().await;
    until("the later command was obeyed", || {
        let left = ["next-issuer.key", "root-rotation.json", "ca-rotation", ".sentry-pending"];
        again.creds("ca.crt") == old && left.iter().all(|name| !creds.join(name).exists())
    })
    .await;
    assert_eq!(signed_standalone(&again, &old).await, 2);
}
