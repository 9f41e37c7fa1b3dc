//! Reassembles the snapshot of an in-memory state, which is one buffer, from the parts that the leader sends.

use std::sync::Arc;
use std::time::Duration;

use crate::types::Vote;
use bytes::BytesMut;
use parking_lot::Mutex;
use proto::raft::v1 as wire;
use tokio::time::Instant;
use tonic::Status;

use crate::MAX_SNAPSHOT;
use crate::snapshot::data::SnapshotData;

/// The snapshot that a leader is sending, if there is one. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct IncomingSnapshot(Arc<Mutex<Option<Partial>>>);

#[derive(Debug)]
struct Partial {
    vote: Vote,
    id: String,
    data: BytesMut,
    last_part: Instant,
}

/// The progress of a snapshot transfer after a part was received.
pub struct Progress {
    /// Offset of the next part; 0 to start again.
    pub next: u64,
    /// The snapshot, if this was the last part.
    pub whole: Option<SnapshotData>,
}

impl IncomingSnapshot {
    pub fn add(&self, vote: Vote, id: &str, part: &wire::SnapshotPart) -> Result<Progress, Status> {
        let mut incoming = self.0.lock();
        if part.offset == 0 {
            *incoming = Some(Partial { vote, id: id.to_owned(), data: BytesMut::new(), last_part: Instant::now() });
        }
        let fits = |of: &&mut Partial| of.vote == vote && of.id == id && of.data.len() as u64 == part.offset;
        let Some(known) = incoming.as_mut().filter(fits) else { return Ok(Progress { next: 0, whole: None }) };
        if known.data.len() + part.data.len() > MAX_SNAPSHOT {
            *incoming = None;
            return Err(Status::resource_exhausted(format!("snapshot above {MAX_SNAPSHOT} bytes")));
        }
        known.data.extend_from_slice(&part.data);
        known.last_part = Instant::now();
        let next = known.data.len() as u64;
        let whole =
            if part.last { incoming.take().map(|whole| SnapshotData::Whole(whole.data.freeze())) } else { None };
        Ok(Progress { next, whole })
    }

    /// Discards a partly received snapshot if no part has arrived for longer than `age`.
    pub fn drop_older_than(&self, age: Duration) {
        self.0.lock().take_if(|partial| partial.last_part.elapsed() > age);
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn only_consecutive_parts_of_one_snapshot_and_one_leader_are_put_together() {
        let [leader, next] = [Vote::new_committed(crate::Term(1), 7), Vote::new_committed(crate::Term(2), 8)];
        let incoming = IncomingSnapshot::default();
        let add = |vote, id: &str, offset, data: &'static [u8], last| {
            let part = wire::SnapshotPart { offset, data: data.into(), last, ..wire::SnapshotPart::default() };
            let Progress { next, whole } = incoming.add(vote, id, &part).expect("it is small");
            (next, if let Some(SnapshotData::Whole(data)) = whole { Some(data) } else { None })
        };
        assert_eq!(add(leader, "1-5", 0, b"ab", false), (2, None));
        for (vote, id, offset) in [(next, "1-5", 2), (leader, "1-9", 2), (leader, "1-5", 1), (leader, "1-5", 3)] {
            assert_eq!(add(vote, id, offset, b"cd", true), (0, None), "{vote} {id} {offset}");
        }
        assert_eq!(add(leader, "1-5", 2, b"cd", true), (4, Some(b"abcd".as_slice().into())));
        assert_eq!(add(leader, "1-5", 2, b"cd", true), (0, None), "its answer was lost");
        assert_eq!(add(leader, "1-5", 0, b"ab", false), (2, None));
        assert_eq!(add(next, "2-6", 0, b"", true), (0, Some(Bytes::new())), "an empty state");
    }
}
