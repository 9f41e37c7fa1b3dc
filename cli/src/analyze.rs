//! `analyze`: finds mistakes in manifests, in the cluster, or in manifests as if they were applied to the cluster.
//!
//! [`read`] reads the files, the caller adds the cluster if [`Args::wants_cluster`], and [`report`] prints the findings.

mod args;
mod files;
mod load;
mod program;
mod render;
mod sarif;
mod scalar;
mod text;
mod walk;
mod yaml;

use std::io::{self, Write};

pub use args::Args;
use args::{Format, Threshold};
pub use files::{Error, all_documents};
pub use load::{Loaded, read};
use rules::{Finding, Inventory, Severity};
use serde_json::json;
pub use text::write_findings;

use crate::core::output::words::printable_json;
use crate::core::output::{exit_code, mask};

/// Runs the rules on the loaded objects, prints the findings and returns the exit code. The code is 2 if a file could
/// not be read or rendered, 1 if a finding has at least the severity of `--fail-on`, and otherwise 0.
pub fn report(args: &Args, loaded: &Loaded, out: &mut impl Write) -> io::Result<u8> {
    let inventories = || loaded.self_hosted.values().chain([&loaded.inventory]);
    let mut findings: Vec<Finding> = inventories().flat_map(mask::findings).collect();
    findings.retain(|finding| !args.suppress.contains(&finding.rule));
    findings.sort_by(|a, b| a.position.cmp(&b.position));
    let threshold = match args.fail_on {
        Threshold::Info => Severity::Info,
        Threshold::Warning => Severity::Warning,
        Threshold::Error => Severity::Error,
    };
    match write(args, &findings, inventories().flat_map(Inventory::copies).count(), &mut io::BufWriter::new(out)) {
        // A broken pipe is not an error: it only means that a reader such as `head` has stopped reading.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ if loaded.is_partial => Ok(exit_code::ERROR),
        _ => Ok(u8::from(findings.iter().any(|finding| finding.severity >= threshold))),
    }
}

fn write(args: &Args, findings: &[Finding], objects: usize, out: &mut impl Write) -> io::Result<()> {
    let pretty = |json: serde_json::Value| printable_json(&format!("{json:#}"));
    match args.output {
        Format::Text => {
            if args.all_notes || matches!(args.fail_on, Threshold::Info) {
                write_findings(findings, out)?;
            } else {
                text::write_folded(findings, out)?;
            }
            text::write_summary(findings, objects, out)?;
        }
        Format::Json => writeln!(out, "{}", pretty(json!({"objects": objects, "findings": findings})))?,
        Format::Yaml => {
            let all = json!({"objects": objects, "findings": findings});
            out.write_all(serde_yaml::to_string(&all).map_err(io::Error::other)?.as_bytes())?;
        }
        Format::Sarif => writeln!(out, "{}", pretty(sarif::log(findings)))?,
    }
    out.flush()
}
