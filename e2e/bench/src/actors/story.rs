//! Tells what happened in a scenario.

use std::fmt::Write;

use super::calls::{Second, errors};
use super::scenarios::Outcome;

/// How many overlaps and kinds of errors to print for each scenario.
const SHOWN: usize = 3;

/// Nanoseconds as seconds with one decimal.
fn tenths(nanoseconds: i64) -> String {
    let tenths = (nanoseconds + 50_000_000) / 100_000_000;
    format!("{}.{}", tenths / 10, tenths % 10)
}

/// Describes a scenario: its steps, the seconds with problems, errors and overlaps.
pub fn story(outcome: &Outcome) -> String {
    let mut lines: Vec<(i64, String)> = Vec::new();
    for (at, what) in &outcome.events {
        lines.push((at - outcome.window.begin, format!("-- {what}")));
    }
    for (index, second) in outcome.seconds().into_iter().enumerate().filter(|(_, second)| second.disturbed()) {
        let Second { ok, failed, slow, overlapping } = second;
        let at = i64::try_from(index).unwrap_or(i64::MAX).saturating_mul(1_000_000_000);
        lines.push((at, format!("{ok} ok, {failed} failed, {slow} slow, {overlapping} overlapping")));
    }
    lines.sort_by_key(|(at, _)| *at);
    let mut out = String::new();
    for (at, line) in lines {
        let _ = writeln!(out, "  {:>6} s  {line}", tenths(at));
    }
    for (count, text) in errors(&outcome.calls).into_iter().take(SHOWN) {
        let _ = writeln!(out, "  {count} × {text}");
    }
    for overlap in outcome.overlaps.iter().take(SHOWN) {
        let _ = writeln!(out, "  {overlap}");
    }
    if outcome.beside_cut_off() > 0 {
        let _ = writeln!(out, "  {} turns began beside a cancelled one", outcome.beside_cut_off());
    }
    if outcome.unended() > 0 {
        let _ = writeln!(out, "  {} turns without a recorded end", outcome.unended());
    }
    out
}

#[cfg(test)]
mod tests {
    use super::super::calls::{Call, Window};
    use super::super::scenarios::Scenario;
    use super::super::turns::{Turn, overlaps};
    use super::*;

    const SECOND: i64 = 1_000_000_000;

    fn outcome() -> Outcome {
        let turn = |id: &str, host: &str, begin, end| Turn {
            id: id.into(),
            actor: "x".into(),
            host: host.into(),
            begin,
            end,
            ended: true,
            cut: None,
        };
        let turns = vec![turn("t1", "a", 0, SECOND), turn("t2", "b", SECOND / 2, SECOND)];
        let call = |begin, error: &str| Call {
            actor: "x".into(),
            begin,
            took: SECOND / 4,
            turn_ms: 200,
            turn: "t1".into(),
            error: error.into(),
        };
        Outcome {
            scenario: Scenario::LeaderKilled,
            window: Window { begin: 0, end: 3 * SECOND },
            calls: vec![call(0, ""), call(SECOND, "no 17"), call(2 * SECOND, "")],
            overlaps: overlaps(&turns),
            turns,
            events: vec![(SECOND / 2, "killing the leader".into())],
        }
    }

    #[test]
    fn the_story_has_steps_bad_seconds_errors_and_overlaps() {
        let story = story(&outcome());
        let wanted = [
            "  0.0 s  1 ok, 0 failed, 0 slow, 1 overlapping",
            "  0.5 s  -- killing the leader",
            "  1.0 s  0 ok, 1 failed, 0 slow, 0 overlapping",
            "1 × no N",
            "x: b began 500 ms after a had, both ran for 500 ms",
        ];
        for (line, wanted) in story.lines().zip(wanted) {
            assert!(line.contains(wanted), "{line} lacks {wanted}");
        }
        assert_eq!(story.lines().count(), wanted.len());
    }

    #[test]
    fn two_owners_are_an_error_only_in_scenarios_that_demand_one() {
        assert!(outcome().ensure_one_owner().is_err());
        Outcome { scenario: Scenario::SidecarStopped, ..outcome() }.ensure_one_owner().unwrap();
        Outcome { overlaps: Vec::new(), ..outcome() }.ensure_one_owner().unwrap();
        let mut cut_off = outcome();
        cut_off.overlaps[0].running.cut = Some(SECOND / 4);
        cut_off.ensure_one_owner().unwrap();
        assert_eq!((cut_off.beside_cut_off(), outcome().beside_cut_off()), (1, 0));
    }

    #[test]
    fn a_lost_turn_and_a_scenario_without_moves_are_errors() {
        outcome().ensure_complete().unwrap();
        outcome().ensure_meaningful().unwrap();
        let lost = Outcome { turns: outcome().turns.split_off(1), ..outcome() };
        assert!(lost.ensure_complete().is_err() && lost.ensure_meaningful().is_err());
        assert!(Outcome { scenario: Scenario::Scale, ..outcome() }.ensure_meaningful().is_err());
        assert!(Outcome { window: Window { begin: 0, end: 40 * SECOND }, ..outcome() }.ensure_meaningful().is_err());
    }
}
