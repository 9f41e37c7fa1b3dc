//! Glob patterns for paths, as in `analyze --exclude`.

use std::path::Path;

/// A pattern that matches the last segments of a path. `*` and `?` match within one segment, and `**` matches any
/// number of folders.
#[derive(Debug, Clone)]
pub struct Glob {
    names: Vec<Vec<char>>,
}

impl Glob {
    pub fn new(pattern: &str) -> Result<Self, &'static str> {
        let names = pattern.split(std::path::is_separator).filter(|name| !matches!(*name, "" | "."));
        let names: Vec<Vec<char>> = ["**"].into_iter().chain(names).map(|name| name.chars().collect()).collect();
        if names.len() > 1 {
            Ok(Self { names })
        } else {
            Err("expected a name or a path, such as tests or '*.dev.yaml'")
        }
    }

    pub fn matches(&self, path: &Path) -> bool {
        let names: Vec<Vec<char>> = path.iter().map(|name| name.to_string_lossy().chars().collect()).collect();
        let is_name = |pattern: &Vec<char>, name: &Vec<char>| fits(pattern, name, &'*', |p, c| *p == '?' || p == c);
        fits(&self.names, &names, &vec!['*', '*'], is_name)
    }
}

/// Wildcard matching, used both for the characters of a name and for the segments of a path. `star` matches any number
/// of items, and `is_same` compares all other parts. It takes time proportional to the product of both lengths.
fn fits<T: PartialEq>(pattern: &[T], items: &[T], star: &T, is_same: impl Fn(&T, &T) -> bool) -> bool {
    // `reached[n]` says whether the part of the pattern processed so far matches the first `n` items.
    let mut reached: Vec<bool> = (0..=items.len()).map(|count| count == 0).collect();
    for part in pattern {
        reached = if part == star {
            let first = reached.iter().position(|is_reached| *is_reached);
            (0..=items.len()).map(|count| first.is_some_and(|first| count >= first)).collect()
        } else {
            let next = reached.iter().zip(items).map(|(is_reached, item)| *is_reached && is_same(part, item));
            [false].into_iter().chain(next).collect()
        };
    }
    reached[items.len()]
}
