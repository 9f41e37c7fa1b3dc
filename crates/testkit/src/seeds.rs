//! Plays the seeds of a simulation on all cores, and collects what its invariants find.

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

/// Number of seeds after which a long run reports its progress.
const REPORT_AFTER: u64 = 1000;

/// The first violation of each invariant, by name.
pub type Violations = BTreeMap<&'static str, String>;

/// Name of the violation of a seed that panics, which breaks off its run.
pub const PANIC: &str = "no panic";

/// The message of a panic.
pub fn message(panic: &(dyn Any + Send)) -> &str {
    let formatted = panic.downcast_ref::<String>().map(String::as_str);
    formatted.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message")
}

/// Runs seeds on all cores until `enough`, which sees the violations of each seed, returns true. Returns the violations
/// of the lowest seed. Switches logging off.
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

/// Runs all these seeds of a simulation without an injected fault. Reports violations at once.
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

/// Prints a line at once. The test harness keeps what `println!` prints until the test has failed.
fn say(line: Arguments<'_>) {
    drop(writeln!(std::io::stderr(), "{line}"));
}

/// The seeds of `SIM_SEEDS`: a number of seeds, a range, or `all`. Without it there are few, as suits a debug build.
pub fn wanted(few: u64, all: u64) -> Range<u64> {
    let Ok(seeds) = std::env::var("SIM_SEEDS") else { return 0..few };
    if seeds == "all" {
        return 0..all;
    }
    let parse = |seed: &str| seed.parse().expect("SIM_SEEDS is like 5000, 5000..6000 or all");
    let (start, end) = seeds.split_once("..").unwrap_or(("0", seeds.as_str()));
    parse(start)..parse(end)
}

/// The only seed to play, which `SIM_SEED` names.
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
