//! Limits the CPU time and memory that admission responses with a large patch can take.
//!
//! The server's limit on request bytes also bounds the cost of ordinary responses. But a request of a few KiB can
//! result in a patch of several MiB. Such responses are built one at a time on a blocking thread, and count against a
//! memory limit of their own until they have been sent.

use bytes::Bytes;
use client_limits::{Bounds, Displaceable, Limiter, Newcomer, Permit};
use runtime::CancellationToken;
use tokio::task::spawn_blocking;

use crate::core::size::MAX_PATCH;
use crate::permits::{Permits, Waiter};

/// Max bytes of large patches that are not sent yet, in total and for each client address. The API server reads its
/// responses at once, so its patches do not count for long.
const UNSENT: Bounds = Bounds { total: 6 * MAX_PATCH, per_address: MAX_PATCH * 3 / 2 };

pub struct LargeAnswers {
    permits: Permits,
    unsent: Limiter<Displaceable, CancellationToken>,
}

/// A serialized response, which holds its share of the `UNSENT` limit until it is dropped.
struct Unsent {
    json: Vec<u8>,
    _share: Permit<Displaceable, CancellationToken>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

impl LargeAnswers {
    /// `connections` is the server's max number of connections, from which the max number of waiting reviews follows.
    pub fn new(connections: usize) -> Self {
        Self { permits: Permits::new(1, connections), unsent: Limiter::new(UNSENT) }
    }

    /// Waits until no other large response is being built, and then runs `answer` to build this one. `patch` is the
    /// estimated max size of its patch in bytes.
    ///
    /// Returns `None` if the waiter's deadline passes, if it is dropped from a full queue, or if too many bytes are
    /// still unsent.
    pub async fn make(
        &self,
        waiter: Waiter<'_>,
        patch: usize,
        answer: impl FnOnce() -> Vec<u8> + Send + 'static,
    ) -> Option<Bytes> {
        let permit = self.permits.take(waiter).await?;
        let newcomer = Newcomer { address: waiter.address, amount: patch, activity: Displaceable::Never };
        let share = self.unsent.admit(newcomer).0?;
        let made = spawn_blocking(move || {
            let _permit = permit;
            Unsent { json: answer(), _share: share }
        });
        made.await.ok().map(Bytes::from_owner)
    }
}
