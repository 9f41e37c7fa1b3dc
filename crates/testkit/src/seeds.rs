//! Runs a deterministic simulation with many random seeds on all cores, and collects the violations of its invariants.

use std::any::Any;
use std::collections::BTreeMap;
use std::fmt::Arguments;
use std::io::Write as _;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use parking_lot::Mutex;

use crate::process::memory_mib;

/// A long run prints its progress each time that it has finished this many seeds.
const REPORT_AFTER: u64 = 1000;

/// For the name of each violated invariant, a description of its first violation.
pub type Violations = BTreeMap<&'static str, String>;

/// The name under which a panic is recorded in [`Violations`]. A panic aborts only the run of its own seed.
pub const PANIC: &str = "no panic";

/// Extracts the message from the payload of a caught panic.
pub fn message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

/// Calls `play` with each seed, on all cores, and switches logging off. Stops early once `enough`, which gets the
/// violations of each finished seed, returns true.
///
/// For each violated invariant, returns the violation from the lowest seed.
pub fn explore(
    seeds: Range<u64>,
    play: impl Fn(u64) -> Violations + Sync,
    enough: impl Fn(&Violations) -> bool + Sync,
) -> Violations {
    crate::log::switch_off();
    let next = AtomicU64::new(seeds.start);
    let found: Mutex<BTreeMap<&'static str, (u64, String)>> = Mutex::default();
    let work = || loop {
        let seed = next.fetch_add(1, Ordering::Relaxed);
        if seed >= seeds.end {
            return;
        }
        let violations = catch_unwind(AssertUnwindSafe(|| play(seed))).unwrap_or_else(|panic| {
            let text = message(&*panic);
            [(PANIC, format!("seed {seed}: {text}; SIM_SEED={seed} replays it"))].into()
        });
        if enough(&violations) {
            next.store(seeds.end, Ordering::Relaxed);
        }
        let mut found = found.lock();
        for (name, text) in violations {
            println!("{name}: {text}");
            let first = found.entry(name).or_insert_with(|| (seed, text.clone()));
            if seed < first.0 {
                *first = (seed, text);
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    found.into_inner().into_iter().map(|(name, (_, text))| (name, text)).collect()
}

/// Like [`explore`], but never stops early, and prints violations and progress at once under the name `what`. It is for
/// runs without a deliberately injected bug, in which no violation is expected.
pub fn survey(what: &str, seeds: Range<u64>, play: impl Fn(u64) -> Violations + Sync) -> Violations {
    let (start, played) = (Instant::now(), AtomicU64::new(0));
    let all = seeds.end.saturating_sub(seeds.start);
    let report = |violations: &Violations| {
        for (name, text) in violations {
            say(format_args!("{name}: {text}"));
        }
        let played = played.fetch_add(1, Ordering::Relaxed) + 1;
        if played.is_multiple_of(REPORT_AFTER) || played == all {
            let (seconds, memory) = (start.elapsed().as_secs(), memory_mib("self", "VmRSS"));
            say(format_args!("{what}: {played} of {all} seeds in {seconds} s, {memory} MiB"));
        }
        false
    };
    explore(seeds, play, report)
}

/// Writes a line directly to stderr. `println!` would not do, because the test harness captures its output and shows it
/// only after a test has failed.
fn say(line: Arguments<'_>) {
    drop(writeln!(std::io::stderr(), "{line}"));
}

/// The seeds that the environment variable `SIM_SEEDS` asks for: a count such as `5000`, a range such as `5000..6000`,
/// or `all` for `0..all`. If it is unset, the result is `0..few`, which should be small enough for a debug build.
pub fn wanted(few: u64, all: u64) -> Range<u64> {
    let Ok(seeds) = std::env::var("SIM_SEEDS") else { return 0..few };
    if seeds == "all" {
        return 0..all;
    }
    let parse = |seed: &str| seed.parse().expect("SIM_SEEDS is like 5000, 5000..6000 or all");
    let (start, end) = seeds.split_once("..").unwrap_or(("0", seeds.as_str()));
    parse(start)..parse(end)
}

/// The single seed to replay, if the environment variable `SIM_SEED` names one.
pub fn replayed() -> Option<u64> {
    std::env::var("SIM_SEED").ok()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_that_panics_is_named_and_the_others_are_played() {
        let played = AtomicU64::new(0);
        let play = |seed: u64| {
            played.fetch_add(1, Ordering::Relaxed);
            assert_ne!(seed, 7, "by chance");
            Violations::new()
        };
        let found = explore(0..20, play, |_| false);
        assert!(found[PANIC].starts_with("seed 7: ") && found[PANIC].contains("by chance"), "{found:?}");
        assert_eq!(played.into_inner(), 20);
    }
}
