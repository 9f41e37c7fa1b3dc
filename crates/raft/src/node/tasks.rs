//! The tasks of a member. A service starts them all at once, and need not know them.
//!
//! | task | owns | ends when |
//! |---|---|---|
//! | `raft-leadership` | whether this node leads; checkpoints of a durable state | stop, Raft fails or is silent for 30 s |
//! | `raft-pre-vote` | no election while a majority has a leader, or with a torn log | stop, the log cannot be read |
//! | `raft-departed` | removal of members that are permanently gone | stop |
//! | `raft-campaign` | early elections, if the service asks for them | stop, Raft fails |
//! | `raft-membership` | bootstrapping and joining a cluster, addresses of members | stop, the cluster is lost |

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

    /// Adds the [`CampaignTask`].
    pub fn with_campaigns(self) -> Self {
        Self { has_campaigns: true, ..self }
    }

    /// Starts all tasks. Their names begin with that of the `service`, as in `scheduler.raft-leadership`.
    pub fn spawn(self, set: &mut TaskSet, service: &str) {
        for (name, task) in self.into_futures(&set.stop_token()) {
            // The name is needed for as long as the process runs.
            set.spawn(format!("{service}.{name}").leak(), |_| task);
        }
    }

    /// The same tasks, for a test or simulation that runs them itself.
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

/// Other members accept no request before this one has a certificate.
async fn join_when_ready(node: Node, membership: MembershipTask, stop: CancellationToken) -> Result<(), BoxError> {
    tokio::select! {
        biased;
        () = stop.cancelled() => return Ok(()),
        ready = node.peers().transport.ready() => ready?,
    }
    membership.run(stop).await
}
