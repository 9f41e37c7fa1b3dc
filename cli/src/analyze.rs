//! `analyze`: finds mistakes in manifests, in the cluster, or in manifests as if they were applied to the cluster.
//!
//! [`read`] reads the files, the caller adds the cluster if [`Args::wants_cluster`], and [`report`] prints the findings.

mod files;
mod sarif;
mod scalar;
mod text;
mod yaml;

use std::io::{self, Write};
use std::path::PathBuf;

use clap::ValueEnum;
pub use files::Error;
use rules::{Finding, Inventory, Kind, Rule, Severity};
use serde_json::json;
pub use text::write_findings;

/// What to analyze, and how to report it. The flags of the cluster are those of all commands.
#[derive(Debug, clap::Args)]
#[group(id = "analyze")]
pub struct Args {
    /// Manifests: files, folders, or - for standard input. Without any, the cluster is analyzed
    #[arg(value_name = "PATH")]
    paths: Vec<PathBuf>,
    /// Analyze the files as if they were applied to the cluster
    #[arg(long)]
    live: bool,
    /// The files are all there is: an app, Secret or Component that they lack does not exist
    #[arg(long, requires = "paths", conflicts_with = "live")]
    complete: bool,
    /// Format of the findings
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value = "text")]
    output: Format,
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
    Sarif,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
enum Threshold {
    Info,
    Warning,
    Error,
}

fn rule(code: &str) -> Result<&'static Rule, &'static str> {
    Rule::find(code.trim()).ok_or("no rule has this code; a code looks like DAPR1008")
}

impl Args {
    /// Standard input counts as a file.
    pub fn has_files(&self) -> bool {
        !self.paths.is_empty()
    }

    /// With `--live`, and without files.
    pub fn wants_cluster(&self) -> bool {
        self.live || !self.has_files()
    }
}

/// Reads the files. `namespace` applies to objects that name none.
pub fn read(args: &Args, namespace: &str) -> Result<Inventory, Error> {
    let mut inventory = files::read(&args.paths, namespace)?;
    for kind in Kind::all().filter(|_| args.complete) {
        inventory.mark_listed(kind, None);
    }
    Ok(inventory)
}

/// Prints the findings and returns the exit code: 1 if one of them is as bad as `--fail-on`, else 0.
pub fn report(args: &Args, inventory: &Inventory, out: &mut impl Write) -> io::Result<u8> {
    let mut findings = rules::analyze(inventory);
    findings.retain(|finding| !args.suppress.contains(&finding.rule));
    let threshold = match args.fail_on {
        Threshold::Info => Severity::Info,
        Threshold::Warning => Severity::Warning,
        Threshold::Error => Severity::Error,
    };
    match write(args.output, &findings, inventory.objects().count(), &mut io::BufWriter::new(out)) {
        // A reader such as `head` has seen enough.
        Err(error) if error.kind() != io::ErrorKind::BrokenPipe => Err(error),
        _ => Ok(u8::from(findings.iter().any(|finding| finding.severity >= threshold))),
    }
}

fn write(format: Format, findings: &[Finding], objects: usize, out: &mut impl Write) -> io::Result<()> {
    match format {
        Format::Text => {
            write_findings(findings, out)?;
            text::write_summary(findings, objects, out)?;
        }
        Format::Json => writeln!(out, "{:#}", json!({"objects": objects, "findings": findings}))?,
        Format::Sarif => writeln!(out, "{:#}", sarif::log(findings))?,
    }
    out.flush()
}
