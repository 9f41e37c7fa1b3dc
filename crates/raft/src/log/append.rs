//! Predicates on the entries in a leader's `AppendEntries` request.

use openraft::EntryPayload;
use openraft::raft::AppendEntriesRequest;

use crate::types::{LogId, Types};

/// Whether accepting this append repairs a log that has lost its end, so that the member again has every entry that it
/// ever acknowledged and that can still be committed.
///
/// That holds if the append ends with an entry of the current leader. All entries of earlier leaders precede that
/// entry, and the current leader resumes replication from the member's last acknowledgement.
pub fn completes_log(append: &AppendEntriesRequest<Types>) -> bool {
    append.last_log_id().is_some_and(|last| last.leader_id == append.vote.leader_id)
}

/// Returns the id of the append's last entry if all its entries are records of the service. Returns `None` if it is
/// empty, or has a new leader's blank entry or a membership change.
pub fn last_of_only_records(append: &AppendEntriesRequest<Types>) -> Option<LogId> {
    let has_only_records = append.entries.iter().all(|entry| matches!(entry.payload, EntryPayload::Normal(_)));
    append.entries.last().filter(|_| has_only_records).map(|last| last.log_id)
}
