//! Recognizes placeholders such as `${HOST}` or `your-password`, which a person or a script replaces before a manifest
//! is applied. In files, the checks accept them as a resource's name and as a value in a Component's `spec.metadata`.

/// Opening and closing delimiters of a variable in common template syntaxes.
const BRACKETS: [(&str, &str); 6] = [("${", "}"), ("$(", ")"), ("{{", "}}"), ("#{", "}"), ("<", ">"), ("__", "__")];
/// Prefixes of values that ask the reader to fill something in, such as `your-password` or `replace-me`.
const REQUESTS: [&str; 4] = ["your-", "your_", "your ", "replace"];

pub fn is_placeholder(text: &str) -> bool {
    let is_variable = |name: &str| name.bytes().all(|c| c.is_ascii_uppercase() || c.is_ascii_digit() || c == b'_');
    let begins_with = |word: &&str| text.get(..word.len()).is_some_and(|start| start.eq_ignore_ascii_case(word));
    BRACKETS.iter().any(|(open, close)| text.split_once(open).is_some_and(|(_, rest)| rest.contains(close)))
        || text.strip_prefix('$').is_some_and(is_variable)
        || REQUESTS.iter().any(begins_with)
        || text.len() > 2 && text.bytes().all(|c| matches!(c, b'*' | b'x' | b'X' | b'.'))
}
