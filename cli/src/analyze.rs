//! `analyze`: finds mistakes in manifests, in the cluster, or in manifests as if they were applied to the cluster.
//!
//! [`read`] reads the files, the caller adds the cluster if [`Args::wants_cluster`], and [`report`] prints the findings.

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
use std::path::PathBuf;

use clap::{ArgGroup, ValueEnum};
pub use files::Error;
pub use load::{Loaded, read};
use rules::{Finding, Inventory, Rule, Severity};
use serde_json::json;
pub use text::write_findings;

use crate::core::repository::glob::Glob;

/// What to analyze, and how to report it. The flags of the cluster are those of all commands.
#[derive(Debug, clap::Args)]
#[group(id = "analyze")]
#[command(group = ArgGroup::new("files").multiple(true))]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub struct Args {
    /// Manifests: files, folders, or - for standard input. Without any, the cluster is analyzed
    #[arg(value_name = "PATH", group = "files")]
    paths: Vec<PathBuf>,
    /// The same as PATH, as in kubectl; can be repeated
    #[arg(short, long, value_name = "PATH", group = "files")]
    filename: Vec<PathBuf>,
    /// A file or folder to check as `dapr run` reads it; can be repeated
    #[arg(long, value_name = "PATH", group = "files")]
    self_hosted: Vec<PathBuf>,
    /// A file or folder to check for Kubernetes, even if it seems to be for `dapr run`; can be repeated
    #[arg(long, value_name = "PATH", group = "files")]
    kubernetes: Vec<PathBuf>,
    /// Leave out files and folders whose path ends like this, such as tests or '*.dev.yaml'; can be repeated
    #[arg(long, value_name = "PATTERN", requires = "files", value_parser = Glob::new)]
    exclude: Vec<Glob>,
    /// Run helm and kubectl to check what the charts and overlays in the folders produce
    #[arg(long, requires = "files")]
    render: bool,
    /// Analyze the files as if they were applied to the cluster
    #[arg(long)]
    live: bool,
    /// The files are all there is: an app, Secret or Component that they lack does not exist
    #[arg(long, requires = "files", conflicts_with = "live")]
    complete: bool,
    /// Format of the findings
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value = "text")]
    output: Format,
    /// Print every note, not only the first of each rule
    #[arg(long)]
    all_notes: bool,
    /// Codes of rules to leave out, such as DAPR1008
    #[arg(long, value_name = "CODE", value_delimiter = ',', value_parser = rule)]
    suppress: Vec<&'static Rule>,
    /// Lowest severity that makes the exit code 1
    #[arg(long, value_name = "SEVERITY", value_enum, default_value = "warning")]
    fail_on: Threshold,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Format {
    Text,
    Json,
    Yaml,
    Sarif,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Threshold {
    Info,
    Warning,
    Error,
}

/// Parses the code or reason of a rule.
fn rule(code: &str) -> Result<&'static Rule, &'static str> {
    Rule::find(code.trim()).ok_or("no rule has this code; a code looks like DAPR1008")
}

impl Args {
    /// Standard input counts as a file.
    pub fn has_files(&self) -> bool {
        !self.all_paths().is_empty()
    }

    fn all_paths(&self) -> Vec<&PathBuf> {
        [&self.paths, &self.filename, &self.self_hosted, &self.kubernetes].into_iter().flatten().collect()
    }

    /// With `--live`, and without files.
    pub fn wants_cluster(&self) -> bool {
        self.live || !self.has_files()
    }
}

/// Prints the findings and returns the exit code: 2 if something was not rendered, 1 if a finding is as bad as
/// `--fail-on`, else 0.
pub fn report(args: &Args, loaded: &Loaded, out: &mut impl Write) -> io::Result<u8> {
    let inventories = || loaded.self_hosted.values().chain([&loaded.inventory]);
    let mut findings: Vec<Finding> = inventories().flat_map(rules::analyze).collect();
    findings.retain(|finding| !args.suppress.contains(&finding.rule));
    findings.sort_by(|a, b| a.position.cmp(&b.position));
    let threshold = match args.fail_on {
        Threshold::Info => Severity::Info,
        Threshold::Warning => Severity::Warning,
        Threshold::Error => Severity::Error,
    };
    match write(args, &findings, inventories().flat_map(Inventory::copies).count(), &mut io::BufWriter::new(out)) {
        // A reader such as `head` has seen enough.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ if loaded.is_partial => Ok(crate::ERROR),
        _ => Ok(u8::from(findings.iter().any(|finding| finding.severity >= threshold))),
    }
}

fn write(args: &Args, findings: &[Finding], objects: usize, out: &mut impl Write) -> io::Result<()> {
    match args.output {
        Format::Text => {
            if args.all_notes || matches!(args.fail_on, Threshold::Info) {
                write_findings(findings, out)?;
            } else {
                text::write_folded(findings, out)?;
            }
            text::write_summary(findings, objects, out)?;
        }
        Format::Json => writeln!(out, "{:#}", json!({"objects": objects, "findings": findings}))?,
        Format::Yaml => {
            let all = json!({"objects": objects, "findings": findings});
            out.write_all(serde_yaml::to_string(&all).map_err(io::Error::other)?.as_bytes())?;
        }
        Format::Sarif => writeln!(out, "{:#}", sarif::log(findings))?,
    }
    out.flush()
}
