//! Lets this node stand for election on its own initiative only while it could win.
//!
//! A candidate begins a new term, and the current leader steps down when it sees that term. So a member that was
//! suspended or partitioned would depose a healthy leader when it returns. The Raft thesis prevents this with Pre-Vote.
//! openraft's own Pre-Vote neither detects diverged logs nor waits for slow disks, so this task polls the voters with
//! status probes instead.
//!
//! A new term also voids the votes that slow disks are still storing. So a member that is storing one does not count
//! toward a majority, and an election gets as much time as the disks need.

use std::collections::BTreeSet;
use std::pin::pin;
use std::time::Duration;

use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::FuturesUnordered;
use openraft::ServerState;
use runtime::{BoxError, CancellationToken};
use tokio::time::Instant;

use crate::core::majority;
use crate::election::abstention::LogComparison;
use crate::membership::addresses::PATIENCE;
use crate::node::Node;
use crate::node::options::Shrinking;
use crate::transport::codec;
use crate::types::{Member, NodeId};

const CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Switches openraft's elections on and off.
pub struct PreVoteTask {
    node: Node,
}

impl PreVoteTask {
    pub(crate) fn new(node: Node) -> Self {
        Self { node }
    }

    /// Runs until stopped. Fails if the log cannot be read.
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(()),
            failed = self.switch_elections() => failed,
        }
    }

    async fn switch_elections(&self) -> Result<(), BoxError> {
        self.ask_all().await?;
        let (mut comparison, elections) = (LogComparison::new(), self.node.raft().runtime_config());
        loop {
            comparison.attempt(&self.node).await?;
            let mut may_stand = pin!(self.may_stand());
            let prompt = tokio::time::timeout(CHECK_INTERVAL, &mut may_stand).await;
            // Elections are off while an unreachable member delays the result, because the previous result is stale.
            elections.elect(prompt == Ok(true));
            if prompt.is_err() {
                elections.elect(may_stand.await);
            }
            // Polls, because no event signals a lost leader.
            self.node.tick(CHECK_INTERVAL).await;
        }
    }

    /// Probes all configured members, so that a node whose volume was restored learns what it has missed.
    ///
    /// If its log names it as the only voter, it needs nobody's answer for an election. It then gives members that are
    /// still starting [`PATIENCE`] to answer, unless it was started with `--force-new-cluster`, or its service
    /// regularly shrinks to one voter.
    async fn ask_all(&self) -> Result<(), BoxError> {
        let (node, others) = (&self.node, self.node.local().addresses.others());
        if !node.local().had_log() || others.is_empty() {
            return Ok(());
        }
        node.peers().transport.ready().await?;
        let voters = node.raft().with_raft_state(|state| state.membership_state.effective().voter_ids().count());
        let waits = voters.await? == 1
            && !node.options().force_new_cluster
            && !matches!(node.local().shrinking, Shrinking::WhenMembersStop);
        let until = Instant::now() + if waits { PATIENCE } else { Duration::ZERO };
        let ask = async |member| {
            while node.peers().find(member).await.is_none() && Instant::now() < until {
                // Polls, because no event signals that a member has started.
                node.tick(CHECK_INTERVAL).await;
            }
        };
        join_all(others.iter().map(ask)).await;
        Ok(())
    }

    async fn may_stand(&self) -> bool {
        let leads = self.node.metrics().state == ServerState::Leader;
        // Eligibility is checked last, because the node may begin to stop while it waits for the answers.
        !leads && self.node.could_win().await && self.node.is_eligible()
    }
}

impl Node {
    /// Whether a majority of the voters, this node included, follows no leader and would vote for this node now.
    /// Another voter does not count while it writes a vote to its disk.
    pub(crate) async fn could_win(&self) -> bool {
        if self.liveness().follows_leader() {
            return false;
        }
        let (me, metrics) = (self.number(), self.metrics());
        let configs = metrics.membership_config.membership().get_joint_config();
        let mut willing = BTreeSet::from([me]);
        let ask = |(id, member): (NodeId, Member)| async move {
            let state = self.peers().probe_node(id, &member).await?;
            let is_free = !state.leads && state.leader.is_none() && !state.is_voting;
            (is_free && self.store().history(|own| codec::history_in(&state).would_elect(own))).then_some(id)
        };
        let others = self.voters().into_iter().filter(|(id, _)| *id != me);
        let mut answers: FuturesUnordered<_> = others.map(ask).collect();
        loop {
            if configs.iter().all(|voters| voters.intersection(&willing).count() >= majority(voters.len())) {
                return true;
            }
            let Some(answer) = answers.next().await else { return false };
            willing.extend(answer);
        }
    }

    /// Whether this node may become a candidate. It may not while it stops or stores a vote, while its log may lack a
    /// write that it dropped, while its disk hangs, or once a permanent fault bars its store from Raft.
    ///
    /// Nor may it while another voter has a committed entry that it lacks. Normally it could not win then anyway. But
    /// after a restore it could, and that entry would be lost.
    pub(crate) fn is_eligible(&self) -> bool {
        let store = self.store();
        let is_behind = self.liveness().missed().is_some_and(|id| store.history(|own| own.lacks(id)));
        !self.is_stopping()
            && !store.is_torn()
            && !store.is_voting()
            && !is_behind
            && self.peers().check_store().is_ok()
    }
}
