//! Sentry with real authorities, a real API server and real sidecars, all as plain processes on loopback.

mod cert_manager;
mod installation;
mod openbao;
mod sidecars;

use std::time::Duration;

use programs::command::{output, output_with_input};
use serde_json::json;

use crate::support::certificates;
use installation::{Installation, Kubernetes};
use openbao::OpenBao;

/// Longer than a renewal after 100 s.
const PATIENCE: Duration = Duration::from_mins(3);

/// The blocks of one language in the manual.
fn manual(language: &str) -> Vec<&'static str> {
    let blocks = include_str!("../../../docs/external-issuer.md").split("```").skip(1).step_by(2);
    blocks.filter_map(|block| block.strip_prefix(language)).collect()
}

async fn until(what: &str, mut done: impl AsyncFnMut() -> bool) {
    let began = std::time::Instant::now();
    while !done().await {
        assert!(began.elapsed() < PATIENCE, "not within {PATIENCE:?}: {what}");
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    println!("{what}, after {:?}", began.elapsed());
}

#[test]
#[ignore = "needs OpenBao and an API server"]
fn the_policy_of_the_manual_refuses_any_other_issuer() {
    let kubernetes = Kubernetes::start();
    Installation::new(&kubernetes).upgrade(&json!({}));
    let bao = OpenBao::start(&kubernetes);
    bao.follow_manual("", "2160h");
    let login = |token: String| {
        let login = ["write", "-field=token", "auth/kubernetes/login", "role=dapr-sentry", &format!("jwt={token}")];
        output(&mut bao.command(&login))
    };
    assert!(login(kubernetes.token("dapr-sentry", &[])).is_err(), "a token for the API server");
    assert!(login(kubernetes.token("dapr-operator", &["--audience=openbao"])).is_err(), "another account");
    let token = login(kubernetes.token("dapr-sentry", &["--audience=openbao"])).unwrap();
    let csr = sentry::core::issuance::profile::issuer_request(&rcgen::KeyPair::generate().unwrap()).unwrap();
    let sign = |path: &str, name: &str, value: Option<&str>| {
        let domains = "dapr-system.svc,dapr-system.svc.cluster.local";
        let mut asked = json!({
            "csr": csr, "common_name": "dapr-sentry", "ttl": "2160h", "max_path_length": "3", "permitted_dns_domains": domains,
        });
        match value {
            Some(value) => asked[name] = json!(value),
            None => drop(asked.as_object_mut().unwrap().remove(name)),
        }
        output_with_input(bao.command(&["write", path, "-"]).env("BAO_TOKEN", token.trim()), &asked.to_string())
    };
    let path = "dapr-pki/root/sign-intermediate";
    sign(path, "ttl", Some("2160h")).unwrap();
    for (path, name, value) in [
        (path, "ttl", Some("87600h")),
        (path, "ttl", None),
        (path, "not_after", Some("2099-01-01T00:00:00Z")),
        (path, "max_path_length", Some("-1")),
        (path, "max_path_length", None),
        (path, "permitted_dns_domains", Some("example.com")),
        (path, "permitted_dns_domains", None),
        (path, "common_name", Some("another")),
        (path, "uri_sans", Some("spiffe://public/ns/shop/cart")),
        (path, "use_csr_values", Some("true")),
        ("dapr-pki/issuer/default/sign-intermediate", "ttl", Some("2160h")),
        ("dapr-pki/sign-verbatim", "ttl", Some("2160h")),
    ] {
        let refusal = format!("{:#}", sign(path, name, value).unwrap_err());
        assert!(refusal.contains("permission denied"), "{path} {name}={value:?}: {refusal}");
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs OpenBao and an API server, and takes minutes"]
async fn replicas_move_to_openbao_renew_once_and_outlast_its_outage() {
    let kubernetes = Kubernetes::start();
    let (bao, dapr) = (OpenBao::start(&kubernetes), Installation::new(&kubernetes));
    let before = dapr.sentry(&dapr.upgrade(&json!({}))).ready().await;
    let old = dapr.stored("ca.crt");
    dapr.run_pod(&old);
    let root = bao.follow_manual("", "5m");
    let values = bao.values(&root, "5m");
    let deployment = dapr.upgrade(&values);
    let (one, two) = tokio::join!(dapr.sentry(&deployment).ready(), dapr.sentry(&deployment).ready());
    // As in a rollout. With its former values, it would withdraw the new root once that has settled.
    drop(before);
    dapr.event("RootRotationSigning", "restart 1 pods").await;
    until("a caller with either root gets the new issuer", async || {
        dapr.chain_length(&two, root.as_bytes()).await == Some(4)
    })
    .await;
    assert_eq!((dapr.chain_length(&two, &old).await, bao.issuers()), (Some(4), 1));

    println!("{}", dapr.event("IssuerRenewed", "is renewed on").await);
    bao.seal();
    dapr.command("renew");
    println!("{}", dapr.event("IssuerNotRenewed", "is sealed. The stored issuer signs until 20").await);
    let mut logs = [one.log(), two.log()].concat();
    drop((one, two));
    let (one, two) = tokio::join!(dapr.sentry(&deployment).ready(), dapr.sentry(&deployment).ready());
    let problem = async || one.metric("dapr_sentry_issuer_problem{reason=\"unavailable\"}").await;
    until("a restarted replica reports the outage", async || problem().await == Some(1.0)).await;
    assert!(
        two.metric("dapr_sentry_issuer_remaining_seconds").await.is_some_and(|left| (120.0..300.0).contains(&left))
    );
    assert_eq!(dapr.chain_length(&one, &old).await, Some(4));
    let issuer = dapr.stored("issuer.key");
    bao.unseal();
    until("the issuer is renewed", async || dapr.stored("issuer.key") != issuer && problem().await == Some(0.0)).await;
    assert_eq!(bao.issuers(), 3, "the move, and two renewals");

    dapr.run_pod(&dapr.stored("ca.crt"));
    dapr.event("RootRotationDone", "the old root was removed").await;
    assert_eq!(certificates(&dapr.stored("ca.crt")), certificates(root.as_bytes()));
    until("the chain is short again", async || dapr.chain_length(&two, root.as_bytes()).await == Some(2)).await;
    logs += &[one.log(), two.log()].concat();
    // The beginnings of a JWT, and of OpenBao's tokens.
    assert!(!logs.contains("eyJ") && !logs.contains(" s.") && !logs.contains("PRIVATE KEY"), "{logs}");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs OpenBao and an API server"]
async fn a_new_installation_waits_for_openbao_and_an_expired_backup_is_renewed() {
    let kubernetes = Kubernetes::start();
    let (bao, dapr) = (OpenBao::start(&kubernetes), Installation::new(&kubernetes));
    let root = bao.follow_manual("shop", "2160h");
    let mut values = bao.values(&root, "2160h");
    values["dapr_sentry"]["externalIssuer"]["openbao"]["namespace"] = json!("shop");
    values["dapr_sentry"]["jwt"] = json!({"enabled": true});
    let deployment = dapr.upgrade(&values);
    bao.seal();
    let unseals = async {
        dapr.event("IssuerNotRenewed", "Sentry cannot start without an issuer").await;
        assert!(dapr.stored("ca.crt").is_empty());
        bao.unseal();
    };
    let (one, two, ()) = tokio::join!(dapr.sentry(&deployment).ready(), dapr.sentry(&deployment).ready(), unseals);
    dapr.run_pod(root.as_bytes());
    assert_eq!(dapr.chain_length(&one, root.as_bytes()).await, Some(2));
    let jwt_key = dapr.stored("jwt.key");
    drop((one, two));

    let key = rcgen::KeyPair::generate().unwrap();
    dapr.store(&json!({"issuer.crt": bao.expired_issuer("shop", &key).await, "issuer.key": key.serialize_pem()}));
    let restored = dapr.sentry(&deployment).ready().await;
    assert_eq!(dapr.chain_length(&restored, root.as_bytes()).await, Some(2));
    assert!(!jwt_key.is_empty() && dapr.stored("jwt.key") == jwt_key);
}
