//! Membership changes, which run on the leader one at a time. Each change adds or removes members; the membership in
//! Raft's log is never overwritten with the configured member list.
//!
//! A member that lost its log rejoins with the same name and a new node id. Its old node ids are its *predecessors*.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use openraft::ReadPolicy;
use openraft::async_runtime::WatchReceiver as _;
use openraft::{ChangeMembers, ServerState};
use tokio::sync::Mutex;
use tonic::Status;

use crate::core::{losing_votes, majority};
use crate::node::options::Shrinking;
use crate::state_machine::Raft;
use crate::transport::network::Peers;
use crate::types::{Member, Membership, Metrics, NodeId};
use crate::{ClusterId, LEADER_LEASE};

/// Interval of checks which members have answered.
const CHECK_INTERVAL: Duration = Duration::from_millis(20);
/// Number of checks (2 s in total) without an answer, after which a voter counts as lost. After an election, a slow
/// disk needs part of this time to store the vote and the first entry. Checks are counted instead of time, so that a
/// suspended leader does not reach the limit.
const MAX_SILENT_CHECKS: u32 = 100;
/// Time for a new member to catch up. If it takes longer it asks again, and continues where it was.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(30);
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(1);
/// Timeout of a membership change, which needs two commits. A leader that cannot commit loses its lease much sooner.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(10);

type Change = ChangeMembers<NodeId, Member>;

/// Performs membership changes. Clones share the lock that serializes them.
#[derive(Clone)]
pub struct MembershipChanges {
    raft: Raft,
    peers: Peers,
    /// Held from reading the members until the change is committed.
    changing: Arc<Mutex<()>>,
}

impl MembershipChanges {
    pub(crate) fn new(raft: Raft, peers: Peers) -> Self {
        Self { raft, peers, changing: Arc::default() }
    }

    /// Reads the membership from openraft's main loop, because its metrics may be stale.
    async fn members(&self) -> Result<Membership, Status> {
        let members = self.raft.with_raft_state(|state| state.membership_state.effective().membership().clone());
        members.await.map_err(|e| Status::unavailable(e.to_string()))
    }

    /// Fails if this node does not lead. A leader that has just lost its majority would otherwise send log entries that
    /// the next leader does not keep.
    async fn confirm_leadership(&self) -> Result<(), Status> {
        let leads = tokio::time::timeout(CONFIRM_TIMEOUT, self.raft.ensure_linearizable(ReadPolicy::ReadIndex)).await;
        leads.map_err(|_elapsed| Status::deadline_exceeded("no majority answers"))?.map_err(refused)?;
        Ok(())
    }

    /// Adds a member as a learner and waits for it to catch up. Then promotes it to a voter and removes its
    /// predecessors.
    pub(crate) async fn add(&self, node: NodeId, member: Member) -> Result<(), Status> {
        self.confirm_leadership().await?;
        self.update_address(node, &member).await?;
        let name = member.name.clone();
        self.remove_learning_predecessors(node, &name).await?;
        let caught_up = tokio::time::timeout(CATCH_UP_TIMEOUT, self.catch_up(node, member)).await;
        caught_up.map_err(|_elapsed| Status::deadline_exceeded("the member has not caught up yet"))??;

        let _changing = self.changing.lock().await;
        let members = self.members().await?;
        let predecessors = predecessors(&members, node, &name);
        let voters: BTreeSet<_> = members.voter_ids().filter(|id| !predecessors.contains(id)).chain([node]).collect();
        if voters != members.voter_ids().collect() {
            self.commit(Change::ReplaceAllVoters(voters)).await?;
        }
        tracing::info!(node, name, "member added");
        Ok(())
    }

    /// Removes the predecessors that are still learners. They would otherwise accumulate if the member never catches
    /// up.
    async fn remove_learning_predecessors(&self, node: NodeId, name: &str) -> Result<(), Status> {
        let _changing = self.changing.lock().await;
        let members = self.members().await?;
        let predecessors = predecessors(&members, node, name);
        let learners: BTreeSet<_> = members.non_write_voter_ids().filter(|id| predecessors.contains(id)).collect();
        if !learners.is_empty() {
            self.commit(Change::RemoveNodes(learners)).await?;
        }
        Ok(())
    }

    /// Returns when the member has all entries up to its own addition, and answers. That proves that the leader reaches
    /// it: a voter that does not answer could cost the majority.
    async fn catch_up(&self, node: NodeId, member: Member) -> Result<(), Status> {
        let asked = self.peers.liveness.now();
        // A member repeats its join request while it receives a snapshot. Adding it again could interrupt that
        // transfer.
        if self.members().await?.get_node(&node).is_none() {
            self.raft.add_learner(node, member, false).await.map_err(refused)?;
        }
        let changed = self.raft.with_raft_state(|state| *state.membership_state.effective().log_id());
        let changed = changed.await.map_err(|e| Status::unavailable(e.to_string()))?;
        let mut metrics = self.raft.metrics();
        let has_it = |m: &Metrics| {
            let matched = m.replication.as_ref().and_then(|members| members.get(&node).copied().flatten());
            let answers = self.peers.liveness.followers(asked).contains(&node);
            (answers && matched >= changed) || m.state != ServerState::Leader
        };
        let state = metrics.wait_until(has_it).await.map_err(refused)?.state;
        if state == ServerState::Leader { Ok(()) } else { Err(Status::failed_precondition("leadership is lost")) }
    }

    /// Commits a member's new name or address, if it has changed. Does nothing for an unknown node id.
    pub(crate) async fn update_address(&self, node: NodeId, member: &Member) -> Result<(), Status> {
        let _changing = self.changing.lock().await;
        if self.members().await?.get_node(&node).is_some_and(|known| known != member) {
            self.commit(Change::SetNodes(BTreeMap::from([(node, member.clone())]))).await?;
        }
        Ok(())
    }

    /// Handles the announcement that `node` is about to stop. Removes it and any other stopping or unreachable voters,
    /// as far as the [`Shrinking`] policy allows.
    pub(crate) async fn remove_stopping(&self, node: NodeId) -> Result<(), Status> {
        match self.peers.local.shrinking {
            Shrinking::WhenMembersStop => self.remove_lost(node).await,
            Shrinking::WhenUnlisted | Shrinking::WhenUnwanted(_) => self.remove_unwanted(node).await,
        }
    }

    /// Removes the stopping or unreachable voters that the service's `Roster` of desired members no longer wants or,
    /// without a `Roster`, that the configured member list lacks.
    async fn remove_unwanted(&self, node: NodeId) -> Result<(), Status> {
        let members = self.members().await?.nodes().map(|(id, member)| (*id, member.clone())).collect();
        let unwanted = self.peers.local.unwanted(&members).await;
        if unwanted.is_empty() {
            return Ok(());
        }
        let gone = &unwanted & &self.lost_voters(node).await?;
        if gone.is_empty() { Ok(()) } else { self.remove(&gone).await }
    }

    /// Removes all stopping or unreachable voters, if the cluster then tolerates one more failure. See
    /// [`losing_votes`].
    async fn remove_lost(&self, node: NodeId) -> Result<(), Status> {
        let lost = self.lost_voters(node).await?;
        let _changing = self.changing.lock().await;
        // The membership is read only now, because members that have joined meanwhile count toward the quorum.
        let members = self.members().await?;
        let gone = losing_votes(&members.voter_ids().collect(), &lost);
        if gone.is_empty() { Ok(()) } else { self.remove_from(&members, &gone).await }
    }

    /// Other voters that are about to stop or do not follow this leader. `leaving` asked to be removed.
    ///
    /// The voters are probed afresh, because earlier answers may be stale, and a newly elected leader has none.
    async fn lost_voters(&self, leaving: NodeId) -> Result<BTreeSet<NodeId>, Status> {
        let (peers, members) = (&self.peers, self.members().await?);
        let others = members.voter_ids().filter(|id| *id != peers.local.id);
        let others = others.filter_map(|id| Some((id, members.get_node(&id)?.clone())));
        let answers = others.map(|(id, member)| async move {
            // Prefer the probe's answer, because the member may have restarted since it asked to leave.
            let stops = peers.probe_node(id, &member).await.map_or(id == leaving, |state| state.stops);
            (id, stops)
        });
        let (stopping, others): (Vec<_>, Vec<_>) = join_all(answers).await.into_iter().partition(|(_, stops)| *stops);
        let mut silent: BTreeSet<_> = others.into_iter().map(|(id, _)| id).collect();
        let asked = peers.liveness.now();
        // Sends a heartbeat to all voters.
        self.confirm_leadership().await?;
        for _ in 0..MAX_SILENT_CHECKS {
            silent = &silent - &peers.liveness.followers(asked);
            if silent.is_empty() {
                break;
            }
            // Polls, because no event signals an acknowledgement to this task.
            tokio::time::sleep(CHECK_INTERVAL).await;
        }
        Ok(stopping.into_iter().map(|(id, _)| id).chain(silent).collect())
    }

    /// Removes all node ids with the name of `damaged`, so that this member may discard its store. Refuses if the
    /// leader's store is damaged too, or the member does not confirm its damage. Also refuses to remove a voter if
    /// another voter or configured member is missing, and the remaining reachable voters are not a majority of all
    /// voters and configured members.
    pub(crate) async fn remove_damaged(&self, damaged: &Member) -> Result<(), Status> {
        let (peers, _changing) = (&self.peers, self.changing.lock().await);
        let asked = peers.liveness.now();
        self.confirm_leadership().await?;
        if peers.store.faults().damage().is_some() {
            return Err(Status::failed_precondition("the store of the leader is corrupt too"));
        }
        let members = self.members().await?;
        let gone = predecessors(&members, 0, &damaged.name);
        if gone.is_empty() {
            // The previous leader may have appended the removal without committing it. A blank entry commits it.
            return self.raft.write_blank().await.map(drop).map_err(refused);
        }
        // The member may have been repaired since it sent the request. A store of another cluster is as useless here as
        // a damaged one.
        let is_foreign = |cluster: &[u8]| ClusterId::parse(cluster).is_some_and(|it| Some(it) != peers.local.cluster());
        if !peers.probe(damaged).await.is_some_and(|state| state.damaged || is_foreign(&state.cluster)) {
            return Err(Status::failed_precondition(format!("{} does not report a corrupt store", damaged.name)));
        }
        let present = peers.liveness.followers(asked.saturating_sub(LEADER_LEASE));
        let is_present = |id: &NodeId| *id == peers.local.id || present.contains(id);
        let name_of = |id: NodeId| members.get_node(&id).map(|member| &member.name);
        let sound: BTreeSet<_> = members.voter_ids().filter(is_present).filter_map(name_of).collect();
        let all: BTreeSet<_> = members.voter_ids().filter_map(name_of).chain(peers.local.addresses.listed()).collect();
        let (voting, missing): (Vec<&String>, Vec<_>) =
            all.iter().filter(|name| ***name != damaged.name).partition(|name| sound.contains(*name));
        let has_vote = members.voter_ids().any(|id| gone.contains(&id));
        if let Some(missing) = missing.first().filter(|_| has_vote && voting.len() < majority(all.len())) {
            return Err(Status::failed_precondition(format!(
                "{missing} is not an active voter, and the others are no quorum"
            )));
        }
        self.remove_from(&members, &gone).await
    }

    /// Removes these members. Fails, and removes none, if no voter would remain.
    pub(crate) async fn remove(&self, gone: &BTreeSet<NodeId>) -> Result<(), Status> {
        let _changing = self.changing.lock().await;
        let members = self.members().await?;
        self.remove_from(&members, gone).await
    }

    /// Removes the voters and learners in `gone`. The caller must have held the `changing` lock since it read
    /// `members`.
    async fn remove_from(&self, members: &Membership, gone: &BTreeSet<NodeId>) -> Result<(), Status> {
        let (voters, gone_voters): (BTreeSet<_>, BTreeSet<_>) = members.voter_ids().partition(|id| !gone.contains(id));
        if voters.is_empty() {
            return Err(Status::failed_precondition("the last member with a vote cannot be removed"));
        }
        if !gone_voters.is_empty() {
            self.commit(Change::ReplaceAllVoters(voters)).await?;
        }
        let learners: BTreeSet<_> = members.non_write_voter_ids().filter(|id| gone.contains(id)).collect();
        if !learners.is_empty() {
            self.commit(Change::RemoveNodes(learners)).await?;
        }
        let names: Vec<_> = gone.iter().filter_map(|id| Some(&members.get_node(id)?.name)).collect();
        tracing::info!(?gone, ?names, "members removed");
        Ok(())
    }

    /// Finishes a change of voters that an earlier leader began. Until then each commit needs a majority of both the
    /// old and the new voters.
    pub(crate) async fn finish_interrupted(&self) -> Result<(), Status> {
        let _changing = self.changing.lock().await;
        if self.members().await?.get_joint_config().len() > 1 {
            self.commit(Change::AddVoterIds(BTreeSet::new())).await?;
            tracing::info!("change of members finished");
        }
        Ok(())
    }

    async fn commit(&self, change: Change) -> Result<(), Status> {
        let changed = tokio::time::timeout(COMMIT_TIMEOUT, self.raft.change_membership(change, false)).await;
        changed
            .map_err(|_elapsed| Status::deadline_exceeded("the members could not be changed in time"))?
            .map_err(refused)?;
        Ok(())
    }
}

/// Members that had the name `name` before `node`. Each lost its log, and with it its node id.
fn predecessors(members: &Membership, node: NodeId, name: &str) -> BTreeSet<NodeId> {
    members.nodes().filter(|(id, member)| **id != node && member.name == name).map(|(id, _)| *id).collect()
}

fn refused(error: impl std::error::Error) -> Status {
    Status::failed_precondition(error.to_string())
}
