//! The command line.

use std::path::PathBuf;
use std::time::Duration;

use clap::{Parser, Subcommand, ValueEnum};
use jiff::SignedDuration;

use crate::analyze;
use crate::connection::{Connection, duration};
use crate::core::workflow::Status;

const EXAMPLES: &str = "\
Examples:
  kubectl dapr check
  kubectl dapr apps --all-namespaces
  kubectl dapr analyze deploy/
  kubectl dapr describe app cart --namespace shop

The exit code is 1 if a check or a restart fails or analyze finds a mistake, and 2 if the command cannot do its work.";

/// Tells whether Dapr is healthy, what is wrong, and why.
#[derive(Parser)]
#[command(name = "kubectl-dapr", bin_name = "kubectl dapr", after_help = EXAMPLES)]
pub struct Args {
    #[command(subcommand)]
    pub command: Command,
    #[command(flatten)]
    pub connection: Connection,
}

#[derive(Subcommand)]
pub enum Command {
    /// Check the control plane, the sidecars and the apps. Exits with 1 if a check fails.
    Check {
        /// Check whether this release can be installed, or replace the installed one.
        #[arg(long)]
        pre: bool,
        /// With --pre: name the changes in these rendered manifests that would cut off running pods; - is standard input.
        #[arg(long, short, value_name = "FILE", requires = "pre")]
        filename: Option<std::path::PathBuf>,
        /// Also exit with 1 after a warning, and if something could not be checked.
        #[arg(long)]
        strict: bool,
        #[command(flatten)]
        watch: Watch,
        #[command(flatten)]
        output: Output,
    },
    /// Find mistakes in manifests, or in the cluster.
    Analyze(analyze::Args),
    /// Explain a rule of analyze with an example, or show a part of the manual.
    Explain {
        /// A code such as DAPR1003, a reason such as AppPortClosed, or a page such as apps or apps/health. Without one, all
        /// rules are listed.
        #[arg(id = "topic", value_name = "TOPIC", value_parser = crate::core::explain::topic)]
        text: Option<String>,
    },
    /// List the apps with their health, and say why one is broken and what to do.
    Apps {
        #[command(flatten)]
        watch: Watch,
        #[command(flatten)]
        output: Output,
    },
    /// Show an app or a workflow in detail.
    #[command(subcommand)]
    Describe(Described),
    /// List the sidecars, and what they are connected to.
    Sidecars(Output),
    /// List the actor types, or find the pod of an actor.
    Actors {
        /// Show the pod in which this actor is or would be activated.
        #[arg(long, value_name = "TYPE/ID", value_parser = actor)]
        owner: Option<(String, String)>,
        #[command(flatten)]
        output: Output,
    },
    /// List jobs and reminders, how late they are, and those whose retries are exhausted.
    Jobs {
        /// Only the jobs of this app, and the reminders of its actor types.
        #[arg(long, value_name = "APP_ID")]
        app: Option<String>,
        /// Read at most this many jobs, and as many reminders.
        #[arg(long, value_name = "NUMBER", default_value_t = crate::jobs::LIMIT, value_parser = clap::value_parser!(u32).range(1..))]
        limit: u32,
        #[command(flatten)]
        output: Output,
    },
    /// List the workflows, and say what each unfinished one waits for. This reads the state stores of the apps.
    Workflows(Workflows),
    /// Show the rate, errors and latency of calls, Components and topics, and the memory of the sidecars.
    Stat {
        /// Only the sidecars of this app.
        #[arg(long, value_name = "APP_ID")]
        app: Option<String>,
        /// The time over which to measure.
        #[arg(long, value_name = "TIME", default_value = "10s", value_parser = interval)]
        interval: Duration,
        #[command(flatten)]
        output: Output,
    },
    /// Restart the workloads whose sidecars are outdated, one at a time, after showing them and asking.
    Restart(Restart),
    /// Save all jobs and the certificate authority, with its private key.
    Backup {
        /// A folder that does not exist yet.
        folder: PathBuf,
        /// Save only this part.
        #[arg(long, value_name = "PART")]
        only: Option<Part>,
    },
    /// Restore a backup into the namespace that it came from, or that of --dapr-namespace.
    Restore {
        /// A folder that `backup` has written, or a file of `dapr scheduler export`.
        #[arg(value_name = "BACKUP")]
        folder: PathBuf,
        /// Restore only this part.
        #[arg(long, value_name = "PART")]
        only: Option<Part>,
        /// Replace the cluster's CA if it differs from the backup's. Sidecars that trust only the replaced CA must be restarted.
        #[arg(long)]
        replace_ca: bool,
        /// Save and delete all jobs of upstream's scheduler first, as after a rollback. Otherwise no job is replaced or deleted.
        #[arg(long)]
        replace_jobs: bool,
        /// After a rollback to upstream's scheduler: first write BACKUP, a new folder, from the stores on its volumes.
        #[arg(long, group = "source", conflicts_with_all = ["only", "replace_ca", "dry_run"])]
        from_volumes: bool,
        /// First write BACKUP, a new folder, from the newest scheduled backup on this claim, or from the named file on it.
        #[arg(long, value_name = "CLAIM[/FILE]", group = "source", conflicts_with_all = ["only", "replace_ca", "dry_run"])]
        from_claim: Option<String>,
        /// The scheduler's image that reads those volumes; by default the one that last ran.
        #[arg(long, requires = "source")]
        image: Option<String>,
        /// Verify the backup and say what would be written where, but change nothing.
        #[arg(long)]
        dry_run: bool,
    },
    /// Do the work of the chart's hooks: finish what a failed upgrade has left, or go back to upstream's chart.
    Upgrade {
        /// Helm makes the change itself, between the two steps.
        step: upgrade_hooks::Step,
    },
    /// Serve checks, apps, resources, actors and jobs as read-only web pages on this machine.
    Ui {
        /// The port on 127.0.0.1; by default a free one.
        #[arg(long, default_value_t = 0, hide_default_value = true)]
        port: u16,
    },
    /// Show the versions of this plugin, the control plane and the sidecars.
    Version {
        /// Show only the plugin's version, without asking the cluster.
        #[arg(long)]
        client: bool,
        #[command(flatten)]
        output: Output,
    },
    /// Print the script for kubectl's completion. Save it as the executable file kubectl_complete-dapr in your PATH.
    Completion,
    #[command(name = "__complete", hide = true)]
    Complete { words: Vec<String> },
}

#[derive(Subcommand)]
pub enum Described {
    /// Show an app's health and pods, the resources that they were sent and have loaded, its actor types, jobs and findings.
    App {
        /// The app's ID, as in the annotation dapr.io/app-id.
        app_id: String,
        #[command(flatten)]
        watch: Watch,
        #[command(flatten)]
        output: Output,
    },
    /// Show a workflow's history, what it waits for, and the commands that suspend, resume or end it.
    Workflow {
        /// The ID of the workflow instance.
        id: String,
        /// The ID of the workflow's app; by default all apps with workflows are asked.
        #[arg(long, value_name = "APP_ID")]
        app: Option<String>,
        /// Also show inputs and outputs, which may be private.
        #[arg(long)]
        payloads: bool,
        #[command(flatten)]
        output: Output,
    },
}

#[derive(clap::Args)]
pub struct Workflows {
    /// Only the workflows of this app.
    #[arg(long, value_name = "APP_ID")]
    pub app: Option<String>,
    /// Only the workflows with one of these statuses, separated by commas.
    #[arg(long, value_delimiter = ',', ignore_case = true)]
    pub status: Vec<Status>,
    /// Only the instances of the workflow with this name.
    #[arg(long)]
    pub name: Option<String>,
    /// Only the workflows that were created at least this long ago, such as 90m or 48h.
    #[arg(long, value_name = "TIME", value_parser = age)]
    pub older_than: Option<SignedDuration>,
    /// Only the workflows that cannot continue because of a fault.
    #[arg(long)]
    pub stuck: bool,
    /// Read the status of at most this many instances of each app, before the filters apply.
    #[arg(long, value_name = "NUMBER", default_value_t = crate::workflows::LIMIT, value_parser = clap::value_parser!(u32).range(1..))]
    pub limit: u32,
    #[command(flatten)]
    pub output: Output,
}

#[derive(clap::Args)]
pub struct Restart {
    /// Only the workloads of this app.
    #[arg(long, value_name = "APP_ID")]
    pub app: Option<String>,
    /// Only the workloads whose pods have these labels, such as team=shop.
    #[arg(short = 'l', long, value_name = "LABELS")]
    pub selector: Option<String>,
    /// Restart at most this many workloads. The next run goes on with the others.
    #[arg(long, value_name = "NUMBER")]
    pub limit: Option<usize>,
    /// Show the workloads, but restart none.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    pub yes: bool,
    /// Stop if no further pod of a workload becomes ready for this long.
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = duration)]
    pub wait: Duration,
    #[command(flatten)]
    pub output: Output,
}

#[derive(clap::Args, Clone, Copy)]
pub struct Watch {
    /// How long to watch the sidecars that have had failures. Requests that keep failing for 1m are a fault.
    #[arg(long, value_name = "TIME", value_parser = interval)]
    pub interval: Option<Duration>,
}

#[derive(clap::Args, Clone, Copy)]
pub struct Output {
    /// The output format: text prints tables, wide adds columns, and json and yaml have the same facts for programs.
    #[arg(short = 'o', long = "output", default_value = "text")]
    pub format: Format,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Format {
    Text,
    Wide,
    Json,
    Yaml,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    Jobs,
    Ca,
}

fn interval(text: &str) -> Result<Duration, &'static str> {
    let allowed = Duration::from_secs(1)..=Duration::from_hours(1);
    duration(text).ok().filter(|time| allowed.contains(time)).ok_or("allowed is a time from 1s to 1h")
}

fn age(text: &str) -> Result<SignedDuration, &'static str> {
    text.parse().ok().filter(|age: &SignedDuration| !age.is_negative()).ok_or("allowed is a time such as 90m or 48h")
}

fn actor(text: &str) -> Result<(String, String), &'static str> {
    let parts = text.split_once('/').filter(|(kind, id)| !kind.is_empty() && !id.is_empty());
    parts.map(|(kind, id)| (kind.into(), id.into())).ok_or("expected the actor's type, a slash and its ID")
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory as _;

    use super::*;

    #[test]
    fn the_flags_of_the_commands_do_not_collide() {
        Args::command().debug_assert();
    }

    #[test]
    fn a_timeout_has_a_unit_or_is_in_seconds() {
        assert_eq!(["90", "1m30s"].map(duration), [Ok(Duration::from_secs(90)); 2]);
        assert!(["-1s", "soon", "24h"].map(duration).iter().all(Result::is_err));
    }
}
