//! Holds new connections back while a crowd waits for its handshakes, as after a restart in a large cluster.
//!
//! Most of these clients give up and dial again before it is their turn. A connection with a task, whose first message
//! is parsed, costs about a third of a whole handshake, so such attempts alone could take all CPU time. In the lobby a
//! connection has no task, and nothing is read from it.

use std::pin::Pin;
use std::sync::Arc;
use std::task::Context;
use std::time::Duration;

use futures::FutureExt as _;
use tokio::io::Interest;
use tokio::task::unconstrained;
use tokio::time::{Instant, Sleep, sleep};

use super::fair_queue::FairQueue;
use super::handshake::AcceptedConnection;
use super::turns::Turns;

/// Connections are held back while this many addresses wait for a *turn*, a permit to compute a handshake step. Each
/// `Ticket` counts as one more address. Addresses are counted and not connections, so that a flood from a few of them
/// cannot keep others in the lobby.
const CROWD: usize = 64;
/// Interval at which connections are let in. It is shorter than the time that two cores need for [`CROWD`] handshakes.
const TICK: Duration = Duration::from_millis(4);
/// Interval at which the connections of clients that have left are closed.
const SWEEP: Duration = Duration::from_secs(1);

/// The accepted connections of one listener that may not begin their handshake yet.
pub struct Lobby {
    /// The turns for which connections wait after the lobby.
    turns: Turns,
    /// Each [`Ticket`] holds a clone, so the reference count is one more than the number of tickets.
    tickets: Arc<()>,
    waiting: FairQueue<AcceptedConnection>,
    capacity: usize,
    /// How many connections may still leave before the next `tick`.
    room: usize,
    tick: Pin<Box<Sleep>>,
    swept: Instant,
}

/// Counts a handshake towards the crowd while its task waits for a thread, and so has not asked for a turn yet.
pub struct Ticket(#[expect(dead_code, reason = "only the number of owners is read")] Arc<()>);

impl Lobby {
    pub fn new(turns: Turns, capacity: usize) -> Self {
        // The first tick is due at once.
        let (waiting, tick) = (FairQueue::new(), Box::pin(sleep(Duration::ZERO)));
        Self { turns, tickets: Arc::default(), waiting, capacity, room: 0, tick, swept: Instant::now() }
    }

    pub fn ticket(&self) -> Ticket {
        Ticket(Arc::clone(&self.tickets))
    }

    /// How many more handshakes may start before `CROWD` is reached.
    fn free(&self) -> usize {
        CROWD.saturating_sub(self.turns.addresses() + Arc::strong_count(&self.tickets) - 1)
    }

    /// Keeps the connection, or returns it if there is no crowd. A full lobby returns it too, because the later stages
    /// have fair limits of their own.
    pub fn enter(&mut self, accepted: AcceptedConnection) -> Option<AcceptedConnection> {
        let is_calm = self.waiting.len() == 0 && self.free() > 0;
        if is_calm || self.waiting.len() >= self.capacity {
            return Some(accepted);
        }
        self.waiting.push(accepted.address(), accepted);
        None
    }

    /// Returns a connection whose handshake may begin. If there is none but some wait, the task of `cx` is woken later.
    pub fn leave(&mut self, cx: &mut Context<'_>) -> Option<AcceptedConnection> {
        while self.room == 0 {
            if self.waiting.len() == 0 || self.tick.as_mut().poll(cx).is_pending() {
                return None;
            }
            self.tick.as_mut().reset(Instant::now() + TICK);
            self.room = self.free();
            if self.swept.elapsed() >= SWEEP {
                self.waiting.retain(waits);
                self.swept = Instant::now();
            }
        }
        self.room -= 1;
        self.waiting.pop(waits)
    }
}

/// Whether the client may still want its handshake. This needs no system call.
fn waits(accepted: &AcceptedConnection) -> bool {
    let ready = unconstrained(accepted.tcp.ready(Interest::READABLE)).now_or_never();
    Instant::now() < accepted.deadline && ready.is_none_or(|ready| ready.is_ok_and(|ready| !ready.is_read_closed()))
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;
    use std::net::{IpAddr, SocketAddr};
    use std::task::Poll;

    use tokio::io::AsyncWriteExt as _;
    use tokio::net::{TcpListener, TcpStream};
    use tokio::time::timeout;

    use super::*;
    use crate::server::Listener;

    async fn connection(listener: &mut Listener, number: u8) -> (TcpStream, AcceptedConnection) {
        let mut client = TcpStream::connect(listener.tcp.local_addr().unwrap()).await.unwrap();
        client.write_all(b"hello").await.unwrap();
        (client, AcceptedConnection { remote: SocketAddr::from(([10, 0, 0, number], 1)), ..listener.accept().await })
    }

    async fn next(lobby: &mut Lobby) -> Option<IpAddr> {
        let left = poll_fn(|cx| lobby.leave(cx).map_or(Poll::Pending, Poll::Ready));
        timeout(20 * TICK, left).await.ok().map(|accepted| accepted.address())
    }

    #[tokio::test]
    async fn only_a_crowd_of_addresses_holds_connections_back_and_those_that_have_left_are_dropped() {
        let mut listener = Listener::new(TcpListener::bind("127.0.0.1:0").await.unwrap(), None);
        let turns = Turns::new(0);
        let mut lobby = Lobby::new(turns.clone(), 2);
        let wait_at = |number: usize| {
            let mut waiter = Box::pin(turns.take([10, 1, 0, u8::try_from(number).unwrap()].into()));
            assert!((&mut waiter).now_or_never().is_none());
            waiter
        };
        let _flood: Vec<_> = (0..2 * CROWD).map(|_| wait_at(0)).collect();
        assert!(lobby.enter(connection(&mut listener, 1).await.1).is_some(), "one address is no crowd");

        let tickets: Vec<_> = (1..CROWD).map(|_| lobby.ticket()).collect();
        assert_eq!(lobby.free(), 0);
        drop(tickets);

        let _crowd: Vec<_> = (1..CROWD).map(wait_at).collect();
        let ((_, gone), (_stays, staying)) = (connection(&mut listener, 2).await, connection(&mut listener, 3).await);
        while waits(&gone) {
            tokio::task::yield_now().await;
        }
        assert!(lobby.enter(gone).is_none() && lobby.enter(staying).is_none());
        assert!(lobby.enter(connection(&mut listener, 4).await.1).is_some(), "it is full");
        assert_eq!(next(&mut lobby).await, None);

        lobby.turns = Turns::new(0);
        assert_eq!((next(&mut lobby).await, next(&mut lobby).await), (Some([10, 0, 0, 3].into()), None));
    }
}
