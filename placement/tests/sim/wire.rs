//! The network between replicas: random delays, which also reorder calls, losses, and cuts in either direction.
//!
//! gRPC delivers a call once or not at all, and calls have no order. A call still arrives after its caller gave up: TCP
//! repeats it during a cut, until one end closes the connection. The caller has repeated the call by then, so calls may
//! arrive twice, late, and after those of a newer connection. A lost call never gets an answer. A stopped replica
//! refuses at once.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use actor_placement::core::LedgerRecord;
use actor_placement::ledgers::NamespaceRecord;
use actor_placement::link::Links;
use futures::StreamExt as _;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use proto::raft::v1::{self as wire, entry, reply, request};
use raft::{PeerService, Transport};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::chance::{between, per_mille, roll};
use super::fleet::index;
use super::link::Line;
use super::{CHAOS, Fault};
use crate::ms;

/// Lost calls in a thousand.
const LOST: u64 = 10;
/// Slow calls in a thousand.
const SLOW: u64 = 20;
/// A connection that is silent for this long is closed.
pub const KEEPALIVE: Duration = Duration::from_secs(5);
/// Messages that a follower may have written to its connection.
const UNSENT: usize = 1 << 10;
/// Messages in ten thousand at which a link breaks.
const BREAKS: u64 = 5;
/// Seconds that the fastest clock gains in a thousand seconds (docs/adr/0002-streams-on-followers.md).
const MAX_DRIFT: u64 = 50;

/// A running replica, as its peers reach it.
pub struct Listener {
    pub address: String,
    pub service: PeerService,
    pub links: Links,
}

struct Station {
    listener: Listener,
    calls: JoinSet<()>,
}

#[derive(Default)]
struct State {
    stations: BTreeMap<usize, Station>,
    /// Number of active cuts, by sender and receiver.
    cuts: BTreeMap<(usize, usize), u32>,
    sent: BTreeMap<(usize, usize), u64>,
    /// Suspended replicas.
    suspended: BTreeSet<usize>,
    /// All calls, also those that no caller waits for.
    calls: JoinSet<()>,
    /// When the last lease of each replica began, or when it last led.
    leased: BTreeMap<usize, Duration>,
    /// When a link last broke by chance.
    broken: Duration,
}

impl State {
    /// The replica with this address.
    fn listening(&mut self, address: &str) -> Option<&mut Station> {
        self.stations.get_mut(&index(address)).filter(|station| station.listener.address == address)
    }
}

pub struct Network {
    seed: u64,
    fault: Fault,
    start: Instant,
    state: Mutex<State>,
    /// A replica was resumed, or a cut ended.
    freed: Notify,
}

impl Network {
    pub fn new(seed: u64, fault: Fault, start: Instant) -> Arc<Self> {
        Arc::new(Self { seed, fault, start, state: Mutex::default(), freed: Notify::new() })
    }

    /// The transport of one replica.
    pub fn wire(self: &Arc<Self>, from: usize) -> Arc<dyn Transport> {
        Arc::new(End { from, network: self.clone() })
    }

    /// Time since the start of the simulation.
    pub fn now(&self) -> Duration {
        self.start.elapsed()
    }

    pub fn seed(&self) -> u64 {
        self.seed
    }

    pub fn up(&self, index: usize, listener: Listener) {
        let station = Station { listener, calls: JoinSet::new() };
        self.state.lock().stations.insert(index, station);
    }

    /// Opens a connection for a link. Returns `None` if the address does not answer; may wait forever.
    pub async fn dial(self: &Arc<Self>, from: usize, address: &str) -> Option<Line> {
        let to = index(address);
        self.travel(from, to).await;
        let ((to_leader, sent), (taking, taken), (arriving, arrived)) =
            (mpsc::channel(UNSENT), mpsc::channel(1), mpsc::channel(1));
        let links = self.state.lock().listening(address)?.listener.links.clone();
        let shipped = links.accept(ReceiverStream::new(taken).map(Ok).boxed()).await.ok()?;
        {
            let mut state = self.state.lock();
            let station = state.listening(address)?;
            station.calls.spawn(self.clone().pipe((to, from), shipped, arriving));
            station.calls.spawn(self.clone().pipe((from, to), sent, taking));
        }
        self.travel(to, from).await;
        Some(Line { to_leader, to_follower: arrived })
    }

    /// Seconds that a replica's clock gains in a thousand seconds.
    pub fn drift(&self, index: usize) -> u32 {
        u32::try_from(roll(self.seed, &[6, index as u64]) % (MAX_DRIFT + 1)).expect("small")
    }

    /// Whether the connection of a link breaks at this message, and loses all others on their way.
    pub fn breaks(&self, (from, to): (usize, usize)) -> bool {
        let draw = roll(self.seed, &[7, from as u64, to as u64, self.count(from, to)]);
        let breaks = self.now() < CHAOS && draw % 10_000 < BREAKS;
        if breaks {
            self.state.lock().broken = self.now();
        }
        breaks
    }

    /// When a link last broke by chance, or now during a cut or a suspension.
    pub fn last_trouble(&self) -> Duration {
        let state = self.state.lock();
        if state.suspended.is_empty() && state.cuts.values().all(|cuts| *cuts == 0) { state.broken } else { self.now() }
    }

    /// Links lose no messages, because TCP repeats them.
    pub fn link_delay(&self, (from, to): (usize, usize)) -> Duration {
        let count = self.count(from, to);
        between(roll(self.seed, &[4, from as u64, to as u64, count]), Duration::from_micros(200), ms(15))
    }

    pub fn down(&self, index: usize) {
        let mut state = self.state.lock();
        state.stations.remove(&index);
        state.leased.remove(&index);
        drop(state);
        self.resume(index);
    }

    pub fn suspend(&self, index: usize) {
        self.state.lock().suspended.insert(index);
    }

    pub fn resume(&self, index: usize) {
        self.state.lock().suspended.remove(&index);
        self.freed.notify_waiters();
    }

    pub fn is_suspended(&self, index: usize) -> bool {
        self.state.lock().suspended.contains(&index)
    }

    /// The replica has a lease that began at `at`.
    pub fn lease(&self, index: usize, at: Duration) {
        let mut state = self.state.lock();
        let leased = state.leased.entry(index).or_default();
        *leased = at.max(*leased);
    }

    pub fn leased(&self, index: usize) -> Option<Duration> {
        self.state.lock().leased.get(&index).copied()
    }

    /// Waits until neither end is suspended.
    async fn resumed(&self, ends: [usize; 2]) {
        loop {
            let freed = self.freed.notified();
            if !ends.iter().any(|index| self.is_suspended(*index)) {
                return;
            }
            freed.await;
        }
    }

    pub fn cut(&self, from: usize, to: usize) {
        *self.state.lock().cuts.entry((from, to)).or_default() += 1;
    }

    pub fn mend(&self, from: usize, to: usize) {
        if let Some(cuts) = self.state.lock().cuts.get_mut(&(from, to)) {
            *cuts = cuts.saturating_sub(1);
        }
        self.freed.notify_waiters();
    }

    pub fn mend_all(&self) {
        self.state.lock().cuts.clear();
        self.freed.notify_waiters();
    }

    /// Waits for the end of a cut. Returns false if it lasts longer than a connection.
    pub async fn passes(&self, from: usize, to: usize) -> bool {
        let until = Instant::now() + KEEPALIVE;
        loop {
            let freed = self.freed.notified();
            if !self.is_cut(from, to) {
                return true;
            }
            if tokio::time::timeout_at(until, freed).await.is_err() {
                return false;
            }
        }
    }

    pub fn is_cut(&self, from: usize, to: usize) -> bool {
        self.state.lock().cuts.get(&(from, to)).is_some_and(|cuts| *cuts > 0)
    }

    fn count(&self, from: usize, to: usize) -> u64 {
        let mut state = self.state.lock();
        let count = state.sent.entry((from, to)).or_default();
        *count += 1;
        *count
    }

    /// Delay of this message; `None` if it is lost.
    fn fate(&self, from: usize, to: usize) -> Option<Duration> {
        let count = self.count(from, to);
        let draw = |what: u64| roll(self.seed, &[what, from as u64, to as u64, count]);
        let chaos = self.start.elapsed() < CHAOS;
        if chaos && per_mille(draw(1), LOST) {
            return None;
        }
        let slow = chaos && per_mille(draw(2), SLOW);
        Some(between(draw(3), Duration::from_micros(200), if slow { ms(400) } else { ms(15) }))
    }

    async fn travel(&self, from: usize, to: usize) {
        if let Some(time) = self.fate(from, to) {
            tokio::time::sleep(time).await;
            self.resumed([from, to]).await;
            if self.passes(from, to).await {
                return;
            }
        }
        std::future::pending::<()>().await;
    }

    /// A call and its answer.
    async fn exchange(&self, from: usize, address: &str, request: wire::Request) -> Answer {
        let to = index(address);
        self.travel(from, to).await;
        let answer = self.deliver(address, request).ok_or_else(|| Status::unavailable("nobody listens"))?;
        let answer = answer.await.map_err(|_| Status::unavailable("the peer went down"))?;
        self.travel(to, from).await;
        answer
    }

    /// The call continues even if the caller gives up.
    fn call(self: &Arc<Self>, from: usize, address: String, request: wire::Request) -> oneshot::Receiver<Answer> {
        let (reply, answer) = oneshot::channel();
        let network = self.clone();
        let mut state = self.state.lock();
        while state.calls.try_join_next().is_some() {}
        state.calls.spawn(async move { drop(reply.send(network.exchange(from, &address, request).await)) });
        answer
    }

    fn deliver(&self, address: &str, request: wire::Request) -> Option<oneshot::Receiver<Answer>> {
        let (reply, answer) = oneshot::channel();
        let mut state = self.state.lock();
        let station = state.listening(address)?;
        let service = station.listener.service.clone();
        while station.calls.try_join_next().is_some() {}
        // The caller may have given up.
        station.calls.spawn(async move { drop(reply.send(service.answer(request).await)) });
        Some(answer)
    }
}

/// Removes the content if that is the injected fault.
fn hollow(mut request: wire::Request, fault: Fault) -> wire::Request {
    match &mut request.body {
        Some(request::Body::Append(append)) if fault == Fault::HollowLog => {
            append.entries.iter_mut().filter_map(|entry| entry.payload.as_mut()).for_each(hollow_out);
        }
        Some(request::Body::Snapshot(part)) if fault == Fault::HollowSnapshot => {
            // Keeps the length.
            part.data = format!("{:1$}", r#"{"ledgers":{}}"#, part.data.len()).into();
        }
        _ => {}
    }
    request
}

fn hollow_out(payload: &mut entry::Payload) {
    let entry::Payload::Record(record) = payload else { return };
    let mut changed = NamespaceRecord::decode(record).expect("a record of a namespace");
    if let LedgerRecord::Table { changes, .. } = &mut changed.record {
        changes.clear();
    }
    *record = changed.encode();
}

type Answer = Result<wire::Reply, Status>;

struct End {
    from: usize,
    network: Arc<Network>,
}

impl End {
    /// An acknowledgement that no replica sent.
    fn forged(&self, to: usize, appends: bool) -> Option<Answer> {
        let forges = self.network.fault == Fault::ForgedAcknowledgement && appends;
        let success = reply::Body::Append(wire::AppendReply::default());
        (forges && self.network.is_cut(self.from, to)).then_some(Ok(wire::Reply { body: Some(success) }))
    }
}

impl Transport for End {
    fn send(&self, address: &str, request: wire::Request) -> BoxFuture<'_, Answer> {
        let (to, address) = (index(address), address.to_owned());
        Box::pin(async move {
            let (from, network) = (self.from, &self.network);
            let appends = matches!(request.body, Some(request::Body::Append(_)));
            if let Some(forged) = self.forged(to, appends) {
                return forged;
            }
            let request = if to == 0 { hollow(request, network.fault) } else { request };
            network.call(from, address, request).await.map_err(|_| Status::unavailable("the simulation is over"))?
        })
    }
}
