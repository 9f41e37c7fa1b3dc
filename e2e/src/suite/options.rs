//! The flags that select tests.

use clap::Args;
use cluster::options::Up;

use super::needs::Suite;

#[derive(Debug, Clone, Default, Args)]
pub struct Options {
    /// Run the long tests, for example with older sidecars and with upgrades from upstream, instead of the usual ones.
    #[arg(long)]
    pub compat: bool,
    /// Run the tests of the programs of a release instead, if Docker or Podman is installed.
    #[arg(long, conflicts_with = "compat")]
    pub release: bool,
    /// First run the unit tests of all crates.
    #[arg(long)]
    pub unit: bool,
    /// Run only the tests of this file, such as `watch_services`, or those that begin so, such as
    /// `watch_services::every`. Can be repeated. Default: all of these.
    #[arg(long = "only", value_name = "FILE")]
    pub only: Vec<String>,
    /// Leave out tests whose path contains this, for example `with_ha`. Can be repeated.
    #[arg(long, value_name = "TEXT")]
    pub skip: Vec<String>,
    /// Run the tests in a random order, which this number determines.
    #[arg(long, value_name = "SEED")]
    pub shuffle: Option<u64>,
    #[command(flatten)]
    pub up: Up,
}

impl Options {
    pub(super) fn suite(&self) -> Suite {
        match (self.release, self.compat) {
            (true, _) => Suite::Release,
            (_, true) => Suite::Compat,
            _ => Suite::Test,
        }
    }
}
