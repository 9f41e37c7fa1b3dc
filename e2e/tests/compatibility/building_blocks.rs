//! The checks of `make run`.

use anyhow::{Result, ensure};
use cluster::Cluster;

e2e::tests! {
    WHOLE_CONTROL_PLANE.short() => [every_building_block_works],
}

fn every_building_block_works() -> Result<()> {
    ensure!(quickstart::run(&Cluster::current()?)?, "see the rows above");
    Ok(())
}
