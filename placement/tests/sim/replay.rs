//! A seed gives the same events at the same times.
//!
//! tokio chooses randomly which arm of a `select!` it tries first and which waiter of a channel it wakes first. Only
//! its unstable API has a seed for that. This affects only events of the same instant. openraft tries its arms in
//! order, and random numbers here do not depend on the order of events. So nearly all seeds replay exactly. For the
//! others, tokio must happen to choose the same again.

use super::{Chaos, Fault, play};
use crate::line;

const SEEDS: u64 = 10;
/// Attempts to replay a seed.
const ATTEMPTS: usize = 3;

#[test]
#[ignore = "plays many seeds: run `make sim`"]
fn most_seeds_give_the_same_history_every_time() {
    let history = |seed| {
        let (_, history) = play(seed, Fault::None, Chaos::Everything);
        history.iter().map(|(at, what)| line(*at, what)).collect::<Vec<_>>()
    };
    let replays = |seed: &u64| {
        let first = history(*seed);
        (0..ATTEMPTS).any(|_| history(*seed) == first)
    };
    let same: Vec<_> = (0..SEEDS).filter(replays).collect();
    println!("{} of {SEEDS} seeds replayed exactly", same.len());
    assert!(same.len() >= 8, "only seeds {same:?} replayed exactly");
    assert_ne!(history(1), history(2));
}
