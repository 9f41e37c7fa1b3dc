//! The command `injector explain`, which shows what the injector would do to the workloads in manifest files. It needs
//! no cluster.
//!
//! The report is YAML: each workload's patched manifest, preceded by comments with the findings.

mod manifest;
mod values;

use std::collections::BTreeMap;
use std::fmt::{self, Write as _};
use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::Parser;
use literals::text_file;
use serde::Deserialize;
use serde_json::Value;

use crate::args::{Config, ConfigError, Environment};
use crate::core::advice::examine;
use crate::core::allowed_users::AllowedUsers;
use crate::core::components::ComponentResource;
use crate::core::context::{Mtls, TokenVolume};
use crate::core::defaults::NamespaceDefaults;
use crate::core::finding::{Effect, PodFinding};
use crate::core::workload::Workload;
use crate::core::{ClusterState, Outcome, Ownership, ReviewContext, Reviewed};
use values::ChartSettings;

/// Stands in for the trust anchors, which are unknown without a cluster.
const TRUST_ANCHORS: &str = "(the trust anchors of the installation)";

/// Shows which workloads get a Dapr sidecar, why others get none, and problems with their annotations. Needs no
/// cluster.
#[derive(Parser, Debug)]
#[command(
    name = "explain",
    bin_name = "injector explain",
    version = runtime::VERSION,
    after_help = "The report names each workload, what was found, the command line of daprd, and the manifest as the \
                  injector would change it, which is for reading, not for applying. Components in the files count for \
                  dapr.io/inject-pluggable-components, and the annotations of Namespaces for the pods in them.\n\n\
                  Exit code: 0 if every workload that asks for a sidecar gets one that can start, 1 if not, 2 if \
                  something cannot be read.\n\n\
                  Examples:\n  \
                  injector explain -f deployment.yaml\n  \
                  helm template my-app | injector explain -f - --values dapr-values.yaml"
)]
pub struct Explain {
    /// Manifests in YAML or JSON; - reads the standard input.
    #[arg(short = 'f', long = "filename", value_name = "FILE", required = true, num_args = 1..)]
    files: Vec<PathBuf>,
    /// Helm values of the Dapr installation; later files override earlier ones. By default those of the chart.
    #[arg(long, value_name = "FILE", num_args = 1..)]
    values: Vec<PathBuf>,
    /// Namespace for objects that name none.
    #[arg(short, long, value_name = "NAME", default_value = "default")]
    namespace: String,
    /// Namespace of the Dapr installation.
    #[arg(long, value_name = "NAME", default_value = "dapr-system")]
    dapr_namespace: String,
    /// Exit with 1 for any definite problem, even if the sidecar would start.
    #[arg(long)]
    strict: bool,
}

#[derive(Debug, thiserror::Error)]
pub enum ExplainError {
    #[error("{}: {source}", file.display())]
    File { file: PathBuf, source: io::Error },
    #[error("{}: is neither YAML nor JSON: {source}", file.display())]
    Yaml { file: PathBuf, source: serde_yaml::Error },
    #[error("no file holds a workload: a Pod, or an object with a pod template")]
    NoWorkload,
    /// The injector would not start with these values.
    #[error("--values: {0}")]
    Values(#[from] ConfigError),
}

/// Runs the command, prints the report, and returns the exit code. The first of `arguments` is skipped as the name of
/// the program.
pub fn run(arguments: impl IntoIterator<Item = std::ffi::OsString>) -> ExitCode {
    match Explain::parse_from(arguments).report() {
        Ok(report) => {
            // Ignores errors, because a reader such as `head` may have closed the pipe.
            let _gone = io::stdout().write_all(report.text.as_bytes());
            if report.is_fine { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("injector explain: {error}");
            ExitCode::from(2)
        }
    }
}

#[derive(Debug)]
pub struct Report {
    text: String,
    /// Whether every workload that asks for a sidecar gets a working one. With `--strict`, any other finding also makes
    /// this false, unless it is only a possible problem.
    pub is_fine: bool,
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

impl Explain {
    pub fn report(&self) -> Result<Report, ExplainError> {
        let values = documents(&self.values)?;
        let chart = ChartSettings::of(values, &self.dapr_namespace);
        let config = config(&chart)?;
        let objects: Vec<Value> = documents(&self.files)?.into_iter().flat_map(manifest::objects).collect();
        let workloads: Vec<Workload<'_>> =
            objects.iter().filter_map(|object| Workload::of(object, &self.namespace)).collect();
        if workloads.is_empty() {
            return Err(ExplainError::NoWorkload);
        }
        let cluster = self.cluster_state(&chart, &objects);
        let context = ReviewContext {
            installation: &config.installation,
            allowed_users: &AllowedUsers::new(config.allowed_accounts.clone()),
            trust_anchors: Some(TRUST_ANCHORS),
            token_volume: TokenVolume::Project,
            cluster: &cluster,
            ownership: Ownership::Unverified,
            may_be_large: true,
        };
        let mut report = Report { text: String::new(), is_fine: true };
        for workload in &workloads {
            self.explain(workload, &context, &mut report);
        }
        Ok(report)
    }

    /// Simulates the state of a cluster from the Namespaces and Components in the files, and the chart's mTLS setting.
    fn cluster_state(&self, chart: &ChartSettings, objects: &[Value]) -> ClusterState {
        let mut components: BTreeMap<String, Vec<ComponentResource>> = BTreeMap::new();
        for object in objects.iter().filter(|object| object["kind"] == "Component") {
            let namespace = object["metadata"]["namespace"].as_str().unwrap_or(&self.namespace);
            components.entry(namespace.to_owned()).or_default().extend(ComponentResource::read(&object.to_string()));
        }
        let namespaces = objects.iter().filter(|object| object["kind"] == "Namespace").filter_map(|object| {
            Some((object["metadata"]["name"].as_str()?.to_owned(), NamespaceDefaults::of(object)?))
        });
        ClusterState {
            mtls: Some(if chart.mtls { Mtls::On } else { Mtls::Off }),
            components,
            has_all_components: true,
            namespaces: Some(namespaces.collect()),
        }
    }

    fn explain(&self, workload: &Workload<'_>, context: &ReviewContext<'_>, report: &mut Report) {
        let mut reviewed = examine(workload, context);
        // Review again as if the controller were verified. The pods of a workload will have a controller, and the
        // controller that a Pod names is assumed to exist.
        if workload.object["kind"] != "Pod" || reviewed.unverified.is_some() {
            reviewed = examine(workload, &ReviewContext { ownership: Ownership::Verified, ..*context });
        }
        let is_fault =
            |finding: &PodFinding| self.strict && finding.effect != Effect::MayFail || finding.effect.is_fatal();
        report.is_fine &= !matches!(reviewed.outcome, Outcome::Denied(_)) && !reviewed.findings.iter().any(is_fault);
        let patched = reviewed.answer.patch().map(|patch| manifest::patched(workload, patch));
        report.text += "---\n";
        let mut comment = |line: &str| {
            let line = line.replace('\n', "\n#   ");
            let _infallible = writeln!(report.text, "# {line}");
        };
        comment(&format!("{}: {}", workload.name(), verdict(&reviewed)));
        for finding in &reviewed.findings {
            comment(&format!("- {finding}"));
        }
        if let Some(line) = patched.as_ref().and_then(manifest::command_line) {
            comment(&line);
        }
        let manifest = patched.as_ref().unwrap_or(workload.object);
        report.text += &serde_yaml::to_string(manifest).unwrap_or_default();
    }
}

fn verdict(reviewed: &Reviewed) -> String {
    match &reviewed.outcome {
        Outcome::Injected => "gets a sidecar".to_owned(),
        Outcome::HasSidecar => "has a container daprd already".to_owned(),
        Outcome::Denied(denial) => format!("its pods are refused: {denial}"),
        // `examine` reviews the pods as those of an allowed user, so `Unlisted` does not occur.
        Outcome::NotAPod | Outcome::NotAsked | Outcome::AlmostAsked | Outcome::Unlisted { .. } => {
            "gets no sidecar: its pods have no annotation dapr.io/enabled: \"true\"".to_owned()
        }
    }
}

/// The configuration that `explain` assumes for the chart with these Helm values in this namespace.
pub fn assumed_config(values: Vec<Value>, namespace: &str) -> Result<Config, ConfigError> {
    config(&ChartSettings::of(values, namespace))
}

fn config(chart: &ChartSettings) -> Result<Config, ConfigError> {
    let variable = |name: &str| chart.environment.get(name).cloned();
    let environment = Environment { variable: &variable, resolv_conf: &|| Ok(String::new()) };
    chart.args().into_config(&environment)
}

/// Reads the YAML documents of all files, and skips empty ones.
fn documents(files: &[PathBuf]) -> Result<Vec<Value>, ExplainError> {
    let mut all = Vec::new();
    for file in files {
        let text = read(file).map_err(|source| ExplainError::File { file: file.clone(), source })?;
        for document in serde_yaml::Deserializer::from_str(&text) {
            let value = Value::deserialize(document);
            all.push(value.map_err(|source| ExplainError::Yaml { file: file.clone(), source })?);
        }
    }
    all.retain(|value| !value.is_null());
    Ok(all)
}

fn read(file: &Path) -> io::Result<String> {
    if file == Path::new("-") { text_file::read(io::stdin()) } else { text_file::read(File::open(file)?) }
}
