//! Prints and records measurements of actors.

use std::fmt::Write;
use std::path::Path;

use anyhow::{Context, Result};

use super::calls::{Second, errors};
use super::measurement::Measurement;
use super::scenarios::{Outcome, Scenario};

/// How many overlaps and kinds of errors to print for each scenario.
const SHOWN: usize = 3;

/// Returns a Markdown table with the worst results of all measurements.
pub fn print(all: &[Measurement]) -> String {
    let mut out = String::from(
        "| disturbance | failed calls | longest wait of one actor | overlapping calls |\n|---|--:|--:|--:|\n",
    );
    for scenario in Scenario::ALL {
        let outcomes = all.iter().flat_map(|one| &one.outcomes).filter(|outcome| outcome.scenario == scenario);
        let summaries: Vec<_> = outcomes.map(Outcome::summary).collect();
        let totals = summaries.iter().map(|summary| summary.total);
        let Some(Second { ok, failed, .. }) = totals.clone().max_by_key(|total| total.failed) else { continue };
        let failed = if failed == 0 { "0".into() } else { format!("{failed} of {}", ok + failed) };
        let wait = tenths(summaries.iter().map(|summary| summary.silence).max().unwrap_or(0));
        let overlapping = totals.map(|total| total.overlapping).max().unwrap_or(0);
        let _ = writeln!(out, "| {} | {failed} | {wait} s | {overlapping} |", scenario.name());
    }
    out
}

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

/// Writes a CSV file for each scenario, with one row for each second.
pub fn record(measured: &Measurement, folder: &Path) -> Result<()> {
    std::fs::create_dir_all(folder).with_context(|| format!("create {}", folder.display()))?;
    for outcome in &measured.outcomes {
        let name = format!("{}-{}-{:?}.csv", measured.placement, measured.sidecar, outcome.scenario);
        let path = folder.join(name.to_lowercase());
        std::fs::write(&path, csv(outcome)).with_context(|| format!("write {}", path.display()))?;
    }
    Ok(())
}

fn csv(outcome: &Outcome) -> String {
    let mut out = String::from("second,ok,failed,slow,overlapping,events\n");
    for (index, second) in outcome.seconds().into_iter().enumerate() {
        let Second { ok, failed, slow, overlapping } = second;
        let from = outcome.window.begin + i64::try_from(index).unwrap_or(i64::MAX).saturating_mul(1_000_000_000);
        let happened = outcome.events.iter().filter(|(at, _)| (from..from + 1_000_000_000).contains(at));
        let events: Vec<&str> = happened.map(|(_, what)| what.as_str()).collect();
        let _ = writeln!(out, "{index},{ok},{failed},{slow},{overlapping},\"{}\"", events.join("; "));
    }
    out
}

#[cfg(test)]
mod tests {
    use super::super::calls::{Call, Window};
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
    fn a_row_has_the_worst_results_of_its_scenario() {
        let calm = Outcome { calls: outcome().calls.split_off(2), overlaps: Vec::new(), ..outcome() };
        let all =
            [outcome(), calm].map(|one| Measurement { placement: "ours", sidecar: "1.18.3", outcomes: vec![one] });
        assert_eq!(
            print(&all).lines().skip(2).collect::<Vec<_>>(),
            ["| placement's leader is killed | 1 of 3 | 2.3 s | 1 |"]
        );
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
    fn the_file_has_each_second_with_its_steps() {
        let text = csv(&outcome());
        assert_eq!(text.lines().count(), 4);
        assert_eq!(text.lines().nth(1), Some("0,1,0,0,1,\"killing the leader\""));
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
