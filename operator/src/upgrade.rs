//! The commands `operator upgrade prepare` and `operator upgrade finish`, which the chart runs as Helm hooks before and
//! after an upgrade or a rollback. The crate `upgrade-hooks` has the steps, and `docs/upgrade.md` explains them for
//! users.

#[cfg(test)]
mod tests;

use std::path::PathBuf;
use std::process::ExitCode;

use anyhow::{Context as _, Result};
use clap::Parser;
use kube::Client;
use runtime::args::KubeArgs;
use tokio::signal::unix::{SignalKind, signal};
use upgrade_hooks::{Change, Plan, Release, Step, leftovers};

/// The environment variable in which the chart passes the UID of the Job that runs `finish`. It is not a flag, because
/// an older image would refuse an unknown flag.
const JOB: &str = "DAPRCP_UPGRADE_JOB_UID";

/// A note at the end of `operator --help` that points to these commands.
pub const HELP: &str =
    "`operator upgrade` runs the steps before and after an upgrade of the chart. It has its own --help.";

/// Runs the steps before and after an upgrade or a rollback of the chart, so that actors wait only seconds.
#[derive(Debug, Parser)]
#[command(name = "operator upgrade")]
pub struct Command {
    step: Step,
    /// Namespace of the release.
    #[arg(long, value_name = "NAME", default_value = "dapr-system")]
    namespace: String,
    /// What the upgrade or rollback does to placement's StatefulSet.
    #[arg(long, value_name = "CHANGE", default_value = "replace")]
    placement: Change,
    /// The upgrade or rollback replaces upstream's scheduler by this control plane's, or the other way round.
    #[arg(long)]
    scheduler: bool,
    /// Folder with CRDs in JSON, which `prepare` applies.
    #[arg(long, value_name = "FOLDER")]
    crds: Option<PathBuf>,
    #[command(flatten)]
    kube: KubeArgs,
}

impl Command {
    /// Parses the command line if its first argument is `upgrade`, or else returns `None`. Exits the process after
    /// `--help` or an invalid flag.
    pub fn of_process() -> Option<Self> {
        let mut line = std::env::args_os().skip(1).peekable();
        line.next_if(|first| first == "upgrade")?;
        Some(Self::parse_from(std::iter::once("operator upgrade".into()).chain(line)))
    }

    pub fn run(self) -> ExitCode {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
        let work = async { Box::pin(self.run_step(&runtime::kube_client(&self.kube, "upgrade").await?)).await };
        let outcome = runtime.context("start the runtime").and_then(|runtime| runtime.block_on(work));
        if let Err(error) = &outcome {
            eprintln!("error: {}", runtime::error_chain(error.as_ref()));
        }
        ExitCode::from(u8::from(outcome.is_err()))
    }

    async fn run_step(&self, client: &Client) -> Result<()> {
        let (mut interrupt, mut terminate) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
        let stop = async {
            tokio::select! {
                biased;
                _ = interrupt.recv() => {}
                _ = terminate.recv() => {}
            }
        };
        if let Ok(job) = std::env::var(JOB) {
            leftovers::hand_rights_to(client, &self.namespace, &job).await;
        }
        let plan = Plan { placement: self.placement, scheduler: self.scheduler, crds: self.crds.clone() };
        Release::new(client, &self.namespace).run(self.step, &plan, stop).await
    }
}
