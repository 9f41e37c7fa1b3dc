//! The injector restores trust anchors that were removed from a webhook configuration.

use std::time::Duration;

use anyhow::{Result, ensure};
use cluster::{Cluster, wait_for};

e2e::tests! {
    WHOLE_CONTROL_PLANE.short() => [a_removed_ca_bundle_is_written_back],
}

const NAME: &str = "dapr-sidecar-injector";
const REPAIRED: Duration = Duration::from_secs(20);

fn ca_bundle(cluster: &Cluster, kind: &str) -> Result<String> {
    cluster.kubectl(&["get", kind, NAME, "-o", "jsonpath={.webhooks[0].clientConfig.caBundle}"])
}

async fn a_removed_ca_bundle_is_written_back() -> Result<()> {
    let cluster = Cluster::current()?;
    for kind in ["mutatingwebhookconfigurations", "validatingwebhookconfigurations"] {
        let before = ca_bundle(&cluster, kind)?;
        ensure!(!before.is_empty(), "{kind}: there is no caBundle");
        let remove = r#"[{ "op": "remove", "path": "/webhooks/0/clientConfig/caBundle" }]"#;
        cluster.kubectl(&["patch", kind, NAME, "--type=json", "-p", remove])?;
        wait_for(&format!("{kind}: the caBundle is back"), REPAIRED, async || {
            Ok((ca_bundle(&cluster, kind)? == before).then_some(()))
        })
        .await?;
    }
    Ok(())
}
