//! The trust bundle in the Secret and the ConfigMap, while users and other replicas change them.

use super::*;

#[tokio::test]
async fn a_changed_configmap_is_repaired_and_the_ca_stays() {
    let api = Api::start().await;
    let sentry = api.sentry().ready().await;
    let ca = api.value("secrets", "ca.crt");
    drop(sentry);
    for change in [json!({"ca.crt": "spoiled"}), json!({}), Value::Null] {
        api.edit("configmaps", |object| object["data"] = change);
        let sentry = api.sentry().ready().await;
        assert_eq!(api.value("configmaps", "ca.crt"), ca);
        drop(sentry);
    }
    assert_eq!(api.value("secrets", "ca.crt"), ca);
}

#[tokio::test]
async fn a_failure_right_after_a_repair_is_retried_only_after_a_pause() {
    let api = Api::start().await;
    let _sentry = api.sentry().ready().await;
    api.edit("configmaps", |object| object["data"] = json!({}));
    let (is_repaired, reads) = (AtomicBool::new(false), Arc::new(Mutex::new(Vec::new())));
    let failed_reads = Arc::clone(&reads);
    api.world.objects.fail(move |asked| {
        is_repaired.fetch_or(asked.verb == Verb::Write && asked.path.contains("/configmaps/"), Ordering::Relaxed);
        let fails = is_repaired.load(Ordering::Relaxed) && asked.path.contains("/secrets/");
        fails.then(|| failed_reads.lock().push(asked.at)).map(|()| Fault::Status(403))
    });
    let pause = || async { reads.lock().first_chunk().map(|[first, second]| *second - *first) };
    let pause = testkit::wait_until("two reads have failed", PATIENCE, pause).await;
    assert!(pause >= Duration::from_secs(10), "{pause:?}");
}

#[tokio::test]
async fn an_unchanged_bundle_is_confirmed_without_a_request() {
    let api = Api::start().await;
    let sentry = api.sentry().ready().await;
    let gets = || api.world.objects.count(Verb::Get, "dapr-trust-bundle");
    let age = async || sentry.metric("dapr_sentry_bundle_age_seconds").await.unwrap();
    let mut counts = Vec::new();
    // The first check may still read what this replica has written at its start.
    for _ in 0..2 {
        testkit::wait_until("a check is due", PATIENCE, || async { (age().await >= 5.0).then_some(()) }).await;
        testkit::wait_until("it is made", PATIENCE, || async { (age().await < 5.0).then_some(()) }).await;
        counts.push(gets());
    }
    assert_eq!(counts[0], counts[1]);
}

#[tokio::test]
async fn an_emptied_secret_is_restored_by_a_running_replica_also_with_upstreams_rights() {
    let (watching, polling) = (Api::start().await, Api::start().await);
    polling.world.objects.fail(|asked| asked.path.ends_with("/secrets").then_some(Fault::Status(403)));
    tokio::join!(restores_an_emptied_secret(&watching), restores_an_emptied_secret(&polling));
}

async fn restores_an_emptied_secret(api: &Api) {
    let _sentry = api.sentry().ready().await;
    let ca = api.value("secrets", "ca.crt");
    api.edit("secrets", |object| object["data"] = json!({"other": "a2VwdA=="}));
    let back = || async { (api.value("secrets", "ca.crt") == ca).then_some(()) };
    testkit::wait_until("the bundle is back", PATIENCE, back).await;
    assert_eq!(api.value("secrets", "other").unwrap(), b"kept");
}

#[tokio::test]
async fn a_partial_secret_keeps_a_running_replica_signing_and_is_reported() {
    let api = Api::start().await;
    populate(&api);
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    api.edit("secrets", |object| {
        object["data"].as_object_mut().unwrap().remove("issuer.crt");
    });
    let reported = || async { api.events().first().cloned() };
    let event = testkit::wait_until("there is an Event", PATIENCE, reported).await;
    assert_eq!((&event["reason"], &event["type"]), (&json!("TrustBundleUnusable"), &json!("Warning")));
    assert!(event["message"].as_str().unwrap().contains("issuer.crt missing or empty"), "{event}");
    assert_eq!(sentry.metric("dapr_sentry_bundle_problem").await, Some(1.0));
    assert!(api.value("secrets", "issuer.crt").is_none(), "nothing was overwritten");
    sign(&client, asked("my-app", "app", token("app", "sa", "p"))).await.unwrap();
}

#[tokio::test]
async fn the_annotation_ca_reset_creates_a_new_ca_once() {
    let api = Api::start().await;
    let _sentry = api.sentry().ready().await;
    let ca = api.value("secrets", "ca.crt");
    api.edit("secrets", |object| {
        object["data"] = Value::Null;
        object["metadata"]["annotations"] = json!({"dapr.io/ca-reset": "true"});
    });
    let changed = || async {
        let found = api.value("secrets", "ca.crt");
        (found.is_some() && found != ca && api.value("configmaps", "ca.crt") == found).then_some(())
    };
    testkit::wait_until("there is a new CA", PATIENCE, changed).await;
    assert!(api.bundle("secrets")["metadata"]["annotations"]["dapr.io/ca-reset"].is_null());
}

#[tokio::test]
async fn a_partial_secret_ends_the_start_and_is_left_alone() {
    let api = Api::start().await;
    let sentry = api.sentry().ready().await;
    drop(sentry);
    api.edit("secrets", |object| {
        object["data"].as_object_mut().unwrap().remove("issuer.key");
    });
    let before = api.bundle("secrets");
    let (status, log) = api.sentry().ended().await;
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("issuer.key missing or empty"), "{log}");
    assert_eq!(api.bundle("secrets"), before);
}

#[tokio::test]
async fn a_bundle_that_a_user_stores_in_the_secret_is_used_and_published() {
    use base64::Engine as _;
    let api = Api::start().await;
    populate(&api);
    let sentry = api.sentry().ready().await;
    let client = connect(&api, &sentry);
    sign(&client, asked("my-app", "app", token("app", "sa", "p"))).await.unwrap();
    let stored = Ca::new(&rcgen::PKCS_ECDSA_P256_SHA256).stored();
    let encode = |bytes: &[u8]| base64::engine::general_purpose::STANDARD.encode(bytes);
    api.edit("secrets", |object| {
        object["data"] = json!({
            "ca.crt": encode(&stored.anchors), "issuer.crt": encode(&stored.chain), "issuer.key": encode(&stored.key),
        });
    });
    let published = || async { (api.value("configmaps", "ca.crt").unwrap() == stored.anchors).then_some(()) };
    testkit::wait_until("the ConfigMap is updated", PATIENCE, published).await;
    let signed = || async {
        let answer = sign(&client, asked("my-app", "app", token("app", "sa", "p"))).await.unwrap();
        (answer.trust_chain_certificates == std::slice::from_ref(&stored.anchors)).then_some(())
    };
    testkit::wait_until("the new issuer signs on the same connection", PATIENCE, signed).await;
}

#[tokio::test]
async fn two_replicas_that_start_at_once_use_one_bundle() {
    let api = Api::start().await;
    populate(&api);
    let (one, two) = tokio::join!(api.sentry().ready(), api.sentry().ready());
    let ca = api.value("secrets", "ca.crt").unwrap();
    for sentry in [&one, &two] {
        let answer = sign(&connect(&api, sentry), asked("my-app", "app", token("app", "sa", "p"))).await.unwrap();
        assert_eq!(answer.trust_chain_certificates, std::slice::from_ref(&ca));
    }
    let writes = api.writes().iter().filter(|kind| *kind == "secrets").count();
    assert_eq!(writes, 1, "only one of them stored a bundle");
}

#[tokio::test]
async fn missing_objects_end_the_start_naming_them() {
    for (kind, text) in
        [("secrets", "trust bundle secret dapr-trust-bundle"), ("configmaps", "configmap dapr-trust-bundle")]
    {
        let api = Api::start().await;
        api.world.objects.delete(kind, NAMESPACE, BUNDLE);
        let (status, log) = api.sentry().ended().await;
        assert_eq!(status.code(), Some(1), "{log}");
        assert!(log.contains(text), "{log}");
    }
    let api = Api::start().await;
    api.world.objects.delete("configurations", NAMESPACE, "daprsystem");
    let (status, log) = api.sentry().ended().await;
    assert_eq!(status.code(), Some(1), "{log}");
    assert!(log.contains("config CRD not found"), "{log}");
}
