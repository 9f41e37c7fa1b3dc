//! The commands `backup` and `restore`. A backup is a folder with the scheduler's jobs, the certificate authority (CA),
//! their checksums, and the Helm values. `restore` also accepts a file written by `dapr scheduler export`.

mod etcd;
mod files;
mod records;
mod values;
mod volumes;

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use job_backup::{Export, FileError};
use k8s_openapi::api::apps::v1::StatefulSet;
use k8s_openapi::api::core::v1::{Namespace, Secret};
use proto::jobs::v1::backups_client::BackupsClient;
use proto::jobs::v1::{BackupChunk, SaveBackup};
use serde_json::{Value, json};
use tokio::time::timeout;
use tonic::{Code, Status};

use self::etcd::Etcd;
use self::files::{complete, create, draft, next_chunk, sum, write};
use self::records::{Format, JobsFile};
pub use self::volumes::Readers;
use crate::args::Part;
use crate::cluster::{Cluster, DEFAULT_DAPR_NAMESPACE};
use crate::core::aftermath;
use crate::core::backup::{
    CA, CaStep, JOBS, LAST_BACKUP, ORIGIN, SECRET, SUMS, UPSTREAM_JOBS, VALUES, ca_step, export_command, portable,
    read_sums, saved_ca,
};
use crate::core::facts::certificate::in_secret;
use crate::core::facts::identity::Identity;
use crate::core::facts::object::typed;
use crate::core::facts::role::Role;
use crate::core::facts::seen::optional;
use crate::core::output::view::Block;
use crate::core::output::words::printable;
use crate::core::workflow::Filter;
use crate::{control_plane, jobs, workflows};

/// Idle timeout while the jobs are downloaded; the whole transfer has no time limit. It is also the timeout of a
/// request that follows a transfer, when the command's own deadline may have passed.
const STALL: Duration = Duration::from_mins(1);

/// Turns an error of the scheduler's backup API into a message for the user.
fn refused(cluster: &Cluster, status: &Status) -> anyhow::Error {
    if status.code() == Code::Unimplemented {
        return anyhow!(
            "this scheduler has no backups, because it is upstream's: \
             use --only ca, and for the jobs `{}`, whose file `restore` reads",
            export_command(cluster.dapr_namespace())
        );
    }
    anyhow!(jobs::explained(status))
}

/// Reads the cluster's Secret with the CA; `None` if it does not exist. It is read as JSON, so that no field is lost
/// when it is saved or written back.
async fn stored_ca(cluster: &Cluster) -> Result<Option<Value>> {
    let secret = optional(cluster.own_objects::<Secret>().json().get(SECRET).await);
    secret.with_context(|| format!("cannot read the Secret {SECRET}"))
}

/// Streams a backup of all jobs from the scheduler into `file`. The scheduler ends the stream without an error only
/// after it has sent everything, so success means that the file is complete.
async fn save_jobs(cluster: &Cluster, mut file: File) -> Result<()> {
    let stalled = "the scheduler has sent nothing for a minute";
    let mut client = BackupsClient::new(jobs::scheduler(cluster).await.context("cannot reach the scheduler")?);
    let answer = timeout(STALL, client.save(SaveBackup {})).await.context(stalled)?;
    let mut chunks = answer.map_err(|status| refused(cluster, &status))?.into_inner();
    while let Some(chunk) =
        timeout(STALL, chunks.message()).await.context(stalled)?.map_err(|status| refused(cluster, &status))?
    {
        file.write_all(&chunk.data).context("cannot write the jobs")?;
    }
    Ok(file.sync_all()?)
}

/// Records the time of the backup in an annotation of the scheduler's StatefulSet, where `check` reads it. A failure
/// only prints a warning, because the backup is valid even if the user may not patch the StatefulSet.
async fn record(cluster: &Cluster, time: jiff::Timestamp) {
    let patch = json!({"metadata": {"annotations": {LAST_BACKUP: format!("{time:.0}")}}});
    if let Err(reason) = cluster.own_objects::<StatefulSet>().merge(Role::Scheduler.workload(), &patch).await {
        eprintln!("warning: `check` will not know of this backup: {}", printable(&reason.to_string()));
    }
}

/// Writes a backup to the new folder `folder`. It is built under a temporary name, and renamed only when complete.
pub async fn save(cluster: &Cluster, folder: &Path, only: Option<Part>) -> Result<()> {
    let draft = draft(folder)?;
    let (mut files, began) = (Vec::new(), jiff::Timestamp::now());
    if only != Some(Part::Jobs) {
        let absent = || format!("there is no Secret {SECRET} in the namespace {}", cluster.dapr_namespace());
        write(&draft.path().join(CA), &format!("{:#}\n", saved_ca(&stored_ca(cluster).await?.with_context(absent)?)?))?;
        files.push(CA);
    }
    values::save(&cluster.within_part(0.3), draft.path()).await?;
    if only != Some(Part::Ca) {
        save_jobs(cluster, create(&draft.path().join(JOBS))?).await?;
        files.push(JOBS);
    }
    complete(&draft, &files, cluster.dapr_namespace(), folder)?;
    for file in files {
        let what = if file == CA { "the CA, with its private key" } else { "the jobs, with their data" };
        eprintln!("saved {what}: {}", folder.join(file).display());
    }
    eprintln!("saved the values to install with: {}", folder.join(VALUES).display());
    if only != Some(Part::Ca) {
        record(&cluster.within(STALL), began).await;
    }
    Ok(())
}

#[derive(Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "switches of the command")]
pub struct Options {
    pub replace_ca: bool,
    pub replace_jobs: bool,
    pub dry_run: bool,
    /// Whether to print the names of the jobs that the scheduler has already. This applies only to an export, or to a
    /// restore into upstream's scheduler.
    pub names_existing: bool,
}

/// A backup that is ready to be restored. For a folder, the checksums of the selected files have been verified.
pub struct Verified<'a> {
    /// The backup's folder, or the file of a `dapr scheduler export`.
    folder: &'a Path,
    jobs: Option<JobsFile>,
    ca: Option<Value>,
}

impl<'a> Verified<'a> {
    pub fn open(folder: &'a Path, only: Option<Part>) -> Result<Self> {
        if fs::metadata(folder).with_context(|| format!("open {}", folder.display()))?.is_file() {
            return Self::of_export(folder, only);
        }
        let sums = fs::File::open(folder.join(SUMS)).and_then(literals::text_file::read);
        let sums =
            sums.with_context(|| format!("{} is no folder of `kubectl dapr backup`: {SUMS}", folder.display()))?;
        let mut sums = read_sums(&sums)?;
        let wanted = only.map(|part| if part == Part::Ca { CA } else { JOBS });
        sums.retain(|file, _| wanted.is_none_or(|wanted| (wanted == CA) == (*file == CA)));
        ensure!(!sums.is_empty(), "the backup has no {}", wanted.unwrap_or("files"));
        for (file, expected) in &sums {
            let path = folder.join(file);
            ensure!(sum(&path)? == *expected, "{} does not match {SUMS}; nothing was restored", path.display());
        }
        let ca = sums.contains_key(CA).then(|| anyhow::Ok(serde_json::from_slice(&fs::read(folder.join(CA))?)?));
        let jobs = sums.into_keys().find(|file| *file != CA).map(|file| JobsFile {
            path: folder.join(file),
            format: if file == JOBS { Format::Backup } else { Format::Replaced },
        });
        Ok(Self { folder, jobs, ca: ca.transpose().context(CA)? })
    }

    fn of_export(path: &'a Path, only: Option<Part>) -> Result<Self> {
        match File::open(path).map_err(FileError::from).and_then(Export::open) {
            Err(FileError::Foreign) => bail!(
                "{} is neither a folder of `kubectl dapr backup` nor a file of `dapr scheduler export`",
                path.display()
            ),
            other => other.with_context(|| format!("cannot read {}", path.display()))?,
        };
        ensure!(only != Some(Part::Ca), "the backup has no {CA}: an export has only jobs");
        Ok(Self { folder: path, jobs: Some(JobsFile { path: path.into(), format: Format::Export }), ca: None })
    }

    /// The namespace of the control plane from which the backup was made.
    ///
    /// Exports, and the backups of older releases, do not record it. The namespace is then taken from Helm's annotation
    /// on the saved Secret if there is one, and is otherwise `dapr-system`.
    pub fn origin(&self) -> Result<String> {
        let path = self.folder.join(ORIGIN);
        let noted = match fs::File::open(&path).and_then(literals::text_file::read) {
            Ok(line) if line.ends_with('\n') => line,
            // A truncated name could be the name of another namespace, so it must not be used.
            Ok(_) => bail!("{} is cut off, because its line has no end; use --dapr-namespace", path.display()),
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {
                self.helms_namespace().unwrap_or_else(|| {
                    eprintln!(
                        "note: the backup does not say where it came from; --dapr-namespace names another target"
                    );
                    DEFAULT_DAPR_NAMESPACE.into()
                })
            }
            Err(error) => return Err(error).context(format!("cannot read {}; use --dapr-namespace", path.display())),
        };
        let name = crate::connection::name(noted.trim());
        name.map_err(|allowed| anyhow!("the backup names no valid namespace: {allowed}; use --dapr-namespace"))
    }

    /// The release namespace in Helm's annotation on the saved Secret. This reads the CA's file even if only the jobs
    /// are restored.
    fn helms_namespace(&self) -> Option<String> {
        let ca: Value = serde_json::from_slice(&fs::read(self.folder.join(CA)).ok()?).ok()?;
        ca["metadata"]["annotations"]["meta.helm.sh/release-namespace"].as_str().map(str::to_owned)
    }

    /// Restores the CA and the jobs. Whether the CA may be restored is checked first, so that a refusal leaves the
    /// cluster unchanged.
    pub async fn restore(&self, cluster: &Cluster, options: Options) -> Result<()> {
        ensure!(
            self.jobs.is_some() || !options.replace_jobs,
            "--replace-jobs needs jobs to restore, and there is only the CA"
        );
        eprintln!("target: the namespace {} at {}", cluster.dapr_namespace(), printable(&cluster.server));
        if let Ok(sentries) = control_plane::pods(&cluster.within_part(0.3), Role::Sentry).await {
            let release = self.ca.as_ref().and_then(|ca| ca["metadata"]["annotations"][values::RELEASE].as_str());
            let installed = Identity::of(sentries.first(), Vec::new()).trust_domain;
            values::tell(self.folder, release.unwrap_or("dapr"), cluster.dapr_namespace(), installed.as_deref());
        }
        let mut ca = None;
        if let Some(saved) = &self.ca {
            let stored = stored_ca(cluster).await?;
            let step = ca_step(saved, stored.as_ref(), jiff::Timestamp::now())?;
            if step == CaStep::Replace && !options.replace_ca {
                bail!(
                    "the cluster has another CA, so nothing was restored: keep it with --only jobs, or replace it with \
                     --replace-ca and then restart the sidecars that trust only that one"
                );
            }
            ca = Some((saved, stored.unwrap_or_default(), step));
        }
        if options.dry_run {
            let found = optional(cluster.objects::<Namespace>(None).get(cluster.dapr_namespace()).await);
            ensure!(!matches!(found, Ok(None)), "the namespace {} does not exist", cluster.dapr_namespace());
            match ca.map(|(_, _, step)| step) {
                Some(CaStep::Keep) => eprintln!("the cluster has this CA already"),
                Some(CaStep::Replace) => eprintln!("would replace the CA in the Secret {SECRET}"),
                Some(_) => eprintln!("would write the CA, with its private key, into the Secret {SECRET}"),
                None => {}
            }
            return self.restore_jobs(cluster, options).await.context("the jobs could not be restored");
        }
        // A missing CA is restored before the jobs, because the scheduler does not run without one. An existing CA is
        // replaced after the jobs, because a new CA may disturb the scheduler's replicas.
        let ca_first = ca.take_if(|(_, _, step)| *step != CaStep::Replace);
        if let Some((saved, stored, step)) = ca_first {
            self.restore_ca(cluster, saved, stored, step).await?;
        }
        self.restore_jobs(cluster, options)
            .await
            .context("the jobs are not restored; remove the cause, and repeat the command")?;
        if let Some((saved, stored, step)) = ca {
            self.restore_ca(&cluster.within(STALL), saved, stored, step).await?;
        }
        Ok(())
    }

    /// Reports what is still broken after the restore: sidecars that reject the control plane, and stuck workflows.
    pub async fn aftermath(&self, cluster: &Cluster) -> Vec<Block> {
        let cluster = &cluster.within(STALL);
        let (mut identity, pods) = tokio::join!(control_plane::identity(cluster), cluster.app_pods(None));
        // Sentry publishes a restored CA only after some seconds, so its roots are taken from the backup.
        let restored = self.ca.as_ref().and_then(|ca| in_secret(&typed(ca)?, "ca.crt"));
        identity.anchors = restored.unwrap_or(identity.anchors);
        let mut blocks = aftermath::pods(&pods, &identity);
        if self.jobs.is_some() {
            let filter = &Filter { is_stuck: true, ..Filter::default() };
            let query = workflows::Query { scope: None, app_id: None, id: None, filter, limit: workflows::LIMIT };
            let stuck = Box::pin(workflows::read(cluster, query)).await;
            blocks.extend(aftermath::workflows(&stuck.map_err(|error| format!("{error:#}"))));
        }
        blocks
    }

    async fn restore_ca(&self, cluster: &Cluster, saved: &Value, mut stored: Value, step: CaStep) -> Result<()> {
        let secrets = cluster.own_objects::<Secret>().json();
        if step == CaStep::Replace {
            let path =
                self.folder.join(jiff::Timestamp::now().strftime("replaced-ca-%Y-%m-%dT%H-%M-%SZ.json").to_string());
            write(&path, &format!("{:#}\n", portable(&stored))).context("the CA of the cluster stays")?;
            eprintln!("saved the CA of the cluster: {}", path.display());
        }
        let written = match step {
            CaStep::Keep => {
                eprintln!("the cluster has this CA already");
                return Ok(());
            }
            CaStep::Create => secrets.create(saved).await,
            // `stored` keeps its `resourceVersion`, so the write fails if the Secret has changed since it was read.
            CaStep::Fill | CaStep::Replace => {
                stored["data"] = saved["data"].clone();
                secrets.replace(SECRET, &stored).await
            }
        };
        written.with_context(|| {
            format!("cannot write the Secret {SECRET} in the namespace {}", cluster.dapr_namespace())
        })?;
        eprintln!("restored the CA");
        Ok(())
    }

    async fn restore_jobs(&self, cluster: &Cluster, options: Options) -> Result<()> {
        let Some(file) = &self.jobs else { return Ok(()) };
        let channel = jobs::scheduler(cluster).await?;
        let etcd = Etcd::of(cluster, channel.clone()).await?;
        let only_upstream =
            |what| anyhow!("{what} is only for upstream's scheduler, and the cluster runs this project's");
        ensure!(etcd.is_upstreams || !options.replace_jobs, only_upstream("--replace-jobs"));
        ensure!(etcd.is_upstreams || file.format != Format::Replaced, only_upstream(UPSTREAM_JOBS));
        if etcd.is_upstreams || file.format == Format::Export {
            let restore = records::Restore { cluster, etcd, file, names_existing: options.names_existing };
            return Box::pin(restore.run(options.replace_jobs, options.dry_run)).await;
        }
        if options.dry_run {
            eprintln!("would store the jobs that the scheduler lacks");
            return Ok(());
        }
        let mut file = File::open(&file.path)?;
        // A read error ends the upload early. The scheduler notices the truncated file, and reports the error.
        let chunks = std::iter::from_fn(move || next_chunk(&mut file).ok().flatten().map(|data| BackupChunk { data }));
        let mut client = BackupsClient::new(channel);
        let restored = client
            .restore(futures::stream::iter(chunks))
            .await
            .map_err(|status| refused(cluster, &status))?
            .into_inner();
        eprintln!("jobs stored: {}, existing: {}", restored.stored, restored.existing);
        Ok(())
    }
}
