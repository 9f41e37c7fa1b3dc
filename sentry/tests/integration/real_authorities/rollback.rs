//! A released sentry finds a move that waits for pods, of which it knows nothing.

use programs::cache::Cache;
use programs::former;
use rcgen::{BasicConstraints, IsCa};
use sentry::clock::unix_now;
use serde_json::json;

use super::installation::{Installation, Kubernetes};
use super::openbao::OpenBao;
use super::until;
use crate::support::process::Start;
use crate::support::{Ca, certificates};

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs OpenBao, an API server and a former release"]
async fn a_rollback_during_a_move_that_waits_cuts_off_no_pod() {
    let program = former::build_only(&Cache::of_user().unwrap(), former::THIRD, &["sentry"]).unwrap().join("sentry");
    let kubernetes = Kubernetes::start();
    let (bao, dapr) = (OpenBao::start(&kubernetes), Installation::new(&kubernetes));
    let ca = Ca::with(&rcgen::PKCS_ED25519, |level, it| {
        it.is_ca = IsCa::Ca(BasicConstraints::Constrained((level == 0).into()));
    });
    dapr.upgrade(&json!({}));
    let (old, root) = (ca.root_pem.as_bytes(), bao.follow_manual("", "2160h"));
    let deployment = dapr.upgrade(&bao.values(&root, "2160h"));
    dapr.store(&json!({"ca.crt": ca.root_pem, "issuer.crt": ca.chain_pem, "issuer.key": ca.issuer_key_pem}));
    dapr.run_pod(old);
    let ours = dapr.sentry(&deployment).ready().await;
    until("the new root is announced", async || certificates(&dapr.stored("ca.crt")).len() == 2).await;
    drop(ours);

    let (released, began) = (Start { program, ..dapr.sentry(&deployment) }.ready().await, unix_now());
    until("the root has had four times its time to settle", async || {
        assert_eq!(dapr.chain_length(&released, old).await, Some(2), "{}", released.log());
        unix_now() > began + 20
    })
    .await;

    let _ours = dapr.sentry(&deployment).ready().await;
    dapr.run_pod(&dapr.stored("ca.crt"));
    until("the released one signs below the new root too", async || {
        dapr.chain_length(&released, root.as_bytes()).await.is_some()
    })
    .await;
}
