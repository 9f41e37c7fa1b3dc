//! The hub's handle to a follower's *link*, which is the gRPC stream over which it forwards its sidecars' messages to
//! the leader. Also has the link's idle timeout and backpressure.

use std::time::Duration;

use tokio::sync::{mpsc, oneshot};

use super::messages::ToLeader;
use crate::core::Moment;

/// Idle timeout of a link, at both ends. A healthy link is never idle, because the follower asks the leader to renew
/// its lease four times a second.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_millis(1500);

/// Backpressure threshold: while more messages than this are queued for the leader, the hub takes no messages from
/// sidecars. Each may have 64 KiB and cost the leader 0.1 ms. The next lease request queues behind them, and must still
/// be answered within [`SILENCE_TIMEOUT`].
const MAX_UNSENT: usize = 512;

/// An open link to the leader. Dropping it closes it.
#[derive(Debug)]
pub struct Uplink {
    /// Distinguishes this link from earlier ones of the same follower.
    pub(super) number: u64,
    pub(super) to_leader: mpsc::Sender<ToLeader>,
    /// When the leader last sent something; `None` until the hub has the link.
    pub(super) last_message: Option<Moment>,
    pub(super) _open: oneshot::Sender<()>,
}

impl Uplink {
    /// Creates the handle. `open` is dropped with it, which tells the task of the link to close the connection.
    pub fn new(number: u64, to_leader: mpsc::Sender<ToLeader>, open: oneshot::Sender<()>) -> Self {
        Self { number, to_leader, last_message: None, _open: open }
    }

    /// Waits while more than [`MAX_UNSENT`] messages are queued. An overloaded leader thus slows down the sidecars of
    /// its followers, instead of losing the links and with them all streams.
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
