//! Reads the rows of a damaged table, and skips the key ranges that cannot be read.

use std::iter;

use super::rows::{Row, RowTable, end_of};
use crate::core::model::key::MAX_KEY_LENGTH;

/// For the binary search, keys are padded to this many bytes and treated as big-endian numbers. No key is longer.
const DIGITS: usize = MAX_KEY_LENGTH + 64;

/// Yields the readable rows whose keys begin with `prefix`, in order, and a `None` for each unreadable range.
pub fn readable_rows(table: &dyn RowTable, prefix: &[u8]) -> impl Iterator<Item = Option<Row>> {
    let (mut last, until) = (prefix.to_vec(), end_of(prefix));
    let mut rows = table.range(&last, &until);
    iter::from_fn(move || {
        let row = rows.next()?.ok();
        if let Some((key, _)) = &row {
            last = key.to_vec();
        } else {
            last = next_readable(table, &last, &until);
            rows = if last < until { table.range(&last, &until) } else { Box::new(iter::empty()) };
        }
        Some(row)
    })
}

/// Finds the end of an unreadable range by binary search: a key after `bad` at which a scan succeeds, while a scan from
/// just before it fails. Returns `until` if there is none.
fn next_readable(table: &dyn RowTable, bad: &[u8], until: &[u8]) -> Vec<u8> {
    let padded = |key: &[u8]| key.iter().copied().chain(iter::repeat(0)).take(DIGITS).collect::<Vec<_>>();
    let (mut bad, mut good) = (padded(bad), padded(until));
    loop {
        let middle = middle(&bad, &good);
        if middle == bad {
            return good;
        }
        if matches!(table.range(&middle, until).next(), Some(Err(_))) {
            bad = middle;
        } else {
            good = middle;
        }
    }
}

/// The midpoint of two big-endian numbers of equal length, rounded down.
fn middle(one: &[u8], other: &[u8]) -> Vec<u8> {
    let (mut sum, mut carry) = (vec![0; one.len()], false);
    for (digit, (one, other)) in sum.iter_mut().zip(one.iter().zip(other)).rev() {
        (*digit, carry) = one.carrying_add(*other, carry);
    }
    for digit in &mut sum {
        (*digit, carry) = (*digit >> 1 | u8::from(carry) << 7, *digit & 1 == 1);
    }
    sum
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::core::{Bytes, DiskError, RowChange, TableRows};

    /// Has the keys `j00` to `j99`, of which these cannot be read.
    #[derive(Debug)]
    struct Damaged(Vec<u8>);

    impl RowTable for Damaged {
        fn get(&self, _key: &[u8]) -> Result<Option<Bytes>, DiskError> {
            Ok(None)
        }

        fn range(&self, from: &[u8], _until: &[u8]) -> TableRows {
            let all = (0..100).map(|number| (number, Bytes::from(format!("j{number:02}").as_bytes())));
            let row = |(number, key)| {
                if self.0.contains(&number) { Err(DiskError("bad".into())) } else { Ok((key, [number].into())) }
            };
            Box::new(all.filter(|(_, key)| **key >= *from).map(row).collect::<Vec<_>>().into_iter())
        }

        fn with(&self, _: &mut dyn Iterator<Item = RowChange>, _live: usize) -> Result<Arc<dyn RowTable>, DiskError> {
            Err(DiskError("it is only read".into()))
        }

        fn size(&self) -> u64 {
            0
        }
    }

    #[test]
    fn all_rows_around_a_gap_are_read() {
        for bad in [vec![0], vec![17, 18, 19, 20], vec![99], (0..100).collect()] {
            let table = Damaged(bad.clone());
            let read: Vec<_> = readable_rows(&table, b"j").map(|row| row.map(|(_, value)| value[0])).collect();
            let mut expected: Vec<_> = (0..100).map(|number| (!bad.contains(&number)).then_some(number)).collect();
            expected.dedup();
            assert_eq!(read, expected);
        }
    }
}
