//! A follower's link to the leader, and how long either end waits for the other.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::messages::ToLeader;
use crate::core::Moment;

/// A link without messages for this long is dropped. Followers ask for their lease at each check.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_millis(1500);

/// With more unsent messages to the leader, those of sidecars wait. Each may have 64 KiB, and a leader may need 0.1 ms
/// for it. The next request for a lease comes after them, and must be answered within [`SILENCE_TIMEOUT`].
const MAX_UNSENT: usize = 512;

/// An open link to the leader. Dropping it closes it.
#[derive(Debug)]
pub struct Uplink {
    pub(super) number: u64,
    pub(super) to_leader: mpsc::Sender<ToLeader>,
    /// When the leader last sent something; `None` until the hub has the link.
    pub(super) last_message: Option<Moment>,
    pub(super) _open: oneshot::Sender<()>,
}

impl Uplink {
    /// `open` is dropped together with the link.
    pub fn new(number: u64, to_leader: mpsc::Sender<ToLeader>, open: oneshot::Sender<()>) -> Self {
        Self { number, to_leader, last_message: None, _open: open }
    }

    /// Waits while too many messages are unsent. So a leader that is overloaded slows the streams of its followers
    /// down, instead of losing the links and with them all streams.
    pub(super) async fn room(&self) {
        drop(self.to_leader.reserve_many(self.to_leader.max_capacity().saturating_sub(MAX_UNSENT)).await);
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn streams_wait_while_hundreds_of_messages_to_the_leader_are_unsent() {
        let (to_leader, mut queue) = mpsc::channel(2 * MAX_UNSENT);
        let uplink = Uplink::new(1, to_leader, oneshot::channel().0);
        let has_room = || uplink.room().now_or_never().is_some();
        let send = || uplink.to_leader.try_send(ToLeader { message: None }).is_ok();
        assert!((0..MAX_UNSENT).all(|_| send()) && has_room());
        assert!(send() && !has_room());
        assert!(send(), "there is room to ask for a lease");
        assert!((0..2).all(|_| queue.try_recv().is_ok()) && has_room());
    }
}
