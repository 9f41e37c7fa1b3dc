//! What only the programs of a release can show, besides their memory. `make release` runs these tests.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use cluster::Cluster;
use cluster::control_plane::helm::NAMESPACE as SYSTEM;
use cluster::kind::loaded_images::IMAGES_FILE;
use e2e::compat::pages::{README, TUTORIAL};
use e2e::compat::terminal::Terminal;
use release::image_archives::{Images, write_images};

e2e::tests! {
    EMPTY_CLUSTER.released().reading(&[README, TUTORIAL]) => [the_readme_works_with_the_released_programs],
    WHOLE_CONTROL_PLANE.released() => [the_cluster_has_the_images_that_users_build],
}

fn the_readme_works_with_the_released_programs() -> Result<()> {
    Terminal::in_release(&Cluster::current()?)?.follow_readme()
}

fn the_cluster_has_the_images_that_users_build() -> Result<()> {
    let folder = tempfile::tempdir()?;
    let built = write_images(&Images {
        registry: "localhost/dapr".parse().map_err(anyhow::Error::msg)?,
        folder: folder.path().to_owned(),
    })?;
    let cluster = Cluster::current()?;
    let imported: BTreeMap<String, String> =
        cluster.state().load(IMAGES_FILE)?.context("the cluster has no images of its own")?;
    // An image that no pod runs may be of an earlier build.
    let images = "jsonpath={.items[*].spec.containers[*].image}";
    let running = cluster.kubectl(&["get", "pods", "--namespace", SYSTEM, "--output", images])?;
    let ours: BTreeSet<&str> = running.split_whitespace().filter(|name| built.contains_key(*name)).collect();
    ensure!(!ours.is_empty(), "the pods run none of {built:?}, but {running}");
    for name in ours {
        let (digest, here) = (&built[name], imported.get(name));
        ensure!(here == Some(digest), "{name} is {digest}, but the cluster has {here:?}");
    }
    Ok(())
}
