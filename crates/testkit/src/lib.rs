//! Helpers for tests, such as golden files, polling for a condition, a check that `src/core` does no I/O, a certificate
//! authority, and fakes of the API server, a disk and sentry. Only tests and the harness in `e2e` may use this crate,
//! because its functions panic like assertions.
//!
//! ```
//! /// Waits for a condition, not for a time.
//! async fn until_healthy(port: u16) {
//!     let healthy = async || testkit::http::get(port, "/healthz", &[]).await.ok().filter(|answer| answer.0 == 200);
//!     testkit::wait_until("the service is healthy", std::time::Duration::from_secs(10), healthy).await;
//! }
//! ```
#![allow(clippy::panic, clippy::missing_panics_doc, reason = "these are assertions")]

use std::future::Future;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

#[cfg(feature = "api-server")]
pub mod api_server;
pub mod ca;
pub mod clock;
#[cfg(feature = "disk")]
pub mod disk;
pub mod flags;
pub mod http;
#[cfg(feature = "log")]
pub mod log;
#[cfg(feature = "mutation")]
pub mod mutation;
mod ports;
pub mod process;
#[cfg(feature = "ring")]
pub mod ring;
pub mod rpcs;
#[cfg(feature = "seeds")]
pub mod seeds;
#[cfg(feature = "sentry")]
pub mod sentry;
#[cfg(feature = "tls")]
pub mod tls;

pub use ports::free_port;

/// Compares `actual` with the file `path`, relative to `manifest_dir` (`env!("CARGO_MANIFEST_DIR")`). With
/// `UPDATE_GOLDEN=1`, as in `make golden`, writes the file instead.
pub fn golden(manifest_dir: &str, path: &str, actual: &str) {
    let file = Path::new(manifest_dir).join(path);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        let folder = file.parent().expect("a golden file lies in a folder");
        std::fs::create_dir_all(folder).expect("the folder of golden files can be made");
        std::fs::write(&file, actual).expect("a golden file can be written");
        return;
    }
    assert_same(&file, actual);
}

fn assert_same(file: &Path, actual: &str) {
    let expected = std::fs::read_to_string(file)
        .unwrap_or_else(|error| panic!("golden file {}: {error}; `make golden` writes it", file.display()));
    assert!(
        expected == actual,
        "{} differs; `make golden` rewrites it, then review the diff.\n{}",
        file.display(),
        first_difference(&expected, actual)
    );
}

fn first_difference(expected: &str, actual: &str) -> String {
    let pairs = expected.lines().zip(actual.lines()).enumerate().find(|(_, (e, a))| e != a);
    match pairs {
        Some((index, (e, a))) => format!("line {}:\n  expected: {e}\n  actual:   {a}", index + 1),
        None => format!("{} lines expected, {} found", expected.lines().count(), actual.lines().count()),
    }
}

/// Chooses how much work a test does, such as its number of cases or clients. Returns `all` if `SIM_SEEDS` is set, as
/// in the long tests, and otherwise `few`, which should be small enough for a debug build.
pub fn few_or_all<T>(few: T, all: T) -> T {
    if std::env::var_os("SIM_SEEDS").is_some() { all } else { few }
}

/// Connects to `server` from the source address 127.0.0.`last`, so that a test can act as several clients with
/// different addresses.
pub async fn tcp_from(last: u8, server: SocketAddr) -> std::io::Result<tokio::net::TcpStream> {
    let socket = tokio::net::TcpSocket::new_v4()?;
    // Without `SO_REUSEADDR`, this connection's local port would be blocked for servers that want to listen on it.
    socket.set_reuseaddr(true)?;
    socket.set_nodelay(true)?;
    socket.bind(([127, 0, 0, last], 0).into())?;
    socket.connect(server).await
}

/// Source text that indicates I/O, a clock, randomness or async, and must therefore not appear in `src/core`.
const IMPURE: [&str; 17] = [
    "tokio::",
    "kube::",
    "tonic::",
    "axum::",
    "hyper::",
    "TcpListener",
    "TcpStream",
    "UdpSocket",
    "ToSocketAddrs",
    "std::fs",
    "std::env",
    "std::process",
    "Instant::now",
    "SystemTime::now",
    "rand::",
    "async fn",
    ".await",
];

/// Panics if a file below `src/core` uses I/O, clocks, randomness, the environment or async. This is a text search,
/// which skips comment lines and test code.
pub fn assert_core_is_pure(manifest_dir: &str) {
    let core = Path::new(manifest_dir).join("src/core");
    let files = files(&core, "rs");
    assert!(!files.is_empty(), "{} holds no Rust files", core.display());
    for file in files.iter().filter(|file| !file.ends_with("tests.rs")) {
        let text = std::fs::read_to_string(file).expect("a source file is readable");
        let code = text.split("#[cfg(test)]").next().unwrap_or_default();
        for (index, line) in code.lines().enumerate().filter(|(_, line)| !line.trim_start().starts_with("//")) {
            for word in IMPURE {
                assert!(!line.contains(word), "{}:{}: the core is pure, but names `{word}`", file.display(), index + 1);
            }
        }
    }
}

/// Returns the files with this extension in a folder and below it.
pub fn files(folder: &Path, extension: &str) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(folder) else { return Vec::new() };
    entries
        .filter_map(|entry| Some(entry.ok()?.path()))
        .flat_map(|path| if path.is_dir() { files(&path, extension) } else { vec![path] })
        .filter(|path| path.extension().is_some_and(|found| found == extension))
        .collect()
}

/// Polls `condition` until it returns a value. Panics with the description `what` once `deadline` has elapsed on both
/// the real clock and tokio's clock, which a test may have paused or slowed down.
pub async fn wait_until<T, F: Future<Output = Option<T>>>(
    what: &str,
    deadline: Duration,
    mut condition: impl FnMut() -> F,
) -> T {
    const POLL: Duration = Duration::from_millis(20);
    let (real, of_tokio) = (Instant::now(), tokio::time::Instant::now());
    loop {
        if let Some(value) = condition().await {
            return value;
        }
        assert!(real.elapsed().min(of_tokio.elapsed()) < deadline, "not within {deadline:?}: {what}");
        tokio::time::sleep(POLL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn core_with(code: &str) -> tempfile::TempDir {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::create_dir_all(folder.path().join("src/core")).expect("a folder");
        std::fs::write(folder.path().join("src/core/mod.rs"), code).expect("a file");
        folder
    }

    fn check(folder: &tempfile::TempDir) {
        assert_core_is_pure(folder.path().to_str().expect("UTF-8"));
    }

    #[test]
    fn a_pure_core_may_read_the_clock_in_its_tests() {
        check(&core_with("fn a() {}\n// tokio:: is named in prose\n#[cfg(test)]\nmod tests { use std::fs; }\n"));
    }

    #[test]
    #[should_panic(expected = "names `SystemTime::now`")]
    fn a_core_that_reads_the_clock_is_refused() {
        check(&core_with("fn a() { SystemTime::now(); }\n"));
    }

    #[test]
    #[should_panic(expected = "line 2")]
    fn a_golden_file_that_differs_shows_where() {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("golden"), "a\nb\n").expect("a file");
        assert_same(&folder.path().join("golden"), "a\nc\n");
    }
}
