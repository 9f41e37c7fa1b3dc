//! Keeps a member whose log was torn out of elections.
//!
//! Its disk cannot prove that it never acknowledged the dropped entries. If it did, they may be committed, and its vote
//! could elect a leader without them. So it votes again only when a leader has completed its log, or when it knows the
//! last entry of every voter.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use openraft::storage::RaftLogStorage as _;
use tokio::time::Instant;

use crate::node::Node;
use crate::transport::codec;
use crate::types::{ClusterId, Contact, LogId, Member, StorageError};

/// Members that start together answer within this time. Afterwards a warning names the missing ones.
const LONG_WAIT: Duration = Duration::from_secs(10);

/// Compares the log of a node with those of the other voters, while it is torn.
pub struct LogComparison {
    /// When the warning is due; `None` afterwards.
    warning: Option<Instant>,
    /// Of a possible loss.
    has_told: bool,
}

impl LogComparison {
    pub fn new() -> Self {
        Self { warning: Some(Instant::now() + LONG_WAIT), has_told: false }
    }

    pub async fn attempt(&mut self, node: &Node) -> Result<(), StorageError> {
        // Raft names the voters only a moment after its start.
        if !node.store().is_torn() || node.liveness().follows_leader() || node.voters().is_empty() {
            return Ok(());
        }
        match last_entries(node).await {
            Ok(ends) => {
                let own = node.store().clone().get_log_state().await?.last_log_id;
                let longer = ends.iter().copied().max().flatten().filter(|longest| Some(*longest) > own);
                // The write may have been committed together with a member that has lost its log since.
                if (longer.is_none() || ends.contains(&None)) && !std::mem::replace(&mut self.has_told, true) {
                    node.store().note_possible_loss().await?;
                    tracing::warn!("no other member has the dropped write: it is lost if it was ever acknowledged");
                }
                match longer {
                    Some(longest) => node.liveness().compared_logs(longest),
                    None => drop(node.store().mended().await),
                }
            }
            Err(silent) if self.warning.take_if(|due| *due <= Instant::now()).is_some() => {
                tracing::warn!(
                    ?silent,
                    "this member dropped the end of its log, and votes only when all others have answered"
                );
            }
            Err(_) => {}
        }
        Ok(())
    }
}

/// The last entries of the other voters. Fails with the names of those that do not answer.
///
/// The dropped entries may have added voters. So this also asks all that another one names.
async fn last_entries(node: &Node) -> Result<Vec<Option<LogId>>, Vec<String>> {
    let mut next: Vec<_> = node.voters().into_values().collect();
    let (mut asked, mut ends, mut silent) = (BTreeSet::from([node.member().name.clone()]), Vec::new(), Vec::new());
    while !next.is_empty() {
        let members: Vec<_> = next.drain(..).filter(|member| asked.insert(member.name.clone())).collect();
        for (member, log) in members.iter().zip(join_all(members.iter().map(|member| log_of(node, member))).await) {
            match log {
                Some(Log { last, voters }) => {
                    ends.push(last);
                    next.extend(voters);
                }
                None => silent.push(member.name.clone()),
            }
        }
    }
    if silent.is_empty() { Ok(ends) } else { Err(silent) }
}

/// What a member has of this node's cluster.
#[derive(Default)]
struct Log {
    last: Option<LogId>,
    voters: Vec<Member>,
}

/// `None` if the member does not answer.
async fn log_of(node: &Node, member: &Member) -> Option<Log> {
    let state = node.peers().probe(member).await?;
    // The store that it cannot use may have the dropped entries.
    if state.had_log && state.stops {
        return None;
    }
    if ClusterId::parse(&state.cluster) != node.local().cluster() {
        return Some(Log::default());
    }
    let last = node.peers().last_entry_of(&Contact { node: state.node, member: member.clone() }).await.ok()?;
    Some(Log { last, voters: state.voters.into_values().map(codec::read_member).collect() })
}
