//! Receives a checkpoint from the leader, which is the snapshot of an on-disk state, and writes it to the volume part
//! by part.

use std::sync::Arc;
use std::time::Duration;

use crate::types::Vote;
use proto::raft::v1 as wire;
use runtime::BoxError;
use tokio::sync::Mutex;
use tokio::time::Instant;
use tonic::Status;

use crate::log::store::Store;
use crate::snapshot::data::{Arriving, SnapshotData};
use crate::snapshot::incoming_whole::Progress;
use crate::state_machine::Checkpoints;

/// The checkpoint that a leader is sending, if there is one. Clones share it.
#[derive(Clone)]
pub struct IncomingCheckpoint {
    state: Arc<dyn Checkpoints>,
    store: Store,
    partial: Arc<Mutex<Option<Partial>>>,
}

struct Partial {
    vote: Vote,
    id: String,
    bytes: u64,
    last_part: Instant,
    arriving: Box<dyn Arriving>,
}

impl IncomingCheckpoint {
    pub fn new(state: Arc<dyn Checkpoints>, store: Store) -> Self {
        Self { state, store, partial: Arc::default() }
    }

    /// Adds a part of the snapshot `id` from the leader with `vote`. Offset 0 starts a new transfer. If the part does
    /// not continue the current transfer, the result asks for offset 0.
    pub async fn add(&self, vote: Vote, id: String, part: wire::SnapshotPart) -> Result<Progress, Status> {
        let (mut partial, state, now) = (self.partial.clone().lock_owned().await, self.state.clone(), Instant::now());
        let add = move || -> Result<Progress, BoxError> {
            if part.offset == 0 {
                // Drop the previous partial checkpoint first, to free its disk space.
                *partial = None;
                *partial = Some(Partial { vote, id: id.clone(), bytes: 0, last_part: now, arriving: state.receive()? });
            }
            let known = partial.take_if(|of| of.vote == vote && of.id == id && of.bytes == part.offset);
            let Some(mut known) = known else { return Ok(Progress { next: 0, whole: None }) };
            let next = known.bytes + part.data.len() as u64;
            if !part.data.is_empty() {
                known.arriving.add(part.data)?;
            }
            if part.last {
                return Ok(Progress { next, whole: Some(SnapshotData::Arrived(known.arriving)) });
            }
            *partial = Some(Partial { bytes: next, last_part: now, ..known });
            Ok(Progress { next, whole: None })
        };
        let added = self.store.compute(add).await.unwrap_or_else(|error| Err(error.into()));
        added.map_err(|error| {
            let error = runtime::error_chain(&*error);
            tracing::warn!(error, "cannot store the leader's snapshot");
            Status::internal(error)
        })
    }

    /// Discards a partly received checkpoint if no part has arrived for longer than `age`.
    pub async fn drop_older_than(&self, age: Duration) {
        let Ok(mut partial) = self.partial.clone().try_lock_owned() else { return };
        if partial.as_ref().is_some_and(|partial| partial.last_part.elapsed() > age) {
            drop(self.store.compute(move || *partial = None).await);
        }
    }
}
