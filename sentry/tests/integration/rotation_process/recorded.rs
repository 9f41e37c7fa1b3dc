//! A root rotation that an earlier release began goes on from its Secret and its ConfigMap.

use std::path::Path;

use serde_json::Value;

use super::{PATIENCE, anchors, put_pod, reasons, signed_with, start, until};
use crate::support::api::{Api, BUNDLE, NAMESPACE};
use crate::support::certificates;
use crate::support::process::Sentry;

/// An API server with the recorded objects, and with a pod that trusts only the old root.
struct Recorded {
    api: Api,
    /// The anchors from before the rotation.
    old: Vec<u8>,
}

impl Recorded {
    async fn in_phase(commit: &str, phase: &str) -> Self {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/rotations").join(commit);
        let read = |name: &str| std::fs::read(folder.join(name)).unwrap();
        let api = Api::start().await;
        for (plural, kind) in [("secrets", "secret"), ("configmaps", "configmap")] {
            let object: Value = serde_json::from_slice(&read(&format!("{phase}.{kind}.json"))).unwrap();
            api.world.objects.put(plural, NAMESPACE, BUNDLE, &object);
        }
        let old = read("old-root.crt");
        put_pod(&api, "p", "Running", &old);
        Self { api, old }
    }

    fn secret<const N: usize>(&self, keys: [&str; N]) -> [String; N] {
        keys.map(|key| String::from_utf8(self.api.value("secrets", key).expect(key)).unwrap())
    }

    /// Starts sentry, and waits until the new issuer signs while the pod keeps the rotation from ending.
    async fn signing_sentry(&self) -> Sentry {
        let sentry = start(&self.api).flag("--jwt-enabled").ready().await;
        let waits = || async {
            let signs = sentry.metric(r#"dapr_sentry_root_rotation_phase{phase="sign"}"#).await? > 0.5;
            let pods = sentry.metric("dapr_sentry_root_rotation_old_anchor_pods").await;
            (signs && pods == Some(1.0) && signed_with(&sentry, &self.old).await == 4).then_some(())
        };
        testkit::wait_until("the new issuer signs for the pod with the old root", PATIENCE, waits).await;
        sentry
    }
}

#[tokio::test]
async fn the_issuer_that_an_earlier_release_announced_begins_to_sign() {
    tokio::join!(begins_to_sign("7331faef"), begins_to_sign("d72941c6"));
}

async fn begins_to_sign(commit: &str) {
    let recorded = Recorded::in_phase(commit, "announce").await;
    let announced = recorded.secret(["next-issuer.crt", "next-issuer.key", "ca.crt", "jwt.key", "jwks.json"]);
    let published = recorded.api.bundle("configmaps")["data"].clone();
    let _sentry = recorded.signing_sentry().await;
    assert_eq!(recorded.secret(["issuer.crt", "issuer.key", "ca.crt", "jwt.key", "jwks.json"]), announced);
    assert_eq!(recorded.api.bundle("configmaps")["data"], published);
}

#[tokio::test]
async fn the_old_root_of_an_earlier_releases_rotation_is_retired_when_no_pod_needs_it() {
    tokio::join!(retires_the_old_root("7331faef"), retires_the_old_root("d72941c6"));
}

async fn retires_the_old_root(commit: &str) {
    let recorded = Recorded::in_phase(commit, "sign").await;
    let (api, kept) = (&recorded.api, ["issuer.key", "jwt.key", "jwks.json"]);
    let (both, before) = (anchors(api), recorded.secret(kept));
    let sentry = recorded.signing_sentry().await;
    assert_eq!(anchors(api), both);

    put_pod(api, "p", "Running", &both);
    until("the rotation is done", || reasons(api).iter().any(|reason| reason == "RootRotationDone")).await;
    let mut new = certificates(&both);
    new.retain(|root| !certificates(&recorded.old).contains(root));
    until("only the new root is published", || certificates(&anchors(api)) == new).await;
    signed_with(&sentry, &anchors(api)).await;
    assert_eq!(recorded.secret(kept), before);
    assert_eq!(api.value("secrets", "root-rotation.json"), None);
}
