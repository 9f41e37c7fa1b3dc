//! What a replica does about its damaged or closed store, by itself and for `scheduler repair`.
//!
//! A replica whose store still works keeps voting until it may be repaired: the others may be damaged too. The task
//! ends with a [`Restart`].

use std::time::Duration;

use actor_placement::Placement;
use proto::jobs::v1::RepairStep;
use raft::{NotRetired, Origin, OtherLeader, Store};
use runtime::{BoxError, CancellationToken};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, timeout};

use super::service::Call;
use super::{Restart, files, salvage, verify};
use crate::core::Room;
use crate::hub::HubHandle;
use crate::limits::Limits;
use crate::replica::Replica;
use crate::stopping::{self, AddressFate};

const INTERVAL: Duration = Duration::from_millis(500);
/// Each attempt to hand over pauses all jobs for a moment.
const HAND_OVER_PAUSE: Duration = Duration::from_secs(20);
/// When a store that failed is opened again. The others may need this replica for their majority.
const REOPEN_DAMAGED: Duration = Duration::from_secs(20);
const REOPEN_FULL: Duration = Duration::from_secs(3);
/// The limit for a last checkpoint. Without one, the log has its changes.
const CHECKPOINT: Duration = Duration::from_secs(2);
/// An election takes less. Only afterwards may a new cluster be started.
const ELECTION: Duration = Duration::from_secs(6);
/// For how long the command waits for an obstacle to go. After a pause this long, a call is of another command.
const PATIENCE: Duration = Duration::from_secs(15);

const NO_LEADER: &str = "no replica leads. If the majority cannot return, run `scheduler repair --new-cluster` on the \
    replica with the best store";

pub struct RepairTask {
    pub replica: Replica,
    pub store: Store,
    pub origin: Origin,
    /// Why this process has started.
    pub restart: Restart,
    pub is_automatic: bool,
    pub hub: HubHandle,
    pub placement: Option<Placement>,
    pub limits: Limits,
    pub calls: mpsc::Receiver<Call>,
}

/// What the task remembers between its steps.
struct Times {
    started: Instant,
    next_hand_over: Instant,
    /// The first and the last call of the running command.
    command: Option<(Instant, Instant)>,
    last_leader: Instant,
}

/// The result of one step of the command.
enum Step {
    Done(&'static str),
    /// It is tried again, and becomes the error if it lasts.
    Hindered(String),
    Waiting(&'static str),
    Failed(String),
    /// The command goes on with the next process, which gets the jobs from the others or reads the closed store.
    Restart(Restart, Vec<String>),
    /// The next process is the only voter of a new cluster.
    Founded(Restart, Vec<String>),
}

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
        let mut times = Times { started: now, next_hand_over: now, command: None, last_leader: now };
        let (mut is_told, mut obstacle) = (false, None);
        loop {
            let status = self.replica.node.status();
            if self.origin == Origin::Replacement && status.votes && status.quorum {
                files::rejoined(self.limits.store())?;
                self.origin = Origin::Own;
                tracing::info!("the store is repaired, and this replica votes again");
            }
            if let Some(damage) = self.replica.faults.damage() {
                if !std::mem::replace(&mut is_told, true) {
                    tracing::error!(damage, "the store is damaged");
                }
                let Err(reason) = self.repair_unasked(&mut times).await else { return Ok(Restart::Replace) };
                if obstacle.replace(reason.clone()).as_ref() != Some(&reason) {
                    tracing::warn!(reason, "the store is not repaired yet");
                }
            }
            if self.may_reopen(&times) {
                return Ok(Restart::Plain);
            }
            tokio::select! {
                biased;
                Some(call) = self.calls.recv() => {
                    if let Some(restart) = self.answer(call, &mut times).await? {
                        return Ok(restart);
                    }
                }
                // The other replicas do not announce that they can spare this one.
                () = sleep(INTERVAL) => {}
            }
        }
    }

    async fn repair_unasked(&self, times: &mut Times) -> Result<(), String> {
        let node = &self.replica.node;
        if node.is_alone() {
            return Err("there is no other replica: `scheduler repair` saves what is readable".into());
        }
        if !self.is_automatic {
            return Err("--auto-repair is off: run `scheduler repair`".into());
        }
        if !files::may_repair_unasked(self.limits.store()) {
            return Err(
                "it was repaired three times within an hour: replace its disk, or run `scheduler repair`".into()
            );
        }
        self.retire(times).await.map_err(|error| error.to_string())
    }

    /// Hands over if this replica leads, and asks the leader to remove it.
    async fn retire(&self, times: &mut Times) -> Result<(), NotRetired> {
        if self.replica.leads() && Instant::now() >= times.next_hand_over {
            times.next_hand_over = Instant::now() + HAND_OVER_PAUSE;
            self.replica.node.step_aside(|_| true).await;
        }
        self.replica.node.retire().await
    }

    fn may_reopen(&self, times: &Times) -> bool {
        let closed_for = times.command.map_or(times.started, |(_, last)| last).elapsed();
        match self.replica.faults.damage() {
            _ if self.origin != Origin::StandIn => false,
            Some(_) => matches!(self.restart, Restart::Damaged(_)) && closed_for >= REOPEN_DAMAGED,
            // What the store frees when it opens may be all that it needs.
            None => closed_for >= if self.limits.space().room() == Room::Full { REOPEN_DAMAGED } else { REOPEN_FULL },
        }
    }

    async fn answer(&self, Call { new_cluster, reply }: Call, times: &mut Times) -> Result<Option<Restart>, BoxError> {
        let first = times.command.filter(|(_, last)| last.elapsed() < PATIENCE).map(|(first, _)| first);
        if first.is_none() {
            let (replica, store) = (self.replica.clone(), self.store.clone());
            self.replica.compute(move || verify::pass(&replica, &store, &mut |_| true)).await?;
            times.last_leader = Instant::now();
        }
        let first = first.unwrap_or_else(Instant::now);
        let step = self.step(new_cluster, times).await?;
        let mut lines = Vec::from_iter(self.replica.faults.damage().map(|what| format!("damaged: {what}")));
        let (mut is_last, mut founds, mut next) = (false, false, None);
        times.command = Some((first, Instant::now()));
        match step {
            Step::Hindered(reason) if first.elapsed() < PATIENCE => lines.push(format!("waiting: {reason}")),
            Step::Waiting(reason) => lines.push(format!("waiting: {reason}")),
            Step::Failed(reason) | Step::Hindered(reason) => {
                times.command = None;
                drop(reply.send(Err(reason)));
                return Ok(None);
            }
            Step::Done(line) => {
                lines.push(line.into());
                (is_last, times.command) = (true, None);
            }
            Step::Restart(restart, more) => (lines, next) = ([lines, more].concat(), Some(restart)),
            Step::Founded(restart, more) => (lines, next, founds) = ([lines, more].concat(), Some(restart), true),
        }
        // The command may have ended.
        drop(reply.send(Ok(RepairStep { lines, is_last, founds })));
        Ok(next)
    }

    async fn step(&self, new_cluster: bool, times: &mut Times) -> Result<Step, BoxError> {
        let (node, damage) = (&self.replica.node, self.replica.faults.damage());
        let (status, other, is_alone) = (node.status(), node.other_leader().await, node.is_alone());
        let has_leader = other.is_some() || (status.quorum && !is_alone);
        if has_leader {
            times.last_leader = Instant::now();
        }
        let may_found = !has_leader && new_cluster && times.last_leader.elapsed() >= ELECTION;
        Ok(match damage {
            None if self.origin == Origin::StandIn => Step::Failed("the volume is full: free or enlarge it".into()),
            None if status.quorum && status.votes => Step::Done("the store is sound, and this replica votes"),
            None if other == Some(OtherLeader::OfThisCluster) => Step::Waiting("this replica gets the jobs"),
            _ if has_leader => match self.retire(times).await {
                Ok(()) => Step::Restart(Restart::Replace, vec!["the store is set aside".into()]),
                Err(NotRetired::NoLeader) => Step::Hindered("no replica with a sound store can lead".into()),
                Err(refused) => Step::Hindered(refused.to_string()),
            },
            Some(damage) if is_alone || may_found => self.salvage(damage).await?,
            None if may_found && status.voters == 0 => {
                Step::Failed("this replica has no jobs: run the command on another one".into())
            }
            None if may_found => Step::Founded(Restart::Force, vec!["this store becomes that of a new cluster".into()]),
            _ if new_cluster => Step::Waiting("the others may still elect a leader"),
            _ => Step::Hindered(NO_LEADER.into()),
        })
    }

    async fn salvage(&self, damage: String) -> Result<Step, BoxError> {
        if self.origin != Origin::StandIn {
            // What only memory still knows is written anew: the last changes, and the list of the tables.
            drop(timeout(CHECKPOINT, self.replica.node.checkpoint()).await);
            return Ok(Step::Restart(Restart::Damaged(damage), vec!["the store is closed".into()]));
        }
        let (store, me) = (self.limits.store().to_owned(), self.replica.node.member().clone());
        Ok(match self.replica.compute(move || salvage::salvage(&store, &me)).await? {
            Ok(lines) => Step::Founded(Restart::Plain, lines),
            Err(error) => Step::Failed(format!("nothing was changed: {}", runtime::error_chain(&*error))),
        })
    }
}
