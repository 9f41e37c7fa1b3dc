//! Makes a backup from the stores that this project's scheduler has left on its volumes after a rollback to upstream's,
//! or from the claim of the scheduled backups.

use std::cell::RefCell;
use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::join_all;
use k8s_openapi::api::apps::v1::ControllerRevision;
use k8s_openapi::api::core::v1::{PersistentVolumeClaim, Pod};
use kube::Api;
use kube::api::{AttachParams, DeleteParams};

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::{Instant, sleep, timeout};

use super::STALL;
use super::files::{complete, create, draft};
use crate::cluster::Cluster;
use crate::core::backup::JOBS;
use crate::core::facts::role::Role;
use crate::core::facts::seen::optional;
use crate::core::left_stores::{BACKUPS, Template, VOLUME, position};
use crate::core::output::words::{printable, some};

/// The time in which a reader, the pod that mounts and reads one volume, must pull its image and start.
const START: Duration = Duration::from_mins(3);
const START_CHECK: Duration = Duration::from_millis(500);

fn selector() -> String {
    format!("app={}", Role::Scheduler.workload())
}

/// Reads volumes, each in a pod of its own.
pub struct Readers<'a> {
    cluster: &'a Cluster,
    /// Replaces the image that the scheduler last ran with.
    image: Option<&'a str>,
    /// The names of the pods that were created.
    created: RefCell<Vec<String>>,
}

impl<'a> Readers<'a> {
    pub fn new(cluster: &'a Cluster, image: Option<&'a str>) -> Self {
        Self { cluster, image, created: RefCell::default() }
    }

    fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.cluster.client.clone(), self.cluster.dapr_namespace())
    }

    /// Writes the jobs of the readable store with the highest Raft term and index to the new folder `folder`.
    pub async fn save(&self, folder: &Path) -> Result<()> {
        let (draft, (template, replicas)) = (draft(folder)?, self.find().await?);
        eprintln!("reading the stores of {}", replicas.join(", "));
        let read = async |replica: &String| self.read(&template, replica, &draft.path().join(replica)).await;
        let mut readable = Vec::new();
        for (replica, outcome) in replicas.iter().zip(join_all(replicas.iter().map(read)).await) {
            match outcome {
                Ok(position) => readable.push((position, replica)),
                Err(error) => {
                    eprintln!("warning: cannot read the store of {replica}: {}", printable(&format!("{error:#}")));
                }
            }
        }
        let (_, newest) = readable.iter().max().context("no store can be read, so nothing was restored")?;
        if readable.len() * 2 <= replicas.len() {
            eprintln!("warning: only a minority of the stores was read, so the last jobs may be missing");
        }
        fs::rename(draft.path().join(newest), draft.path().join(JOBS))?;
        // Remove the copies of the other stores. Errors are ignored, because not every replica has one.
        for replica in &replicas {
            drop(fs::remove_file(draft.path().join(replica)));
        }
        complete(&draft, &[JOBS], self.cluster.dapr_namespace(), folder)?;
        eprintln!("saved the jobs of {newest}, whose store is the newest: {}", folder.join(JOBS).display());
        Ok(())
    }

    /// Copies a scheduled backup to the new folder `folder`. `source` is `CLAIM` for the newest backup on that
    /// PersistentVolumeClaim, or `CLAIM/FILE` for a specific one.
    pub async fn save_scheduled(&self, source: &str, folder: &Path) -> Result<()> {
        let (draft, (claim, file)) = (draft(folder)?, source.split_once('/').unwrap_or((source, "")));
        let claims = self.cluster.own_objects().list(|claim: PersistentVolumeClaim| claim.metadata.name);
        let (claims, namespace) = (claims.await.context("cannot list the claims")?, self.cluster.dapr_namespace());
        let others = claims.iter().filter(|name| !name.starts_with(VOLUME));
        ensure!(
            claims.iter().any(|name| name == claim),
            "the namespace {namespace} has no claim {claim}; it has [{}]",
            some(others)
        );
        let reader = self.start(&self.template().await?.reader((claim, BACKUPS), None, self.image)).await?;
        let command = ["/scheduler", "restore", "--check", "--print", &format!("{BACKUPS}/{file}")].map(Into::into);
        let messages = self.run(&reader, command.into(), &draft.path().join(JOBS)).await;
        let messages = messages.with_context(|| format!("cannot read a backup from the claim {claim}"))?;
        for line in messages.lines() {
            eprintln!("{}", printable(&line.replace(BACKUPS, claim)));
        }
        complete(&draft, &[JOBS], namespace, folder)
    }

    /// The template with which this project's scheduler runs, or last ran.
    async fn template(&self) -> Result<Template> {
        let revisions = self.cluster.own_objects::<ControllerRevision>().with_labels(&selector()).list(Some).await;
        Template::last_of_ours(revisions.context("cannot list the scheduler's ControllerRevisions")?)
            .context("the history of the scheduler's StatefulSet has no revision with this project's scheduler")
    }

    /// Returns the scheduler's former template, and the pod names of the replicas that have a claim.
    async fn find(&self) -> Result<(Template, Vec<String>)> {
        let pods = self.cluster.own_objects::<Pod>().with_labels(&selector());
        let ours = pods.list(|pod| crate::core::facts::pod::Pod::read(&pod).filter(|pod| pod.is_ours)).await?;
        ensure!(
            ours.is_empty(),
            "this project's scheduler still runs on the volumes; wait until the rollback has ended"
        );
        let template = self.template().await?;
        let replica = |claim: PersistentVolumeClaim| {
            Some(claim.metadata.name?.strip_prefix(VOLUME)?.strip_prefix('-')?.to_owned())
        };
        let replicas = self.cluster.own_objects().list(replica).await.context("cannot list the scheduler's claims")?;
        ensure!(!replicas.is_empty(), "the scheduler has no claims, so its jobs were only in memory");
        Ok((template, replicas))
    }

    /// Writes a backup of one store to `file`, and returns the store's term and index.
    async fn read(&self, template: &Template, replica: &str, file: &Path) -> Result<(u64, u64)> {
        let command = template.backup_command(replica).context("the scheduler had no --etcd-data-dir")?;
        let folder = template.data_folder().context("the scheduler had no volume")?;
        let pod = optional(self.cluster.within(STALL).own_objects::<Pod>().get(replica).await)?;
        let (node, claim) = (pod.and_then(|pod| pod.spec?.node_name), format!("{VOLUME}-{replica}"));
        let reader = self.start(&template.reader((&claim, folder), node.as_deref(), self.image)).await?;
        let messages = self.run(&reader, command.into(), file).await?;
        for warning in messages.lines().filter_map(|line| line.strip_prefix("warning: ")) {
            eprintln!("warning: {replica}: {}", printable(warning));
        }
        position(&messages).ok_or_else(|| anyhow!("{}", messages.trim()))
    }

    /// Runs a command in a reader pod, writes its standard output to `file`, and returns its standard error.
    async fn run(&self, reader: &str, command: Vec<String>, file: &Path) -> Result<String> {
        let (pods, streams) = (self.pods(), AttachParams::default());
        let mut process =
            timeout(STALL, pods.exec(reader, command, &streams)).await.context("exec has no answer")??;
        let (mut output, mut errors) = process.stdout().zip(process.stderr()).context("exec has no output")?;
        let (mut file, mut messages) = (tokio::fs::File::from_std(create(file)?), String::new());
        let status = process.take_status().context("exec has no status")?;
        tokio::try_join!(tokio::io::copy(&mut output, &mut file), errors.read_to_string(&mut messages))?;
        file.flush().await?;
        file.sync_all().await?;
        if messages.contains("unexpected argument") {
            bail!("its image is too old for this: name the scheduler of this plugin's release with --image");
        }
        let has_succeeded = status.await.and_then(|status| status.status).as_deref() == Some("Success");
        ensure!(
            has_succeeded,
            "{}",
            messages.lines().last().unwrap_or("the reader has failed").trim_start_matches("error: ")
        );
        Ok(messages)
    }

    /// Starts a reader, and returns its name once it runs.
    async fn start(&self, reader: &serde_json::Value) -> Result<String> {
        let pods = || self.cluster.within(STALL).own_objects::<Pod>();
        let created = pods().create(reader).await;
        let name = created.context("cannot create a pod")?.metadata.name.unwrap_or_default();
        self.created.borrow_mut().push(name.clone());
        let end = Instant::now() + START;
        loop {
            let status = pods().get(&name).await?.status.unwrap_or_default();
            match status.phase.as_deref().unwrap_or("Pending") {
                "Running" => return Ok(name),
                "Pending" if Instant::now() < end => sleep(START_CHECK).await,
                phase => {
                    let waiting = || status.container_statuses?.pop()?.state?.waiting?.reason;
                    let reason = waiting().or(status.message).unwrap_or_default();
                    bail!("the pod {name} is {phase} {reason}; its Events tell why");
                }
            }
        }
    }

    /// Deletes the reader pods that were created.
    pub async fn remove(self) {
        let (pods, options) = (self.pods(), DeleteParams::default());
        for name in self.created.into_inner() {
            if !matches!(timeout(STALL, pods.delete(&name, &options)).await, Ok(Ok(_))) {
                eprintln!("warning: cannot delete the pod {name}, which stops within an hour");
            }
        }
    }
}
