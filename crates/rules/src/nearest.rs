//! Suggests the known name that a misspelt one was probably meant to be, by edit distance.

use std::borrow::Borrow;
use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};

/// Number of keys on each side of a name, in alphabetical order, that `neighbours` returns. Comparing only these keeps
/// the total work linear in the number of names.
const NEIGHBOURS: usize = 40;
/// Max length of a name, in bytes, for which a suggestion is sought.
const MAX_LENGTH: usize = 100;
/// Fixed cost of computing one edit distance, in steps of the budget. It accounts for the memory allocations.
const ALLOCATIONS: usize = 100;

/// Returns the most similar of the `known` names, if it differs from `name` only in case or by a few typos: none below
/// 4 bytes, one up to 8, and otherwise two. The digits must be equal, so `orders-v1` is not a misspelling of
/// `orders-v2`. It never suggests `name` itself, and suggests nothing for a name above 100 bytes.
pub fn nearest<'a>(name: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    nearest_paid(name, known, |_| true)
}

/// Like `nearest`, but calls `pay` with the cost of each comparison in steps, and ends the search when it returns
/// false.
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

/// The keys of `known` that sort closest to `name`. They are a bounded set of candidates for a suggestion, however
/// large the map is.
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
