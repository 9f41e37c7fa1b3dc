//! The settings of `make release`, and the names of the files that it writes.

use std::path::PathBuf;

use clap::Args;

use crate::VERSION;
use crate::architecture::Architecture;
use crate::registry::Registry;

pub const CHECKSUMS: &str = "SHA256SUMS";
const DOWNLOADS: &str = "http://localhost:8000";

/// Write everything that users install.
#[derive(Debug, Clone, Args)]
pub struct Dist {
    /// Registry and path in the names of the images, and the default of the chart.
    #[arg(long, default_value = Registry::DEFAULT)]
    pub registry: Registry,
    /// Folder for the files. An earlier release in it is replaced.
    #[arg(long, value_name = "FOLDER", default_value = "target/dist")]
    pub folder: PathBuf,
    /// The processors for which the programs are built.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Architecture::ALL)]
    pub architectures: Vec<Architecture>,
    /// URL at which the folder will be served, for krew's manifest.
    #[arg(long, value_name = "URL", default_value = DOWNLOADS)]
    pub downloads: String,
    /// Counts the releases for one version of the runtime: 1 gives the chart's versions 1.19.2+1 and 1.19.10201.
    #[arg(long, value_name = "NUMBER", value_parser = clap::value_parser!(u32).range(..100))]
    pub revision: Option<u32>,
}

/// The file of a service's image.
pub fn archive_of(service: &str) -> String {
    format!("{service}.oci.tar")
}

impl Dist {
    /// A release with the defaults of `make release`.
    pub fn of(registry: Registry, folder: PathBuf) -> Self {
        Self { registry, folder, architectures: Architecture::ALL.into(), downloads: DOWNLOADS.into(), revision: None }
    }

    pub fn chart_version(&self) -> String {
        self.revision.map_or_else(|| VERSION.into(), |revision| format!("{VERSION}+{revision}"))
    }

    /// The version by which Helm and krew tell a newer release, as `make chart` computes it. SemVer ignores a plus.
    pub fn rising_version(&self) -> String {
        let (minor, patch) = VERSION.rsplit_once('.').unwrap_or_default();
        format!("{minor}.{}", 10_000 + 100 * patch.parse::<u64>().unwrap_or(0) + u64::from(self.revision.unwrap_or(0)))
    }

    /// The same chart under each of its versions.
    pub fn chart_packages(&self) -> [String; 2] {
        [self.chart_package(), format!("dapr-{}.tgz", self.rising_version())]
    }

    pub fn chart_package(&self) -> String {
        format!("dapr-{}.tgz", self.chart_version())
    }
}
