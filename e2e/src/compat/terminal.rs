//! The shell of a user who has a release and follows the documentation.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use cluster::control_plane::helm::{NAMESPACE, RELEASE, sidecar_values};
use cluster::{Cluster, kind};
use programs::cache::Cache;
use programs::command::output;
use programs::progress::say;
use programs::{modules, ours, samples};
use release::architecture::Architecture;
use release::compile::Programs;
use release::dist::Dist;
use release::registry::Registry;
use tempfile::TempDir;

use super::pages::{RELEASE_FILES, Step, TUTORIAL, is_as_shown, steps};

/// What the pages name, and what is here instead.
const HERE: [(&str, &str); 3] = [
    ("registry.example.com/dapr", Registry::DEFAULT),
    // The chart's own page is read in its folder.
    ("dapr . --namespace", "dapr charts/dapr --namespace"),
    ("--filename crds\n", "--filename charts/dapr/crds\n"),
];
/// Time limit for a block of commands, because one that never ends would hold up all later tests.
const ENDS: &str = "10m";
/// Time limit for commands that are repeated, and the pause between them.
const PATIENCE: Duration = Duration::from_mins(2);
const PAUSE: Duration = Duration::from_secs(2);

/// The programs of the cluster, in place of those that `make release` compiles.
pub fn programs() -> Result<Vec<Programs>> {
    let sample = samples::build(&Cache::of_user()?)?.join(release::sample::NAME);
    Ok(vec![Programs { architecture: Architecture::HOST, folder: ours::programs()?, sample }])
}

/// Removes the control plane and its certificate authority, which Helm keeps.
pub fn remove_control_plane(cluster: &Cluster) -> Result<()> {
    output(cluster.helm().args(["uninstall", RELEASE, "--namespace", NAMESPACE, "--wait", "--ignore-not-found"]))?;
    let secret = ["delete", "secret", "dapr-trust-bundle", "--ignore-not-found", "--namespace", NAMESPACE];
    cluster.kubectl(&secret).map(drop)
}

/// A shell outside of the repository, with a home folder of its own. Besides the system's programs it has only Helm,
/// kubectl and kind.
pub struct Terminal {
    cluster: Cluster,
    home: TempDir,
    kind: Command,
}

impl Terminal {
    /// A shell in an empty folder.
    pub fn of(cluster: &Cluster) -> Result<Self> {
        let kind = kind::command(&cluster.nodes()?.engine, &modules::kind(&Cache::of_user()?)?);
        let terminal = Self { cluster: cluster.clone(), home: tempfile::tempdir()?, kind };
        let bin = terminal.home.path().join("bin");
        fs::create_dir(&bin)?;
        fs::create_dir(terminal.folder())?;
        symlink(&cluster.record().helm, bin.join("helm"))?;
        symlink(&cluster.record().kubectl, bin.join("kubectl"))?;
        let words = [terminal.kind.get_program()].into_iter().chain(terminal.kind.get_args());
        let words: Vec<_> = words.map(|word| format!("'{}'", word.to_string_lossy().replace('\'', r"'\''"))).collect();
        fs::write(bin.join("kind"), format!("#!/bin/sh\nexec {} \"$@\"\n", words.join(" ")))?;
        fs::set_permissions(bin.join("kind"), fs::Permissions::from_mode(0o755))?;
        Ok(terminal)
    }

    /// A shell in the folder that `make release` writes.
    pub fn in_release(cluster: &Cluster) -> Result<Self> {
        let terminal = Self::of(cluster)?;
        let dist = Dist::of(Registry::DEFAULT.parse().map_err(anyhow::Error::msg)?, terminal.folder());
        dist.write(&programs()?)?;
        Ok(terminal)
    }

    /// Where the commands run. It is removed with this terminal.
    pub fn folder(&self) -> PathBuf {
        self.home.path().join("work")
    }

    /// Puts a program on the `PATH`, in place of one with the same name.
    pub fn install(&self, program: &Path) -> Result<()> {
        let name = program.file_name().context("a program has a name")?;
        let link = self.home.path().join("bin").join(name);
        if link.exists() {
            fs::remove_file(&link)?;
        }
        Ok(symlink(program, link)?)
    }

    pub fn run(&self, commands: &str) -> Result<String> {
        // The nodes may lack the chart's default sidecar.
        let sidecar = sidecar_values().context("the cluster has no nodes")?;
        let with_sidecar = |text: String, verb| text.replace(verb, &format!("{verb}--values {} ", sidecar.display()));
        let commands = &["helm install ", "helm upgrade "].into_iter().fold(commands.to_owned(), with_sidecar);
        let mut shell = Command::new("timeout");
        shell.args([ENDS, "bash", "-euo", "pipefail", "-c", commands]).current_dir(self.folder()).env_clear();
        self.point_to_cluster(&mut shell);
        let home = self.home.path();
        output(shell.env("HOME", home).env("PATH", format!("{}/bin:/usr/local/bin:/usr/bin:/usr/sbin", home.display())))
    }

    /// Runs `make` in the repository, with the tools of this machine.
    pub fn make(&self, arguments: &[&str]) -> Result<String> {
        let mut make = Command::new("make");
        make.args(arguments).current_dir(ours::workspace()).env_remove("MAKEFLAGS");
        self.point_to_cluster(&mut make);
        output(make.env("PATH", format!("{}/bin:{}", self.home.path().display(), std::env::var("PATH")?)))
    }

    /// Gives a command the variables by which Helm, kubectl and kind find the local cluster.
    fn point_to_cluster(&self, command: &mut Command) {
        let helm = self.cluster.helm();
        command.envs(helm.get_envs().chain(self.kind.get_envs()).filter_map(|(name, value)| Some((name, value?))));
    }

    /// Types the commands of a page, and compares what they print with what it shows.
    pub fn follow(&self, page: &str) -> Result<()> {
        steps(page)?.iter().try_for_each(|step| self.take(page, step))
    }

    /// Follows [`RELEASE_FILES`] from its first command to its last, and the tutorial where it says so.
    pub fn try_release(&self) -> Result<()> {
        let all = steps(RELEASE_FILES)?;
        let checked = all.iter().rposition(|step| step.heading == "## Check").context("the page has no check")?;
        let (before, after) = all.split_at(checked + 1);
        before.iter().try_for_each(|step| self.take(RELEASE_FILES, step))?;
        // A user's shell keeps the `PATH` of that step.
        self.install(&self.folder().join("kubectl-dapr"))?;
        self.follow(TUTORIAL)?;
        after.iter().try_for_each(|step| self.take(RELEASE_FILES, step))
    }

    /// The same for the commands below one heading.
    pub fn follow_section(&self, page: &str, heading: &str) -> Result<()> {
        let mut steps = steps(page)?;
        steps.retain(|step| step.heading.trim_start_matches(['#', ' ']) == heading);
        ensure!(!steps.is_empty(), "{page} has no commands below {heading}");
        steps.iter().try_for_each(|step| self.take(page, step))
    }

    fn take(&self, page: &str, step: &Step) -> Result<()> {
        let commands = HERE.iter().fold(step.commands.clone(), |text, (page, here)| text.replace(page, here));
        say(format!("{page}: {commands}"));
        // A user also sees warnings.
        let typed = if step.shown.is_some() { format!("exec 2>&1\n{commands}") } else { commands.clone() };
        let (run, limit) = (|| self.run(&typed), Instant::now() + PATIENCE);
        let is_right = |printed: &String| step.shown.as_ref().is_none_or(|shown| is_as_shown(shown, printed));
        let mut printed = run();
        while step.is_repeated && !printed.as_ref().is_ok_and(is_right) && Instant::now() < limit {
            std::thread::sleep(PAUSE);
            printed = run();
        }
        let printed = printed.with_context(|| format!("{page}, {}", step.heading))?;
        say(&printed);
        if let Some(shown) = &step.shown {
            ensure!(is_as_shown(shown, &printed), "{page} shows\n{shown}\nbut\n{commands}prints\n{printed}");
        }
        Ok(())
    }
}
