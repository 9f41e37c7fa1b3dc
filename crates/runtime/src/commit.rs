//! The commit that the program was built from.
//!
//! Only the `main.rs` files read it from the build environment, so that a new commit does not recompile any library.

use std::sync::OnceLock;

static COMMIT: OnceLock<&'static str> = OnceLock::new();

/// Stores the commit. Each service's `main` calls this first, with `option_env!("DAPRCP_COMMIT")`.
pub fn set_commit(commit: Option<&'static str>) {
    if let Some(commit) = commit.filter(|commit| !commit.is_empty()) {
        COMMIT.get_or_init(|| commit);
    }
}

/// Returns the commit, or `unknown` if the build did not provide one.
pub fn commit() -> &'static str {
    COMMIT.get().copied().unwrap_or("unknown")
}
