//! The program `prepare`, which fetches and assembles the parts of the cluster while cargo compiles the services.
//!
//! It has few dependencies, so that it starts long before the other programs are compiled.

use std::process::ExitCode;

use programs::conda::KUBERNETES;
use programs::parts::Parts;
use programs::upstream::V1_19;
use programs::{ours, packages, progress};

fn main() -> ExitCode {
    progress::start();
    let parts = packages::ensure(packages::CLUSTER)
        .and_then(|()| Parts::get(&V1_19, &KUBERNETES, || ours::programs().map(drop)));
    let Err(error) = parts else { return ExitCode::SUCCESS };
    eprintln!("e2e: {error:#}");
    ExitCode::FAILURE
}
