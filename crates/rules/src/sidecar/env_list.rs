//! Parses the comma-separated lists in `dapr.io/env`, `dapr.io/env-from-secret` and `dapr.io/volume-mounts(-rw)`.
//!
//! In a list of environment variables, a comma starts a new variable only if `NAME=` follows. Otherwise it belongs to
//! the value, so `A=1,B=x,y` sets `B` to `x,y`.

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry<'a> {
    /// Text before the first `=`.
    pub name: &'a str,
    /// Text after the first `=`.
    pub value: &'a str,
}

impl Entry<'_> {
    /// Whether the name, the Secret or the key in `NAME=secret:key` is empty, as happens when a template renders an
    /// unset value.
    pub fn lacks_a_part(&self) -> bool {
        self.name.is_empty() || secret_source(self.value).is_some_and(|it| it.secret.is_empty() || it.key.is_empty())
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SecretSource<'a> {
    pub secret: &'a str,
    pub key: &'a str,
}

/// Splits a list of variables into its trimmed parts, including malformed ones without `=`.
pub fn parts(list: &str) -> impl Iterator<Item = &str> {
    split(list).into_iter().map(str::trim)
}

/// Parses a list of variables into names and values. Parts without `=` are skipped.
pub fn entries(list: &str) -> Vec<Entry<'_>> {
    parts(list).filter_map(|part| part.split_once('=')).map(|(name, value)| Entry { name, value }).collect()
}

/// Parses `secret:key`, or a single name that is both the Secret and the key. Returns `None` if there is more than one
/// `:`.
pub fn secret_source(value: &str) -> Option<SecretSource<'_>> {
    let value = value.trim();
    match value.split_once(':') {
        None => Some(SecretSource { secret: value, key: value }),
        Some((_, key)) if key.contains(':') => None,
        Some((secret, key)) => Some(SecretSource { secret: secret.trim(), key: key.trim() }),
    }
}

/// Parses `volume:path` pairs. `Err` contains an invalid entry.
pub fn mounts(list: &str) -> impl Iterator<Item = Result<(&str, &str), &str>> {
    let entries = list.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    entries.map(|entry| entry.split_once(':').filter(|(_, path)| !path.contains(':')).ok_or(entry))
}

fn split(list: &str) -> Vec<&str> {
    let mut parts = Vec::new();
    let (mut start, mut at) = (0, 0);
    while let Some(comma) = list[at..].find(',').map(|offset| at + offset) {
        if let Some(length) = new_name(&list[comma + 1..]) {
            parts.push(&list[start..comma]);
            start = comma + 1;
            at = start + length;
        } else {
            at = comma + 1;
        }
    }
    parts.push(&list[start..]);
    parts
}

/// If `text` starts with `NAME=`, possibly after whitespace, returns the number of bytes up to and including the `=`.
fn new_name(text: &str) -> Option<usize> {
    let name = text.trim_start_matches([' ', '\t', '\n', '\r', '\x0c']);
    let end = name.find(|c: char| !c.is_ascii_alphanumeric() && c != '_')?;
    let begins_well = name.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    (begins_well && name[end..].starts_with('=')).then(|| text.len() - name.len() + end + 1)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn pairs(list: &str) -> Vec<(&str, &str)> {
        entries(list).into_iter().map(|e| (e.name, e.value)).collect()
    }

    #[test]
    fn commas_inside_values_stay() {
        assert_eq!(pairs("A=1,B=x,y,C=2"), [("A", "1"), ("B", "x,y"), ("C", "2")]);
        assert_eq!(pairs("R=a.b=c,d.e=f,Z=1"), [("R", "a.b=c,d.e=f"), ("Z", "1")]);
        assert_eq!(
            pairs("HTTP_PROXY=http://proxy:3128, NO_PROXY=localhost,127.0.0.1"),
            [("HTTP_PROXY", "http://proxy:3128"), ("NO_PROXY", "localhost,127.0.0.1")]
        );
    }

    #[test]
    fn invalid_parts_are_handled_as_in_upstream() {
        assert_eq!(pairs("A = b"), [("A ", " b")]);
        assert_eq!(pairs("nothing"), []);
        assert_eq!(pairs(""), []);
        assert_eq!(pairs("A=,B="), [("A", ""), ("B", "")]);
        assert_eq!(pairs("A=1,,B=2"), [("A", "1,"), ("B", "2")]);
        assert_eq!(pairs("A=1,B =2"), [("A", "1,B =2")]);
        assert_eq!(pairs("A=1,2B=3"), [("A", "1,2B=3")]);
        assert_eq!(pairs("A=\"x,y\""), [("A", "\"x,y\"")]);
    }

    #[test]
    fn secrets_are_named_with_or_without_a_key() {
        assert_eq!(secret_source(" db : password "), Some(SecretSource { secret: "db", key: "password" }));
        assert_eq!(secret_source("token"), Some(SecretSource { secret: "token", key: "token" }));
        assert_eq!(secret_source("a:b:c"), None);
        assert_eq!(secret_source(":"), Some(SecretSource { secret: "", key: "" }));
    }

    #[test]
    fn mounts_need_exactly_one_colon() {
        let found: Vec<_> = mounts("certs:/certs, data:/d,bad,a:b:c,").collect();
        assert_eq!(found, [Ok(("certs", "/certs")), Ok(("data", "/d")), Err("bad"), Err("a:b:c")]);
    }

    proptest! {
        #[test]
        fn any_text_is_split_without_a_panic(text in "\\PC{0,40}") {
            let _ = entries(&text);
            mounts(&text).for_each(drop);
        }
    }
}
