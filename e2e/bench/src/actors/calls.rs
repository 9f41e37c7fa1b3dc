//! Statistics of calls to actors, and the longest time without an answer.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;

use super::turns::Overlap;

/// An answer that takes this much longer than the turn is slow.
pub const SLOW: i64 = 1_000_000_000;
const SECOND: i64 = 1_000_000_000;

/// Times are nanoseconds of the node's clock.
#[derive(Debug, Clone, Deserialize)]
pub struct Call {
    pub actor: String,
    pub begin: i64,
    pub took: i64,
    /// The requested duration of the turn.
    pub turn_ms: i64,
    /// Id of the turn that answered; empty if the call failed.
    #[serde(default)]
    pub turn: String,
    /// Empty if the call succeeded.
    #[serde(default)]
    pub error: String,
}

impl Call {
    pub fn ok(&self) -> bool {
        self.error.is_empty()
    }

    fn slow(&self) -> bool {
        self.ok() && self.took - self.turn_ms * 1_000_000 > SLOW
    }

    fn end(&self) -> i64 {
        self.begin + self.took
    }
}

/// A period, in nanoseconds of the node's clock.
#[derive(Debug, Clone, Copy)]
pub struct Window {
    pub begin: i64,
    pub end: i64,
}

/// Counts of the calls and overlapping turns that began in one second.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Second {
    pub ok: u64,
    pub failed: u64,
    /// Answered calls that were slow.
    pub slow: u64,
    /// Turns that began while another host ran the same actor.
    pub overlapping: u64,
}

impl Second {
    pub fn disturbed(self) -> bool {
        self.failed + self.slow + self.overlapping > 0 || self.ok == 0
    }
}

/// Statistics of a [`Window`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Summary {
    /// Sums over all seconds.
    pub total: Second,
    /// Longest time without an answered call to a certain actor.
    pub silence: i64,
}

/// Omits what began outside of the window.
pub fn seconds(window: Window, calls: &[Call], overlaps: &[Overlap]) -> Vec<Second> {
    let count = usize::try_from((window.end - window.begin + SECOND - 1) / SECOND).unwrap_or(0);
    let mut all = vec![Second::default(); count];
    let index = |at: i64| usize::try_from((at - window.begin).div_euclid(SECOND)).unwrap_or(usize::MAX);
    for call in calls {
        if let Some(second) = all.get_mut(index(call.begin)) {
            second.ok += u64::from(call.ok());
            second.failed += u64::from(!call.ok());
            second.slow += u64::from(call.slow());
        }
    }
    for overlap in overlaps.iter().filter(|overlap| overlap.has_two_owners()) {
        if let Some(second) = all.get_mut(index(overlap.begun.begin)) {
            second.overlapping += 1;
        }
    }
    all
}

pub fn summary(window: Window, calls: &[Call], overlaps: &[Overlap]) -> Summary {
    let total = seconds(window, calls, overlaps).into_iter().fold(Second::default(), |sum, second| Second {
        ok: sum.ok + second.ok,
        failed: sum.failed + second.failed,
        slow: sum.slow + second.slow,
        overlapping: sum.overlapping + second.overlapping,
    });
    let actors: BTreeSet<&str> = calls.iter().map(|call| call.actor.as_str()).collect();
    let of_one = |actor| longest_silence(window, calls.iter().filter(|call| call.actor == actor));
    Summary { total, silence: actors.into_iter().map(of_one).max().unwrap_or(window.end - window.begin) }
}

fn longest_silence<'a>(window: Window, calls: impl Iterator<Item = &'a Call>) -> i64 {
    let answered = calls.filter(|call| call.ok()).map(Call::end);
    let mut points: Vec<i64> = answered.filter(|at| (window.begin..window.end).contains(at)).collect();
    points.extend([window.begin, window.end]);
    points.sort_unstable();
    points.windows(2).map(|pair| pair[1] - pair[0]).max().unwrap_or(0)
}

/// Counts the error texts of failed calls, and returns the most frequent first. Numbers and names of actors are
/// replaced, so that similar texts count as one.
pub fn errors(calls: &[Call]) -> Vec<(usize, String)> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for call in calls.iter().filter(|call| !call.ok()) {
        *counts.entry(without_numbers(&call.error.replace(&call.actor, "ACTOR"))).or_default() += 1;
    }
    let mut all: Vec<_> = counts.into_iter().map(|(text, count)| (count, text)).collect();
    all.sort_by(|a, b| b.0.cmp(&a.0).then_with(|| a.1.cmp(&b.1)));
    all
}

fn without_numbers(text: &str) -> String {
    let mut short = String::new();
    for c in text.chars() {
        if !c.is_ascii_digit() {
            short.push(c);
        } else if !short.ends_with('N') {
            short.push('N');
        }
    }
    short
}

#[cfg(test)]
mod tests {
    use super::super::turns::Turn;
    use super::*;

    const WINDOW: Window = Window { begin: 1_000, end: 1_000 + 4 * SECOND };

    fn call(at_ms: i64, took_ms: i64, error: &str) -> Call {
        Call {
            actor: "x".into(),
            begin: WINDOW.begin + at_ms * 1_000_000,
            took: took_ms * 1_000_000,
            turn_ms: 200,
            turn: "t".into(),
            error: error.into(),
        }
    }

    fn overlap(at_ms: i64) -> Overlap {
        let begin = WINDOW.begin + at_ms * 1_000_000;
        let turn = |host: &str| Turn {
            id: host.into(),
            actor: "x".into(),
            host: host.into(),
            begin,
            end: begin + 1,
            ended: true,
            cut: None,
        };
        Overlap { running: turn("a"), begun: turn("b") }
    }

    #[test]
    fn calls_count_in_the_second_in_which_they_began() {
        let calls = [call(0, 200, ""), call(999, 1500, ""), call(1000, 10, "no"), call(-1, 1, "no"), call(4000, 1, "")];
        let all = seconds(WINDOW, &calls, &[overlap(3_500)]);
        assert_eq!(all[0], Second { ok: 2, slow: 1, ..Second::default() });
        assert_eq!(all[1], Second { failed: 1, ..Second::default() });
        assert_eq!(all[3], Second { overlapping: 1, ..Second::default() });
        assert_eq!(all.len(), 4);
        assert!(all.iter().all(|second| second.disturbed()));
    }

    #[test]
    fn a_long_turn_does_not_make_a_call_slow() {
        let long = Call { turn_ms: 1_500, ..call(0, 2_400, "") };
        assert!(!long.slow() && call(0, 1_300, "").slow() && !call(0, 5_000, "no").slow());
    }

    #[test]
    fn the_longest_silence_can_include_either_end_of_the_window() {
        let all = |calls: &[Call]| summary(WINDOW, calls, &[]).silence / 1_000_000;
        assert_eq!(all(&[]), 4_000);
        assert_eq!(all(&[call(0, 100, ""), call(100, 2_400, "no"), call(2_400, 100, "")]), 2_400);
        assert_eq!(all(&[call(100, 100, ""), call(2_900, 100, ""), call(2_950, 9_000, "")]), 2_800);
    }

    #[test]
    fn the_silence_of_a_single_actor_is_found() {
        let other = |at| Call { actor: "y".into(), ..call(at, 0, "") };
        let calls = [call(0, 0, ""), call(3_999, 0, ""), other(1_000), other(2_000), other(3_000)];
        let summary = summary(WINDOW, &calls, &[]);
        assert_eq!(summary.silence / 1_000_000, 3_999);
    }

    #[test]
    fn errors_that_differ_only_in_numbers_count_as_one() {
        let calls =
            [call(0, 1, "dial 10.0.0.1: x"), call(0, 1, "dial 10.0.12.7: x"), call(0, 1, "other"), call(0, 1, "")];
        assert_eq!(errors(&calls), [(2, "dial N.N.N.N: ACTOR".to_owned()), (1, "other".to_owned())]);
    }
}
