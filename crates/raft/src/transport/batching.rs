//! Delays the appends for a spare follower by a [`BatchDelay`]. openraft reads the entries of an append only when it is
//! asked for it, so the next one has all that were added meanwhile.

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

/// An append with only records.
struct Batch {
    vote: Vote,
    sent: Moment,
    last: u64,
}

impl Batcher {
    /// The caller must ask for an append only after the follower has acknowledged the one before.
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
        if !self.liveness.is_spare(vote.leader_id.term, vote.leader_id.node_id, self.follower) {
            return;
        }
        let mut delay = BatchDelay::after(sent, last);
        while self.store.progress(last).is_some_and(|log| delay.goes_on(self.liveness.now(), log)) {
            // To be woken by each entry and each commit would cost more than to look now and then.
            tokio::time::sleep(BatchDelay::STEP).await;
        }
    }
}
