//! The program of `make upstream`, whose arguments are `SOURCE` and `SINCE`. It fails if it lists anything.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context, Result};
use upstream::releases;

fn main() -> ExitCode {
    let is_same = run().inspect_err(|error| eprintln!("upstream: {error:#}")).unwrap_or_default();
    if is_same { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Returns whether everything was compared, and nothing listed.
fn run() -> Result<bool> {
    let source = PathBuf::from(std::env::args_os().nth(1).unwrap_or_default());
    let reviewed = releases::reviewed()?;
    let newest = reviewed.iter().max().map(|[major, minor, patch]| format!("{major}.{minor}.{patch}"));
    let since = std::env::args().nth(2).filter(|since| !since.is_empty()).or(newest).unwrap_or_default();
    let baseline = releases::sources(&since).with_context(|| {
        format!("SINCE is \"{since}\", which cannot be downloaded; allowed is a release that the Go module proxy has")
    })?;
    let sections = upstream::compare(&source, &baseline, &reviewed)?;
    println!("Changes count from upstream's {since}.");
    for (heading, found) in &sections {
        match found {
            Ok(names) => {
                println!("{heading}: {}", names.len());
                for line in names.iter().flat_map(|name| name.lines()) {
                    println!("  {line}");
                }
            }
            Err(error) => println!("{heading}: NOT COMPARED: {error:#}"),
        }
    }
    Ok(sections.iter().all(|(_, found)| found.as_ref().is_ok_and(BTreeSet::is_empty)))
}
