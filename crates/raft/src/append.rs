//! What follows from the entries of a leader's append.

use openraft::raft::AppendEntriesRequest;

use crate::types::Types;

/// Whether a member that accepts this has all that it ever acknowledged and that can be committed. Entries of earlier
/// leaders come before those of this one, which continues where the member's last acknowledgement ended.
pub fn completes_log(append: &AppendEntriesRequest<Types>) -> bool {
    append.last_log_id().is_some_and(|last| last.leader_id == append.vote.leader_id)
}
