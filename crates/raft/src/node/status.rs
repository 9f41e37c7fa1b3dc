//! The state that a node reports about itself: whether it leads, and a summary for operators.

use std::time::Duration;

use openraft::ServerState;

use crate::VOTER_LEASE;
use crate::election::liveness::Liveness;
use crate::membership::local_node::LocalNode;
use crate::types::{Member, Metrics};

/// If openraft's core task shows no activity for this long, the metrics that it last published count as stale.
pub(crate) const STATE_EXPIRES: Duration = Duration::from_secs(1);

/// Whether this node leads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Leadership {
    /// No leader is known. Also the state of an elected node that lacks a valid lease, or is still applying earlier
    /// entries.
    #[default]
    Unknown,
    /// Another node leads, as far as this one knows.
    Following,
    /// This node leads, and has applied all entries that may have been committed before.
    Leading {
        /// Raft term. A new term is a new leadership, even if this node led before.
        term: u64,
    },
}

/// State of a node for operators.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize)]
pub struct Status {
    /// `None` before the node belongs to a cluster.
    pub cluster: Option<String>,
    /// Raft term. Each election raises it by a random step.
    pub term: u64,
    /// Name of the current leader, if there is one.
    pub leader: Option<String>,
    /// Number of members with a vote.
    pub voters: usize,
    /// Whether this node has a vote. It has none while it catches up.
    pub votes: bool,
    /// Names of the configured members that are not voters or do not answer the leader. Empty on followers.
    pub missing: Vec<String>,
    /// Whether the node holds a valid leader lease, or has recently heard from the leader that it follows.
    pub quorum: bool,
    /// Number of entries by which the slowest member is behind this leader. 0 on followers.
    pub lag: u64,
    /// Age of the first committed entry that the slowest answering member lacks, in seconds. 0 on followers.
    pub lag_seconds: u64,
    /// Name of that member, unless `lag_seconds` is 0.
    pub slowest: Option<String>,
    /// Number of entries in the log, not counting those that were purged after a snapshot.
    pub log: u64,
    /// Whether this node stays out of elections, because it dropped an incomplete write from the end of its log and may
    /// lack entries that it had acknowledged.
    #[serde(skip)]
    pub abstains: bool,
}

impl Status {
    pub(crate) fn read(metrics: &Metrics, liveness: &Liveness, local: &LocalNode, abstains: bool) -> Self {
        let members = metrics.membership_config.membership();
        let leader = metrics.current_leader.and_then(|id| members.get_node(&id));
        let last = metrics.last_log_index.unwrap_or_default();
        let slowest = metrics.replication.iter().flat_map(|r| r.values()).map(|at| at.map_or(0, |id| id.index)).min();
        let follows = leader.is_some() && liveness.follows_leader() && liveness.core_silence() < STATE_EXPIRES;
        let leads = metrics.state == ServerState::Leader;
        let followers = liveness.followers(liveness.now().saturating_sub(VOTER_LEASE));
        let present = || members.voter_ids().filter(|id| *id == metrics.id || followers.contains(id));
        let is_missing = |name: &&String| !present().any(|id| members.get_node(&id).is_some_and(|m| m.name == **name));
        let lagging = liveness.slowest_follower().filter(|(_, lag)| leads && lag.as_secs() > 0);
        Self {
            missing: local.addresses.listed().filter(|name| leads && is_missing(name)).cloned().collect(),
            cluster: local.cluster().map(|id| id.to_string()),
            term: metrics.current_term.0,
            leader: leader.map(|leader: &Member| leader.name.clone()),
            voters: members.voter_ids().count(),
            votes: members.voter_ids().any(|id| id == metrics.id),
            quorum: if leads { liveness.leads_until(metrics).is_some() } else { follows },
            lag: last.saturating_sub(slowest.unwrap_or(last)),
            lag_seconds: lagging.map_or(0, |(_, lag)| lag.as_secs()),
            slowest: lagging.and_then(|(id, _)| members.get_node(&id)).map(|member| member.name.clone()),
            log: last.saturating_sub(metrics.purged.map_or(0, |id| id.index)),
            abstains,
        }
    }
}
