//! The leader's state machines, one for each namespace, with their next deadlines and the total size of their tables of
//! actor hosts. In release builds, a panic in one state machine does not affect the others.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use proto::placement::absences::{Absence, AbsenceList, ListAbsences, Sidecar};

use super::NamespaceSummary;
use super::context::Context;
use crate::core::{Command, Dissemination, Event, Excess, Ledger, Moment, Phase, Protocol, Table};
use crate::metrics::{NamespaceDrains, NamespaceGauges, gauge};

/// Maximum number of namespaces, which is as many as Kubernetes supports. A limit is needed because without mTLS any
/// client can make up new ones.
const MAX_NAMESPACES: usize = 10_000;

/// Whether a panic in a state machine is caught, so that it ends only that namespace's streams. This is so in release
/// builds and unit tests. Other debug builds let the panic through, so that simulations fail.
const ENDS_ALONE: bool = cfg!(test) || !cfg!(debug_assertions);

pub(super) struct Namespaces {
    context: Arc<Context>,
    /// Namespaces delay their first round of LOCK, UPDATE and UNLOCK until this time unless it is urgent, so that
    /// sidecars that connect together get their first table together.
    gathers_until: Option<Moment>,
    all: BTreeMap<Arc<str>, Namespace>,
    /// Estimated total size of the tables of all namespaces, in bytes.
    table_bytes: usize,
    deadlines: BTreeSet<(Moment, Arc<str>)>,
}

/// Sums over all namespaces, for metrics.
#[derive(Debug, Default)]
pub(super) struct Totals {
    /// Streams that wait to be admitted to the rounds that send tables.
    pub queued: usize,
    /// *Held* hosts, which stay in a table although their stream was lost.
    pub held: usize,
    /// Namespaces in which a host cannot gain an actor type until the held hosts of that type have reconnected or
    /// expired.
    pub waiting: usize,
    /// How long the oldest proposed table has been waiting for Raft.
    pub commit: Duration,
    /// Followers that are connected to this leader. `Namespaces::show_gauges` leaves it at 0.
    pub followers: usize,
}

/// A state machine and its next deadline.
struct Namespace {
    machine: Dissemination,
    deadline: Option<Moment>,
    gauges: NamespaceGauges,
    drains: NamespaceDrains,
    /// This namespace's share of `Namespaces::table_bytes`.
    table_bytes: usize,
    /// Two hosts of the last table whose virtual nodes collide on the hash ring. Kept so that the warning is not
    /// repeated for each table.
    alike: Option<[Arc<str>; 2]>,
}

impl Namespaces {
    pub fn new(context: Arc<Context>, gathers_until: Option<Moment>) -> Self {
        Self { context, gathers_until, all: BTreeMap::new(), table_bytes: 0, deadlines: BTreeSet::new() }
    }

    /// Adds a namespace with its replicated state.
    pub fn restore(&mut self, now: Moment, namespace: Arc<str>, ledger: &Ledger) {
        self.insert(namespace, Dissemination::restore(self.context.options.settings, ledger, now));
    }

    /// Adds a new namespace.
    pub fn add(&mut self, namespace: Arc<str>) {
        self.insert(namespace, Dissemination::new(self.context.options.settings));
    }

    fn insert(&mut self, namespace: Arc<str>, machine: Dissemination) {
        let machine = machine.gathering_until(self.gathers_until);
        let gauges = self.context.metrics.of_namespace(&namespace);
        let drains = self.context.metrics.long_drains.of_namespace(&namespace);
        self.all.insert(namespace, Namespace { machine, deadline: None, gauges, drains, table_bytes: 0, alike: None });
    }

    pub fn contains(&self, namespace: &Arc<str>) -> bool {
        self.all.contains_key(namespace)
    }

    /// Whether sidecars of the namespace were sent a new table, and are locked until all have acknowledged it.
    pub fn is_updating(&self, namespace: &Arc<str>) -> bool {
        self.all.get(namespace).is_some_and(|state| state.machine.phase() == Phase::Update)
    }

    /// Whether any table lists actor types that their host no longer runs.
    pub fn has_departures(&self) -> bool {
        self.all.values().any(|state| state.machine.has_departures())
    }

    pub fn protocol(&self, namespace: &Arc<str>) -> Protocol {
        self.all.get(namespace).map(|state| state.machine.protocol()).unwrap_or_default()
    }

    /// Fails if the maximum number of namespaces has been reached.
    pub fn find_room(&self) -> Result<(), Excess> {
        Excess::check("namespaces", self.all.len() + 1, MAX_NAMESPACES)
    }

    pub fn names(&self) -> Vec<Arc<str>> {
        self.all.keys().cloned().collect()
    }

    /// Delivers an event to a namespace, and returns its commands. Returns `None` if the state machine panicked or does
    /// not exist. After the last of several steps, the caller must call [`Namespaces::rearm`].
    pub fn step(&mut self, now: Moment, namespace: &Arc<str>, event: Event) -> Option<Vec<Command>> {
        self.all.get_mut(namespace)?.step(now, event, &mut self.table_bytes)
    }

    /// Replaces a state machine that panicked by a new one with the replicated state.
    pub fn replace(&mut self, now: Moment, namespace: &Arc<str>, ledger: &Ledger) {
        let Some(state) = self.all.get_mut(namespace) else { return };
        let machine = Dissemination::restore(self.context.options.settings, ledger, now);
        state.machine = machine.after(state.machine.version());
        self.table_bytes -= std::mem::take(&mut state.table_bytes);
        self.rearm(namespace);
    }

    /// Reads the next deadline of a namespace from its state machine, and updates the queue of deadlines.
    pub fn rearm(&mut self, namespace: &Arc<str>) {
        let Some(state) = self.all.get_mut(namespace) else { return };
        let deadline = state.machine.next_deadline();
        if deadline != state.deadline {
            if let Some(old) = state.deadline {
                self.deadlines.remove(&(old, namespace.clone()));
            }
            state.deadline = deadline;
            if let Some(new) = deadline {
                self.deadlines.insert((new, namespace.clone()));
            }
        }
    }

    pub fn next_deadline(&self) -> Option<Moment> {
        self.deadlines.first().map(|(at, _)| *at)
    }

    /// Removes the deadlines that have passed, and returns their namespaces.
    pub fn take_due(&mut self, now: Moment) -> Vec<Arc<str>> {
        let mut due = Vec::new();
        while self.next_deadline().is_some_and(|at| at <= now)
            && let Some((_, namespace)) = self.deadlines.pop_first()
        {
            if let Some(state) = self.all.get_mut(&namespace) {
                state.deadline = None;
            }
            due.push(namespace);
        }
        due
    }

    /// Removes an empty namespace after Raft has committed its deletion, unless a new stream has arrived meanwhile.
    pub fn forget(&mut self, namespace: &Arc<str>) {
        let Some(state) = self.all.get(namespace).filter(|state| state.machine.is_forgotten()) else { return };
        if let Some(deadline) = state.deadline {
            self.deadlines.remove(&(deadline, namespace.clone()));
        }
        self.table_bytes -= state.table_bytes;
        self.all.remove(namespace);
        self.context.metrics.forget(namespace);
    }

    /// Records the encoded size of a table that is being sent. Returns two of its hosts whose virtual nodes collide on
    /// the hash ring, unless the same pair was found in the previous table.
    pub fn sent(&mut self, namespace: &Arc<str>, table: &Table, bytes: usize) -> Option<[Arc<str>; 2]> {
        let state = self.all.get_mut(namespace)?;
        state.gauges.table_bytes.set(gauge(bytes));
        let has_ring = state.machine.protocol() == Protocol::Ring;
        let alike = has_ring.then(|| table.sharing_places(self.context.options.replication_factor)).flatten();
        let alike = alike.map(|(short, long)| [short, long].map(Arc::clone));
        let before = std::mem::replace(&mut state.alike, alike.clone());
        alike.filter(|hosts| before.as_ref() != Some(hosts))
    }

    pub fn count_long_drain(&mut self, namespace: &Arc<str>, app_id: &str) {
        if let Some(state) = self.all.get_mut(namespace) {
            state.drains.count(app_id);
        }
    }

    /// The namespaces and hosts that `/placement/state` lists.
    pub fn summaries(&self) -> Vec<NamespaceSummary> {
        let known = self.all.iter().filter(|(_, state)| !state.machine.is_empty());
        let summaries = known.map(|(namespace, state)| NamespaceSummary {
            namespace: namespace.clone(),
            version: state.machine.version(),
            protocol: state.machine.protocol(),
            hosts: state.machine.hosts(),
        });
        summaries.collect()
    }

    /// Answers the operator: the sidecars that have had no stream for at least `least_seconds`, those among `known`
    /// that have reconnected, and the namespaces that have streams.
    pub fn absences(&self, now: Moment, ListAbsences { least_seconds, mut known }: ListAbsences) -> AbsenceList {
        let mut absences = Vec::new();
        for (namespace, state) in &self.all {
            for absence in state.machine.absences(now) {
                let ((app_id, name), actors_moved) = (absence.sidecar, absence.actors_moved);
                let seconds = u32::try_from(absence.time.as_secs()).unwrap_or(u32::MAX);
                if seconds >= least_seconds {
                    let [namespace, app_id, name] = [namespace, app_id, name].map(ToString::to_string);
                    absences.push(Absence {
                        sidecar: Some(Sidecar { namespace, app_id, name }),
                        seconds,
                        actors_moved,
                        was_leased: absence.was_leased,
                    });
                }
            }
        }
        known.retain(|Sidecar { namespace, app_id, name }| {
            let sidecar = (app_id.as_str().into(), name.as_str().into());
            self.all.get(namespace.as_str()).is_some_and(|state| state.machine.is_connected(&sidecar))
        });
        let connected = self.all.iter().filter(|(_, state)| state.machine.has_streams());
        AbsenceList {
            absences,
            returned: known,
            connected_namespaces: connected.map(|(name, _)| name.to_string()).collect(),
        }
    }

    /// Updates the metrics of each namespace, and returns the sums.
    pub fn show_gauges(&self, now: Moment) -> Totals {
        let mut totals = Totals::default();
        for Namespace { machine, gauges, drains, .. } in self.all.values() {
            let counts = machine.counts();
            totals.queued += counts.queued;
            totals.held += counts.held;
            totals.waiting += usize::from(counts.waiting > 0);
            totals.commit = totals.commit.max(machine.commit_since().map_or(Duration::ZERO, |since| now - since));
            gauges.runtimes.set(gauge(counts.admitted));
            gauges.actor_runtimes.set(gauge(counts.hosting));
            drains.show(machine.draining());
        }
        totals
    }
}

impl Namespace {
    /// Delivers an event, and updates `all`, the total table size of all namespaces. Returns `None` if the state
    /// machine panicked.
    fn step(&mut self, now: Moment, event: Event, all: &mut usize) -> Option<Vec<Command>> {
        let others = *all - self.table_bytes;
        // Streams that were accepted before a change of leaders must not be refused now, so the tables of other
        // namespaces do not count against them.
        let is_new = !matches!(event, Event::Resumed { .. });
        self.machine.make_room_for(if is_new { others } else { 0 });
        let step = || self.machine.step(now, event);
        let commands = if ENDS_ALONE { catch_unwind(AssertUnwindSafe(step)).ok() } else { Some(step()) };
        self.table_bytes = self.machine.table_bytes();
        *all = others + self.table_bytes;
        commands
    }
}
