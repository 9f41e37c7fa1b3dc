//! A deduplicating work queue of namespaces, which the resource store fills and a background task drains.

use std::collections::BTreeSet;

use identity::Namespace;
use parking_lot::Mutex;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub struct Agenda {
    namespaces: Mutex<BTreeSet<Namespace>>,
    added: Notify,
}

impl Agenda {
    pub fn add(&self, namespace: &Namespace) {
        if self.namespaces.lock().insert(namespace.clone()) {
            self.added.notify_one();
        }
    }

    /// Waits until the queue is not empty, and removes and returns all its namespaces.
    pub async fn take(&self) -> BTreeSet<Namespace> {
        while self.namespaces.lock().is_empty() {
            self.added.notified().await;
        }
        std::mem::take(&mut self.namespaces.lock())
    }
}
