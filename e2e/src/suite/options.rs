//! The flags that select tests.

use std::str::FromStr;

use clap::Args;
use cluster::options::Up;
use release::architecture::Architecture;

use super::inputs::Relevance;
use super::needs::Suite;
use super::results::Earlier;

#[derive(Debug, Clone, Default, Args)]
#[expect(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct Options {
    /// Run the long tests, for example with older sidecars and with upgrades from upstream, instead of the usual ones.
    #[arg(long)]
    pub compat: bool,
    /// Run the tests of the programs of a release instead.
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
    /// Leave out the tests that have already passed with the same inputs.
    #[arg(long)]
    pub resume: bool,
    /// When resuming, also repeat a test after a change of a program that is not its subject.
    #[arg(long, requires = "resume")]
    pub strict: bool,
    /// Only list the tests that resuming would run, with the reasons and the expected time.
    #[arg(long)]
    pub list_affected: bool,
    /// Divide the stages into N parts, and run part K.
    #[arg(long, value_name = "K/N")]
    pub shard: Option<Shard>,
    /// If there is a local cluster, leave it alone, and run only the tests that need none.
    #[arg(long, requires = "release")]
    pub spare_cluster: bool,
    /// The processors for which the release was built.
    #[arg(long, value_enum, value_delimiter = ',', default_values_t = Architecture::ALL)]
    pub architectures: Vec<Architecture>,
    #[command(flatten)]
    pub up: Up,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Shard {
    /// From 1 to `count`.
    pub number: usize,
    pub count: usize,
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse =
            |(number, count): (&str, &str)| Some(Self { number: number.parse().ok()?, count: count.parse().ok()? });
        let shard = text.split_once('/').and_then(parse).filter(|shard| (1..=shard.count).contains(&shard.number));
        shard.ok_or("SHARD must be k/n with k from 1 to n, such as 2/4")
    }
}

impl Options {
    /// A call that runs only some tests adds to the record.
    pub(super) fn earlier_results(&self) -> Earlier {
        match self.shard.is_none() && self.only.is_empty() && self.skip.is_empty() {
            _ if self.resume => Earlier::Resume(self.threshold()),
            true => Earlier::Forget,
            false => Earlier::Keep,
        }
    }

    /// The least relevant change for which a resumed call repeats a test.
    pub(super) fn threshold(&self) -> Relevance {
        if self.strict { Relevance::Indirect } else { Relevance::Input }
    }

    /// The unit tests belong to the first shard.
    pub(super) fn has_unit_tests(&self) -> bool {
        self.unit && self.shard.is_none_or(|shard| shard.number == 1)
    }

    pub(super) fn suite(&self) -> Suite {
        match (self.release, self.compat) {
            (true, _) => Suite::Release,
            (_, true) => Suite::Compat,
            _ => Suite::Test,
        }
    }
}
