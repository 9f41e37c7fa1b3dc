//! The rows about setups that would notice a difference from upstream.

use super::*;

fn setup_of(all: &Value) -> Setup {
    Setup {
        pods: typed(&all["pods"]),
        namespaces: typed(&all["namespaces"]),
        policies: typed(&all["policies"]),
        subscriptions: typed(&all["subscriptions"]),
        system: all["system"].clone(),
        quotas: typed(&all["quotas"]),
        claims: typed(&all["claims"]),
        ..Setup::default()
    }
}

#[test]
fn a_setup_that_would_notice_a_difference_from_upstream_is_named() {
    let app = |owner: &str| {
        json!({
            "metadata": {
                "name": owner, "namespace": "shop", "annotations": {"dapr.io/enabled": "True", "dapr.io/app-id": "cart"},
                "ownerReferences": [{"kind": "ReplicaSet", "name": owner}],
            },
            "spec": {"initContainers": [{"name": "daprd", "image": "daprd:1.19.2"}], "containers": [{}]},
        })
    };
    let scheduler = json!({
        "metadata": {"namespace": "dapr-system", "annotations": {"dapr.io/control-plane": "scheduler"}},
        "spec": {"containers": [{"name": "dapr-s", "image": "ghcr.io/s", "env": []}], "volumes": [{"persistentVolumeClaim": {}}]},
    });
    let with_certificates = |os: &str, toleration: Value| {
        let context = json!({"windowsOptions": {"runAsUserName": "ContainerAdministrator"}});
        json!({"spec": {
            "containers": [{"name": "daprd", "securityContext": context}],
            "nodeSelector": {"kubernetes.io/os": os}, "tolerations": [toleration],
        }})
    };
    let applied = json!({"kubectl.kubernetes.io/last-applied-configuration": r#"{"spec": {"scopes": ["cart"]}}"#});
    let harmless = json!({
        "subscriptions": [{"metadata": {"annotations": applied}, "scopes": ["cart"]}, {}],
        "pods": [app("blue-1"), app("blue-2"), scheduler, with_certificates("windows", json!({"key": "gpu"}))],
        "namespaces": [{"metadata": {"annotations": {"dapr.io/enabled": "true"}}}],
        "policies": [{"metadata": {"namespace": "shop"}, "spec": {"requires": []}}],
        "system": {"spec": {"mtls": {"allowedClockSkew": "15m", "tokenValidators": []}}},
        "quotas": [{"spec": {"hard": {"pods": 9}}}],
        "claims": [{"status": {"capacity": {"storage": "16Gi"}}}],
    });
    let mut facts = healthy();
    reports(&mut facts, Role::Scheduler, "etcd_mvcc_db_total_size_in_use_in_bytes 4e8");
    for (id, pointer, value) in [
        ("differences", "/quotas/0/spec/hard/pods", json!(10)),
        ("native-sidecars", "/pods/0/spec/containers", json!([{}, {}])),
        ("shared-app-ids", "/pods/1", app("green-1")),
        ("untagged-sidecars", "/pods/0/spec/initContainers/0/image", json!("daprd@sha256:00")),
        ("entry-point", "/pods/3/spec/tolerations/0", json!({"operator": "Exists"})),
        ("security-context", "/pods/3", with_certificates("linux", json!({"operator": "Exists"}))),
        ("ignored-scopes", "/subscriptions/0/scopes", Value::Null),
        ("namespace-defaults", "/namespaces/0/metadata/annotations", json!({"dapr.io/log-level": "debug"})),
        ("token-validators", "/system/spec/mtls/tokenValidators", json!([{"name": "jwks"}])),
        ("lifetimes", "/system/spec/mtls/allowedClockSkew", json!("0s")),
        ("proxy", "/pods/2/spec/containers/0/env", json!([{"name": "https_proxy"}])),
        ("mirror", "/pods/2/spec/containers/0/image", json!("mirror.example/s")),
        ("requests", "/quotas/0/spec/hard", json!({"requests.cpu": 1})),
        ("jobs-in-memory", "/pods/2/spec/volumes", json!([])),
        ("room-for-takeover", "/claims/0/status/capacity/storage", json!("1Gi")),
    ] {
        let mut all = harmless.clone();
        *all.pointer_mut(pointer).unwrap() = value;
        assert_eq!(differences::find(&setup_of(&all), &facts).into_iter().map(|(id, _)| id).collect::<Vec<_>>(), [id]);
    }
}

#[test]
fn name_constraints_are_named_only_if_they_are_for_uris() {
    for (tag, id) in [(0x86, "name-constraints"), (0x82, "differences")] {
        // One permitted subtree "a": a URI, or a DNS name.
        let constraints = vec![0x30, 7, 0xa0, 5, 0x30, 3, tag, 1, b'a'];
        let mut parameters = rcgen::CertificateParams::default();
        parameters.custom_extensions.push(rcgen::CustomExtension::from_oid_content(&[2, 5, 29, 30], constraints));
        let issuer = parameters.self_signed(&rcgen::KeyPair::generate().unwrap()).unwrap();
        let facts = Facts { issuer_chain: Ok(vec![Certificate::from_der(issuer.der()).unwrap()]), ..healthy() };
        assert_eq!(differences::find(&Setup::default(), &facts)[0].0, id);
    }
}
