//! Simulates a cluster of whole replicas, mostly three, with openraft, the log store, leases, changes of members, hub
//! and gRPC service, and sidecars of four versions. All run in one thread and in virtual time.
//!
//! Sockets and TLS are not simulated. These faults happen until [`CHAOS`]:
//!
//! - The network delays, reorders and loses messages, and is cut in either direction. Late answers arrive after the
//!   caller gave up, and repeated requests arrive twice. Links break.
//! - Replicas lose power and all unsynced data, are suspended, stop in order, or all stop at once.
//! - Disks fail, fill up, are slow, hang, or are lost.
//! - Logs are truncated after snapshots, which are sent to replicas that lack more.
//! - The operator adds, removes and moves replicas, whose lists of members differ for a while.
//! - The clocks of replicas differ by up to 5 % and may leap.
//! - Sidecars crash, reconnect, vanish without closing their connection, freeze, change their types, and run long calls.
//!
//! Then all faults end, and by [`END`] the cluster must have recovered. A run ends when it has been well for [`CALM`].
//!
//! One seed decides everything, including openraft's election timeouts. Only tokio's choice among tasks that are ready
//! at the same instant is not controlled, see [`replay`].
//!
//! `make sim SEEDS=5000` runs so many seeds, `make sim SEEDS=5000..6000` those of a range, and `SIM_SEED=42 make sim`
//! replays one and prints its history.
//!
//! All invariants check the same runs. Each has its own file, which also shows that it notices a fault. This is a
//! program of its own, because it uses all processors for minutes.

mod bounded_lock;
mod chance;
mod departed_hosts;
mod fleet;
mod heal;
mod lease;
mod link;
mod long_calls;
mod no_early_table;
mod one_actor_owner;
mod one_leader;
mod one_ledger;
mod orders;
mod patience;
mod peer;
mod plan;
mod quiet;
mod rendezvous;
mod replay;
mod replica;
mod rollout;
mod sidecar;
mod stream;
mod suspension;
mod version;
mod wire;
mod world;

use std::fmt::Debug;
use std::sync::OnceLock;
use std::time::Duration;

use testkit::few_or_all;
use testkit::seeds::{PANIC, Violations, explore, replayed, survey, wanted};
use world::{Cluster, Noted, Seen};

/// Number of seeds in `make test`.
const FEW_SEEDS: u64 = 8;
/// The same in `make sim`.
const ALL_SEEDS: u64 = 10_000;
/// Size of the cluster, unless the operator changes it.
const REPLICAS: usize = 3;
/// Shorter than in production, so that holds expire; longer than a sidecar needs to notice a dead replica.
const HOLD: Duration = Duration::from_secs(10);
/// Faults happen until this time.
const CHAOS: Duration = Duration::from_secs(25);
/// The cluster must have recovered at this time. Joins, holds, limits and reconnects are over by then.
const END: Duration = Duration::from_mins(1);

/// Longer than a hold, and than the time after which a leader removes silent members.
const CALM: Duration = Duration::from_secs(11);

/// A fault that is injected to show that an invariant notices it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    None,
    /// Disks report writes that did not happen: a restarted replica does not know that it voted.
    LyingDisk,
    /// Calls of a replica that a cut stops count as acknowledged.
    ForgedAcknowledgement,
    /// One replica gets log entries without their content.
    HollowLog,
    /// One replica gets snapshots without their content.
    HollowSnapshot,
    SkippedHold,
    SecondLock,
    /// LOCKs are acknowledged before the sidecars have them.
    SkippedAckCheck,
    /// UPDATEs without hosts are acknowledged, but the sidecars do not get them.
    SkippedTypes,
    /// Hosts that gain actors from 1.16 sidecars are unlocked at once.
    SkippedDrain,
    /// A host loses its stream and its actors as soon as it misses the timeout of a phase.
    DroppedWhileDraining,
    /// One UNLOCK in ten does not reach its sidecar.
    LostUnlock,
    /// A replica is not told that a stream was half-closed.
    UnnoticedEnd,
    /// One limit is too short for healthy sidecars.
    HastyLimit,
    /// Cuts of the network do not end.
    UnmendedCut,
    /// A follower grants leases to itself.
    FollowerWithoutLease,
    /// Every crash loses the disk, even if all replicas crash at once.
    EveryDiskLost,
    /// A follower's clock stands still while it is suspended.
    StandingClock,
    /// The changes of one namespace keep all disks busy.
    SaturatedDisks,
    /// The lease is off where it is needed.
    NoLease,
    /// Leased hosts are held for less time than their timer needs.
    ShortLeasedHold,
    /// A sidecar gets no LOCK twice.
    LostRenewals,
    /// A task of each replica panics.
    Panic,
}

/// Which faults happen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Chaos {
    Everything,
    /// Many faults of sidecars and few of replicas, for the invariants that hold while the cluster is steady.
    Sidecars,
    /// The previous leader contests each election; there are no sidecars.
    Elections,
    /// Two replicas lose their disks at once. Then the third is started with `--force-new-cluster`.
    Forgetful,
    /// One replica is cut off for longer than any hold.
    Isolation,
    /// One replica after the other is suspended for longer than its streams may stay open.
    Suspensions,
    /// One replica is suspended for longer than any hold. All sidecars are leased.
    Silence,
    /// The sidecars of one namespace change all the time, on slow disks. There are no faults.
    Greed,
    /// Hosts join, leave and change their types while others run long calls. A replica may be lost meanwhile.
    LongCalls,
    /// An older sidecar joins a namespace of 1.19 sidecars. There are no faults.
    Switch,
}

/// Checks a cluster after each event.
trait Invariant {
    fn check(&mut self, cluster: &Cluster, seen: &Seen) -> Result<(), String>;
}

type Make = fn() -> Box<dyn Invariant>;

const ALL: [(&str, Make); 14] = [
    ("bounded lock", || Box::new(bounded_lock::BoundedLock)),
    ("departed hosts", || Box::new(departed_hosts::NeverNamed)),
    ("heal", || Box::new(heal::Heal)),
    ("leaders in order", || Box::<one_leader::InOrder>::default()),
    ("lease", || Box::new(lease::Renewed)),
    ("no early table", || Box::new(no_early_table::AfterLock)),
    ("one acting leader", || Box::new(one_leader::OneActing)),
    ("one ledger", || Box::<one_ledger::OneLedger>::default()),
    ("one owner", || Box::<one_actor_owner::OneOwner>::default()),
    ("orders", || Box::new(orders::Orders)),
    ("patience", || Box::new(patience::Patience)),
    ("quiet", || Box::new(quiet::Quiet)),
    ("suspension", || Box::new(suspension::EndsAtOnce)),
    ("version", || Box::<version::NeverFalls>::default()),
];

fn ms(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

fn line(at: Duration, what: &impl Debug) -> String {
    format!("{:>9.3} {what:?}", at.as_secs_f64())
}

fn print(history: Vec<Noted>) {
    for (at, what) in history {
        println!("{}", line(at, &what));
    }
}

fn play(seed: u64, fault: Fault, chaos: Chaos) -> (Violations, Vec<Noted>) {
    raft::seed_thread(seed);
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime").block_on(async {
        let mut cluster = Cluster::start(seed, fault, chaos);
        let mut watching: Vec<_> = ALL.iter().map(|(name, make)| (*name, make())).collect();
        let mut violations = Violations::new();
        let mut well_since = None;
        while let Some(seen) = cluster.advance().await {
            watching.retain_mut(|(name, invariant)| {
                let Err(violation) = invariant.check(&cluster, &seen) else { return true };
                let at = cluster.now();
                violations
                    .insert(name, format!("seed {seed} at {at:?}: {violation}; replay: SIM_SEED={seed} make sim"));
                false
            });
            if matches!(seen, Seen::Look) && cluster.now() > CHAOS {
                let is_well = cluster.is_calm() && heal::has_recovered(&cluster).is_ok();
                well_since = if is_well { well_since.or(Some(cluster.now())) } else { None };
                if well_since.is_some_and(|since| since + CALM <= cluster.now()) {
                    break;
                }
            }
        }
        (violations, cluster.into_history())
    })
}

fn play_healthy(seed: u64) -> (Violations, Vec<Noted>) {
    play(seed, Fault::None, if seed % 4 == 3 { Chaos::Sidecars } else { Chaos::Everything })
}

/// The invariant holds for every seed. All invariants share the same runs.
fn holds(name: &str) {
    static HEALTHY: OnceLock<Violations> = OnceLock::new();
    assert!(ALL.iter().any(|(known, _)| *known == name), "no invariant is called {name}");
    let healthy = HEALTHY.get_or_init(|| {
        if let Some(seed) = replayed() {
            let (violations, history) = play_healthy(seed);
            print(history);
            return violations;
        }
        survey("cluster", wanted(FEW_SEEDS, ALL_SEEDS), |seed| play_healthy(seed).0)
    });
    assert_eq!([healthy.get(name), healthy.get(PANIC)], [None; 2]);
}

/// The invariant holds for these seeds with rare events, which `make test` would not reach.
fn holds_for(name: &str, seeds: &[u64]) {
    for seed in seeds.iter().filter(|_| replayed().is_none()) {
        let found = explore(*seed..seed + 1, |seed| play_healthy(seed).0, |_| false);
        assert_eq!([found.get(name), found.get(PANIC)], [None; 2]);
    }
}

/// These invariants hold under one kind of faults. A replay prints its history only if it breaks one of them.
fn hold_under(chaos: Chaos, names: &[&str], seeds: u64) {
    let play = |seed| {
        let (mut violations, history) = play(seed, Fault::None, chaos);
        violations.retain(|name, _| names.contains(name) || *name == PANIC);
        if replayed().is_some() && !violations.is_empty() {
            print(history);
        }
        violations
    };
    let seeds = replayed().map_or(0..few_or_all(2, seeds), |seed| seed..seed + 1);
    assert_eq!(explore(seeds, play, |_| false), Violations::new());
}

/// The invariant must notice this fault within the seeds.
fn catches(name: &str, what: (Fault, Chaos), seeds: u64) {
    if replayed().is_none() {
        let found = explore(0..seeds, |seed| play(seed, what.0, what.1).0, |violations| violations.contains_key(name));
        assert!(found.contains_key(name), "{:?} went unnoticed by {name}: {found:?}", what.0);
        assert_eq!(found.get(PANIC), None);
    }
}
