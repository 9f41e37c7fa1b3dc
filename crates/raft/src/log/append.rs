//! What follows from the entries of a leader's append.

use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;

use crate::types::{LogId, Types};

/// Whether a member that accepts this has all that it ever acknowledged and that can be committed. Entries of earlier
/// leaders come before those of this one, which continues where the member's last acknowledgement ended.
pub fn completes_log(append: &AppendEntriesRequest<Types>) -> bool {
    append.last_log_id().is_some_and(|last| last.leader_id == append.vote.leader_id)
}

/// The last entry of an append that has only records: no blank entry of a new leader, and no change of members.
pub fn last_of_only_records(append: &AppendEntriesRequest<Types>) -> Option<LogId> {
    let has_only_records = append.entries.iter().all(|entry| matches!(entry.payload, EntryPayload::Normal(_)));
    append.entries.last().filter(|_| has_only_records).map(|last| last.log_id)
}
