//! Glob patterns for paths, as in `analyze --exclude`.

use globset::{GlobBuilder, GlobMatcher};

/// A pattern that matches the last segments of a path. `*` and `?` match within one segment, and `**` matches any
/// number of folders. All other characters stand for themselves.
pub fn at_end(pattern: &str) -> Result<GlobMatcher, &'static str> {
    let names = pattern.split(std::path::is_separator).filter(|name| !matches!(*name, "" | "."));
    let escaped = |name: &str| globset::escape(name).replace("[*]", "*").replace("[?]", "?");
    let glob = format!("**/{}", names.map(escaped).collect::<Vec<_>>().join("/"));
    let built = GlobBuilder::new(&glob).literal_separator(true).backslash_escape(false).build();
    let built = built.ok().filter(|_| glob != "**/").ok_or("expected a name or a path, such as tests or '*.dev.yaml'");
    Ok(built?.compile_matcher())
}
