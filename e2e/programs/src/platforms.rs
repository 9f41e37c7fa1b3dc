//! The CRDs of Flux, Argo CD and Cilium, from their Go modules.

use std::path::PathBuf;

use anyhow::{Context, Result, ensure};

use crate::command::output;
use crate::modules::go;

/// Module, checksum and file.
const CRDS: [[&str; 3]; 4] = [
    [
        "github.com/fluxcd/helm-controller@v1.7.3",
        "h1:lx3PgLabewFetS3j37GSX6pIb1GI4QZtG5Pg5Tg3XRo=",
        "config/crd/bases/helm.toolkit.fluxcd.io_helmreleases.yaml",
    ],
    [
        "github.com/fluxcd/source-controller@v1.9.6",
        "h1:nG534/bI6nVpyHra7ONAk6xDB3xPsVT+EOLHZHXPrrc=",
        "config/crd/bases/source.toolkit.fluxcd.io_helmrepositories.yaml",
    ],
    [
        "github.com/argoproj/argo-cd/v3@v3.3.19",
        "h1:jVmtyRAQo1zBMxIIx+MtI99q1FA53IMtF+yRc78XvoY=",
        "manifests/crds/application-crd.yaml",
    ],
    [
        "github.com/cilium/cilium@v1.18.17",
        "h1:qJXvxXsKJxiWSNe11fUydJzpwOJaeOPmF1bfD/BdYl8=",
        "pkg/k8s/apis/cilium.io/client/crds/v2/ciliumnetworkpolicies.yaml",
    ],
];

/// Returns their files in Go's module cache, and downloads what that lacks.
pub fn crds() -> Result<Vec<PathBuf>> {
    let file = |[module, sum, file]: [&str; 3]| {
        let found: serde_json::Value = serde_json::from_str(&output(go().args(["mod", "download", "-json", module]))?)?;
        ensure!(found["Sum"] == sum, "{module} has the checksum {}, not {sum}", found["Sum"]);
        Ok(PathBuf::from(found["Dir"].as_str().with_context(|| format!("{module} has no folder"))?).join(file))
    };
    CRDS.into_iter().map(file).collect()
}
