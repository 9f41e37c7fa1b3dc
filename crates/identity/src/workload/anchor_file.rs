//! Polls the file with the trust anchors, and publishes each change.
//!
//! The file may not exist yet, because it is mounted from a ConfigMap that sentry fills. Unreadable or invalid content
//! never replaces valid anchors. Each new error is logged once.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::{MissedTickBehavior, interval};

use crate::TrustAnchors;

/// While the file has not appeared yet, only one poll in this many logs that it is missing.
const CHECKS_PER_REPORT: u32 = 30;

/// Result of the last check, so that an unchanged state is not logged again.
#[derive(Debug, PartialEq, Eq)]
enum Seen {
    Nothing,
    Content(Bytes),
    Fault(String),
}

/// Reads `path` once per `poll` interval, and sends each new valid content to `anchors`. Never returns.
pub(super) async fn follow(
    path: &Path,
    poll: Duration,
    anchors: &watch::Sender<Option<Arc<TrustAnchors>>>,
) -> std::convert::Infallible {
    let mut checks = interval(poll);
    checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut seen = Seen::Nothing;
    let mut missing: u32 = 0;
    loop {
        checks.tick().await;
        match tokio::fs::read(path).await {
            Ok(content) => {
                let content = Bytes::from(content);
                if seen != Seen::Content(content.clone()) {
                    take(&content, path, anchors);
                    seen = Seen::Content(content);
                }
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound && anchors.borrow().is_none() => {
                if missing.is_multiple_of(CHECKS_PER_REPORT) {
                    tracing::info!(path = %path.display(), "waiting for the trust anchors file");
                }
                missing = missing.wrapping_add(1);
            }
            Err(error) => {
                let fault = Seen::Fault(error.to_string());
                if seen != fault {
                    tracing::error!(%error, path = %path.display(), "cannot read trust anchors, keeping the old ones");
                    seen = fault;
                }
            }
        }
    }
}

/// Parses `content`, and publishes it if it is valid and differs from the current anchors.
fn take(content: &Bytes, path: &Path, anchors: &watch::Sender<Option<Arc<TrustAnchors>>>) {
    let path = path.display();
    match TrustAnchors::parse(content.clone()) {
        Err(error) => {
            tracing::error!(%error, %path, "trust anchors file is invalid, keeping the old ones");
        }
        Ok(new) => {
            // After an error, the file may have its previous content again. That must not count as a change.
            let changed = anchors.send_if_modified(|current| {
                let same = current.as_ref().is_some_and(|old| old.pem() == new.pem());
                if !same {
                    *current = Some(Arc::new(new));
                }
                !same
            });
            if changed {
                tracing::info!(%path, "trust anchors loaded");
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const POLL: Duration = Duration::from_secs(1);

    fn root(name: &str) -> String {
        let key = rcgen::KeyPair::generate().unwrap();
        let params = rcgen::CertificateParams::new([name.to_owned()]).unwrap();
        params.self_signed(&key).unwrap().pem()
    }

    /// Lets `follow` read the file several times. Time is paused.
    async fn several_checks(following: impl Future<Output = std::convert::Infallible>) {
        assert!(tokio::time::timeout(POLL * 5, following).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn invalid_content_never_replaces_valid_anchors() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("ca.crt");
        let good = root("a");
        let (tx, mut rx) = watch::channel(None);
        let mut following = Box::pin(follow(&file, POLL, &tx));
        several_checks(&mut following).await;
        assert!(rx.borrow().is_none(), "no file yet");

        std::fs::write(&file, "garbage").unwrap();
        several_checks(&mut following).await;
        assert!(rx.borrow().is_none(), "no valid content yet");

        std::fs::write(&file, &good).unwrap();
        several_checks(&mut following).await;
        assert!(rx.borrow_and_update().is_some());

        for bad in ["", "garbage", &good[..good.len() / 2]] {
            std::fs::write(&file, bad).unwrap();
            several_checks(&mut following).await;
            assert!(!rx.has_changed().unwrap(), "{bad:?}");
        }
        std::fs::remove_file(&file).unwrap();
        several_checks(&mut following).await;
        std::fs::create_dir(&file).unwrap();
        several_checks(&mut following).await;
        assert!(!rx.has_changed().unwrap(), "no file");
        std::fs::remove_dir(&file).unwrap();

        std::fs::write(&file, &good).unwrap();
        several_checks(&mut following).await;
        assert!(!rx.has_changed().unwrap(), "the same content is no change");

        let other = good + &root("b");
        std::fs::write(&file, &other).unwrap();
        several_checks(&mut following).await;
        let now = rx.borrow_and_update().clone().unwrap();
        assert_eq!(now.pem(), other.as_bytes());
    }
}
