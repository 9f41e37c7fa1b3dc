//! Actors with unmodified sidecars of three releases, while their hosts are scaled and replicas of placement are killed
//! and restarted. No actor may have two owners.

use anyhow::Result;
use bench::actors::{Measurement, RELEASES, measure};
use cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs daprd 1.17 and 1.16, and minutes: run `make test-compat`"]
async fn no_actor_has_two_owners_while_hosts_are_scaled_and_placement_is_disturbed() -> Result<()> {
    let measured = measure(&Cluster::current()?, &RELEASES).await?;
    for one in &measured {
        println!("{}", one.print());
    }
    measured.iter().try_for_each(Measurement::check)
}
