//! Keeps a member out of elections while its log is *torn*, that is, after it dropped an incomplete write from the end.
//!
//! The member cannot tell whether it had acknowledged the dropped entries. If it had, they may be committed, and its
//! vote could elect a leader that lacks them. So it votes again only when a leader has completed its log, or when it
//! knows the last entry of every voter.

use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use openraft::storage::RaftLogStorage as _;
use tokio::time::Instant;

use crate::core::StoreHealth;
use crate::node::Node;
use crate::transport::codec;
use crate::types::{ClusterId, LogId, Member, StorageError};

/// How long to wait before a warning names the voters that do not answer. Members that start together answer sooner.
const LONG_WAIT: Duration = Duration::from_secs(10);

/// Compares a node's torn log with the logs of the other voters, to find out whether it may vote again.
pub struct LogComparison {
    /// When to warn about voters that do not answer. `None` once the warning is logged.
    warning: Option<Instant>,
    /// Whether a possible loss of data has already been recorded and logged.
    has_told: bool,
}

impl LogComparison {
    pub fn new() -> Self {
        Self { warning: Some(Instant::now() + LONG_WAIT), has_told: false }
    }

    /// Runs one comparison if the log is torn and the node has no leader. If all voters answer and none has a longer
    /// log, the abstention ends. If one has, the node may vote only for candidates whose log is as long as the longest.
    pub async fn attempt(&mut self, node: &Node) -> Result<(), StorageError> {
        // Right after the start, openraft has not published the voters yet.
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

/// Returns the last log id of each other voter, or the names of the voters that do not answer.
///
/// The dropped entries may have added voters, so this also asks every voter that another member reports.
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

/// Another member's last log id and list of voters. Both are empty if it is not in this node's cluster.
#[derive(Default)]
struct Log {
    last: Option<LogId>,
    voters: Vec<Member>,
}

/// Asks a member about its log. Returns `None` if it does not answer, or currently cannot use its store.
async fn log_of(node: &Node, member: &Member) -> Option<Log> {
    let state = node.peers().probe(member).await?;
    // Its unusable store may still hold the dropped entries, so this counts as no answer.
    if (state.had_log && state.stops) || StoreHealth::named(&state.health).is_some_and(StoreHealth::is_final) {
        return None;
    }
    if ClusterId::parse(&state.cluster) != node.local().cluster() {
        return Some(Log::default());
    }
    let last = codec::history_in(&state).last();
    Some(Log { last, voters: state.voters.into_values().map(codec::read_member).collect() })
}
