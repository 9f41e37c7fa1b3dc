//! Makes this node a member: it bootstraps a cluster, joins one, or returns to its own.
//!
//! Members are only added or removed. A node without a log is a new member, and replaces the old member with its name.
//! A node with a log belongs to the cluster of that log and to no other.

use std::collections::BTreeMap;
use std::time::Duration;

use proto::raft::v1::{self as wire, request};
use runtime::log_limiter::LogLimiter;
use runtime::{BoxError, CancellationToken};
use tokio::time::Instant;

use crate::GONE_AFTER;
use crate::async_runtime::random::mix;
use crate::core::{Answer, ClusterView, Step, Wait, majority, next_step};
use crate::log::store::Origin;
use crate::membership::addresses::PATIENCE;
use crate::membership::discovery::keep_in_touch;
use crate::node::Node;
use crate::transport::codec;
use crate::types::{ClusterId, Contact, Member, NodeId};

/// Pause between two attempts, in milliseconds; see [`pause`].
const RETRY_MS: std::ops::Range<u64> = 150..450;
/// Interval of checks whether this node is still a member.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of a join request. The leader keeps replicating to the new member after it, so the request is simply
/// repeated.
const JOIN_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a member without a log waits for the others before it logs a warning with the reason. Members that start
/// together find each other sooner.
const LONG_WAIT: Duration = Duration::from_secs(30);

/// The cluster has permanently lost its quorum, and this member has no log on disk to recover it from.
#[derive(Debug, thiserror::Error)]
#[error("most members of cluster {cluster} lost their logs, and this member's log is in memory only")]
pub struct MajorityLost {
    cluster: ClusterId,
}

/// Keeps this node a member of its cluster.
pub struct MembershipTask {
    node: Node,
    started: Instant,
    waiting: Option<Waiting>,
    /// The last foreign cluster whose leader this node has found. It is remembered so that the warning is logged only
    /// once.
    foreign: Option<ClusterId>,
    /// Rate limit of the warnings that every attempt would repeat until an operator intervenes.
    warnings: LogLimiter<Warning>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
enum Warning {
    /// A majority of the voters has lost its logs.
    LostMajority,
    /// The log of another member has diverged from this node's.
    OtherHistory,
}

/// Why a member without a log waits.
struct Waiting {
    reason: Wait,
    since: Instant,
    /// The warning about a long wait was logged.
    is_reported: bool,
}

/// Another member, and its state if it answered.
struct Probed {
    member: Member,
    state: Option<wire::ProbeReply>,
}

impl Probed {
    fn node_id(&self) -> Option<NodeId> {
        self.state.as_ref().map(|state| state.node)
    }

    fn answer(&self) -> Answer {
        match &self.state {
            None => Answer::Silent,
            Some(state) if state.leads => Answer::Leads,
            Some(state) if state.cluster.is_empty() && !state.had_log => Answer::Blank,
            Some(_) => Answer::Belongs,
        }
    }
}

impl MembershipTask {
    pub(crate) fn new(node: Node) -> Self {
        let warnings = LogLimiter::new(1, Duration::from_mins(1));
        Self { node, started: Instant::now(), waiting: None, foreign: None, warnings }
    }

    /// Runs until stopped. Fails after an error of the store or of Raft, or if the cluster has permanently lost its
    /// quorum and this node's log is only in memory.
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), BoxError> {
        let node = self.node.clone();
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            never = keep_in_touch(&node) => match never {},
            ended = self.stay_a_member() => ended,
        }
    }

    async fn stay_a_member(&mut self) -> Result<(), BoxError> {
        let mut tries = 0;
        loop {
            if self.is_settled() {
                tries = 0;
                self.node.liveness().settled();
                // Polls, because no event signals a lost leader.
                self.node.tick(CHECK_INTERVAL).await;
                continue;
            }
            tries += 1;
            self.attempt().await?;
            // No event signals that the others have started, or have elected a leader.
            tokio::time::sleep(pause(self.node.local().id, tries)).await;
        }
    }

    /// Whether there is nothing to do, because this node leads or follows as a voter with its current address. Also
    /// true if the node is about to stop or cannot use its store, since it must not join then.
    ///
    /// The membership is taken from this node's own log, and not from the leader's. A leader lists a new voter before
    /// that change is committed, and the next leader may not have it.
    fn is_settled(&self) -> bool {
        let belongs = self.node.leads_until().is_some() || self.node.liveness().follows_leader();
        let local = self.node.local();
        let asks_nothing = self.node.is_stopping() || self.node.store().origin() == Origin::StandIn;
        asks_nothing || (belongs && self.node.voters().get(&local.id) == Some(&local.member))
    }

    /// Asks the other members for their state, and acts on it.
    async fn attempt(&mut self) -> Result<(), BoxError> {
        let others = self.probe_others().await;
        let is_blank = self.node.store().is_blank().await?;
        self.check_readiness(&others, is_blank);
        if self.node.leads_until().is_some() {
            self.node.keep_own_address().await;
            return Ok(());
        }
        if is_blank {
            return self.bootstrap_or_join(&others).await;
        }
        let Some((member, leader)) = leader_among(&others) else {
            self.check_majority(&others)?;
            return Ok(());
        };
        let (own, other) = (self.node.local().cluster(), ClusterId::parse(&leader.cluster));
        if own != other {
            if std::mem::replace(&mut self.foreign, other) != other {
                let [own, other] = [own, other].map(|id| id.map(tracing::field::display));
                tracing::warn!(leader = member.name, own, other, "the leader belongs to another cluster than this log");
            }
            return Ok(());
        }
        let local = self.node.local();
        if leader.voters.get(&local.id) == Some(&codec::member(&local.member)) {
            return Ok(());
        }
        self.join(member, leader).await
    }

    async fn probe_others(&self) -> Vec<Probed> {
        let local = self.node.local();
        let probe = |member: Member| async {
            let state = self.node.peers().probe(&member).await;
            Probed { member, state }
        };
        let others = futures::future::join_all(local.addresses.others().into_iter().map(probe)).await;
        let leaders = others.iter().filter_map(|other| other.state.as_ref()?.leader.clone());
        leaders.for_each(|leader| local.addresses.remember(codec::read_member(leader)));
        others
    }

    /// Updates the readiness state with whether there is a leader that this node could follow. The leader of another
    /// cluster does not count, because it may have to be stopped before this node's cluster can continue.
    fn check_readiness(&self, others: &[Probed], is_blank: bool) {
        let local = self.node.local();
        let answers_itself = |leader: &wire::Member| {
            leader.name == local.member.name
                || others.iter().any(|other| other.member.name == leader.name && other.state.is_some())
        };
        let answer = |other: &Probed| match (other.answer(), &other.state) {
            (Answer::Leads | Answer::Belongs, Some(state)) => {
                let has_leader = state.leads || state.leader.as_ref().is_some_and(|leader| !answers_itself(leader));
                let may_join = is_blank || ClusterId::parse(&state.cluster) == local.cluster();
                if has_leader && may_join { Answer::Leads } else { Answer::Belongs }
            }
            (answer, _) => answer,
        };
        let own = if is_blank { Answer::Blank } else { Answer::Belongs };
        let answers: Vec<_> = others.iter().map(answer).chain([own]).collect();
        self.node.liveness().members_answered(&answers, local.addresses.patience());
    }

    /// Joins the leader's cluster, bootstraps a new one, or waits. Only for a node without a log.
    async fn bootstrap_or_join(&mut self, others: &[Probed]) -> Result<(), BoxError> {
        let options = self.node.options();
        // A member that has discarded a damaged log normally counts as belonging to a cluster. With
        // `--force-new-cluster` it counts as a member without a log.
        let is_empty = |other: &Probed| other.state.as_ref().is_some_and(|state| state.had_log && !state.stops);
        let answer = |other| if options.force_new_cluster && is_empty(other) { Answer::Blank } else { other.answer() };
        let answers = others.iter().map(|other| (other.member.name.as_str(), answer(other))).collect();
        match next_step(&ClusterView { me: &options.me.name, others: answers, forced: options.force_new_cluster }) {
            Step::Join(_) => {
                if let Some((member, leader)) = leader_among(others) {
                    self.join(member, leader).await?;
                }
            }
            Step::Bootstrap if self.node.store().origin() != Origin::Own && !options.force_new_cluster => {
                self.wait(Wait::HadLog);
            }
            Step::Bootstrap if self.started.elapsed() < self.bootstrap_delay(others) => {}
            Step::Bootstrap => self.node.bootstrap().await?,
            Step::Wait(reason) => self.wait(reason),
        }
        Ok(())
    }

    fn wait(&mut self, reason: Wait) {
        match &mut self.waiting {
            Some(waiting) if waiting.reason == reason => {
                if let Wait::Silent(names) = &reason
                    && waiting.since.elapsed() >= GONE_AFTER
                {
                    self.node.local().addresses.forget(names);
                }
                if !waiting.is_reported && waiting.since.elapsed() >= LONG_WAIT {
                    waiting.is_reported = true;
                    tracing::warn!(
                        ?reason,
                        "no cluster yet: wait for the other members; use --force-new-cluster only if they are lost"
                    );
                }
            }
            _ => {
                tracing::info!(?reason, "this member has no log and waits for others");
                self.waiting = Some(Waiting { reason, since: Instant::now(), is_reported: false });
            }
        }
    }

    /// Returns how long after its start this node waits before it bootstraps a cluster. With `--force-new-cluster` the
    /// wait is extended, so that the other members can be found and can elect a leader first.
    fn bootstrap_delay(&self, others: &[Probed]) -> Duration {
        let options = self.node.options();
        let are_all_blank = others.iter().all(|other| other.answer() == Answer::Blank);
        match (options.force_new_cluster, are_all_blank) {
            (true, true) => options.bootstrap_delay.max(PATIENCE),
            (true, false) => options.bootstrap_delay.max(self.node.local().addresses.patience()),
            (false, _) => options.bootstrap_delay,
        }
    }

    async fn join(&self, member: &Member, leader: &wire::ProbeReply) -> Result<(), BoxError> {
        let local = self.node.local();
        let cluster = ClusterId::parse(&leader.cluster).filter(|_| !self.node.liveness().retires());
        let Some(cluster) = cluster else { return Ok(()) };
        if !local.join(cluster, self.node.store()).await? {
            return Ok(());
        }
        let to = Contact { node: leader.node, member: member.clone() };
        let request = wire::JoinRequest {
            node: local.id,
            member: Some(codec::member(&local.member)),
            newest_format: local.newest_format,
        };
        match self.node.peers().ask(&to, request::Body::Join(request), JOIN_TIMEOUT).await {
            Ok(()) => tracing::info!(leader = member.name, %cluster, "joined the cluster as a voter"),
            Err(error) => tracing::info!(%error, leader = member.name, "leader has not added this member yet"),
        }
        Ok(())
    }

    /// Checks whether a majority of the cluster is permanently lost. If so, fails if the log is only in memory, and
    /// otherwise logs a warning. A member that answers with another node id has lost its log, and its vote. One whose
    /// log has diverged from this node's counts as lost too.
    fn check_majority(&self, others: &[Probed]) -> Result<(), MajorityLost> {
        // A member that cannot use its store may still get it back.
        let usable =
            others.iter().filter(|other| other.state.as_ref().is_some_and(|state| !(state.had_log && state.stops)));
        let current_ids: BTreeMap<_, _> =
            usable.filter_map(|other| Some((&other.member.name, other.node_id()?))).collect();
        let voters = self.node.voters();
        let disagreeing = self.disagreeing(others);
        let is_gone = |(id, member): &(&NodeId, &Member)| {
            current_ids.get(&member.name).is_some_and(|current| current != *id) || disagreeing.contains(&&member.name)
        };
        let left = voters.len() - voters.iter().filter(is_gone).count();
        let is_lost = !voters.is_empty() && left < majority(voters.len());
        let Some(cluster) = self.node.local().cluster().filter(|_| is_lost) else { return Ok(()) };
        if !self.node.store().lasts() {
            return Err(MajorityLost { cluster });
        }
        if self.warnings.next(Warning::LostMajority).is_some() {
            tracing::warn!(%cluster, "most members lost their logs: restart one that has its log with --force-new-cluster");
        }
        Ok(())
    }

    /// Returns the names of the members whose logs have diverged from this node's, and logs a rate-limited warning.
    /// Such a member and this node would not vote for each other.
    fn disagreeing<'a>(&self, others: &'a [Probed]) -> Vec<&'a String> {
        let disagrees = |other: &&Probed| other.state.as_ref().is_some_and(|state| self.node.peers().disagrees(state));
        let members: Vec<_> = others.iter().filter(disagrees).map(|other| &other.member.name).collect();
        if !members.is_empty() && self.warnings.next(Warning::OtherHistory).is_some() {
            tracing::warn!(
                ?members,
                "the Raft logs of these members have diverged from this one, as after a restore: start the missing \
                 members"
            );
        }
        members
    }
}

/// Returns the member that holds a valid leader lease, and its reply to the probe.
fn leader_among(others: &[Probed]) -> Option<(&Member, &wire::ProbeReply)> {
    others.iter().find_map(|other| Some((&other.member, other.state.as_ref().filter(|state| state.leads)?)))
}

/// Returns the delay before the next attempt. It has jitter by node id and attempt, so that members do not retry in
/// step.
fn pause(node: NodeId, tries: u64) -> Duration {
    let spread = RETRY_MS.end - RETRY_MS.start;
    Duration::from_millis(RETRY_MS.start + mix(node.wrapping_add(tries)) % spread)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_pause_for_different_times() {
        let pauses = |node| (1..20).map(|tries| pause(node, tries)).collect::<Vec<_>>();
        assert!(pauses(7).iter().all(|p| RETRY_MS.contains(&u64::try_from(p.as_millis()).expect("short"))));
        let same = pauses(7).iter().zip(&pauses(1 << 40)).filter(|(a, b)| a == b).count();
        assert!(same < 3, "{same} of 20 pauses are the same");
    }
}
