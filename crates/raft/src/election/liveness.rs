//! Tracks when this node last heard from its leader, from its followers, and from openraft's *core*, which is its main
//! loop. The leader's lease is computed from these times, and so is a voter's lease, during which it votes for no other
//! member.
//!
//! openraft publishes its metrics from the loop that also waits for the log store. While a disk hangs, the last metrics
//! remain and show no problem. So every sign of life here has a timestamp, and expires.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use parking_lot::Mutex;
use tokio::sync::RwLock;
use tokio::time::Instant;

use crate::core::{Acknowledgements, Answer, Leaderless, Moment};
use crate::types::{ClusterId, LogId, Metrics, NodeId, StoredMembership};
use crate::{GONE_AFTER, LEADER_LEASE, VOTER_LEASE};

/// A `Claim` expires if it is not repeated within this time. Leaders contact their members several times a second.
const CLAIM_HOLDS: Duration = Duration::from_secs(2);

/// Evidence that another cluster considers this node its member: that cluster's leader keeps sending it appends.
#[derive(Clone, Copy, Debug)]
struct Claim {
    by: ClusterId,
    since: Moment,
    last: Moment,
}

/// The node's signs of life, and the other state that elections and readiness depend on.
#[derive(Debug, Default)]
struct Signs {
    /// When the core last showed that it runs.
    core: Moment,
    /// When this node last accepted a leader's message.
    leader: Option<Moment>,
    /// The index that this node must apply to count as caught up: the leader's commit index when this node began to
    /// follow it. `None` while it receives a snapshot.
    goal: Option<u64>,
    leaderless: Leaderless,
    /// What the followers have acknowledged to this node as their leader.
    acknowledgements: Acknowledgements,
    members: Arc<StoredMembership>,
    claim: Option<Claim>,
    /// The highest last log id among the voters. It is set only if this node has dropped an incomplete write from its
    /// log, all voters have answered, and one of them has a longer log.
    longest_log: Option<LogId>,
    /// A committed entry that another voter has and this node lacked, and when that voter last reported it.
    missed: Option<(LogId, Moment)>,
    /// This node is transferring leadership, and treats its lease as invalid.
    resigns: bool,
    /// This node has asked to be removed, because its store is damaged.
    retires: bool,
}

/// A handle to the node's signs of life. Clones share the same state.
#[derive(Clone, Debug)]
pub struct Liveness {
    origin: Instant,
    signs: Arc<Mutex<Signs>>,
    ballot: Arc<RwLock<()>>,
}

impl Liveness {
    pub fn start() -> Self {
        Self { origin: Instant::now(), signs: Arc::default(), ballot: Arc::default() }
    }

    /// The lock that keeps voting and becoming a candidate apart. Hold it for reading while answering a vote request,
    /// and for writing while deciding to start an election. A node that started one just after it had voted would
    /// depose the leader that it has elected.
    pub fn ballot(&self) -> &RwLock<()> {
        &self.ballot
    }

    pub fn now(&self) -> Moment {
        self.origin.elapsed()
    }

    /// Sleeps until the next multiple of `interval` since the node's start. This aligns the node's periodic checks,
    /// because waking an idle process costs more than the checks do.
    pub async fn tick(&self, interval: Duration) {
        let now = self.now();
        let passed = Duration::from_nanos((now.as_nanos() % interval.as_nanos()).try_into().unwrap_or_default());
        tokio::time::sleep_until(self.origin + now.saturating_sub(passed) + interval).await;
    }

    /// Records that openraft's core is alive.
    pub fn core_reported(&self) {
        self.signs.lock().core = self.now();
    }

    /// Time since the core last showed that it runs.
    pub fn core_silence(&self) -> Duration {
        self.now().saturating_sub(self.signs.lock().core)
    }

    /// Records that this node accepted a message from the leader. `committed` is its commit index, or `None` for a part
    /// of a snapshot.
    pub fn leader_contacted(&self, committed: Option<u64>) {
        let continues = self.follows_leader() && committed.is_some();
        let mut signs = self.signs.lock();
        signs.goal = signs.goal.filter(|_| continues).or(committed);
        signs.leader = Some(self.now());
    }

    /// Whether this node has applied what was committed when it began to follow its leader.
    pub fn has_caught_up(&self, applied: Option<u64>) -> bool {
        self.signs.lock().goal.is_some_and(|goal| applied >= Some(goal))
    }

    /// Resets the [`Leaderless`] state, because this node looks for no leader: it is a voter and has one, is about to
    /// stop, or cannot use its store.
    pub fn settled(&self) {
        self.signs.lock().leaderless.has_leader();
    }

    /// Records a round of probes, to decide whether a leader can still be expected. See [`Leaderless::answered`].
    pub fn members_answered(&self, answers: &[Answer], patience: Duration) {
        self.signs.lock().leaderless.answered(answers, self.now(), patience);
    }

    /// Whether no member has a leader, and none is to be expected.
    pub fn is_leaderless(&self) -> bool {
        self.signs.lock().leaderless.is_certain()
    }

    /// Whether this node accepted a leader's message recently, and so votes for no other member.
    pub fn follows_leader(&self) -> bool {
        !self.follows_leader_for().is_zero()
    }

    /// Returns the remaining time for which this node [follows its leader](Self::follows_leader) if no further message
    /// arrives.
    pub fn follows_leader_for(&self) -> Duration {
        let last = self.signs.lock().leader;
        last.map_or(Duration::ZERO, |last| (last + VOTER_LEASE).saturating_sub(self.now()))
    }

    /// Whether this node had a leader, and the voter's lease for that leader expired at least `time` ago.
    pub fn leader_lost_for(&self, time: Duration) -> bool {
        let last = self.signs.lock().leader;
        last.is_some_and(|last| self.now().saturating_sub(last) >= VOTER_LEASE + time)
    }

    /// Records that the member `by` accepted a message that this node sent at `sent` as the leader of `term`.
    pub fn accepted(&self, term: u64, by: NodeId, sent: Moment) {
        self.signs.lock().acknowledgements.accepted(term, by, sent);
    }

    /// Records that the member `by` has the entries up to `index`. See [`Acknowledgements::matches`].
    pub fn matches(&self, term: u64, by: NodeId, index: u64) {
        self.signs.lock().acknowledgements.matches(term, by, index);
    }

    /// Records this leader's commit index, from which the lag of its followers is computed.
    pub fn committed(&self, term: u64, index: u64) {
        self.signs.lock().acknowledgements.committed(term, index, self.now());
    }

    /// Returns the answering follower that is furthest behind, and by how long. See [`Acknowledgements::slowest`].
    pub fn slowest_follower(&self) -> Option<(NodeId, Duration)> {
        self.signs.lock().acknowledgements.slowest(self.now().saturating_sub(VOTER_LEASE))
    }

    /// Whether `member` accepted a message that this node sent within the last `time`.
    pub fn has_answered(&self, member: NodeId, time: Duration) -> bool {
        self.signs.lock().acknowledgements.since(self.now().saturating_sub(time)).any(|it| it == member)
    }

    /// Whether a majority has accepted this node, `leader`, as the leader of `term` within the last `LEADER_LEASE`.
    pub fn has_quorum(&self, term: u64, leader: NodeId) -> bool {
        let (signs, now) = (self.signs.lock(), self.now());
        let configs = signs.members.membership().get_joint_config();
        signs.acknowledgements.majority(term, configs, leader, now).is_some_and(|since| now < since + LEADER_LEASE)
    }

    /// Returns the match index of the member `by` in `term`. See [`Acknowledgements::matched`].
    pub fn matched(&self, term: u64, by: NodeId) -> Option<u64> {
        self.signs.lock().acknowledgements.matched(term, by)
    }

    /// Updates the membership in which [`Liveness::is_spare`] and `has_quorum` count quorums.
    pub fn set_members(&self, members: Arc<StoredMembership>) {
        self.signs.lock().members = members;
    }

    /// Whether the quorum can do without the follower `member`. See [`Acknowledgements::is_spare`].
    pub fn is_spare(&self, term: u64, leader: NodeId, member: NodeId) -> bool {
        let signs = self.signs.lock();
        signs.acknowledgements.is_spare(term, signs.members.membership().get_joint_config(), leader, member)
    }

    /// Records the highest last log id among the voters, once all of them have reported theirs.
    pub fn compared_logs(&self, longest: LogId) {
        self.signs.lock().longest_log = Some(longest);
    }

    /// Whether a log that ends with `last` is known to be as long as that of any voter.
    pub fn is_longest_log(&self, last: LogId) -> bool {
        self.signs.lock().longest_log.is_some_and(|longest| last >= longest)
    }

    /// Records that another voter has the committed entry `id`, which this node lacks.
    pub fn note_missed(&self, id: LogId) {
        self.signs.lock().missed = Some((id, self.now()));
    }

    /// Returns a committed entry that this node lacked when another voter reported it, within the last [`GONE_AFTER`].
    pub fn missed(&self) -> Option<LogId> {
        self.signs.lock().missed.filter(|(_, at)| self.now() < *at + GONE_AFTER).map(|(id, _)| id)
    }

    /// Members that accepted a message which this node sent at `since` or later.
    pub fn followers(&self, since: Moment) -> BTreeSet<NodeId> {
        self.signs.lock().acknowledgements.since(since).collect()
    }

    /// Suspends this node's leader lease during a leadership transfer, or restores it if `resigns` is false.
    pub fn resign(&self, resigns: bool) {
        self.signs.lock().resigns = resigns;
    }

    /// Records that this node has asked to be removed because its store is damaged. This process then never rejoins.
    pub fn retire(&self) {
        self.signs.lock().retires = true;
    }

    /// Whether this node has asked to be removed. See [`Liveness::retire`].
    pub fn retires(&self) -> bool {
        self.signs.lock().retires
    }

    /// Returns when this node's leader lease expires, or `None` if it holds no valid lease.
    pub fn leads_until(&self, metrics: &Metrics) -> Option<Instant> {
        if metrics.state != ServerState::Leader {
            return None;
        }
        let signs = self.signs.lock();
        let configs: &[BTreeSet<NodeId>] = metrics.membership_config.membership().get_joint_config();
        let followed = signs.acknowledgements.majority(metrics.current_term.0, configs, metrics.id, signs.core)?;
        // A leader cannot commit anything while its own core is stalled.
        let until = self.origin + followed.min(signs.core) + LEADER_LEASE;
        (Instant::now() < until && !signs.resigns).then_some(until)
    }

    /// Records that the leader of the foreign cluster `by` sent this node an append, and so considers it a member.
    pub fn claimed(&self, by: ClusterId) {
        let now = self.now();
        let mut signs = self.signs.lock();
        let known = signs.claim.filter(|claim| claim.by == by && now.saturating_sub(claim.last) < CLAIM_HOLDS);
        let since = known.map_or(now, |claim| claim.since);
        signs.claim = Some(Claim { by, since, last: now });
    }

    /// The cluster that currently claims this node, and for how long it has done so.
    pub fn claim(&self) -> Option<(ClusterId, Duration)> {
        let claim = self.signs.lock().claim?;
        let holds = self.now().saturating_sub(claim.last) < CLAIM_HOLDS;
        holds.then(|| (claim.by, claim.last.saturating_sub(claim.since)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A node gives its own cluster up if another one claims it for some time without a pause.
    #[tokio::test(start_paused = true)]
    async fn a_claim_begins_anew_after_a_pause_and_with_another_cluster() {
        let (liveness, moment) = (Liveness::start(), CLAIM_HOLDS.saturating_sub(Duration::from_millis(1)));
        let [one, other] = [ClusterId::mint(), ClusterId::mint()];
        assert_eq!(liveness.claim(), None);
        for repeats in 0..3 {
            liveness.claimed(one);
            assert_eq!(liveness.claim(), Some((one, moment * repeats)));
            tokio::time::advance(moment).await;
        }
        liveness.claimed(other);
        assert_eq!(liveness.claim(), Some((other, Duration::ZERO)));
        tokio::time::advance(CLAIM_HOLDS).await;
        assert_eq!(liveness.claim(), None);
        liveness.claimed(other);
        assert_eq!(liveness.claim(), Some((other, Duration::ZERO)));
    }

    #[tokio::test(start_paused = true)]
    async fn a_member_catches_up_with_the_leader_as_it_was_after_the_last_pause_or_snapshot() {
        let liveness = Liveness::start();
        let has_caught_up = || [9, 10, 30].map(|applied| liveness.has_caught_up(Some(applied)));
        liveness.leader_contacted(Some(10));
        liveness.leader_contacted(Some(20));
        assert_eq!(has_caught_up(), [false, true, true]);
        tokio::time::advance(VOTER_LEASE).await;
        liveness.leader_contacted(Some(30));
        assert_eq!(has_caught_up(), [false, false, true]);
        liveness.leader_contacted(None);
        assert_eq!(has_caught_up(), [false; 3]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_leader_is_followed_until_another_one_may_be_elected_and_then_lost() {
        let (liveness, moment) = (Liveness::start(), Duration::from_millis(1));
        assert!(!liveness.follows_leader() && !liveness.leader_lost_for(Duration::ZERO), "there was none");
        liveness.leader_contacted(None);
        tokio::time::advance(VOTER_LEASE.saturating_sub(moment)).await;
        assert!(liveness.follows_leader() && !liveness.leader_lost_for(Duration::ZERO));
        tokio::time::advance(moment).await;
        assert!(!liveness.follows_leader() && liveness.leader_lost_for(Duration::ZERO));
        assert!(!liveness.leader_lost_for(moment));
    }
}
