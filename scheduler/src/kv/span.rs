//! An arbitrary range of keys, as an etcd read may request it.

use super::key_range::Keys;

/// The keys from `key` up to, but excluding, `end`.
pub(super) struct Span<'a> {
    pub key: &'a [u8],
    /// As in etcd, an empty `end` selects only `key`, and a single zero byte means that there is no upper bound.
    pub end: &'a [u8],
}

impl Span<'_> {
    pub fn contains(&self, key: &[u8]) -> bool {
        match self.end {
            [] => key == self.key,
            [0] => key >= self.key,
            end => (self.key..end).contains(&key),
        }
    }

    /// Narrows the search within `folder`, a key prefix such as `dapr/jobs/`. Returns a key or prefix, relative to the
    /// folder, that covers all keys of the span there. It may cover more, so filter with `contains`. `None` if the span
    /// has no keys in the folder.
    pub fn in_folder(&self, folder: &str) -> Option<Keys> {
        if self.end.is_empty() {
            return Some(Keys::One(str::from_utf8(self.key).ok()?.strip_prefix(folder)?.to_owned()));
        }
        let first = self.key.max(folder.as_bytes());
        let rest = first.strip_prefix(folder.as_bytes()).filter(|_| self.contains(first))?;
        // Use the common prefix of the first key and the end. If the end is exactly the first key after a prefix that
        // is one byte longer, use that longer prefix.
        let shared = first.iter().zip(self.end).take_while(|(one, other)| one == other).count();
        let is_next = self.end.len() == shared + 1
            && first.get(shared).and_then(|byte| byte.checked_add(1)) == Some(self.end[shared]);
        let prefix = &rest[..(shared + usize::from(is_next)).saturating_sub(folder.len())];
        Some(Keys::Prefix(prefix.utf8_chunks().next().map(|chunk| chunk.valid().to_owned()).unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_searches_no_more_of_a_folder_than_its_keys_have_in_common() {
        let keys = |key: &str, end: &str| Span { key: key.as_bytes(), end: end.as_bytes() }.in_folder("jobs/");
        let prefix = |text: &str| Some(Keys::Prefix(text.into()));
        assert_eq!([keys("jobs/ab", "jobs/ac"), keys("jobs/ab", "jobs/ad")], [prefix("ab"), prefix("a")]);
        assert_eq!([keys("jobs", "jobt"), keys("", "\0"), keys("jobs/a", "k")], [prefix(""), prefix(""), prefix("")]);
        assert_eq!(
            [keys("a", "b"), keys("k", "\0"), keys("jobs/b", "jobs/a"), keys("a", "")],
            [None, None, None, None]
        );
        assert_eq!(keys("jobs/a", ""), Some(Keys::One("a".into())));
    }
}
