//! An ordered map with structural sharing, so that cloning it is cheap.
//!
//! Each reader of the jobs clones the map of unsaved changes, and all other access is blocked meanwhile. Existing
//! crates either have a licence that this repository does not accept (`im`, `imbl`), or allocate for each entry
//! (`rpds`).

use std::borrow::Borrow;
use std::cmp::Ordering;
use std::mem;
use std::sync::Arc;

/// Maximum number of entries in a part. A larger part is split in two.
const MAX_PART: usize = 128;

/// A sorted map, divided into copy-on-write chunks called parts. A clone shares all parts with the original, and a part
/// is copied when it is first modified.
#[derive(Clone, Debug)]
pub(in crate::core) struct SharedMap<K, V> {
    /// Ordered by key. No part is empty.
    parts: Vec<Arc<Vec<(K, V)>>>,
}

impl<K, V> Default for SharedMap<K, V> {
    fn default() -> Self {
        Self { parts: Vec::new() }
    }
}

impl<K: Ord, V> SharedMap<K, V> {
    /// Returns the index of the part for `key`, and the position within that part: `Ok` if the key is there, `Err` with
    /// the insertion point if not.
    fn find<Q: Ord + ?Sized>(&self, key: &Q) -> (usize, Result<usize, usize>)
    where
        K: Borrow<Q>,
    {
        let compare = |(known, _): &(K, V)| key.cmp(known.borrow()).reverse();
        let part = self.parts.partition_point(|part| part.first().map(compare).is_some_and(Ordering::is_le));
        let part = part.saturating_sub(1);
        (part, self.parts.get(part).map_or(Err(0), |part| part.binary_search_by(compare)))
    }

    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&(K, V)>
    where
        K: Borrow<Q>,
    {
        let (part, position) = self.find(key);
        self.parts.get(part)?.get(position.ok()?)
    }

    /// All entries from a key on.
    pub fn starting_at<'a, Q: Ord + ?Sized>(&'a self, key: &Q) -> impl Iterator<Item = &'a (K, V)> + use<'a, K, V, Q>
    where
        K: Borrow<Q>,
    {
        let (part, Ok(position) | Err(position)) = self.find(key);
        self.parts[part..].iter().flat_map(|part| part.iter()).skip(position)
    }
}

impl<K: Clone + Ord, V: Clone> SharedMap<K, V> {
    /// Returns the value that the key had before.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        let (part, position) = self.find(&key);
        let Some(entries) = self.parts.get_mut(part).map(Arc::make_mut) else {
            self.parts.push(Arc::new(vec![(key, value)]));
            return None;
        };
        match position {
            Ok(position) => return Some(mem::replace(&mut entries[position], (key, value)).1),
            Err(position) => entries.insert(position, (key, value)),
        }
        if entries.len() > MAX_PART {
            let upper = entries.split_off(MAX_PART / 2);
            entries.shrink_to_fit();
            self.parts.insert(part + 1, Arc::new(upper));
        }
        None
    }

    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let (part, position) = self.find(key);
        let position = position.ok()?;
        let entries = Arc::make_mut(self.parts.get_mut(part)?);
        let (_, value) = entries.remove(position);
        if entries.is_empty() {
            self.parts.remove(part);
        } else if entries.len() < entries.capacity() / 4 {
            entries.shrink_to(2 * entries.len());
        }
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_change_copies_only_the_part_that_has_the_entry() {
        let mut map = SharedMap::default();
        for key in 0..10_000 {
            map.insert(key, "old");
        }
        let copy = map.clone();
        assert_eq!(map.insert(5000, "new"), Some("old"));
        let shared = copy.parts.iter().zip(&map.parts).filter(|(theirs, ours)| Arc::ptr_eq(theirs, ours));
        assert_eq!(shared.count(), copy.parts.len() - 1);
        assert_eq!((copy.get(&5000), map.get(&5000)), (Some(&(5000, "old")), Some(&(5000, "new"))));
    }

    proptest! {
        #[test]
        fn it_has_the_entries_of_an_ordinary_map_and_copies_keep_theirs(
            changes in proptest::collection::vec((0..3_u8, 0..2000_u16), 0..4000),
            from in 0..2000_u16,
        ) {
            let mut map: SharedMap<u16, usize> = SharedMap::default();
            let (mut expected, mut copies) = (BTreeMap::new(), Vec::new());
            for (number, (kind, key)) in changes.into_iter().enumerate() {
                if number % 1000 == 0 {
                    copies.push((map.clone(), expected.clone()));
                }
                if kind == 0 {
                    prop_assert_eq!(map.remove(&key), expected.remove(&key));
                } else {
                    prop_assert_eq!(map.insert(key, number), expected.insert(key, number));
                }
            }
            copies.push((map, expected));
            for (map, expected) in copies {
                let entry = |(key, number): (&u16, &usize)| (*key, *number);
                prop_assert!(map.starting_at(&0).copied().eq(expected.iter().map(entry)));
                prop_assert!(map.starting_at(&from).copied().eq(expected.range(from..).map(entry)));
                prop_assert_eq!(map.get(&from).map(|(_, number)| number), expected.get(&from));
            }
        }
    }
}
