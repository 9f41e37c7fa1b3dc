//! Compares a checkout of `dapr/dapr` with this repository, for `make upstream` and for the tests of the chart.

pub mod chart;
mod checkout;
mod go;
mod protos;
pub mod releases;

use std::collections::BTreeSet;
use std::path::Path;

use anyhow::{Result, ensure};
use programs::ours::workspace;

use checkout::{Checkout, Names};
use releases::Version;

/// A heading, and what was found or why nothing could be compared.
pub type Section = (&'static str, Result<BTreeSet<String>>);

/// What we lack is found by a comparison with this repository, and what has changed by one with `baseline`, the sources
/// of an earlier release. `reviewed`: the newest patches whose notes have been read.
pub fn compare(source: &Path, baseline: &Path, reviewed: &[Version]) -> Result<[Section; 12]> {
    ensure!(
        source.join("dapr/proto").is_dir(),
        "SOURCE is \"{}\", which has no folder dapr/proto; allowed is a checkout of dapr/dapr",
        source.display()
    );
    let [theirs, followed, ours] = &[source, baseline, workspace()].map(|folder| Checkout(folder.to_owned()));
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
        ("Changed libraries by which we recognise sidecars", go::changed_libraries(theirs, followed)),
        ("Files of the chart with changed RBAC", chart::changed_rbac(theirs, followed)),
        ("Release notes that are newer than our list of patches", releases::unread_notes(theirs, reviewed)),
        ("Their headings about security", releases::security_headings(theirs, reviewed)),
    ])
}

fn without(all: Result<Names>, known: Result<Names>) -> Result<Names> {
    Ok(&all? - &known?)
}
