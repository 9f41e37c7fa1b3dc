//! The task that repairs or reopens a replica's faulty store, both automatically and on behalf of `scheduler repair`.
//!
//! A replica whose store still works keeps voting until the leader allows the repair, because the other replicas may be
//! damaged too. The task ends with a [`Restart`], which tells the next process what to do with the store.

use std::time::Duration;

use actor_placement::Placement;
use proto::jobs::v1::{RepairRequest, RepairStep};
use raft::core::{Report, Role};
use raft::{ClusterId, NotRetired, Origin, Store, StoreHealth};
use runtime::{BoxError, CancellationToken};
use tokio::sync::mpsc;
use tokio::time::{Instant, timeout};

use super::service::Call;
use super::{Restart, disk, files, salvage, verify};
use crate::core::Room;
use crate::core::cluster::recovery::{REMOUNT, Situation, Step};
use crate::hub::HubHandle;
use crate::replica::Replica;
use crate::replica::stopping::{self, AddressFate};
use crate::storage::limits::Limits;
use crate::storage::paths::former_name;

const INTERVAL: Duration = Duration::from_millis(500);
/// Minimum time between two attempts to transfer leadership, because each one pauses all jobs for a moment.
const TRANSFER_PAUSE: Duration = Duration::from_secs(20);
/// Delay before a closed store is reopened when its fault may have passed, as with I/O errors or a volume that has room
/// again.
const REOPEN_SOON: Duration = Duration::from_secs(3);
/// Delay before a closed store is reopened although its fault persists. The other replicas may need it for their
/// quorum.
const REOPEN_LATER: Duration = Duration::from_secs(20);
/// Delay before a store that `scheduler repair` has closed is reopened, if the user does not continue the repair.
const REOPEN_ABANDONED: Duration = Duration::from_mins(10);
/// Timeout of the final checkpoint before a corrupt store is closed. The store is closed even if the checkpoint fails,
/// and then only what is readable on the disk can be salvaged.
const CHECKPOINT: Duration = Duration::from_secs(2);
/// How long `scheduler repair` waits for an obstacle to disappear. Also the idle time after which a call counts as a
/// new run of the command.
const OBSTACLE_TIMEOUT: Duration = Duration::from_secs(15);

pub struct RepairTask {
    pub replica: Replica,
    pub store: Store,
    /// `StandIn` means that the store is *closed*: this process has not opened it, and runs on a placeholder.
    pub origin: Origin,
    /// Why this process was restarted, if it was.
    pub restart: Restart,
    /// The value of `--auto-repair`.
    pub is_automatic: bool,
    pub hub: HubHandle,
    pub placement: Option<Placement>,
    pub limits: Limits,
    pub calls: mpsc::Receiver<Call>,
}

/// What the task remembers between its steps.
struct Memory {
    /// When the process started, or when the store was last examined. The delays for reopening count from here.
    touched: Instant,
    next_transfer: Instant,
    /// The last logged reason why the store is not repaired yet, so that it is not logged repeatedly.
    obstacle: Option<String>,
    command: Option<Command>,
}

/// A running `scheduler repair`.
struct Command {
    began: Instant,
    last_call: Instant,
    last_leader: Instant,
    /// The latest report of each replica. An earlier one may be kept for a replica that does not answer, because it may
    /// just be restarting.
    reports: Vec<Report>,
}

/// The reply to `scheduler repair`, and the restart to perform afterwards, if any.
type Answer = (Result<RepairStep, String>, Option<Restart>);

impl RepairTask {
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), BoxError> {
        let work = async {
            let restart = self.until_restart().await?;
            if self.origin != Origin::StandIn {
                stopping::leave(&self.replica.node, &self.hub, self.placement.as_ref(), AddressFate::Stays).await;
            }
            Err(restart.into())
        };
        stop.run_until_cancelled(work).await.unwrap_or(Ok(()))
    }

    async fn until_restart(&mut self) -> Result<Restart, BoxError> {
        let now = Instant::now();
        let mut memory = Memory { touched: now, next_transfer: now, obstacle: None, command: None };
        let mut known = None;
        loop {
            let (status, health) = (self.replica.node.status(), self.replica.node.health());
            if self.origin == Origin::Replacement
                && status.votes
                && status.quorum
                && files::rejoined(self.limits.store()).is_ok()
            {
                self.origin = Origin::Own;
                tracing::info!("the store is repaired, and this replica votes again");
            }
            if known.replace(health) != Some(health) {
                self.tell(health);
            }
            if let Some(restart) = self.recover(health, &mut memory).await? {
                return Ok(restart);
            }
            tokio::select! {
                biased;
                Some(Call { request, reply }) = self.calls.recv() => {
                    let (step, restart) = self.answer(request, &mut memory).await?;
                    // A send error only means that the command has ended.
                    drop(reply.send(step));
                    if let Some(restart) = restart {
                        return Ok(restart);
                    }
                }
                // Poll, because the other replicas do not announce when their quorum can do without this one.
                () = self.replica.node.tick(INTERVAL) => {}
            }
        }
    }

    fn tell(&self, health: StoreHealth) {
        let what = self.replica.faults.worst().map(|fault| fault.what);
        match health {
            StoreHealth::Sound | StoreHealth::Torn => {}
            StoreHealth::Full => tracing::error!("the volume is full: this replica waits for space"),
            StoreHealth::Unavailable => {
                tracing::error!(
                    error = what,
                    advice = REMOUNT,
                    "the disk reports errors: this replica waits until they stop"
                );
            }
            StoreHealth::Damaged | StoreHealth::LostEntries => tracing::error!(damage = what, "the store is corrupt"),
            StoreHealth::Replaced => {
                tracing::error!(reason = what, "the other replicas have gone on without this store");
            }
        }
    }

    /// The automatic part: tries to repair a corrupt store, or to reopen a closed one. Returns the restart that this
    /// needs, if any.
    async fn recover(&self, health: StoreHealth, memory: &mut Memory) -> Result<Option<Restart>, BoxError> {
        let (file, faults) = (self.limits.store().to_owned(), self.replica.faults.clone());
        if health.needs_repair() {
            let Err(reason) = self.repair_unasked(health, memory).await else { return Ok(Some(self.leaving())) };
            if memory.obstacle.replace(reason.clone()).as_ref() != Some(&reason) {
                tracing::warn!(reason, "the store is not repaired yet");
            }
            self.appraise(memory).await?;
        }
        if self.reopens_after(health).is_none_or(|pause| memory.touched.elapsed() < pause) {
            return Ok(None);
        }
        let may_work =
            health != StoreHealth::Unavailable || self.replica.compute(move || disk::works(&file, &faults)).await?;
        memory.touched = Instant::now();
        Ok((may_work && self.replica.node.health() == health).then_some(Restart::Plain))
    }

    /// The delay after which the process restarts to open its store again. `None` if it does not.
    fn reopens_after(&self, health: StoreHealth) -> Option<Duration> {
        match (health, &self.restart) {
            // This also applies to a store that is still open, because its components do not recover from an I/O error.
            (StoreHealth::Unavailable, _) => Some(REOPEN_SOON),
            _ if self.origin != Origin::StandIn => None,
            // Retry even if the volume is still full: opening the store frees some space, which may be enough.
            (StoreHealth::Full, _) => {
                Some(if self.limits.space().room() == Room::Full { REOPEN_LATER } else { REOPEN_SOON })
            }
            (StoreHealth::Damaged, Restart::Closed(_)) => Some(REOPEN_ABANDONED),
            (StoreHealth::Damaged, Restart::Failed(_)) => Some(REOPEN_LATER),
            (StoreHealth::Damaged, _) if self.replica.faults.has(StoreHealth::Unavailable) => Some(REOPEN_LATER),
            _ => None,
        }
    }

    /// If the store is closed and was not repaired at once, finds out how much of it is readable. The result goes into
    /// this replica's reports, so that the stores of all replicas can be compared. A replica that is the only one skips
    /// this.
    async fn appraise(&self, memory: &mut Memory) -> Result<(), BoxError> {
        let is_due = memory.touched.elapsed() >= REOPEN_SOON || memory.command.is_some();
        if self.origin == Origin::StandIn
            && is_due
            && self.store.closed_holdings().is_none()
            && !self.replica.node.is_alone()
        {
            let file = self.limits.store().to_owned();
            let (holdings, lineage) = self.replica.compute(move || salvage::appraise(&file)).await?;
            self.store.stand_in_for(holdings, lineage);
            memory.touched = Instant::now();
        }
        Ok(())
    }

    /// Tries an automatic repair, by asking the leader to remove this replica. The error says why that cannot be done.
    async fn repair_unasked(&self, health: StoreHealth, memory: &mut Memory) -> Result<(), String> {
        let obstacle = if self.replica.node.is_alone() {
            "there is no other replica: `scheduler repair` saves what is readable"
        } else if health == StoreHealth::Replaced {
            "the store may have jobs that the others lack: `scheduler repair` keeps it, and makes this replica rejoin"
        } else if !self.is_automatic {
            "--auto-repair is off: run `scheduler repair`"
        } else if !files::may_repair_unasked(self.limits.store()) {
            "the store was repaired three times within an hour: replace the disk, or run `scheduler repair`"
        } else {
            return self.retire(memory).await.map_err(|error| error.to_string());
        };
        Err(obstacle.into())
    }

    /// Asks the leader to remove this replica from the cluster. If this replica leads, it first tries to transfer
    /// leadership, at most once per `TRANSFER_PAUSE`.
    async fn retire(&self, memory: &mut Memory) -> Result<(), NotRetired> {
        if self.replica.leads() && Instant::now() >= memory.next_transfer {
            memory.next_transfer = Instant::now() + TRANSFER_PAUSE;
            self.replica.node.step_aside(|_| true).await;
        }
        self.replica.node.retire().await
    }

    /// The restart for a replica that the leader has removed. The next process renames the store and starts with an
    /// empty one. A damaged store may be deleted later. Any other is never deleted, because it may have jobs that the
    /// other replicas lack.
    fn leaving(&self) -> Restart {
        if matches!(self.replica.node.health(), StoreHealth::Damaged | StoreHealth::LostEntries) {
            Restart::Replace
        } else {
            Restart::Rejoin
        }
    }

    async fn answer(&self, request: RepairRequest, memory: &mut Memory) -> Result<Answer, BoxError> {
        let running =
            memory.command.take().filter(|command| command.last_call.max(memory.touched).elapsed() < OBSTACLE_TIMEOUT);
        let mut command = if let Some(command) = running {
            command
        } else {
            let (replica, store) = (self.replica.clone(), self.store.clone());
            self.replica.compute(move || verify::pass(&replica, &store, &mut |_| true)).await?;
            let now = Instant::now();
            Command { began: now, last_call: now, last_leader: now, reports: Vec::new() }
        };
        command.hear(self.replica.node.survey().await);
        let RepairRequest { new_cluster, accept_loss } = request;
        let (is_alone, leaderless_for) = (self.replica.node.is_alone(), command.last_leader.elapsed());
        let step =
            Situation { reports: &command.reports, is_alone, leaderless_for, new_cluster, accept_loss }.next_step();
        let (mut told, restart) = self.take(step, &command, memory).await?;
        if let Ok(step) = &mut told {
            let damage = self.replica.faults.worst().filter(|fault| fault.health.needs_repair());
            step.lines.splice(..0, damage.iter().map(ToString::to_string));
            if damage.is_some() {
                memory.touched = Instant::now();
            }
            memory.command = Some(Command { last_call: Instant::now(), ..command }).filter(|_| !step.is_last);
        }
        Ok((told, restart))
    }

    async fn take(&self, step: Step, command: &Command, memory: &mut Memory) -> Result<Answer, BoxError> {
        let say = |line: String| RepairStep { lines: vec![line], ..RepairStep::default() };
        let wait = |reason: String| (Ok(say(format!("waiting: {reason}"))), None);
        let refuse = |reason: String| (Err(command.after_reports([reason]).join("\n")), None);
        let hindered = |reason| if command.began.elapsed() < OBSTACLE_TIMEOUT { wait(reason) } else { refuse(reason) };
        let found =
            |lines| Ok(RepairStep { lines: command.after_reports::<Vec<_>>(lines), is_last: false, founds: true });
        Ok(match step {
            Step::Done => {
                let left = command
                    .reports
                    .iter()
                    .filter(|it| it.is_outdated && (it.role != Role::Closed || it.health == StoreHealth::Replaced));
                let next = left.map(|it| format!("to make {} rejoin, run `scheduler repair` there", it.name));
                let lines = command
                    .after_reports(["the store is healthy, and this replica votes".into()].into_iter().chain(next));
                (Ok(RepairStep { lines, is_last: true, founds: false }), None)
            }
            Step::Wait(reason) => wait(reason),
            Step::Hindered(reason) => hindered(reason),
            Step::Refuse(reason) => refuse(reason),
            Step::Rejoin => match self.retire(memory).await {
                Ok(()) if self.leaving() == Restart::Rejoin => {
                    let former = former_name(self.limits.store())?;
                    let line =
                        format!("the store is kept: `scheduler backup --store {}` saves its jobs", former.display());
                    (Ok(say(line)), Some(Restart::Rejoin))
                }
                Ok(()) => (Ok(say(Restart::Replace.to_string())), Some(Restart::Replace)),
                Err(refused) => hindered(refused.to_string()),
            },
            Step::Close => {
                // A checkpoint saves what only memory may still know: the latest changes, and the list of the store's
                // table files.
                drop(timeout(CHECKPOINT, self.replica.node.checkpoint()).await);
                (Ok(say("the store is closed".into())), self.replica.faults.worst().map(Restart::Closed))
            }
            Step::Salvage => {
                let (store, me, old) =
                    (self.limits.store().to_owned(), self.replica.node.member().clone(), command.clusters());
                match self.replica.compute(move || salvage::salvage(&store, &me, &old)).await? {
                    Ok(lines) => (found(lines), Some(Restart::Plain)),
                    Err(error) => refuse(format!("nothing was changed: {}", runtime::error_chain(&*error))),
                }
            }
            Step::Bootstrap => {
                self.store.extend_lineage(command.clusters()).await?;
                (found(vec![Restart::Force.to_string()]), Some(Restart::Force))
            }
            Step::Displace(cluster) => {
                self.store.extend_lineage(vec![cluster]).await?;
                hindered("the other cluster has not stopped yet".into())
            }
        })
    }
}

impl Command {
    /// Takes new reports. For a replica that does not answer, keeps its last report if that has the role `Closed` or
    /// `Waits`, and either says what the store holds or names a fault that may be transient.
    fn hear(&mut self, mut reports: Vec<Report>) {
        for silent in reports.iter_mut().filter(|report| report.role == Role::Silent) {
            let is_its_last =
                |last: &&Report| last.name == silent.name && matches!(last.role, Role::Closed | Role::Waits);
            if let Some(last) =
                self.reports.iter().find(is_its_last).filter(|last| last.holdings.is_some() || last.health.may_pass())
            {
                silent.clone_from(last);
            }
        }
        if reports.iter().any(|report| matches!(report.role, Role::Leads | Role::Follows)) {
            self.last_leader = Instant::now();
        }
        self.reports = reports;
    }

    fn after_reports<L: IntoIterator<Item = String>>(&self, lines: L) -> Vec<String> {
        let mut reports: Vec<_> = self.reports.iter().map(ToString::to_string).collect();
        reports.sort();
        reports.into_iter().chain(lines).collect()
    }

    /// The ids of the clusters that the replicas report. If the repair starts a new cluster, that one records them as
    /// replaced, so that their remaining members stop. Returns `ClusterId::UNKNOWN` if no replica reports an id and one
    /// of them does not answer.
    fn clusters(&self) -> Vec<ClusterId> {
        let known: Vec<_> = self.reports.iter().filter_map(|report| report.cluster).collect();
        let may_return = self.reports.iter().any(|report| report.role == Role::Silent);
        if known.is_empty() && may_return { vec![ClusterId::UNKNOWN] } else { known }
    }
}
