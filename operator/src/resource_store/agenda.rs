//! Hands namespaces from the store to a task that has work to do in them.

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

    /// Waits until there is a namespace, and takes all.
    pub async fn take(&self) -> BTreeSet<Namespace> {
        while self.namespaces.lock().is_empty() {
            self.added.notified().await;
        }
        std::mem::take(&mut self.namespaces.lock())
    }
}
