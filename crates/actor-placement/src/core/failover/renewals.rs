//! The leases of sidecars: repeated LOCKs make a sidecar stop its actors by itself when its replica fails or is
//! partitioned from it (docs/compatibility/placement.md#a-repeated-lock-is-a-lease).
//!
//! The leader sends each new table by the orders LOCK, UPDATE and UNLOCK. In daprd 1.18 a LOCK blocks nothing, and
//! restarts a timer at whose end the sidecar stops its actors. An UPDATE stops that timer. So the replica that has the
//! stream sends a *renewal* after each UPDATE and UNLOCK, and then every few seconds: a LOCK with the version that the
//! sidecar has. The sidecar ignores an UNLOCK unless it directly follows an UPDATE, so the UPDATE is repeated before
//! each UNLOCK.
//!
//! The leader sees none of this. It gets only the acknowledgements of its own orders.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use super::replica_streams::StreamState;
use crate::core::command::{OrderId, OrderKind};
use crate::core::moment::Moment;
use crate::core::sidecar::host::SidecarVersion;
use crate::core::sidecar::message::Operation;
use crate::core::sidecar::stream::StreamId;
use crate::core::times::Times;

/// Interval between renewals. It is well below 10 s, the shortest supported setting of the sidecar's timer.
pub const RENEWAL: Duration = Duration::from_secs(3);
/// If a sidecar closes its stream after it has acknowledged nothing for this long, it may have missed renewals, and its
/// lease is assumed to have expired.
const UNANSWERED: Duration = Duration::from_secs(4);
/// Number of periodic renewals that a stream must survive to prove that its sidecar's timer is longer than [`RENEWAL`].
/// If the sidecar closes the stream earlier, its lease is assumed to have expired.
const PROVEN_AFTER: u8 = 2;
/// Number of assumed expiries in a row after which a host gets no lease. Fewer could just be restarts of its sidecar,
/// which should not lose the protection of a lease for that.
const WITHDRAWN_AFTER: u8 = 3;
/// How long this replica remembers the expiries of a host after the last one. The sidecar may try other replicas before
/// it returns to this one.
const REMEMBERED: Duration = Duration::from_mins(1);

/// A message to send on a leased stream: an order of the leader, or a renewal. `F` is the type of an encoded order.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outgoing<F> {
    Order(F),
    /// A LOCK with this version.
    Renewal(u64),
}

/// Whether a new stream gets a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Grant {
    Leased,
    /// No lease, because a LOCK would block this version of daprd, or because the client is a test client.
    Unfit,
    /// No lease, because the host's previous leases seem to have expired although they were being renewed. Another
    /// lease would stop its actors again.
    Withdrawn,
}

/// Namespace, app id and name of a host.
type HostKey = [Arc<str>; 3];

/// State of one leased stream.
#[derive(Clone, Debug)]
struct ActorLease<F> {
    host: HostKey,
    /// The version of the last LOCK or renewal, and when it was sent, which restarts the sidecar's timer. `None` before
    /// the first order.
    locked: Option<(u64, Moment)>,
    /// The last UPDATE, kept so that it can be repeated right before the next UNLOCK.
    update: Option<F>,
    /// Number of LOCKs and UPDATEs sent so far, including renewals and repeats. The sidecar acknowledges them in order.
    sent: u64,
    /// How many of the `sent` messages the sidecar has acknowledged.
    acknowledged: u64,
    /// Sequence numbers, counted as in `sent`, of the leader's own orders that are not acknowledged yet.
    of_leader: VecDeque<u64>,
    /// When the sidecar last acknowledged a LOCK or UPDATE, or else when it opened the stream.
    answered: Moment,
    /// Number of periodic renewals so far, without those that follow an order.
    renewals: u8,
    /// Number of the host's previous leases that expired in a row.
    expiries: u8,
}

/// The leased streams of one replica.
#[derive(Clone, Debug)]
pub struct Renewals<F> {
    streams: BTreeMap<StreamId, ActorLease<F>>,
    /// Hosts whose lease has recently expired, each with the number of its expiries in a row, and until when that is
    /// remembered.
    expired: Times<(HostKey, u8)>,
    /// Open streams that got no lease because of [`Grant::Withdrawn`].
    withdrawn: BTreeSet<StreamId>,
}

impl<F> Default for Renewals<F> {
    fn default() -> Self {
        Self { streams: BTreeMap::new(), expired: Times::default(), withdrawn: BTreeSet::new() }
    }
}

fn key(namespace: &Arc<str>, state: &StreamState) -> HostKey {
    [namespace.clone(), state.host.id.clone(), state.host.name.clone()]
}

impl<F: Clone> Renewals<F> {
    /// Gives a new stream a lease, if its sidecar supports one, unless the host's last `WITHDRAWN_AFTER` leases have
    /// all expired, the latest within `REMEMBERED`.
    pub fn open(&mut self, namespace: &Arc<str>, state: &StreamState) -> Grant {
        // A client without API level is a test client of upstream.
        if state.sidecar_version != SidecarVersion::V118 || state.host.api_level == 0 {
            return Grant::Unfit;
        }
        let host = key(namespace, state);
        let is_recent =
            |count: &u8| self.expired.get(&(host.clone(), *count)).is_some_and(|until| state.opened < *until);
        let expiries = (1..=WITHDRAWN_AFTER).rfind(is_recent).unwrap_or(0);
        if expiries == WITHDRAWN_AFTER {
            self.withdrawn.insert(state.stream);
            return Grant::Withdrawn;
        }
        let (locked, update, sent, acknowledged, of_leader, renewals) = Default::default();
        let answered = state.opened;
        let leased = ActorLease { host, locked, update, sent, acknowledged, of_leader, answered, renewals, expiries };
        self.streams.insert(state.stream, leased);
        Grant::Leased
    }

    pub fn contains(&self, stream: StreamId) -> bool {
        self.streams.contains_key(&stream)
    }

    pub fn count(&self) -> usize {
        self.streams.len()
    }

    pub fn count_withdrawn(&self) -> usize {
        self.withdrawn.len()
    }

    /// Returns the messages to send for an order of the leader: the order itself, and any renewal or repeated UPDATE.
    /// `None` if the stream has no lease.
    pub fn order(&mut self, now: Moment, stream: StreamId, order: OrderId, frame: F) -> Option<Vec<Outgoing<F>>> {
        let leased = self.streams.get_mut(&stream)?;
        let version = leased.locked.map_or(0, |(version, _)| version);
        Some(match order.kind {
            OrderKind::Lock => {
                (leased.locked, leased.update) = (Some((order.version, now)), None);
                vec![leased.pass_on(frame)]
            }
            OrderKind::Update => {
                leased.update = Some(frame.clone());
                vec![leased.pass_on(frame), leased.renew(now, version)]
            }
            OrderKind::Unlock => {
                let update = leased.update.take().map(Outgoing::Order);
                leased.sent += u64::from(update.is_some());
                update
                    .into_iter()
                    .chain([Outgoing::Order(frame), leased.renew(now, order.version.max(version))])
                    .collect()
            }
        })
    }

    /// Returns the periodic renewals to send now, with their versions, and counts them as sent. A stream is skipped
    /// unless `has_room` says that it has written all earlier orders.
    pub fn due(&mut self, now: Moment, has_room: impl Fn(StreamId) -> bool) -> Vec<(StreamId, u64)> {
        self.expired.expire(now);
        let mut due = Vec::new();
        for (stream, leased) in &mut self.streams {
            if let Some((version, _)) = leased.locked.filter(|(_, at)| *at + RENEWAL <= now && has_room(*stream)) {
                leased.renewals = leased.renewals.saturating_add(1);
                leased.renew(now, version);
                due.push((*stream, version));
            }
        }
        due
    }

    /// Records a message of a sidecar. Returns whether it acknowledges a renewal or a repeated UPDATE, and so must not
    /// be forwarded to the leader.
    pub fn answers_renewal(&mut self, now: Moment, stream: StreamId, operation: Operation) -> bool {
        let is_counted = matches!(operation, Operation::Lock | Operation::Update);
        let Some(leased) = self.streams.get_mut(&stream).filter(|_| is_counted) else { return false };
        (leased.acknowledged, leased.answered) = (leased.sent.min(leased.acknowledged + 1), now);
        leased.of_leader.pop_front_if(|number| *number == leased.acknowledged).is_none()
    }

    /// Removes a stream that its sidecar has closed. The sidecar does not say why. Its lease is assumed to have expired
    /// if it had got an order, and either had fewer than `PROVEN_AFTER` periodic renewals or had acknowledged nothing
    /// for `UNANSWERED`.
    pub fn closed_by_sidecar(&mut self, now: Moment, stream: StreamId) {
        let Some(leased) = self.streams.remove(&stream).filter(|leased| leased.locked.is_some()) else { return };
        if leased.renewals < PROVEN_AFTER || leased.answered + UNANSWERED <= now {
            self.expired.insert((leased.host, leased.expiries + 1), now + REMEMBERED);
        }
    }

    pub fn remove(&mut self, stream: StreamId) {
        self.streams.remove(&stream);
        self.withdrawn.remove(&stream);
    }
}

impl<F> ActorLease<F> {
    /// Counts a LOCK or UPDATE of the leader as sent, and notes that the leader expects its acknowledgement.
    fn pass_on(&mut self, frame: F) -> Outgoing<F> {
        self.sent += 1;
        self.of_leader.push_back(self.sent);
        Outgoing::Order(frame)
    }

    fn renew(&mut self, now: Moment, version: u64) -> Outgoing<F> {
        self.sent += 1;
        self.locked = Some((version, now));
        Outgoing::Renewal(version)
    }
}

#[cfg(test)]
mod tests {
    use super::Outgoing::{Order, Renewal};
    use super::*;
    use crate::core::Host;

    const STREAM: StreamId = StreamId { replica: 1, seq: 1 };

    fn at(seconds: u64) -> Moment {
        Moment::at(Duration::from_secs(seconds))
    }

    fn open(renewals: &mut Renewals<&str>, (version, api_level): (SidecarVersion, u32), seconds: u64) -> Grant {
        let host = Host { name: "h".into(), id: "app".into(), port: 0, api_level, leased: false, entities: vec![] };
        renewals.open(&"ns".into(), &StreamState::new(STREAM, host, version, at(seconds)))
    }

    /// A leased stream, and what it was sent for a round of version 7.
    fn after_a_round() -> (Renewals<&'static str>, Vec<Outgoing<&'static str>>) {
        let mut renewals = Renewals::default();
        assert_eq!(open(&mut renewals, (SidecarVersion::V118, 20), 0), Grant::Leased);
        assert_eq!(renewals.due(at(9), |_| true), [], "a sidecar without a table runs no actors");
        let orders = [(OrderKind::Lock, "lock"), (OrderKind::Update, "update"), (OrderKind::Unlock, "unlock")];
        let send = |(kind, frame)| renewals.order(at(0), STREAM, OrderId { kind, version: 7 }, frame).expect("leased");
        let sent = orders.into_iter().flat_map(send).collect();
        (renewals, sent)
    }

    #[test]
    fn only_a_sidecar_whose_lock_blocks_nothing_is_leased() {
        let others = SidecarVersion::ALL.into_iter().filter(|version| *version != SidecarVersion::V118);
        for client in others.map(|version| (version, 20)).chain([(SidecarVersion::V118, 0)]) {
            let mut renewals = Renewals::default();
            assert_eq!((open(&mut renewals, client, 0), renewals.count()), (Grant::Unfit, 0));
        }
    }

    #[test]
    fn the_timer_runs_after_every_order_and_the_unlock_follows_an_update() {
        let (mut renewals, sent) = after_a_round();
        assert_eq!(sent, [Order("lock"), Order("update"), Renewal(7), Order("update"), Order("unlock"), Renewal(7)]);
        let due = [(2, true), (3, false), (4, true), (6, true)].map(|(now, room)| renewals.due(at(now), |_| room));
        assert_eq!(due, [vec![], vec![], vec![(STREAM, 7)], vec![]]);
    }

    #[test]
    fn the_leader_gets_only_the_acknowledgements_of_its_own_orders() {
        use Operation::{Lock, Report, Unlock, Update};
        let (mut renewals, _) = after_a_round();
        renewals.order(at(1), STREAM, OrderId { kind: OrderKind::Lock, version: 8 }, "lock");
        let answers = [Lock, Update, Report, Lock, Update, Unlock, Lock, Lock, Lock];
        let are_own = answers.map(|operation| renewals.answers_renewal(at(1), STREAM, operation));
        assert_eq!(are_own, [false, false, false, true, true, false, true, false, true]);
    }

    /// Lets the sidecar close its stream, `closed` seconds after it was opened, and as often as `times`. Returns the
    /// second of the last time.
    fn closes(renewals: &mut Renewals<&str>, times: u64, (renewed, closed): (&[u64], u64)) -> u64 {
        for opened in (0..times).map(|time| time * closed) {
            assert_eq!(open(renewals, (SidecarVersion::V118, 20), opened), Grant::Leased);
            renewals.order(at(opened), STREAM, OrderId { kind: OrderKind::Lock, version: 7 }, "lock");
            for now in renewed.iter().map(|after| at(opened + after)) {
                renewals.due(now, |_| true);
                renewals.answers_renewal(now, STREAM, Operation::Lock);
            }
            renewals.closed_by_sidecar(at(opened + closed), STREAM);
        }
        times * closed
    }

    #[test]
    fn a_host_that_keeps_expiring_while_it_is_renewed_gets_no_further_lease_for_a_while() {
        let comes_back = |times, life, pause| {
            let mut renewals = Renewals::default();
            let closed = closes(&mut renewals, times, life);
            open(&mut renewals, (SidecarVersion::V118, 20), closed + pause)
        };
        assert_eq!(comes_back(3, (&[], 2), 1), Grant::Withdrawn, "its timer is too short");
        assert_eq!(comes_back(3, (&[3, 6], 16), 1), Grant::Withdrawn, "it is too busy");
        assert_eq!(comes_back(2, (&[], 2), 1), Grant::Leased, "it may have failed at its start");
        assert_eq!(comes_back(3, (&[3, 6], 8), 1), Grant::Leased, "it has only restarted");
        assert_eq!(comes_back(3, (&[], 2), 60), Grant::Leased);
    }

    #[test]
    fn a_withdrawn_lease_is_counted_for_as_long_as_its_stream_lasts() {
        let mut renewals = Renewals::default();
        let closed = closes(&mut renewals, 3, (&[], 2));
        assert_eq!(renewals.count_withdrawn(), 0, "the sidecar may be gone");
        open(&mut renewals, (SidecarVersion::V118, 20), closed + 1);
        renewals.due(at(3600), |_| true);
        assert_eq!((renewals.count(), renewals.count_withdrawn()), (0, 1));
        renewals.remove(STREAM);
        assert_eq!(renewals.count_withdrawn(), 0);
    }
}
