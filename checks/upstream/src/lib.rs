//! Compares a checkout of `dapr/dapr` with this repository, for `make upstream` and for the tests of the chart.

pub mod chart;
mod checkout;
mod go;
mod protos;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use programs::ours::workspace;
use programs::upstream::V1_19;

use checkout::{Checkout, Names};

/// A heading, and what was found or why nothing could be compared.
pub type Section = (&'static str, Result<BTreeSet<String>>);

/// The sidecar is compared with that of the release that this project follows, and all else with this repository.
pub fn compare(source: &Path) -> Result<[Section; 8]> {
    ensure!(
        source.join("dapr/proto").is_dir(),
        "SOURCE is \"{}\", which has no folder dapr/proto; allowed is a checkout of dapr/dapr",
        source.display()
    );
    let [theirs, followed, ours] = &[source.to_owned(), V1_19.sources()?, workspace().to_owned()].map(Checkout);
    Ok([
        ("Methods and fields of protos that we lack", without(protos::theirs(theirs), protos::ours(ours))),
        ("Fields of CRDs that we lack", without(chart::fields(theirs), chart::fields(ours))),
        ("Annotations that we lack", go::lacking_annotations(theirs)),
        ("Flags of the services that we lack", go::lacking_flags(theirs, ours)),
        ("Values that we lack", chart::lacking_values(theirs, ours)),
        ("New flags of the sidecar", without(go::flags(theirs, "daprd"), go::flags(followed, "daprd"))),
        ("Metrics that the sidecar has lost", without(go::metrics(followed), go::metrics(theirs))),
        (
            "Texts that the plugin has, and the sidecar has lost",
            without(go::shared_texts(followed, ours), go::shared_texts(theirs, ours)),
        ),
    ])
}

fn without(all: Result<Names>, known: Result<Names>) -> Result<Names> {
    Ok(&all? - &known?)
}
