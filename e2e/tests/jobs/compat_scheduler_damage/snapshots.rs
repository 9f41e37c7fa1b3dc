//! Follows the steps of "From volume snapshots" in the manual's page on backups.

use std::fs::File;
use std::process::Stdio;

use anyhow::{Context as _, Result, ensure};
use cluster::control_plane::NAMESPACE;
use cluster::process::Suspended;
use cluster::wait_for;
use e2e::compat::replicas::SCHEDULER;
use programs::progress::say;

use super::{LIMIT, REPLICAS, Replica, Stage, distant_job};

/// Jobs that are stored before each snapshot. A replica may not know that the last of them are committed.
const JOBS: usize = 5;

impl Stage<'_> {
    /// The snapshots are seconds apart, and the pod with the latest one starts late. No job of any snapshot may be
    /// missing afterwards, and none that was stored since.
    pub(super) async fn is_restored_from_snapshots(&self) -> Result<()> {
        say("all volumes are restored from snapshots");
        let mut replicas: Vec<_> = self.replicas.iter().collect();
        replicas.sort_by_key(|replica| &replica.name);
        let mut jobs = Vec::new();
        for replica in &replicas {
            jobs.extend(self.store_jobs(&format!("before-{}", replica.name)).await?);
            self.store_jobs("filler").await?;
            let processes = self.trial.cluster.container_processes(NAMESPACE, &replica.name, SCHEDULER)?;
            let _suspended = Suspended::suspend(processes)?;
            replica.volume.take_snapshot()?;
        }

        self.scale(0)?;
        for replica in &replicas {
            let is_gone = async || Ok(replica.pods().get_opt(&replica.name).await?.is_none().then_some(()));
            wait_for(&format!("{} is gone", replica.name), LIMIT, is_gone).await?;
        }
        replicas.iter().try_for_each(|replica| replica.volume.restore_snapshot())?;
        self.scale(REPLICAS - 1)?;
        jobs.extend(self.store_jobs("after").await?);
        self.scale(REPLICAS)?;

        let mut kept = Vec::new();
        for replica in &replicas {
            let runs = async || Ok((replica.get("/healthz").await?.status == 200).then_some(()));
            wait_for(&format!("{} runs", replica.name), LIMIT, runs).await?;
        }
        for replica in &replicas {
            kept.extend(self.repair(replica)?.map(|store| (replica, store)));
        }
        let [(replica, store)] = &kept[..] else { anyhow::bail!("{} stores are kept, and not one", kept.len()) };
        ensure!(replica.name == replicas[REPLICAS - 1].name, "{} has kept its store", replica.name);
        self.restore_jobs_of(replica, store)?;
        self.is_whole().await?;
        for name in &jobs {
            self.insist("GET", name, None).await?;
        }
        Ok(())
    }

    async fn store_jobs(&self, prefix: &str) -> Result<Vec<String>> {
        let names: Vec<_> = (0..JOBS).map(|number| format!("{prefix}-{number}")).collect();
        for name in &names {
            self.insist("POST", name, Some(&distant_job())).await?;
        }
        Ok(names)
    }

    fn scale(&self, replicas: usize) -> Result<()> {
        let (set, replicas) = (format!("statefulset/{SCHEDULER}"), format!("--replicas={replicas}"));
        self.trial.cluster.kubectl(&["scale", "--namespace", NAMESPACE, &set, &replicas]).map(drop)
    }

    /// Runs `scheduler repair`, and returns the path of the store that it keeps, if it names one.
    fn repair(&self, replica: &Replica<'_>) -> Result<Option<String>> {
        let mut exec = self.trial.cluster.kubectl_command(["exec", "--namespace", NAMESPACE, &replica.name, "--"]);
        let ended = exec.args(["/scheduler", "repair"]).output()?;
        let printed = String::from_utf8([ended.stdout, ended.stderr].concat())?;
        say(&printed);
        ensure!(ended.status.success(), "the repair of {} has failed", replica.name);
        let store = printed.split_once("the store is kept: `scheduler backup --store ");
        store.map(|(_, rest)| Ok(rest.split_once('`').context("no end of the command")?.0.to_owned())).transpose()
    }

    fn restore_jobs_of(&self, replica: &Replica<'_>, store: &str) -> Result<()> {
        let backup = tempfile::NamedTempFile::new()?;
        let exec = || self.trial.cluster.kubectl_command(["exec", "-i", "--namespace", NAMESPACE, &replica.name, "--"]);
        let saved = exec()
            .args(["/scheduler", "backup", "--store", store])
            .stdin(Stdio::null())
            .stdout(backup.reopen()?)
            .status()?;
        ensure!(saved.success(), "the backup has failed");
        let restored = exec().args(["/scheduler", "restore"]).stdin(File::open(backup.path())?).status()?;
        ensure!(restored.success(), "the restore has failed");
        Ok(())
    }
}
