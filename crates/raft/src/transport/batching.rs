//! Batches the appends for a *spare* follower, which is one that the quorum does not need, by waiting for a
//! [`BatchDelay`] between them. openraft reads an append's entries only when the stream is polled, so the next append
//! has all entries that were added during the delay.

use futures::stream::{self, BoxStream};
use futures::{Stream, StreamExt as _};
use openraft::raft::AppendEntriesRequest;

use crate::core::{BatchDelay, Moment};
use crate::election::liveness::Liveness;
use crate::log::append::last_of_only_records;
use crate::log::store::Store;
use crate::types::{NodeId, Types, Vote};

type Append = AppendEntriesRequest<Types>;

pub struct Batcher {
    pub follower: NodeId,
    pub liveness: Liveness,
    pub store: Store,
}

/// An append that was just sent and had only records, so no blank entry and no membership change. Only such appends are
/// followed by a delay.
struct Batch {
    vote: Vote,
    sent: Moment,
    last: u64,
}

impl Batcher {
    /// Wraps openraft's stream of appends so that it pauses between them while the follower is spare. The caller must
    /// poll for the next append only after the follower has acknowledged the previous one.
    pub fn apply(self, appends: impl Stream<Item = Append> + Send + Unpin + 'static) -> BoxStream<'static, Append> {
        let delayed = stream::unfold((self, appends, None), |(batcher, mut appends, before)| async move {
            if let Some(batch) = before {
                batcher.delay_after(batch).await;
            }
            let append = appends.next().await?;
            let batch = batcher.batch(&append);
            Some((append, (batcher, appends, batch)))
        });
        delayed.boxed()
    }

    fn batch(&self, append: &Append) -> Option<Batch> {
        let last = last_of_only_records(append)?.index;
        Some(Batch { vote: append.vote, sent: self.liveness.now(), last })
    }

    async fn delay_after(&self, Batch { vote, sent, last }: Batch) {
        if !self.liveness.is_spare(vote.leader_id.term.0, vote.leader_id.node_id, self.follower) {
            return;
        }
        let mut delay = BatchDelay::after(sent, last);
        while self.store.progress(last).is_some_and(|log| delay.goes_on(self.liveness.now(), log)) {
            // Polling is cheaper than being woken for each entry and each commit.
            tokio::time::sleep(BatchDelay::STEP).await;
        }
    }
}
