//! Files that would take too much time or memory are refused.

use std::fmt::Write;

use crate::analyze;

const HEAD: &str = "apiVersion: v1\nkind: ConfigMap\n";

/// Anchors of which each has `width` aliases of the one before.
fn chain(first: &str, levels: usize, width: usize) -> String {
    let mut text = format!("{HEAD}a0: &a0 {first}\n");
    for level in 1..levels {
        writeln!(text, "a{level}: &a{level} [{}]", format!("*a{},", level - 1).repeat(width)).expect("a text grows");
    }
    text
}

#[test]
fn deep_nesting_and_alias_bombs_are_refused() {
    let nested = |depth: usize| format!("{HEAD}a: {}{}", "[".repeat(depth), "]".repeat(depth));
    for (text, wanted) in [
        (nested(100), "nested deeper than 100 levels"),
        (nested(1_000_000), "nested deeper than 100 levels"),
        (format!("{}1", "{\"a\":".repeat(100_000)), "nested deeper than 100 levels"),
        (format!("{}a", "- ".repeat(100_000)), "nested deeper than 100 levels"),
        (chain("x", 200, 1), "nested deeper than 100 levels"),
        (chain("x", 30, 10), "aliases copy more than"),
        (chain(&"x".repeat(100_000), 2, 100_000), "aliases copy more than"),
    ] {
        let run = analyze(&["-"], text.as_bytes());
        assert!(run.code == 2 && run.err.contains(wanted), "{wanted}: {}", run.err);
    }
    for allowed in [nested(99), chain("x", 5, 10)] {
        assert_eq!(analyze(&["-"], allowed.as_bytes()).code, 0);
    }
}

#[test]
fn a_large_file_or_an_endless_stream_is_refused() {
    let file = tempfile::NamedTempFile::new().unwrap();
    file.as_file().set_len((64 << 20) + 1).unwrap();
    for path in [file.path().to_str().unwrap(), "/dev/zero"] {
        let run = analyze(&[path], b"");
        assert!(run.code == 2 && run.err.contains("larger than 64 MiB"), "{}", run.err);
    }
}
