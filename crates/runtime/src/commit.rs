//! The commit that the program was built from.
//!
//! Only a `main.rs` reads it from the build's environment, so that a new commit compiles no library again.

use std::sync::OnceLock;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// A `main` first calls this with `option_env!("DAPRCP_COMMIT")`.
pub fn set_commit(commit: Option<&'static str>) {
    if let Some(commit) = commit.filter(|commit| !commit.is_empty()) {
        COMMIT.get_or_init(|| commit);
    }
}

/// `unknown` if the build did not name one.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("unknown")
}
