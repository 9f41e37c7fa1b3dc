//! Translates the leader's *orders* (LOCK, UPDATE, UNLOCK) for sidecars that use the scheduler's protocol,
//! `ReportActorTypes` (docs/compatibility/placement.md#the-schedulers-protocol).
//!
//! The leader sends whole tables, and may abandon a *round* of these orders without an UNLOCK. But these sidecars merge
//! each UPDATE into the tables that they have, and keep each round open until its own UNLOCK. So the translator sends
//! them only the differences, and the missing UNLOCKs. It runs on the replica that has the stream, so its record of
//! what was sent survives a change of leaders.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::core::{Moment, OrderId, OrderKind, StreamId};
use crate::metrics::InScheduler;
use crate::wire::rendezvous::{self, TypeTables};

/// Round number of the LOCK that a new stream gets first. Real rounds start at 1.
const GREETING: u64 = 0;
/// Interval at which the LOCKs of open rounds are repeated. By default a sidecar closes its stream 30 s after a LOCK,
/// and the leader may wait longer than that for a lost host.
const LOCK_AGAIN: Duration = Duration::from_secs(5);

/// One order that is being delivered to many streams, with a cache of its translations.
pub(super) struct Delivery {
    pub order: OrderId,
    /// The order as the leader encoded it.
    pub frame: Bytes,
    /// The tables decoded from `frame`, once a stream has needed them.
    tables: Option<Arc<TypeTables>>,
    /// The translated UPDATE for each previous state of the tables. Nearly all streams have the same previous state.
    updates: Vec<(Arc<TypeTables>, Update)>,
}

/// A translated UPDATE, with the actor types that it changes.
#[derive(Clone)]
struct Update {
    frame: Bytes,
    changed: Arc<[String]>,
}

impl Delivery {
    pub fn new(order: OrderId, frame: Bytes) -> Self {
        Self { order, frame, tables: None, updates: Vec::new() }
    }
}

/// What one stream has been sent so far.
struct Sent {
    namespace: Arc<str>,
    tables: Arc<TypeTables>,
    /// The rounds that got a LOCK, but no UNLOCK yet.
    open: BTreeSet<u64>,
    /// The actor types that the UPDATEs of the open rounds have blocked in the sidecar.
    blocked: Vec<Arc<[String]>>,
    /// When the oldest open round was locked, or when the LOCKs were last repeated.
    locked: Moment,
}

/// The number of streams in a namespace, and its latest tables, of which these streams share one copy.
#[derive(Default)]
struct Namespace {
    streams: usize,
    latest: Arc<TypeTables>,
}

pub(super) struct Translator {
    streams: BTreeMap<StreamId, Sent>,
    namespaces: HashMap<Arc<str>, Namespace>,
    /// Empty tables, which are the initial state of every stream.
    empty: Arc<TypeTables>,
    metrics: InScheduler,
}

impl Translator {
    pub fn new(metrics: InScheduler) -> Self {
        Self { streams: BTreeMap::new(), namespaces: HashMap::new(), empty: Arc::default(), metrics }
    }

    /// Adds a stream, and returns its first message: a LOCK that blocks nothing. Upstream's test clients wait for that
    /// LOCK before they answer on other streams.
    pub fn open(&mut self, now: Moment, stream: StreamId, namespace: Arc<str>) -> Bytes {
        let known = self.namespaces.entry(namespace.clone()).or_default();
        known.streams += 1;
        self.metrics.count_streams(&namespace, known.streams);
        let (tables, open) = (self.empty.clone(), BTreeSet::from([GREETING]));
        let sent = Sent { namespace, tables, open, blocked: Vec::new(), locked: now };
        self.streams.entry(stream).or_insert(sent).lock(GREETING)
    }

    /// Removes a stream. Does nothing for a stream of the placement service's protocol.
    pub fn close(&mut self, stream: StreamId) {
        let Some(Sent { namespace: name, .. }) = self.streams.remove(&stream) else { return };
        let Some(namespace) = self.namespaces.get_mut(&name) else { return };
        namespace.streams -= 1;
        self.metrics.count_streams(&name, namespace.streams);
        if namespace.streams == 0 {
            namespace.latest.keys().for_each(|actor_type| self.metrics.table_removed(&name, actor_type));
            self.namespaces.remove(&name);
        }
    }

    /// Returns the encoded messages that deliver an order to one stream. A stream of the placement service's protocol
    /// gets the order unchanged.
    pub fn translate(&mut self, now: Moment, stream: StreamId, delivery: &mut Delivery) -> Bytes {
        let Some(sent) = self.streams.get_mut(&stream) else { return delivery.frame.clone() };
        let OrderId { kind, version } = delivery.order;
        match kind {
            OrderKind::Lock => {
                if sent.open.is_empty() {
                    sent.locked = now;
                }
                if sent.open.insert(version) { delivery.frame.clone() } else { sent.lock(version) }
            }
            OrderKind::Update => {
                let Delivery { frame, tables, updates, .. } = delivery;
                let namespace = self.namespaces.entry(sent.namespace.clone()).or_default();
                let tables = tables.get_or_insert_with(|| namespace.share(&sent.namespace, frame, &self.metrics));
                let known = updates.iter().find(|(before, _)| Arc::ptr_eq(before, &sent.tables));
                let update = known.map_or_else(|| sent.update(version, tables), |(_, update)| update.clone());
                let before = std::mem::replace(&mut sent.tables, tables.clone());
                if known.is_none() {
                    updates.push((before, update.clone()));
                }
                sent.blocked.push(update.changed);
                update.frame
            }
            OrderKind::Unlock => {
                sent.blocked = Vec::new();
                sent.open.remove(&version);
                if sent.open.is_empty() {
                    return delivery.frame.clone();
                }
                let rounds = std::mem::take(&mut sent.open).into_iter().chain([version]);
                rounds.flat_map(|round| rendezvous::unlock(&sent.namespace, round)).collect()
            }
        }
    }

    /// Returns repeated LOCKs for streams whose rounds have been open for [`LOCK_AGAIN`]. They restart the sidecar's
    /// timeout.
    pub fn lock_again(&mut self, now: Moment) -> impl Iterator<Item = (StreamId, Bytes)> {
        let is_due = move |sent: &Sent| !sent.open.is_empty() && sent.locked + LOCK_AGAIN <= now;
        self.streams.iter_mut().filter(move |(_, sent)| is_due(sent)).map(move |(stream, sent)| {
            sent.locked = now;
            (*stream, sent.open.iter().flat_map(|round| sent.lock(*round)).collect())
        })
    }
}

impl Sent {
    /// Encodes a LOCK that lists the blocked actor types. Without that list, a repeated LOCK would make the sidecar
    /// forget which types to release at the UNLOCK.
    fn lock(&self, round: u64) -> Bytes {
        let blocked: BTreeSet<&String> = self.blocked.iter().flat_map(|types| types.iter()).collect();
        rendezvous::lock(&self.namespace, round, blocked.into_iter().cloned().collect())
    }

    fn update(&self, round: u64, tables: &TypeTables) -> Update {
        let changes = difference(&self.tables, tables);
        let changed = changes.keys().cloned().collect();
        Update { frame: rendezvous::update(&self.namespace, round, changes), changed }
    }
}

impl Namespace {
    /// Decodes the tables in the leader's `frame`. If they equal the latest ones, returns that copy, so that streams
    /// that join one after another do not each keep their own.
    fn share(&mut self, name: &str, frame: &Bytes, metrics: &InScheduler) -> Arc<TypeTables> {
        let tables = rendezvous::tables_in(frame);
        if tables != *self.latest {
            for (actor_type, table) in difference(&self.latest, &tables) {
                if table.is_empty() {
                    metrics.table_removed(name, &actor_type);
                } else {
                    metrics.table_updated(name, &actor_type);
                }
            }
            self.latest = Arc::new(tables);
        }
        self.latest.clone()
    }
}

/// The tables of the actor types that changed from `before` to `after`. A removed type gets an empty table.
fn difference(before: &TypeTables, after: &TypeTables) -> TypeTables {
    let changed = after.iter().filter(|(name, table)| before.get(*name) != Some(table));
    let gone = before.keys().filter(|name| !after.contains_key(*name)).map(|name| (name.clone(), Bytes::new()));
    changed.map(|(name, table)| (name.clone(), table.clone())).chain(gone).collect()
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use proto::scheduler::v1::{PlacementOrder, PlacementTable};

    use super::*;
    use crate::core::{Entry, Order, Table};

    const STREAM: StreamId = StreamId { replica: 1, seq: 1 };

    /// Each host has the types that are the letters of its name.
    fn update(version: u64, hosts: &[&str]) -> Order {
        let host = |name: &&str| {
            let entities = name.chars().map(|letter| letter.to_string().into()).collect();
            (Arc::from(*name), Arc::new(Entry { id: "app".into(), port: 0, api_level: 0, leased: false, entities }))
        };
        Order::Update(Arc::new(Table { version, hosts: hosts.iter().map(host).collect() }))
    }

    /// A line for each message: operation, round, scope, and the number of hosts of each type.
    fn lines(mut frames: Bytes) -> Vec<String> {
        let mut lines = Vec::new();
        while !frames.is_empty() {
            let length = u32::from_be_bytes(frames[1..5].try_into().unwrap()) as usize;
            let order = PlacementOrder::decode(frames.split_to(5 + length).split_off(5)).unwrap();
            assert_eq!(order.namespace, "ns");
            let mut line = format!("{:?} {} {}", order.operation(), order.seq, order.actor_types.concat());
            for (name, table) in order.tables.unwrap_or_default().entries {
                assert_eq!(order.versions[&name], order.seq);
                line.extend([name, PlacementTable::decode(table).unwrap().hosts.len().to_string()]);
            }
            lines.push(line.trim().to_owned());
        }
        lines
    }

    fn send(translator: &mut Translator, orders: &[Order]) -> Vec<String> {
        let mut send = |order: &Order| {
            let mut delivery = Delivery::new(order.id(), rendezvous::frame(order, "ns"));
            lines(translator.translate(Moment::default(), STREAM, &mut delivery))
        };
        orders.iter().flat_map(&mut send).collect()
    }

    fn with_first_table() -> Translator {
        let mut translator = Translator::new(InScheduler::default());
        assert_eq!(lines(translator.open(Moment::default(), STREAM, "ns".into())), ["Lock 0"]);
        let sent = send(&mut translator, &[Order::Lock(1), update(1, &["ab", "c"]), Order::Unlock(1)]);
        assert_eq!(sent, ["Lock 1", "Update 1 a1b1c1", "Unlock 0", "Unlock 1"]);
        translator
    }

    #[test]
    fn a_stream_gets_only_the_types_that_changed_or_vanished() {
        let sent = send(&mut with_first_table(), &[Order::Lock(2), update(2, &["ab", "b"]), Order::Unlock(2)]);
        assert_eq!(sent, ["Lock 2", "Update 2 b2c0", "Unlock 2"]);
    }

    #[test]
    fn an_abandoned_round_is_kept_open_with_its_types_and_ends_with_the_next_one() {
        let mut translator = with_first_table();
        let again = |translator: &mut Translator, after| {
            translator.lock_again(Moment::default() + after).flat_map(|(_, frames)| lines(frames)).collect::<Vec<_>>()
        };
        assert!(again(&mut translator, LOCK_AGAIN).is_empty(), "no round is open");
        let sent = send(&mut translator, &[Order::Lock(2), update(2, &["ab"]), Order::Lock(2), Order::Lock(3)]);
        assert_eq!(sent, ["Lock 2", "Update 2 c0", "Lock 2 c", "Lock 3"]);
        assert!(again(&mut translator, LOCK_AGAIN / 2).is_empty());
        assert_eq!(again(&mut translator, LOCK_AGAIN), ["Lock 2 c", "Lock 3 c"]);
        assert_eq!(
            send(&mut translator, &[update(3, &["ab"]), Order::Unlock(3)]),
            ["Update 3", "Unlock 2", "Unlock 3"]
        );
    }

    #[test]
    fn streams_that_join_one_after_another_share_one_copy_of_the_tables() {
        let (mut translator, other) = (with_first_table(), StreamId { seq: 2, ..STREAM });
        translator.open(Moment::default(), other, "ns".into());
        let order = update(1, &["ab", "c"]);
        translator.translate(Moment::default(), other, &mut Delivery::new(order.id(), rendezvous::frame(&order, "ns")));
        assert!(Arc::ptr_eq(&translator.streams[&STREAM].tables, &translator.streams[&other].tables));
        translator.close(STREAM);
        translator.close(other);
        assert!(translator.namespaces.is_empty());
    }
}
