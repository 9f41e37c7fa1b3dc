//! Stops a leader's writes before it hands leadership over. Otherwise the next leader could lack the last entries, and
//! would not be elected.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{RwLock, RwLockReadGuard};

/// Open at first. Once shut it stays shut.
#[derive(Debug, Default)]
pub struct WriteGate {
    shut: AtomicBool,
    paused: AtomicBool,
    /// Locked for reading by each write.
    writing: RwLock<()>,
}

impl WriteGate {
    /// Hold the guard while writing. Returns `None` if the gate is closed.
    pub async fn enter(&self) -> Option<RwLockReadGuard<'_, ()>> {
        let writing = self.writing.read().await;
        (!self.is_closed()).then_some(writing)
    }

    /// Whether this node is about to stop.
    pub fn is_shut(&self) -> bool {
        self.shut.load(Ordering::Acquire)
    }

    /// Whether this node hands leadership over, or is about to stop.
    pub fn is_closed(&self) -> bool {
        self.is_shut() || self.paused.load(Ordering::Acquire)
    }

    /// Closes the gate for a while, or ends that.
    pub fn pause(&self, is_paused: bool) {
        self.paused.store(is_paused, Ordering::Release);
    }

    /// Waits until no write is running. Returns false if that takes longer than `limit`.
    pub async fn drain(&self, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.writing.write()).await.is_ok()
    }

    /// Closes the gate and waits until no write is running. Returns false if that takes longer than `limit`.
    pub async fn shut(&self, limit: Duration) -> bool {
        self.shut.store(true, Ordering::Release);
        self.drain(limit).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn it_closes_at_once_and_waits_for_running_writes() {
        let (gate, limit) = (WriteGate::default(), Duration::from_secs(2));
        let writing = gate.enter().await.expect("it is open");
        assert!(!gate.shut(limit).await, "a write is running");
        assert!(gate.enter().await.is_none());
        drop(writing);
        assert!(gate.shut(limit).await);
        assert!(gate.enter().await.is_none(), "it stays closed");
    }
}
