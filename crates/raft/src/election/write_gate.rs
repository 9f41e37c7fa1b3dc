//! Stops a leader's writes before it transfers leadership. Otherwise its successor could lack the last entries, and
//! would not be elected.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use tokio::sync::{RwLock, RwLockReadGuard};

/// A gate that each write to the log must pass. It starts open. It can be *paused* temporarily for a leadership
/// transfer, or *shut* permanently for shutdown. Either makes it *closed*.
#[derive(Debug, Default)]
pub struct WriteGate {
    shut: AtomicBool,
    paused: AtomicBool,
    /// Locked for reading by each write.
    writing: RwLock<()>,
}

impl WriteGate {
    /// Admits one write, which counts as in flight until the guard is dropped. Returns `None` if the gate is closed.
    pub async fn enter(&self) -> Option<RwLockReadGuard<'_, ()>> {
        let writing = self.writing.read().await;
        (!self.is_closed()).then_some(writing)
    }

    /// Whether the gate is closed permanently, because this node is about to stop.
    pub fn is_shut(&self) -> bool {
        self.shut.load(Ordering::Acquire)
    }

    /// Whether the gate is paused or shut, so that it refuses writes.
    pub fn is_closed(&self) -> bool {
        self.is_shut() || self.paused.load(Ordering::Acquire)
    }

    /// Pauses the gate, or ends the pause. A gate that is shut stays closed.
    pub fn pause(&self, is_paused: bool) {
        self.paused.store(is_paused, Ordering::Release);
    }

    /// Waits until no write is running. Returns false if that takes longer than `limit`.
    pub async fn drain(&self, limit: Duration) -> bool {
        tokio::time::timeout(limit, self.writing.write()).await.is_ok()
    }

    /// Closes the gate permanently, and waits until no write is running. Returns false if that takes longer than
    /// `limit`.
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
