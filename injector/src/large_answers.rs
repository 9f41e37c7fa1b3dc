//! Makes and holds the answers with a large patch.
//!
//! The server limits the bytes of requests, and so the cost of ordinary answers. But a request of a few KiB can ask for a
//! patch of some MiB. Such answers are made one at a time, on another thread than those that serve, and count against a
//! limit of their own until the client has read them.

use bytes::Bytes;
use client_limits::{Bounds, Displaceable, Limiter, Newcomer, Permit};
use runtime::CancellationToken;
use tokio::task::spawn_blocking;

use crate::core::size::MAX_PATCH;
use crate::turns::{Turns, Waiter};

/// Bytes of the patches that are not sent yet. The API server reads its answers at once.
const UNSENT: Bounds = Bounds { total: 6 * MAX_PATCH, per_address: MAX_PATCH * 3 / 2 };

pub struct LargeAnswers {
    turns: Turns,
    unsent: Limiter<Displaceable, CancellationToken>,
}

struct Unsent {
    json: Vec<u8>,
    _permit: Permit<Displaceable, CancellationToken>,
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.json
    }
}

impl LargeAnswers {
    /// `connections`: the server's limit.
    pub fn new(connections: usize) -> Self {
        Self { turns: Turns::new(1, connections), unsent: Limiter::new(UNSENT) }
    }

    /// `patch`: its size at most. Returns `None` if there is no time or no room for the answer.
    pub async fn make(
        &self,
        waiter: Waiter<'_>,
        patch: usize,
        answer: impl FnOnce() -> Vec<u8> + Send + 'static,
    ) -> Option<Bytes> {
        let turn = self.turns.take(waiter).await?;
        let newcomer = Newcomer { address: waiter.address, amount: patch, activity: Displaceable::Never };
        let permit = self.unsent.admit(newcomer).0?;
        let made = spawn_blocking(move || {
            let _turn = turn;
            Unsent { json: answer(), _permit: permit }
        });
        made.await.ok().map(Bytes::from_owner)
    }
}
