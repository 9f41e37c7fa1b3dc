//! The flags of `analyze`.

use std::path::PathBuf;

use clap::{ArgGroup, ValueEnum};
use globset::GlobMatcher;
use rules::Rule;

use crate::core::repository::glob;

/// What to analyze, and how to report it. The flags of the cluster are those of all commands.
#[derive(Debug, clap::Args)]
#[group(id = "analyze")]
#[command(group = ArgGroup::new("files").multiple(true))]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub struct Args {
    /// Manifests: files, folders, or - for standard input. Without any, the cluster is analyzed
    #[arg(value_name = "PATH", group = "files")]
    pub(super) paths: Vec<PathBuf>,
    /// The same as PATH, as in kubectl; can be repeated
    #[arg(short, long, value_name = "PATH", group = "files")]
    pub(super) filename: Vec<PathBuf>,
    /// A file or folder to check as `dapr run` reads it; can be repeated
    #[arg(long, value_name = "PATH", group = "files")]
    pub(super) self_hosted: Vec<PathBuf>,
    /// A file or folder to check for Kubernetes, even if it seems to be for `dapr run`; can be repeated
    #[arg(long, value_name = "PATH", group = "files")]
    pub(super) kubernetes: Vec<PathBuf>,
    /// Leave out files and folders whose path ends like this, such as tests or '*.dev.yaml'; can be repeated
    #[arg(long, value_name = "PATTERN", requires = "files", value_parser = glob::at_end)]
    pub(super) exclude: Vec<GlobMatcher>,
    /// Run helm and kubectl to check what the charts and overlays in the folders produce
    #[arg(long, requires = "files")]
    pub(super) render: bool,
    /// A file with values for the charts; can be repeated
    #[arg(long, value_name = "FILE", requires = "render")]
    pub(super) values: Vec<PathBuf>,
    /// Analyze the files as if they were applied to the cluster
    #[arg(long)]
    pub(super) live: bool,
    /// Treat the files as the whole deployment, so that an app, Secret or Component which they lack counts as missing
    #[arg(long, requires = "files", conflicts_with = "live")]
    pub(super) complete: bool,
    /// Format of the findings
    #[arg(short, long, value_name = "FORMAT", value_enum, default_value = "text")]
    pub(super) output: Format,
    /// Print every note, not only the first of each rule
    #[arg(long)]
    pub(super) all_notes: bool,
    /// Codes of rules to leave out, such as DAPR1008
    #[arg(long, value_name = "CODE", value_delimiter = ',', value_parser = rule)]
    pub(super) suppress: Vec<&'static Rule>,
    /// Lowest severity that makes the exit code 1
    #[arg(long, value_name = "SEVERITY", value_enum, default_value = "warning")]
    pub(super) fail_on: Threshold,
}

impl Args {
    /// Whether the user gave any file or folder to analyze. Standard input (`-`) counts as a file.
    pub fn has_files(&self) -> bool {
        !self.all_paths().is_empty()
    }

    pub(super) fn all_paths(&self) -> Vec<&PathBuf> {
        [&self.paths, &self.filename, &self.self_hosted, &self.kubernetes].into_iter().flatten().collect()
    }

    /// Whether the cluster's objects must be read, which is the case with `--live` or when no files are given.
    pub fn wants_cluster(&self) -> bool {
        self.live || !self.has_files()
    }
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Format {
    Text,
    Json,
    Yaml,
    Sarif,
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub(super) enum Threshold {
    Info,
    Warning,
    Error,
}

/// Parses a value of `--suppress`: a rule's code such as `DAPR1003`, or its name such as `UnknownType`.
fn rule(code: &str) -> Result<&'static Rule, &'static str> {
    Rule::find(code.trim()).ok_or("no rule has this code; a code looks like DAPR1008")
}
