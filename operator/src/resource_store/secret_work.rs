//! A queue from the namespaces' indexes to the task that fetches Secrets. It names the Secrets that an object now
//! refers to, and those that no object refers to any more. For each Secret, only the latest request is kept.

use std::collections::BTreeSet;

use identity::Namespace;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::core::encoding::object::ObjectKey;

#[derive(Debug, Default, PartialEq, Eq)]
pub struct SecretWork {
    /// Secrets to fetch, because an object refers to them.
    pub wanted: BTreeSet<ObjectKey>,
    /// Secrets to forget, because no object refers to them any more.
    pub released: BTreeSet<ObjectKey>,
}

#[derive(Default)]
pub struct SecretWorkQueue {
    work: Mutex<SecretWork>,
    added: Notify,
}

impl SecretWorkQueue {
    pub fn add(&self, namespace: &Namespace, wanted: BTreeSet<String>, released: BTreeSet<String>) {
        if wanted.is_empty() && released.is_empty() {
            return;
        }
        let key = |name| ObjectKey { namespace: namespace.clone(), name };
        let mut work = self.work.lock();
        for secret in released.into_iter().map(key) {
            work.wanted.remove(&secret);
            work.released.insert(secret);
        }
        for secret in wanted.into_iter().map(key) {
            work.released.remove(&secret);
            work.wanted.insert(secret);
        }
        drop(work);
        self.added.notify_one();
    }

    /// Waits until there is work, and removes all of it from the queue.
    pub async fn take(&self) -> SecretWork {
        loop {
            let work = std::mem::take(&mut *self.work.lock());
            if work != SecretWork::default() {
                return work;
            }
            self.added.notified().await;
        }
    }
}
