//! Replicas of the last release and of this one in one cluster, which is upgraded and rolled back replica by replica.
//!
//! On the way, each release has two of the three replicas. Then one of those leads, the third loses its folder, and the
//! leader is killed, so that the election needs a vote of each release.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use cluster::wait_for;
use programs::cache::Cache;
use programs::former;
use programs::progress::say;
use serde_json::json;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::{LIMIT, MIB, Ports, REPLICAS, Setup, Stage, placement, replica, with_setup};

/// The log is purged only up to a snapshot.
const FLAGS: &[&str] = &["--etcd-snapshot-count=50"];
/// Jobs of 1 MiB, which are replaced until the log is longer than the 64 MiB that a replica keeps.
const LARGE_JOBS: usize = 8;
/// Pause after each job of the load.
const PACE: Duration = Duration::from_millis(100);
/// After each step, so many jobs must be stored before the next one follows.
const STORED: usize = 10;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Release {
    Former,
    Current,
}

#[derive(Debug, Clone, Copy)]
enum Service {
    Scheduler,
    Placement,
}

/// The three replicas of a service.
struct Mixed<'a> {
    stage: &'a Stage,
    service: Service,
    /// Folder of the former release.
    former: &'a Path,
    releases: Cell<[Release; REPLICAS]>,
    /// The jobs that were acknowledged.
    jobs: RefCell<Vec<String>>,
    workflows: Cell<usize>,
}

impl<'a> Mixed<'a> {
    fn new(stage: &'a Stage, service: Service, former: &'a Path) -> Self {
        let releases = Cell::new([Release::Former; REPLICAS]);
        Self { stage, service, former, releases, jobs: RefCell::default(), workflows: Cell::new(0) }
    }

    fn name(&self, id: usize) -> String {
        match self.service {
            Service::Scheduler => replica(id),
            Service::Placement => placement(id),
        }
    }

    fn ports(&self, id: usize) -> Ports {
        match self.service {
            Service::Scheduler => self.stage.replicas[id],
            Service::Placement => self.stage.placements[id],
        }
    }

    fn release(&self, id: usize) -> Release {
        self.releases.get()[id]
    }

    fn start(&self, id: usize, release: Release) -> Result<()> {
        let mut releases = self.releases.get();
        releases[id] = release;
        self.releases.set(releases);
        let folder = if release == Release::Former { self.former.to_owned() } else { programs::ours::programs()? };
        match self.service {
            Service::Scheduler => self.stage.start_replica(id, &folder, FLAGS),
            Service::Placement => self.stage.start_placement(id, &folder),
        }
    }

    /// Stops a replica in order. The load continues meanwhile.
    async fn stop(&self, id: usize) -> Result<()> {
        let (processes, name) = (self.stage.processes.clone(), self.name(id));
        spawn_blocking(move || processes.stop(&name)).await?
    }

    fn kill(&self, id: usize) -> Result<()> {
        self.stage.processes.identity(&self.name(id)).with_context(|| format!("replica {id} has ended"))?.kill()
    }

    /// Waits until these replicas vote in a cluster of three, and agree that one of them leads. Returns that one.
    async fn leader_among(&self, ids: &[usize]) -> Result<usize> {
        wait_for(&format!("one of {ids:?} leads the others"), LIMIT, async || {
            let mut leaders = Vec::new();
            for &id in ids {
                let ready = self.ports(id).readiness().await?;
                ensure!(ready["voters"] == REPLICAS && ready["votes"] == true, "{id}: {ready}");
                ensure!(ids.len() < REPLICAS || ready["missing"] == json!([]), "{id}: {ready}");
                leaders.push(ready["leader"].as_str().context("no leader")?.parse::<usize>()?);
            }
            leaders.dedup();
            ensure!(leaders.len() == 1 && ids.contains(&leaders[0]), "they name {leaders:?}");
            Ok(leaders.pop())
        })
        .await
    }

    async fn leader(&self) -> Result<usize> {
        self.leader_among(&[0, 1, 2]).await
    }

    /// Waits until the two others serve without a replica that has ended, and starts it again.
    async fn bring_back(&self, id: usize, release: Release) -> Result<()> {
        let others: Vec<_> = (0..REPLICAS).filter(|other| *other != id).collect();
        self.leader_among(&others).await?;
        self.serves().await.with_context(|| format!("without replica {id}"))?;
        self.start(id, release)?;
        let leader = self.leader().await?;
        say(format!("{leader} leads {:?}", self.releases.get()));
        self.serves().await
    }

    /// Waits for something that needs new entries in the log.
    async fn serves(&self) -> Result<()> {
        let stage = self.stage;
        match self.service {
            Service::Scheduler => {
                let seen = || (self.jobs.borrow().len(), stage.inbox.of("often").len());
                let (jobs, ticks) = seen();
                wait_for("jobs are stored and delivered", LIMIT, async || {
                    let (jobs_now, ticks_now) = seen();
                    Ok((jobs_now >= jobs + STORED && ticks_now > ticks + 1).then_some(()))
                })
                .await
            }
            Service::Placement => {
                // The sidecar has actor types only while its worker is connected, so the table changes.
                stage.processes.stop(&stage.worker.name)?;
                stage.processes.start(&stage.worker)?;
                let bytes = self.workflows.get() + 1;
                self.workflows.set(bytes);
                wait_for("a workflow starts", LIMIT, async || stage.start_workflow(bytes).await.map(Some)).await?;
                stage.workflow_completes(bytes).await
            }
        }
    }

    /// Gives one more replica this release. That is the leader if possible, because it must hand over.
    async fn replace_one(&self, release: Release) -> Result<()> {
        let mut ids = [self.leader().await?].into_iter().chain(0..REPLICAS);
        let id = ids.find(|id| self.release(*id) != release).context("all replicas have that release")?;
        say(format!("replica {id} gets the release {release:?}"));
        self.stop(id).await?;
        self.bring_back(id, release).await
    }

    /// The only replica of its release loses its folder, and catches up from a leader of the other release.
    async fn rebuild_the_minority(&self) -> Result<()> {
        let is_alone = |id: &usize| (0..REPLICAS).all(|other| other == *id || self.release(other) != self.release(*id));
        let id = (0..REPLICAS).find(is_alone).context("the cluster is not mixed")?;
        say(format!("replica {id} loses its folder"));
        self.kill(id)?;
        fs::remove_dir_all(self.stage.path(&self.name(id)))?;
        self.bring_back(id, self.release(id)).await
    }

    async fn kill_the_leader(&self) -> Result<()> {
        let id = self.leader().await?;
        say(format!("the leader {id} is killed"));
        self.kill(id)?;
        self.bring_back(id, self.release(id)).await
    }

    async fn upgrade_and_roll_back(&self) -> Result<()> {
        for _ in 1..REPLICAS {
            self.replace_one(Release::Current).await?;
            self.rebuild_the_minority().await?;
            self.kill_the_leader().await?;
        }
        self.replace_one(Release::Current).await?;
        for _ in 0..REPLICAS {
            self.replace_one(Release::Former).await?;
        }
        Ok(())
    }

    /// Stores one job after the other, and jobs that always fail.
    async fn keep_storing(&self) -> Infallible {
        let mut number = 0_u64;
        loop {
            let name = format!("kept-{number}");
            if self.stage.schedule(&name, &json!({ "dueTime": "24h", "data": name })).await.is_ok() {
                self.jobs.borrow_mut().push(name);
            }
            // The releases differ in how they repeat this job, and in whether its name is free again.
            let failing = json!({ "dueTime": "0s", "data": "fails" });
            drop(self.stage.schedule(&format!("broken-{}", number % 50), &failing).await);
            number += 1;
            sleep(PACE).await;
        }
    }

    /// Fails unless the leader has each acknowledged job, and the stores of all replicas have the same jobs.
    async fn has_all_jobs(&self) -> Result<()> {
        let jobs = self.jobs.take();
        for name in &jobs {
            let path = format!("v1.0-alpha1/jobs/{name}");
            let read = async || self.stage.ask("GET", &path, String::new()).await.map(Some);
            let job = wait_for("an acknowledged job is read", LIMIT, read).await?;
            ensure!(job.matches(name).count() == 2, "{name} lacks its data");
        }
        // Without a sidecar, no job changes any more.
        self.stage.processes.stop("daprd")?;
        let mut backups = Vec::new();
        for id in 0..REPLICAS {
            self.stop(id).await?;
            backups.push(backup(self.former, &store(self.stage, id))?);
        }
        ensure!(backups.iter().all(|backup| *backup == backups[0]), "the replicas have different jobs");
        say(format!("all {} acknowledged jobs are there", jobs.len()));
        Ok(())
    }
}

fn store(stage: &Stage, id: usize) -> PathBuf {
    stage.path(&replica(id)).join(format!("default-{id}/jobs.redb"))
}

/// A backup of a stopped replica, made by the scheduler in this folder.
fn backup(folder: &Path, store: &Path) -> Result<Vec<u8>> {
    let ended = Command::new(folder.join("scheduler")).args(["backup", "--store"]).arg(store).output()?;
    ensure!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    Ok(ended.stdout)
}

/// Whether the log still has its first file. The name of a file is its offset.
fn has_whole_log(store: &Path) -> bool {
    store.with_added_extension("d").join("log/r-00_000_000_000_000_000_000.wal").exists()
}

/// Writes until no replica has the beginning of the log. Only a snapshot can then rebuild a replica.
async fn outgrow_the_log(stage: &Stage) -> Result<()> {
    let whole_logs = || (0..REPLICAS).filter(|id| has_whole_log(&store(stage, *id))).count();
    ensure!(whole_logs() == REPLICAS, "the first file of the log has another name");
    let job = json!({ "dueTime": "24h", "data": "x".repeat(MIB), "overwrite": true });
    for number in (0..LARGE_JOBS).cycle().take_while(|_| whole_logs() > 0) {
        let name = format!("large-{number}");
        wait_for("a large job is taken", LIMIT, async || stage.schedule(&name, &job).await.map(Some)).await?;
    }
    Ok(())
}

pub async fn schedulers_of_the_last_release_are_upgraded_and_rolled_back_under_load() -> Result<()> {
    let (former, ours) = (former::build(&Cache::of_user()?)?, programs::ours::programs()?);
    with_setup(Setup { scheduler: &former, flags: FLAGS, placement: &ours, placements: 1 }, async |stage| {
        timeout(LIMIT, outgrow_the_log(stage)).await.context("the log is not purged")??;
        stage.schedule("often", &json!({ "schedule": "@every 1s", "data": "often" })).await?;
        let mixed = Mixed::new(stage, Service::Scheduler, &former);
        tokio::select! {
            outcome = Box::pin(mixed.upgrade_and_roll_back()) => outcome?,
            never = mixed.keep_storing() => match never {},
        }
        mixed.has_all_jobs().await
    })
    .await
}

/// Its log stays too short for a snapshot.
pub async fn placement_of_the_last_release_is_upgraded_and_rolled_back_in_mixed_clusters() -> Result<()> {
    let (former, ours) = (former::build(&Cache::of_user()?)?, programs::ours::programs()?);
    with_setup(Setup { scheduler: &ours, flags: &[], placement: &former, placements: REPLICAS }, async |stage| {
        let mixed = Mixed::new(stage, Service::Placement, &former);
        mixed.serves().await?;
        mixed.upgrade_and_roll_back().await
    })
    .await
}
