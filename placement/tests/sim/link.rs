//! The followers' side of links, without gRPC. Two pipes keep the order of messages, delay them,
//! stall at a cut of the network, and break if it lasts. Messages that were sent before a follower closed its link may
//! arrive after its next link is open.

use std::sync::Arc;
use std::time::Duration;

use actor_placement::clock::Clock;
use actor_placement::core::Moment;
use actor_placement::hub::messages::{FollowerMessage, LeaderMessage, ToFollower, ToLeader};
use actor_placement::hub::{HubHandle, Input, Uplink};
use placement::raft::Replica;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};
use tonic::Status;

use super::Fault;
use super::chance::{between, roll};
use super::wire::Network;
use crate::ms;

const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// The follower's ends of a connection.
pub struct Line {
    pub to_leader: mpsc::Sender<ToLeader>,
    pub to_follower: mpsc::Receiver<Result<ToFollower, Status>>,
}

/// The follower's side: keeps a link to the leader.
pub struct Uplinks {
    pub index: usize,
    pub replica: Replica,
    pub hub: HubHandle,
    pub network: Arc<Network>,
    pub fault: Fault,
    pub clock: Clock,
}

impl Uplinks {
    pub async fn run(self) {
        for number in 1.. {
            if let Some(leader) = self.replica.node().leader()
                && let Ok(Some(line)) = timeout(DIAL_TIMEOUT, self.network.dial(self.index, &leader)).await
            {
                self.follow(number, &leader, line).await;
            }
            let draw = roll(self.network.seed(), &[20, self.index as u64, number]);
            tokio::time::sleep(between(draw, ms(50), ms(150))).await;
        }
    }

    async fn follow(&self, number: u64, leader: &str, line: Line) {
        let (to_leader, queue) = mpsc::channel(16 << 10);
        let (open, mut closed) = oneshot::channel();
        self.hub.send(Input::LeaderConnected(Uplink::new(number, to_leader, open))).await;
        let Line { to_leader, mut to_follower } = line;
        let stubborn = self.fault == Fault::FollowerWithoutLease;
        let mut upward = std::pin::pin!(async {
            self.forward(number, queue, to_leader).await;
            if stubborn {
                std::future::pending::<()>().await;
            }
        });
        loop {
            tokio::select! {
                biased;
                _ = &mut closed => break,
                () = self.until_another_leads(leader), if !stubborn => break,
                () = &mut upward => break,
                down = to_follower.recv(), if !stubborn || !to_follower.is_closed() => match down {
                    Some(Ok(ToFollower { message: Some(message) })) => {
                        self.look_at(&message);
                        self.hub.send(Input::LeaderMessage { link: number, message }).await;
                    }
                    Some(Ok(ToFollower { message: None })) => {}
                    None | Some(Err(_)) if !stubborn => break,
                    None | Some(Err(_)) => tokio::time::sleep(ms(50)).await,
                },
            }
        }
        self.hub.send(Input::LeaderDisconnected { link: number }).await;
    }

    /// Records leases.
    fn look_at(&self, message: &LeaderMessage) {
        if let LeaderMessage::Granted(asked) = message {
            let age = self.clock.now() - Moment::at(Duration::from_micros(*asked));
            self.network.lease(self.index, self.network.now().saturating_sub(age));
        }
    }

    /// Forwards the hub's messages. With the injected fault, the follower grants leases to itself.
    async fn forward(&self, number: u64, mut queue: mpsc::Receiver<ToLeader>, to_leader: mpsc::Sender<ToLeader>) {
        let stubborn = self.fault == Fault::FollowerWithoutLease;
        loop {
            let up = tokio::select! {
                biased;
                () = to_leader.closed(), if !stubborn => return,
                Some(up) = queue.recv() => up,
                else => return,
            };
            if let (Fault::FollowerWithoutLease, Some(FollowerMessage::Ask(time))) = (self.fault, &up.message) {
                self.hub.send(Input::LeaderMessage { link: number, message: LeaderMessage::Granted(*time) }).await;
            }
            if to_leader.send(up).await.is_err() && !stubborn {
                return;
            }
        }
    }

    async fn until_another_leads(&self, leader: &str) {
        while self.replica.node().leader().as_deref() == Some(leader) {
            tokio::time::sleep(ms(50)).await;
        }
    }
}

impl Network {
    /// Forwards messages in order until one end is closed or a cut lasts too long.
    pub async fn pipe<T>(self: Arc<Self>, ends: (usize, usize), mut source: mpsc::Receiver<T>, sink: mpsc::Sender<T>) {
        let (sent, mut sending) = mpsc::unbounded_channel();
        let network = self.clone();
        let stamp = async move {
            while let Some(item) = source.recv().await {
                drop(sent.send((Instant::now() + network.link_delay(ends), item)));
            }
        };
        let ship = async move {
            while let Some((at, item)) = sending.recv().await {
                tokio::time::sleep_until(at).await;
                if self.breaks(ends) || !self.passes(ends.0, ends.1).await || sink.send(item).await.is_err() {
                    return;
                }
            }
        };
        tokio::select! {
            biased;
            () = ship => {}
            () = async { stamp.await; std::future::pending().await } => {}
        }
    }
}
