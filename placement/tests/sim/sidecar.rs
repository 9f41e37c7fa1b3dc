//! A model of one sidecar process, by version.
//!
//! 1.16 ignores versions. At a LOCK it lets its running turns end and reads nothing meanwhile. If an UNLOCK and the
//! next LOCK both waited for that, no turn starts between them.
//!
//! 1.18 remembers for the life of its process which hosts each actor type has and which types are blocked, but only for
//! the life of a stream which of them the next UNLOCK releases. 1.19 has its rules in `rendezvous.rs`.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use actor_placement::core::{Host, Operation, Order, OrderKind, Protocol, SidecarVersion, StreamId, Table};
use testkit::ring::Ring;
use xxhash_rust::xxh64::xxh64;

use crate::lease::{Meaning, Timer};
use crate::long_calls::LongCalls;
use crate::ms;

/// Number of actors of each type whose owners are checked.
pub const ACTORS: u64 = 16;

#[derive(Clone, Debug)]
#[allow(clippy::struct_excessive_bools, reason = "independent facts of a process")]
pub struct Sidecar {
    pub name: Arc<str>,
    pub version: SidecarVersion,
    pub types: Vec<Arc<str>>,
    /// The actor types that the sidecar has given up. A type leaves this set when it is hosted again and a table arrives.
    pub given_up: BTreeSet<Arc<str>>,
    /// How long its running turns take to end.
    pub drain: Duration,
    pub stream: Option<StreamId>,
    /// Its actor types are still those of its first message.
    pub as_introduced: bool,
    pub alive: bool,
    /// Stopped with SIGSTOP: it reads and notices nothing.
    pub frozen_until: Duration,
    pub was_frozen: bool,
    pub table: Option<Arc<Table>>,
    installed: Option<Arc<Installed>>,
    /// When it got a LOCK without an UNLOCK since.
    pub locked_since: Option<Duration>,
    pub lock_version: u64,
    /// The newest round of this stream, and when its first LOCK came (1.19).
    pub newest_round: (u64, Duration),
    pub got_update: bool,
    /// Hosts of each type in the last UPDATE, for the life of the process (1.18).
    known: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// Types that an UPDATE changed and no UNLOCK released, for the life of the process (1.18).
    pub blocked: BTreeSet<Arc<str>>,
    /// Types changed on this stream since its last UNLOCK, which the next one releases (1.18).
    changed: BTreeSet<Arc<str>>,
    /// Turns that continue although the stream is lost or, in 1.16, locked.
    pub draining: Option<Draining>,
    pub calls: LongCalls,
    /// It waits for its long calls, and handles nothing before this time.
    pub drains_until: Duration,
    /// When its last such wait ends, or would have ended if it had kept its process and its stream.
    pub drained_at: Duration,
    /// All actor types that it has ever had.
    ever_hosted: BTreeSet<Arc<str>>,
    pub unlocked_at: Duration,
    /// It was unlocked on this stream, so turns may run.
    has_run: bool,
    /// Counted for the life of the process (1.16).
    pub locks: u64,
    pub unlocks: u64,
    pub timer: Timer,
    /// It got a LOCK twice on this stream.
    pub is_renewed: bool,
    pub violation: Option<String>,
}

/// Running turns. They use the table and the blocked types of their start.
#[derive(Clone, Debug)]
pub struct Draining {
    since: Duration,
    until: Duration,
    installed: Arc<Installed>,
    blocked: BTreeSet<Arc<str>>,
}

/// The state of a 1.19 sidecar after an order.
#[derive(Clone, Debug)]
pub struct Merged {
    pub operation: Operation,
    pub round: u64,
    pub table: Option<Arc<Table>>,
    pub blocked: BTreeSet<Arc<str>>,
    pub is_locked: bool,
    pub violation: Option<String>,
}

/// An acknowledgement that is sent after some time.
pub struct Reply {
    pub after: Duration,
    pub operation: Operation,
    pub version: u64,
}

impl Sidecar {
    /// A process without a connection.
    pub fn new(index: usize, version: SidecarVersion, types: Vec<Arc<str>>, drain: Duration) -> Self {
        Self {
            name: format!("10.0.0.{index}:50002").into(),
            version,
            ever_hosted: types.iter().cloned().collect(),
            types,
            given_up: BTreeSet::new(),
            drain,
            stream: None,
            as_introduced: true,
            alive: true,
            frozen_until: Duration::ZERO,
            was_frozen: false,
            table: None,
            installed: None,
            locked_since: None,
            lock_version: 0,
            newest_round: (0, Duration::ZERO),
            got_update: false,
            known: BTreeMap::new(),
            blocked: BTreeSet::new(),
            changed: BTreeSet::new(),
            draining: None,
            calls: LongCalls::default(),
            drains_until: Duration::ZERO,
            drained_at: Duration::ZERO,
            unlocked_at: Duration::ZERO,
            has_run: false,
            locks: 0,
            unlocks: 0,
            timer: Timer::default(),
            is_renewed: false,
            violation: None,
        }
    }

    pub fn host(&self) -> Host {
        let api_level = 20;
        Host {
            name: self.name.clone(),
            id: self.name.clone(),
            port: 0,
            api_level,
            leased: false,
            entities: self.types.clone(),
        }
        .normalised()
    }

    pub fn retype(&mut self, types: Vec<Arc<str>>) {
        self.given_up.extend(self.types.iter().filter(|known| !types.contains(known)).cloned());
        self.calls.give_up(&self.given_up);
        self.ever_hosted.extend(types.iter().cloned());
        self.types = types;
        self.as_introduced = false;
    }

    /// Begins a call of each actor that it owns, unless it is busy.
    pub fn begin_long_calls(&mut self, now: Duration, length: Duration, types: &[&str]) {
        if self.frozen_until.max(self.calls.until) <= now && self.locked_since.is_none() {
            let hosted = types.iter().filter(|name| !self.given_up.contains(**name));
            let actors = hosted.map(|name| (Arc::from(*name), self.claims(name))).collect();
            if let Some(calls) = LongCalls::begin(now, length, actors) {
                self.calls = calls;
            }
        }
    }

    /// Whether a round may have gone on without this sidecar since it was last unlocked.
    pub fn may_be_late(&self) -> bool {
        self.was_frozen || self.unlocked_at <= self.drains_until
    }

    /// Waits for the long calls if the hosts of their actor types have changed (1.18 and later).
    fn drain_blocked_types(&mut self) {
        if self.calls.are_of_any(&self.blocked) {
            self.drain_long_calls();
        }
    }

    fn drain_long_calls(&mut self) {
        (self.drains_until, self.drained_at) = (self.calls.until, self.drained_at.max(self.calls.until));
    }

    /// Whether both sidecars have hosted a common actor type, not necessarily at the same time.
    pub fn shares_types_with(&self, other: &Self) -> bool {
        !self.ever_hosted.is_disjoint(&other.ever_hosted)
    }

    /// Handles an order and returns its acknowledgement.
    pub fn obey(&mut self, now: Duration, order: &Order) -> Option<Reply> {
        let acks = self.version != SidecarVersion::V116;
        let drain = if self.has_run { self.drain } else { Duration::ZERO };
        let (after, operation) = match order {
            Order::Lock(version) => {
                self.lock(now, *version);
                // 1.17 begins no turns while it is locked, so a further LOCK has nothing to wait for.
                let is_v117 = self.version == SidecarVersion::V117;
                self.has_run &= !is_v117;
                (ms(1) + if is_v117 { drain } else { Duration::ZERO }, Operation::Lock)
            }
            Order::Types(table) => {
                self.update_types(table);
                (ms(1), Operation::Update)
            }
            Order::NewTypes { table, types, .. } => {
                self.add_types(table, types);
                (ms(1), Operation::Update)
            }
            Order::Update(table) => {
                self.update(table);
                self.drain_blocked_types();
                (ms(1) + if self.version == SidecarVersion::V118 { drain } else { Duration::ZERO }, Operation::Update)
            }
            Order::Unlock(version) => {
                self.unlock(*version);
                self.unlocked_at = now;
                self.has_run = true;
                (ms(1), Operation::Unlock)
            }
        };
        acks.then(|| Reply { after, operation, version: order.version() })
    }

    /// The same for 1.18 on a stream that may have renewals.
    pub fn obey_leased(&mut self, now: Duration, order: &Order) -> Option<Reply> {
        match self.timer.hear(now, order) {
            Meaning::Repeats(operation) => {
                self.is_renewed = true;
                Some(Reply { after: ms(1), operation, version: order.version() })
            }
            Meaning::Ignored => {
                self.violation = Some(format!("{} got UNLOCK {} after no UPDATE", self.name, order.version()));
                None
            }
            Meaning::New => {
                // The LOCK for a table that it already had looks like a renewal.
                if order.kind() == OrderKind::Update && order.version() == self.lock_version {
                    self.locked_since.get_or_insert(now);
                }
                self.obey(now, order)
            }
        }
    }

    /// A 1.19 sidecar is about to open a stream, perhaps of the other protocol. It keeps nothing of earlier ones.
    pub fn speak(&mut self, version: SidecarVersion) {
        self.version = version;
        self.known.clear();
        self.blocked.clear();
    }

    /// The same as [`Self::obey`] for `ReportActorTypes`.
    pub fn assume(&mut self, now: Duration, merged: &Merged) -> Reply {
        let Merged { operation, round, table, blocked, is_locked, violation } = merged.clone();
        let drain = if self.has_run && operation == Operation::Update { self.drain } else { Duration::ZERO };
        if let Some(table) = table.filter(|_| operation == Operation::Update) {
            self.given_up.retain(|actor_type| !self.types.contains(actor_type));
            self.installed = Some(Installed::new(&self.name, &table, Protocol::Rendezvous));
            self.table = Some(table);
        }
        if round > self.newest_round.0 {
            self.newest_round = (round, now);
        }
        if operation == Operation::Unlock {
            (self.unlocked_at, self.has_run) = (now, true);
        }
        self.known = blocked.iter().map(|name| (name.clone(), BTreeSet::new())).collect();
        (self.blocked, self.locked_since) = (blocked, is_locked.then(|| self.locked_since.unwrap_or(now)));
        if operation == Operation::Update {
            self.drain_blocked_types();
        }
        self.violation = self.violation.take().or(violation);
        Reply { after: ms(1) + drain, operation, version: round }
    }

    fn lock(&mut self, now: Duration, version: u64) {
        if self.version == SidecarVersion::V116 && self.locked_since.is_some() {
            self.violation = Some(format!("{} got LOCK {version} without an UNLOCK before it", self.name));
        }
        if version < self.lock_version {
            self.violation = Some(format!("{} got LOCK {version} after {}", self.name, self.lock_version));
        }
        if self.version == SidecarVersion::V116 && self.unlocked_at < now {
            let (since, until, blocked) = (now, now + self.drain, BTreeSet::new());
            let installed = self.installed.clone().filter(|_| self.table.is_some());
            self.draining = installed.map(|installed| Draining { since, until, installed, blocked });
        }
        match self.version {
            SidecarVersion::V116 => self.calls = LongCalls::default(),
            SidecarVersion::V117 => self.drain_long_calls(),
            _ => {}
        }
        self.locks += 1;
        self.locked_since = Some(now);
        self.lock_version = version;
        self.got_update = false;
    }

    /// An UPDATE with actor types but without hosts.
    fn update_types(&mut self, table: &Arc<Table>) {
        self.check_update(table);
        let types = table.hosts.values().flat_map(|entry| entry.entities.iter().cloned());
        match self.version {
            SidecarVersion::V117 => {}
            SidecarVersion::V118 => self.learn(types.map(|t| (t, BTreeSet::new())).collect()),
            _ => self.violation = Some(format!("{} got an UPDATE without hosts", self.name)),
        }
        self.table = None;
    }

    /// An UPDATE with the hosts that the sidecar knows, and with further actor types that have none.
    fn add_types(&mut self, table: &Arc<Table>, types: &BTreeSet<Arc<str>>) {
        self.check_update(table);
        if self.table.as_ref().is_none_or(|own| own.hosts != table.hosts) || table.hosts.contains_key(&self.name) {
            self.violation = Some(format!("{} got new actor types with another table, or as a host", self.name));
        }
        if self.version == SidecarVersion::V118 {
            let hosted = self.known.clone().into_iter().filter(|(_, hosts)| !hosts.is_empty());
            self.learn(hosted.chain(types.iter().map(|name| (name.clone(), BTreeSet::new()))).collect());
        }
    }

    fn check_update(&mut self, table: &Arc<Table>) {
        let other = self.version != SidecarVersion::V116 && table.version != self.lock_version;
        if self.locked_since.is_none() || other {
            self.violation =
                Some(format!("{} got UPDATE {} under LOCK {}", self.name, table.version, self.lock_version));
        }
    }

    /// 1.18 blocks every type whose hosts differ from those that it knows.
    fn learn(&mut self, types: BTreeMap<Arc<str>, BTreeSet<Arc<str>>>) {
        let names: BTreeSet<_> = self.known.keys().chain(types.keys()).cloned().collect();
        let changed = names.into_iter().filter(|name| self.known.get(name) != types.get(name));
        self.changed.extend(changed);
        self.blocked.extend(self.changed.iter().cloned());
        self.known = types;
    }

    fn update(&mut self, table: &Arc<Table>) {
        self.check_update(table);
        if self.as_introduced && !self.types.is_empty() && !table.hosts.contains_key(&self.name) && self.table.is_none()
        {
            self.violation = Some(format!("{} is not in its first table", self.name));
        }
        self.got_update = true;
        if self.version == SidecarVersion::V118 {
            let mut types: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
            for (name, entry) in &table.hosts {
                for actor_type in &entry.entities {
                    types.entry(actor_type.clone()).or_default().insert(name.clone());
                }
            }
            self.learn(types);
        }
        self.given_up.retain(|actor_type| !self.types.contains(actor_type));
        self.installed = Some(Installed::new(&self.name, table, Protocol::Ring));
        self.table = Some(table.clone());
    }

    fn unlock(&mut self, version: u64) {
        let other = self.version != SidecarVersion::V116 && version != self.lock_version;
        if self.locked_since.is_none() || !self.got_update || other {
            self.violation = Some(format!("{} got a surplus UNLOCK {version}", self.name));
        }
        self.unlocks += 1;
        self.locked_since = None;
        // Also types of earlier, abandoned rounds.
        for actor_type in std::mem::take(&mut self.changed) {
            self.blocked.remove(&actor_type);
        }
    }

    /// Blocked types that its table names.
    pub fn stuck(&self) -> Vec<&Arc<str>> {
        let unlocked = self.alive && self.locked_since.is_none() && self.table.is_some();
        self.blocked.iter().filter(|t| unlocked && self.known.contains_key(*t)).collect()
    }

    pub fn die(&mut self) {
        self.alive = false;
        self.calls = LongCalls::default();
        self.lose_stream();
        self.known.clear();
        self.blocked.clear();
    }

    /// The stream has ended and the sidecar knows it: all actors are deactivated until it reconnects.
    pub fn lose_stream(&mut self) {
        self.stream = None;
        self.locked_since = None;
        self.lock_version = 0;
        self.newest_round = (0, Duration::ZERO);
        self.table = None;
        self.changed.clear();
        self.drains_until = Duration::ZERO;
        (self.has_run, self.is_renewed, self.timer) = (false, false, Timer::default());
        self.draining = None;
    }

    /// The replica is gone: running turns may end, and no new ones start.
    pub fn lose_replica(&mut self, now: Duration) {
        // No turn has begun while the sidecar waited for long calls.
        let stopped = (self.locked_since.is_some() && self.version < SidecarVersion::V118) || now <= self.drains_until;
        let (since, until, blocked) = (now, now + self.drain, self.blocked.clone());
        let installed = self.installed.clone().filter(|_| self.table.is_some() && !stopped);
        let draining = installed.map(|installed| Draining { since, until, installed, blocked });
        self.lose_stream();
        self.draining = draining;
    }

    pub fn draining_since(&self) -> Option<Duration> {
        self.draining.as_ref().map(|d| d.since)
    }

    /// The actors of this type whose turns may still run by an earlier table, one bit for each.
    pub fn drains(&self, now: Duration, actor_type: &str) -> u64 {
        let still = self.draining.as_ref().filter(|d| self.alive && now < d.until && !d.blocked.contains(actor_type));
        still.map_or(0, |d| d.installed.owned(actor_type))
    }

    /// The actors of this type of which the sidecar would start turns now, one bit for each.
    pub fn claims(&self, actor_type: &str) -> u64 {
        let blocked = match self.version {
            SidecarVersion::V118 | SidecarVersion::V119 => self.blocked.contains(actor_type),
            _ => self.locked_since.is_some(),
        };
        let installed = self.installed.as_ref().filter(|_| self.alive && self.table.is_some() && !blocked);
        installed.map_or(0, |installed| installed.owned(actor_type))
    }
}

/// Fails if two sidecars run the same actor. `running`: one bit for each actor of this type.
pub fn have_one_owner<'a>(
    actor_type: &str,
    running: &(impl Iterator<Item = (&'a Sidecar, u64)> + Clone),
) -> Result<(), String> {
    let mut owned = 0;
    for (sidecar, actors) in running.clone() {
        if owned & actors != 0
            && let Some((other, theirs)) = running.clone().find(|(_, theirs)| theirs & actors != 0)
        {
            let actor = (theirs & actors).trailing_zeros();
            return Err(format!("{} and {} both run {actor_type}/{actor}", other.name, sidecar.name));
        }
        owned |= actors;
    }
    Ok(())
}

/// A table, and the actors that the host owns by it. These are computed on first use.
#[derive(Debug)]
struct Installed {
    host: Arc<str>,
    table: Arc<Table>,
    protocol: Protocol,
    /// One bit for each actor, by type.
    owned: OnceLock<BTreeMap<Arc<str>, u64>>,
}

impl Installed {
    fn new(host: &Arc<str>, table: &Arc<Table>, protocol: Protocol) -> Arc<Self> {
        Arc::new(Self { host: host.clone(), table: table.clone(), protocol, owned: OnceLock::new() })
    }

    fn owned(&self, actor_type: &str) -> u64 {
        let owned = self.owned.get_or_init(|| {
            let own = self.table.hosts.get(&self.host).into_iter().flat_map(|entry| &entry.entities);
            own.map(|actor_type| (actor_type.clone(), self.owned_of(actor_type))).collect()
        });
        owned.get(actor_type).copied().unwrap_or_default()
    }

    fn owned_of(&self, actor_type: &Arc<str>) -> u64 {
        let hosting = self.table.hosts.iter().filter(|(_, entry)| entry.entities.contains(actor_type));
        let hosts: Vec<_> = hosting.map(|(name, _)| name.clone()).collect();
        let winner = |actor| hosts.iter().max_by_key(|host| xxh64(format!("{host}||{actor}").as_bytes(), 0)).cloned();
        let owners = match self.protocol {
            Protocol::Rendezvous => Arc::new((0..ACTORS).filter_map(winner).collect()),
            _ => owners_among(hosts),
        };
        let own = owners.iter().enumerate().filter(|(_, owner)| **owner == self.host);
        own.fold(0, |actors, (actor, _)| actors | 1 << actor)
    }
}

/// The owner of each actor of a type that these hosts have. Keeps the last results, because the same few hosts join and
/// leave.
fn owners_among(hosts: Vec<Arc<str>>) -> Arc<Vec<Arc<str>>> {
    const KEPT: usize = 100;
    type Owners = BTreeMap<Vec<Arc<str>>, Arc<Vec<Arc<str>>>>;
    thread_local!(static KNOWN: RefCell<Owners> = RefCell::default());
    let find = |hosts: &Vec<Arc<str>>| {
        let ring = Ring::new(hosts);
        Arc::new((0..ACTORS).filter_map(|actor| ring.owner(&actor.to_string()).cloned()).collect())
    };
    KNOWN.with_borrow_mut(|known| {
        if known.len() > KEPT {
            known.clear();
        }
        known.entry(hosts).or_insert_with_key(find).clone()
    })
}
