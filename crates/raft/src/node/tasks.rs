//! The background tasks of a member. A service starts them with one call, and need not know them individually.
//!
//! | task | purpose | main causes of failure |
//! |---|---|---|
//! | `raft-leadership` | tracks whether this node leads; starts checkpoints | Raft error, 30 s stall, barred store |
//! | `raft-pre-vote` | allows an election only while this node could win it | unreadable log |
//! | `raft-departed` | removes members that are permanently gone | none |
//! | `raft-campaign` | starts elections early, if the service opts in | Raft error |
//! | `raft-membership` | bootstraps or joins a cluster; tracks addresses | store error, lost quorum (log in memory) |
//!
//! Each task runs until shutdown, unless it fails. A *barred* store is one that must never take part in Raft again, for
//! example because it has lost entries that it had acknowledged.

use futures::FutureExt as _;
use futures::future::BoxFuture;
use runtime::{BoxError, CancellationToken, TaskSet};

use crate::election::campaign::CampaignTask;
use crate::election::leadership::LeadershipTask;
use crate::election::pre_vote::PreVoteTask;
use crate::membership::bootstrap::MembershipTask;
use crate::membership::dead_members::DeadMembersTask;
use crate::node::Node;

/// A task and its name.
pub type NamedTask = (&'static str, BoxFuture<'static, Result<(), BoxError>>);

/// The tasks of a node, without which it takes no part in Raft.
#[must_use = "a node does nothing until its tasks run"]
pub struct Tasks {
    node: Node,
    leadership: LeadershipTask,
    membership: MembershipTask,
    has_campaigns: bool,
}

impl Tasks {
    pub(crate) fn new(node: Node, leadership: LeadershipTask) -> Self {
        Self { membership: MembershipTask::new(node.clone()), node, leadership, has_campaigns: false }
    }

    /// Adds the [`CampaignTask`], which shortens a failover by starting elections early.
    pub fn with_campaigns(self) -> Self {
        Self { has_campaigns: true, ..self }
    }

    /// Starts all tasks. Their names begin with that of the `service`, as in `scheduler.raft-leadership`.
    pub fn spawn(self, set: &mut TaskSet, service: &str) {
        for (name, task) in self.into_futures(&set.stop_token()) {
            // The name is leaked, because it is needed for as long as the process runs.
            set.spawn(format!("{service}.{name}").leak(), |_| task);
        }
    }

    /// Returns the tasks without spawning them, for a test or simulation that runs them itself.
    pub fn into_futures(self, stop: &CancellationToken) -> Vec<NamedTask> {
        let Self { node, leadership, membership, has_campaigns } = self;
        let mut tasks = vec![
            ("raft-leadership", leadership.run(stop.clone()).boxed()),
            ("raft-pre-vote", PreVoteTask::new(node.clone()).run(stop.clone()).boxed()),
            ("raft-departed", DeadMembersTask::new(node.clone()).run(stop.clone()).boxed()),
        ];
        if has_campaigns {
            tasks.push(("raft-campaign", CampaignTask::new(node.clone()).run(stop.clone()).boxed()));
        }
        tasks.push(("raft-membership", join_when_ready(node, membership, stop.clone()).boxed()));
        tasks
    }
}

/// Runs the membership task once this member has its certificate. Other members would reject its requests before that.
async fn join_when_ready(node: Node, membership: MembershipTask, stop: CancellationToken) -> Result<(), BoxError> {
    tokio::select! {
        biased;
        () = stop.cancelled() => return Ok(()),
        ready = node.peers().transport.ready() => ready?,
    }
    membership.run(stop).await
}
