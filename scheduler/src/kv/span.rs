//! Any range of keys, as reads may name it.

use super::key_range::Keys;

/// From `key` to `end`, exclusive.
pub(super) struct Span<'a> {
    pub key: &'a [u8],
    /// As in etcd: empty for only `key`, and a zero byte for no end.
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

    /// Keys that include all of the span in this folder, without the folder; `None` if it has none there.
    pub fn in_folder(&self, folder: &str) -> Option<Keys> {
        if self.end.is_empty() {
            return Some(Keys::One(str::from_utf8(self.key).ok()?.strip_prefix(folder)?.to_owned()));
        }
        let first = self.key.max(folder.as_bytes());
        let rest = first.strip_prefix(folder.as_bytes()).filter(|_| self.contains(first))?;
        // The end shares the prefix of all keys, or is the first key after it.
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
