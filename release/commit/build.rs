//! The build script of every program. After `cargo install --git`, it names the commit that cargo checked out.
//!
//! `make release` sets `DAPRCP_COMMIT` itself. Other builds name no commit, so that a new one compiles nothing again.

use std::path::Path;

fn main() {
    println!("cargo::rerun-if-changed=../release/commit/build.rs");
    // Cargo marks each of its checkouts with this file, and names its folder after the commit.
    if let Ok(marker) = Path::new("../.cargo-ok").canonicalize()
        && let Some(commit) = marker.parent().and_then(Path::file_name)
    {
        println!("cargo::rustc-env=DAPRCP_COMMIT={}", commit.display());
    }
}
