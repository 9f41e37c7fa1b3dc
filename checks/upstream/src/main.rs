//! The program of `make upstream`. It fails if it lists anything.

use std::path::PathBuf;
use std::process::ExitCode;

fn main() -> ExitCode {
    let source = PathBuf::from(std::env::args_os().nth(1).unwrap_or_default());
    let Ok(sections) = upstream::compare(&source).inspect_err(|error| eprintln!("upstream: {error:#}")) else {
        return ExitCode::FAILURE;
    };
    for (heading, found) in &sections {
        match found {
            Ok(names) => {
                println!("{heading}: {}", names.len());
                for name in names {
                    println!("  {name}");
                }
            }
            Err(error) => println!("{heading}: NOT COMPARED: {error:#}"),
        }
    }
    let is_same = sections.iter().all(|(_, found)| found.as_ref().is_ok_and(std::collections::BTreeSet::is_empty));
    if is_same { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
