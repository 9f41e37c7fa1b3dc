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

use crate::codec;
use crate::node::Node;
use crate::types::{ClusterId, Contact, LogId, Member, StorageError};

/// Members that start together answer within this time. Afterwards a warning names the missing ones.
const LONG_WAIT: Duration = Duration::from_secs(10);

/// Compares the log of a node with those of the other voters, while it is torn.
pub struct Comparison {
    /// When the warning is due; `None` afterwards.
    warning: Option<Instant>,
}

impl Comparison {
    pub fn new() -> Self {
        Self { warning: Some(Instant::now() + LONG_WAIT) }
    }

    pub async fn attempt(&mut self, node: &Node) -> Result<(), StorageError> {
        // Raft names the voters only a moment after its start.
        if !node.store().is_torn() || node.liveness().follows_leader() || node.voters().is_empty() {
            return Ok(());
        }
        match longest_log(node).await {
            Ok(longest) => {
                let own = node.store().clone().get_log_state().await?.last_log_id;
                if let Some(longest) = longest.filter(|longest| Some(*longest) > own) {
                    node.liveness().compared_logs(longest);
                } else if node.store().mended().await {
                    tracing::warn!("no other member has the dropped write: it is lost if it was ever acknowledged");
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

/// The highest last entry of the other voters. Fails with the names of those that do not answer.
///
/// The dropped entries may have added voters. So this also asks all that another one names.
async fn longest_log(node: &Node) -> Result<Option<LogId>, Vec<String>> {
    let mut next: Vec<_> = node.voters().into_values().collect();
    let (mut asked, mut longest, mut silent) = (BTreeSet::from([node.member().name.clone()]), None, Vec::new());
    while !next.is_empty() {
        let members: Vec<_> = next.drain(..).filter(|member| asked.insert(member.name.clone())).collect();
        for (member, log) in members.iter().zip(join_all(members.iter().map(|member| log_of(node, member))).await) {
            match log {
                Some(Log { last, voters }) => {
                    longest = longest.max(last);
                    next.extend(voters);
                }
                None => silent.push(member.name.clone()),
            }
        }
    }
    if silent.is_empty() { Ok(longest) } else { Err(silent) }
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
