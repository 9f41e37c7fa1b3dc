//! The CRDs of cert-manager, with its controllers for CA issuers and for approvals. Its webhook does not run.

use std::process::Command;

use programs::cache::Cache;
use programs::command::succeeds;
use programs::modules;
use serde_json::{Value, json};
use testkit::process::Process;

use super::installation::{Installation, Kubernetes};
use super::{manual, until};
use crate::support::api::NAMESPACE;
use crate::support::{Ca, certificates};

const REQUEST: &str = "certificaterequest/dapr-sentry-issuer";
const SIGNER: &str = "certificaterequests-issuer-ca";
const APPROVER: &str = "certificaterequests-approver";

fn controllers(kubernetes: &Kubernetes, names: &[&str]) -> Process {
    let mut program = Command::new(modules::cert_manager(&Cache::of_user().unwrap()).unwrap());
    program.env_clear().env("KUBECONFIG", &kubernetes.api.admin.kubeconfig).args(names);
    Process::start(&mut program, &kubernetes.api.state.folder("cert-manager").unwrap())
}

fn set_condition(kubernetes: &Kubernetes, object: &str, kind: &str) {
    let condition = json!({"type": kind, "status": "True", "reason": "Test", "message": "as the test says"});
    let patch = json!({"status": {"conditions": [condition]}}).to_string();
    kubernetes.kubectl(&["patch", object, "--subresource=status", "--type=merge", "--patch", &patch]);
}

/// Creates the Issuer that the manual names, with an intermediate as its CA.
fn install(kubernetes: &Kubernetes, ca: &Ca) {
    let definitions = modules::cert_manager_sources().unwrap().join("deploy/crds");
    for plural in ["certificaterequests", "issuers", "clusterissuers"] {
        kubernetes.define(&definitions.join(format!("cert-manager.io_{plural}.yaml")));
    }
    let metadata = json!({"name": "dapr-root", "namespace": NAMESPACE});
    let pair = json!({"tls.crt": ca.chain_pem, "tls.key": ca.issuer_key_pem});
    let spec = json!({"ca": {"secretName": "dapr-root"}});
    let secret = json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "stringData": pair});
    let issuer = json!({"apiVersion": "cert-manager.io/v1", "kind": "Issuer", "metadata": metadata, "spec": spec});
    kubernetes.api.admin.apply(&json!({"apiVersion": "v1", "kind": "List", "items": [secret, issuer]})).unwrap();
    set_condition(kubernetes, "issuer/dapr-root", "Ready");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs cert-manager and an API server, and takes minutes"]
async fn one_request_waits_for_its_approval_and_then_moves_the_root() {
    let (kubernetes, ca) = (Kubernetes::start(), Ca::with_intermediate());
    let dapr = Installation::new(&kubernetes);
    drop(dapr.sentry(&dapr.upgrade(&json!({}))).ready().await);
    let old = dapr.stored("ca.crt");
    dapr.run_pod(&old);
    let mut values: Value = serde_yaml::from_str(manual("yaml")[1]).unwrap();
    let external = &mut values["dapr_sentry"]["externalIssuer"];
    (external["trustAnchors"], external["lifetime"]) = (json!(ca.root_pem), json!("10m"));
    let deployment = dapr.upgrade(&values);
    let (one, _two) = tokio::join!(dapr.sentry(&deployment).ready(), dapr.sentry(&deployment).ready());
    println!("{}", dapr.event("IssuerNotRenewed", "is cert-manager installed?").await);

    install(&kubernetes, &ca);
    let signer = controllers(&kubernetes, &[SIGNER]);
    println!("{}", dapr.event("IssuerNotRenewed", "is not approved").await);
    let uid = || kubernetes.get(&[REQUEST])["metadata"]["uid"].clone();
    let first = uid();
    let approve = ["auth", "can-i", "--as=system:serviceaccount:dapr-system:dapr-sentry", "--namespace", NAMESPACE];
    let may = |what: &[&str]| succeeds(kubernetes.api.admin.kubectl().args(approve).args(what));
    assert!(may(&["get", REQUEST]) && !may(&["update", REQUEST, "--subresource=status"]));
    set_condition(&kubernetes, REQUEST, "Denied");
    println!("{}", dapr.event("IssuerNotRenewed", "was denied").await);
    let denied = async || one.metric("dapr_sentry_issuer_problem{reason=\"denied\"}").await == Some(1.0);
    until("the metric says so", denied).await;
    assert_eq!((uid(), dapr.chain_length(&one, &old).await), (first, Some(2)));

    drop(signer);
    let _controllers = controllers(&kubernetes, &[SIGNER, APPROVER]);
    kubernetes.kubectl(&["delete", REQUEST]);
    dapr.event("RootRotationSigning", "restart 1 pods").await;
    let moved = async || dapr.chain_length(&one, ca.root_pem.as_bytes()).await == Some(6);
    until("a caller with the new root gets the issuer with its intermediates and the bridge", moved).await;
    assert_eq!(dapr.chain_length(&one, &old).await, Some(6));

    let issuer = dapr.stored("issuer.key");
    dapr.command("renew");
    dapr.event("IssuerRenewed", "is renewed on").await;
    assert!(dapr.stored("issuer.key") != issuer && certificates(&dapr.stored("issuer.crt")).len() == 5);
    assert_eq!(kubernetes.get(&["certificaterequests"])["items"], json!([]));
}
