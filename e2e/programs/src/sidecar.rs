//! Chooses the sidecar of the local cluster.

use anyhow::{Context, Result, bail};
use release::VERSION;

use crate::registry::{Loadable, Registries};
use crate::upstream::{Release, V1_18, V1_18_3, V1_19};

/// Demands a version of the sidecar: the chart's default, `1.18` for [`V1_18`], or a patch of 1.18.
pub const VARIABLE: &str = "DAPRCP_SIDECAR";

/// Returns the published sidecar of a release, or else one that is built from its Go module.
pub fn sidecar(release: &Release, registries: &Registries) -> Result<Loadable> {
    registries.image(&release.sidecar_image_name(), |cache| release.sidecar_image(cache))
}

/// Gets the sidecar for the control plane of a release. Returns its image if the chart names another one: daprd 1.19
/// cannot be built from its Go module, and daprd 1.18.3 has known vulnerabilities.
pub fn stand_in(release: &Release, registries: &Registries) -> Result<Option<String>> {
    let chosen = if release.version == V1_19.version {
        let default = release.sidecar_image_name().replace(release.version, VERSION);
        match std::env::var(VARIABLE).unwrap_or_default().as_str() {
            "" | VERSION if registries.pull(&default).is_some() => return Ok(None),
            VERSION => bail!("{VARIABLE} is {VERSION}, but {default} cannot be pulled"),
            "" | "1.18" => &V1_18,
            demanded => buildable(demanded)?,
        }
    } else if release.version == V1_18_3.version {
        &V1_18
    } else {
        release
    };
    sidecar(chosen, registries)?;
    Ok((chosen.version != release.version).then(|| chosen.sidecar_image_name()))
}

/// Returns the patch of 1.18 that [`VARIABLE`] names.
fn buildable(version: &str) -> Result<&'static Release> {
    [&V1_18, &V1_18_3].into_iter().find(|release| release.version == version).with_context(|| {
        format!("{VARIABLE} is {version:?}; allowed are {VERSION}, 1.18, {} and {}", V1_18.version, V1_18_3.version)
    })
}
