//! Chooses the sidecar of the local cluster.

use anyhow::{Result, bail, ensure};
use release::VERSION;

use crate::registry::{Loadable, Registries};
use crate::upstream::{Release, V1_18, V1_19};

/// Demands a version of the sidecar: the chart's default, or that of [`V1_18`].
pub const VARIABLE: &str = "DAPRCP_SIDECAR";

/// Returns the published sidecar of a release, or else one that is built from its Go module.
pub fn sidecar(release: &Release, registries: &Registries) -> Result<Loadable> {
    registries.image(&release.sidecar_image_name(), |cache| release.sidecar_image(cache))
}

/// Gets the sidecar for the control plane of a release. Returns its image if the chart names another one: daprd 1.19
/// cannot be built from its Go module, and the services choose what they send by the tag of a sidecar.
pub fn stand_in(release: &Release, registries: &Registries) -> Result<Option<String>> {
    if release.version != V1_19.version {
        return sidecar(release, registries).map(|_| None);
    }
    let (default, older) = (release.sidecar_image_name().replace(release.version, VERSION), V1_18.version);
    match std::env::var(VARIABLE).unwrap_or_default().as_str() {
        "" | VERSION if registries.pull(&default).is_some() => return Ok(None),
        VERSION => bail!("{VARIABLE} is {VERSION}, but {default} cannot be pulled"),
        "" => {}
        other => ensure!(other == older, "{VARIABLE} is {other:?}; allowed are {VERSION:?} and {older:?}"),
    }
    sidecar(&V1_18, registries).map(|_| Some(V1_18.sidecar_image_name()))
}
