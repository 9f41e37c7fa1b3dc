//! A queue of clients that does not collapse under overload.
//!
//! If clients were served in the order of arrival, the next one would always be the one that is about to give up. So
//! the waiting addresses are served round-robin, whatever the age of their connections, and the connection of an
//! address is drawn by lot. A flood then also delays mainly its own address.

use std::collections::{HashMap, VecDeque};
use std::net::IpAddr;

/// The waiting clients, by address. Those that have disconnected stay in the queue, and count, until they are drawn or
/// [swept out](Self::retain).
pub struct FairQueue<T> {
    /// The keys of `waiting`, in the order in which they are served.
    order: VecDeque<IpAddr>,
    waiting: HashMap<IpAddr, Vec<T>>,
    len: usize,
}

impl<T> FairQueue<T> {
    pub fn new() -> Self {
        Self { order: VecDeque::new(), waiting: HashMap::new(), len: 0 }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// The number of different addresses among the clients.
    pub fn addresses(&self) -> usize {
        self.order.len()
    }

    pub fn push(&mut self, address: IpAddr, client: T) {
        let of_address = self.waiting.entry(address).or_default();
        self.order.extend(of_address.is_empty().then_some(address));
        of_address.push(client);
        self.len += 1;
    }

    /// Removes the next client that still `waits`, and drops those that are drawn before it.
    pub fn pop(&mut self, waits: impl Fn(&T) -> bool) -> Option<T> {
        while let Some(address) = self.order.pop_front() {
            let mut clients = self.waiting.remove(&address).unwrap_or_default();
            self.len -= clients.len();
            let mut draw = || (!clients.is_empty()).then(|| clients.swap_remove(rand::random_range(..clients.len())));
            let drawn = std::iter::from_fn(&mut draw).find(&waits);
            self.len += clients.len();
            if !clients.is_empty() {
                self.order.push_back(address);
                self.waiting.insert(address, clients);
            }
            if drawn.is_some() {
                return drawn;
            }
        }
        None
    }

    /// Drops all clients that no longer wait.
    pub fn retain(&mut self, waits: impl Fn(&T) -> bool) {
        self.waiting.retain(|_, clients| {
            clients.retain(&waits);
            !clients.is_empty()
        });
        self.order.retain(|address| self.waiting.contains_key(address));
        self.len = self.waiting.values().map(Vec::len).sum();
    }
}
