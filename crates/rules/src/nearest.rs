//! Finds the name that a misspelt one was meant to be.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// Among many names only this many on each side in the alphabet are compared, so that the work stays linear.
const NEIGHBOURS: usize = 40;
/// Longer names are not compared.
const MAX_LENGTH: usize = 100;
/// Steps that each comparison needs for its memory.
const ALLOCATIONS: usize = 100;

/// Returns the most similar of `known`, if it differs only by case or by a slip of the pen. Names with other digits are
/// other names: `orders-v1` is no misspelling of `orders-v2`.
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    nearest_paid(name, known, |_| true)
}

/// Ends the search when `pay` refuses the steps of the next comparison.
pub fn nearest_paid<'a>(
    name: &str,
    known: impl IntoIterator<Item = &'a str>,
    pay: impl Fn(usize) -> bool,
) -> Option<&'a str> {
    let typos = match name.len() {
        0..4 => 0,
        4..9 => 1,
        9..=MAX_LENGTH => 2,
        _ => return None,
    };
    let lower = name.to_ascii_lowercase();
    let has_same_digits =
        |other: &str| name.bytes().filter(u8::is_ascii_digit).eq(other.bytes().filter(u8::is_ascii_digit));
    let known = known.into_iter().take_while(|_| pay(name.len() + 1));
    let close = known.filter(|other| other.len().abs_diff(name.len()) <= typos && has_same_digits(other));
    let close = close.take_while(|other| pay(ALLOCATIONS + name.len() * other.len()));
    let measured = close.map(|other| (strsim::osa_distance(&lower, &other.to_ascii_lowercase()), other));
    measured.filter(|(distance, other)| *distance <= typos && *other != name).min().map(|(_, other)| other)
}

/// The keys of a map of any size among which a similar name is sought.
pub fn neighbours<'a, K: Borrow<str> + Ord, V>(
    name: &str,
    known: &'a BTreeMap<K, V>,
) -> impl Iterator<Item = &'a str> + use<'a, K, V> {
    let lower = name.to_ascii_lowercase();
    let before = known.range::<str, _>((Unbounded, Excluded(lower.as_str()))).rev().take(NEIGHBOURS);
    let after = known.range::<str, _>((Included(lower.as_str()), Unbounded)).take(NEIGHBOURS);
    before.chain(after).map(|(key, _)| key.borrow())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_slip_of_the_pen_is_corrected() {
        let known = ["redisHost", "order-service", "orders-v2", "api", "cart"];
        for (name, meant) in [
            ("redisHots", Some("redisHost")),
            ("Order_Service", Some("order-service")),
            ("API", Some("api")),
            ("carts", Some("cart")),
            ("orders-v1", None),
            ("app", None),
            ("user-service", None),
        ] {
            assert_eq!(nearest(name, known), meant, "{name}");
        }
    }

    #[test]
    fn a_name_is_found_among_thousands() {
        let known: BTreeMap<_, _> = (0..5000).map(|n| (format!("app-{n}-service"), n)).collect();
        assert_eq!(nearest("App-2500-servce", neighbours("App-2500-servce", &known)), Some("app-2500-service"));
    }
}
