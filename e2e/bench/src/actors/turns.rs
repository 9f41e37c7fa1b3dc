//! Turns of actors as their hosts recorded them. Finds turns of the same actor that ran on two hosts at once.
//!
//! If a turn has no recorded end, its host crashed, and the code ended with it. Such a turn counts with its requested
//! duration. If a sidecar cancels a turn, the caller gets an error, and the host no longer owns the actor. Its code may
//! still run for a while; turns of other hosts during that time are counted separately.

use std::collections::BTreeMap;

use anyhow::{Context, Result, bail};

/// Times are nanoseconds of the node's clock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Turn {
    pub id: String,
    pub actor: String,
    /// The pod of the host.
    pub host: String,
    pub begin: i64,
    pub end: i64,
    /// When the sidecar cancelled the turn.
    pub cut: Option<i64>,
}

impl Turn {
    /// When the host stopped owning the actor, as far as this turn shows.
    pub fn owned_until(&self) -> i64 {
        self.cut.map_or(self.end, |cut| cut.min(self.end))
    }
}

/// A turn that began while another host ran the same actor.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Overlap {
    /// The earlier turn, which another host still ran.
    pub running: Turn,
    /// The later turn, which should have waited.
    pub begun: Turn,
}

impl Overlap {
    /// False if the earlier turn was cancelled before, and only its code still ran.
    pub fn has_two_owners(&self) -> bool {
        self.running.owned_until() > self.begun.begin
    }

    /// How long both ran.
    pub fn nanoseconds(&self) -> i64 {
        self.running.end.min(self.begun.end) - self.begun.begin
    }
}

impl std::fmt::Display for Overlap {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { running, begun } = self;
        let late = (begun.begin - running.begin) / 1_000_000;
        let both = self.nanoseconds() / 1_000_000;
        let cut = if self.has_two_owners() { "" } else { ", the first had been cancelled by its sidecar" };
        write!(
            f,
            "{}: {} began {late} ms after {} had, both ran for {both} ms{cut}",
            begun.actor, begun.host, running.host
        )
    }
}

/// Returns the turns that began while another host ran the same actor, ordered by their begin.
pub fn overlaps(turns: &[Turn]) -> Vec<Overlap> {
    let mut by_actor: BTreeMap<&str, Vec<&Turn>> = BTreeMap::new();
    for turn in turns {
        by_actor.entry(&turn.actor).or_default().push(turn);
    }
    let mut found = Vec::new();
    for of_one in by_actor.values_mut() {
        of_one.sort_by_key(|turn| (turn.begin, turn.end));
        let mut running: Vec<&Turn> = Vec::new();
        for begun in of_one.iter().copied() {
            running.retain(|earlier| earlier.end > begun.begin);
            let others = running.iter().filter(|earlier| earlier.host != begun.host);
            let other = others.max_by_key(|earlier| (earlier.owned_until(), earlier.end));
            if let Some(other) = other {
                found.push(Overlap { running: (*other).clone(), begun: begun.clone() });
            }
            running.push(begun);
        }
    }
    found.sort_by_key(|overlap| overlap.begun.begin);
    found
}

/// Parses a journal. Its lines are `b <turn> <actor> <pod> <begin> <length>`, `c <turn> <time>` for a cancellation and
/// `e <turn> <end>`. Lines may be repeated, because a host repeats a write whose answer was lost.
pub fn parse(journal: &str) -> Result<Vec<Turn>> {
    let mut turns: BTreeMap<String, Turn> = BTreeMap::new();
    for line in journal.lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |word: &str| word.parse::<i64>().with_context(|| format!("journal line {line:?}"));
        match words.as_slice() {
            ["b", id, actor, host, begin, length] => {
                let begin = number(begin)?;
                let turn = Turn {
                    id: (*id).to_owned(),
                    actor: (*actor).to_owned(),
                    host: (*host).to_owned(),
                    begin,
                    end: begin + number(length)?,
                    cut: None,
                };
                turns.entry(turn.id.clone()).or_insert(turn);
            }
            ["c", id, at] => {
                let turn = turns.get_mut(*id).with_context(|| format!("turn {id} was cancelled but never began"))?;
                turn.cut = Some(number(at)?);
            }
            ["e", id, end] => {
                let turn = turns.get_mut(*id).with_context(|| format!("turn {id} ends but never began"))?;
                turn.end = number(end)?;
            }
            _ => bail!("journal line {line:?} is invalid"),
        }
    }
    Ok(turns.into_values().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn turn(actor: &str, host: &str, begin: i64, end: i64) -> Turn {
        let id = format!("{host}/{begin}");
        Turn { id, actor: actor.into(), host: host.into(), begin, end, cut: None }
    }

    fn begun(turns: &[Turn]) -> Vec<i64> {
        overlaps(turns).into_iter().map(|overlap| overlap.begun.begin).collect()
    }

    #[test]
    fn consecutive_turns_on_different_hosts_do_not_overlap() {
        let turns = [turn("x", "a", 0, 10), turn("x", "b", 10, 20), turn("x", "a", 21, 30)];
        assert_eq!(begun(&turns), Vec::<i64>::new());
    }

    #[test]
    fn a_turn_that_begins_before_that_of_another_host_ended_overlaps() {
        let turns = [turn("x", "a", 0, 10), turn("x", "b", 9, 20)];
        let found = overlaps(&turns);
        assert_eq!(found, [Overlap { running: turns[0].clone(), begun: turns[1].clone() }]);
        assert_eq!(found[0].nanoseconds(), 1);
    }

    #[test]
    fn the_order_of_the_journal_does_not_matter() {
        assert_eq!(begun(&[turn("x", "b", 9, 20), turn("x", "a", 0, 10)]), [9]);
    }

    #[test]
    fn a_long_turn_can_overlap_with_several() {
        let turns = [turn("x", "a", 0, 100), turn("x", "b", 10, 20), turn("x", "b", 90, 120)];
        assert_eq!(begun(&turns), [10, 90]);
    }

    #[test]
    fn two_turns_that_begin_at_the_same_time_are_one_overlap() {
        assert_eq!(begun(&[turn("x", "a", 5, 9), turn("x", "b", 5, 8)]), [5]);
    }

    #[test]
    fn turns_of_other_actors_or_of_the_same_host_do_not_overlap() {
        let turns = [turn("x", "a", 0, 10), turn("y", "b", 5, 15), turn("x", "a", 8, 12)];
        assert_eq!(begun(&turns), Vec::<i64>::new());
    }

    #[test]
    fn a_cancelled_turn_no_longer_owns_the_actor() {
        let cut = |at| Turn { cut: Some(at), ..turn("x", "a", 0, 10) };
        let owners = |first: Turn| overlaps(&[first, turn("x", "b", 8, 20)])[0].has_two_owners();
        assert!(owners(turn("x", "a", 0, 10)) && owners(cut(9)));
        assert!(!owners(cut(8)) && !owners(cut(3)));
    }

    #[test]
    fn a_cancelled_turn_does_not_hide_one_that_owns_the_actor() {
        let cut = Turn { cut: Some(1), ..turn("x", "a", 0, 100) };
        let found = overlaps(&[cut, turn("x", "c", 2, 12), turn("x", "b", 10, 20)]);
        assert_eq!(found.iter().map(Overlap::has_two_owners).collect::<Vec<_>>(), [false, true]);
    }

    #[test]
    fn repeated_lines_of_the_journal_count_once() {
        let journal = "b p/1 x p 100 50\nb p/1 x p 100 50\nb p/2 y p 120 50\nc p/2 130\ne p/1 155\n";
        let turns = parse(journal).unwrap();
        let short: Vec<_> = turns.iter().map(|t| (t.id.as_str(), t.begin, t.end, t.cut)).collect();
        assert_eq!(short, [("p/1", 100, 155, None), ("p/2", 120, 170, Some(130))]);
    }

    #[test]
    fn an_invalid_journal_is_an_error() {
        assert!(parse("e p/1 155\n").is_err());
        assert!(parse("c p/1 155\n").is_err());
        assert!(parse("b p/1 x p 100\n").is_err());
        assert!(parse("b p/1 x p soon 50\n").is_err());
    }
}
