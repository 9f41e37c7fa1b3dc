//! The trust anchors are the same in sentry's Secret, in the ConfigMap for the control plane, and in the sidecars. Helm
//! refuses upgrades that would change them or disconnect the sidecars in another way.

use anyhow::{Result, ensure};
use cluster::access::Access;
use cluster::control_plane::helm::RELEASE;
use cluster::{Cluster, control_plane};
use e2e::compat::bundle::{Bundle, anchors_of, published};
use e2e::trial::{App, with_namespace};
use programs::command::output;
use programs::ours::chart_folder;
use quickstart::applications::{APPLICATIONS, NAMESPACE};

e2e::tests! {
    OWN_NAMESPACE.short() => [
        secret_config_map_and_sidecars_have_the_same_anchors,
        upgrades_that_would_disconnect_sidecars_are_refused,
    ],
    WHOLE_CONTROL_PLANE.short() => [sentry_counts_the_certificate_of_a_new_pod_and_refuses_it_nothing],
}

async fn secret_config_map_and_sidecars_have_the_same_anchors() -> Result<()> {
    let access = Access::running().await?;
    let anchors = Bundle::read(&access).await?.anchors;
    ensure!(!anchors.is_empty(), "the Secret has no trust anchors");
    assert_eq!(published(&access).await?, anchors);
    for (app, _) in APPLICATIONS {
        for pod in access.pods(NAMESPACE, app).await? {
            assert_eq!(anchors_of(&pod).as_ref(), Some(&anchors), "in a sidecar of {app}");
        }
    }
    Ok(())
}

/// Sentry's counter of failures does not tell whose they are, but its log does.
async fn sentry_counts_the_certificate_of_a_new_pod_and_refuses_it_nothing() -> Result<()> {
    with_namespace("certified", async |trial| {
        let signed = async || {
            let metrics = control_plane::scrape(&trial.access, "dapr-sentry").await?;
            anyhow::Ok(metrics.sum("dapr_sentry_cert_sign_success_total").unwrap_or(0.0))
        };
        let (before, app) = (signed().await?, App::new(&format!("new-{}", rand::random::<u32>())));
        trial.deploy(&app).await?.remove(0).is_undisturbed().await?;
        ensure!(signed().await? > before, "sentry counts no certificate");
        let log =
            trial.cluster.kubectl(&["logs", "-n", control_plane::NAMESPACE, "-l=app=dapr-sentry", "--tail=-1"])?;
        let refusal = log.lines().find(|line| line.contains(&app.id) && !line.contains("level=info"));
        ensure!(refusal.is_none(), "{refusal:?}");
        Ok(())
    })
    .await
}

/// Helm only simulates the upgrades.
fn upgrades_that_would_disconnect_sidecars_are_refused() -> Result<()> {
    let cluster = Cluster::current()?;
    let authority = "dapr.dapr_sentry.tls.root.certPEM=r,dapr.dapr_sentry.tls.issuer.certPEM=i,\
                     dapr.dapr_sentry.tls.issuer.keyPEM=k";
    for (values, refusal) in [
        ("dapr.global.mtls.enabled=false", "the installed control plane has true"),
        ("dapr.dapr_sentry.trustDomain=other.example", "is other.example, but the installed control plane has"),
        (authority, "sidecars trust ca.crt of Secret dapr-trust-bundle"),
    ] {
        let mut helm = cluster.helm();
        helm.args(["upgrade", RELEASE]).arg(chart_folder()).args(["--namespace", control_plane::NAMESPACE]);
        helm.args(["--reuse-values", "--dry-run=server", "--set", values]);
        let answer = output(&mut helm).err().map(|error| format!("{error:#}")).unwrap_or_default();
        ensure!(answer.contains(refusal), "{values}: {answer}");
    }
    Ok(())
}
