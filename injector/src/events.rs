//! Creates Events for the controllers of pods without a sidecar.
//!
//! Every pod can reach the webhook's port and send a forged review. But the sender does not know the UID of a
//! controller that it may not read. So an Event is created only if the API server has a controller with the UID of the
//! review. This needs one GET of its metadata, after the answer to the review.
//!
//! Waiting notices are queued by the address of their sender, and addresses take turns. So a flood from one address
//! delays a notice from another one by a single GET.

use std::collections::VecDeque;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::api::{ApiResource, DynamicObject, GroupVersionKind};
use kube::{Api, Client};
use parking_lot::Mutex;
use runtime::events::{Events, Report, Severity};
use runtime::{BoxError, CancellationToken};
use tokio::sync::Notify;
use tokio::time::error::Elapsed;
use tokio::time::{sleep, timeout};

use crate::core::notice::{Controller, Notice};

/// Limit of waiting notices, each of a few KiB. Losing one is harmless: a lasting problem causes others.
const MAX_WAITING: usize = 256;
const GET_TIMEOUT: Duration = Duration::from_secs(3);
/// Pause after a GET for an unknown controller, so that forged reviews cause at most ten GETs a second.
const PAUSE: Duration = Duration::from_millis(100);

/// Accepts notices. Clones share the queue.
#[derive(Debug, Clone)]
pub struct Notices {
    waiting: Arc<Waiting>,
    events: Events,
}

/// The task that creates the Events.
pub struct Messenger {
    client: Client,
    notices: Notices,
    is_forbidden: bool,
}

#[derive(Debug, Default)]
struct Waiting {
    queue: Mutex<Queue>,
    arrived: Notify,
}

/// Notices by address. The first address has the next turn, and none is without a notice.
#[derive(Debug, Default)]
struct Queue(VecDeque<(IpAddr, VecDeque<Notice>)>);

impl Queue {
    /// At the limit, removes the last notice of the address with the most. Returns whether one was removed.
    fn add(&mut self, address: IpAddr, notice: Notice) -> bool {
        match self.0.iter_mut().find(|(known, _)| *known == address) {
            Some((_, notices)) => notices.push_back(notice),
            None => self.0.push_back((address, VecDeque::from([notice]))),
        }
        let is_over = self.0.iter().map(|(_, notices)| notices.len()).sum::<usize>() > MAX_WAITING;
        if is_over && let Some((_, notices)) = self.0.iter_mut().max_by_key(|(_, notices)| notices.len()) {
            notices.pop_back();
            self.0.retain(|(_, notices)| !notices.is_empty());
        }
        is_over
    }

    fn next(&mut self) -> Option<Notice> {
        let (address, mut notices) = self.0.pop_front()?;
        let next = notices.pop_front();
        if !notices.is_empty() {
            self.0.push_back((address, notices));
        }
        next
    }
}

impl Notices {
    /// `client` reads the controllers.
    pub fn new(client: Client, events: Events) -> (Self, Messenger) {
        let notices = Self { waiting: Arc::default(), events };
        (notices.clone(), Messenger { client, notices, is_forbidden: false })
    }

    /// For tests: discards all notices.
    pub fn nowhere() -> Self {
        Self { waiting: Arc::default(), events: Events::nowhere() }
    }

    /// `address`: sender of the review. Never blocks.
    pub fn send(&self, address: IpAddr, notice: Notice) {
        if self.waiting.queue.lock().add(address, notice) {
            self.events.unsent("queue_full");
        }
        self.waiting.arrived.notify_one();
    }

    async fn next(&self) -> Notice {
        loop {
            let next = self.waiting.queue.lock().next();
            match next {
                Some(notice) => return notice,
                None => self.waiting.arrived.notified().await,
            }
        }
    }
}

impl Messenger {
    pub async fn run(mut self, stop: CancellationToken) -> Result<(), BoxError> {
        let forward = async {
            loop {
                let notice = self.notices.next().await;
                self.forward(&notice).await;
            }
        };
        stop.run_until_cancelled(forward).await;
        Ok(())
    }

    async fn forward(&mut self, notice: &Notice) {
        let report = report(notice);
        if self.notices.events.is_repeat(&report) {
            return;
        }
        let cause = match self.find_uid(&notice.controller).await {
            Ok(Some(uid)) if uid == notice.controller.uid => return self.notices.events.report(report),
            Ok(_) => "no_such_controller",
            Err(error) => self.lookup_failed(notice, &error),
        };
        self.notices.events.unsent(cause);
        sleep(PAUSE).await;
    }

    /// UID of the controller with this name; `None` if there is none.
    async fn find_uid(&self, controller: &Controller) -> Result<Option<String>, LookupError> {
        let Controller { api_version, kind, plural, namespace, name, .. } = controller;
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        let resource = ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, version, kind), plural);
        let api: Api<DynamicObject> = Api::namespaced_with(self.client.clone(), namespace, &resource);
        let found = timeout(GET_TIMEOUT, api.get_metadata_opt(name)).await??;
        Ok(found.and_then(|found| found.metadata.uid))
    }

    /// Logs the error. Returns the metric label for it.
    fn lookup_failed(&mut self, notice: &Notice, error: &LookupError) -> &'static str {
        let Controller { kind, namespace, .. } = &notice.controller;
        let is_forbidden = matches!(error, LookupError::Api(kube::Error::Api(status)) if status.code == 403);
        if is_forbidden && !std::mem::replace(&mut self.is_forbidden, true) {
            tracing::warn!(
                %error, namespace, kind,
                "permission to read controllers is missing, creating no Events for them"
            );
        } else {
            tracing::debug!(%error, namespace, kind, "controller cannot be read");
        }
        if is_forbidden { "forbidden" } else { "failed" }
    }
}

#[derive(Debug, thiserror::Error)]
enum LookupError {
    #[error("no answer within {:?}", GET_TIMEOUT)]
    Timeout(#[from] Elapsed),
    #[error(transparent)]
    Api(#[from] kube::Error),
}

fn report(notice: &Notice) -> Report {
    let Notice { controller, reason, note } = notice;
    let about = ObjectReference {
        api_version: Some(controller.api_version.to_owned()),
        kind: Some(controller.kind.to_owned()),
        name: Some(controller.name.clone()),
        namespace: Some(controller.namespace.clone()),
        uid: Some(controller.uid.clone()),
        ..ObjectReference::default()
    };
    Report { about, severity: Severity::Warning, reason, note: note.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn notice(name: &str) -> Notice {
        let (namespace, name, uid) = ("shop".to_owned(), name.to_owned(), "u".to_owned());
        let controller = Controller { api_version: "batch/v1", kind: "Job", plural: "jobs", namespace, name, uid };
        Notice { controller, reason: "Skipped", note: String::new() }
    }

    fn names(queue: &mut Queue) -> Vec<String> {
        std::iter::from_fn(|| queue.next()).map(|notice| notice.controller.name).collect()
    }

    #[test]
    fn addresses_take_turns() {
        let mut queue = Queue::default();
        for (address, name) in [(1, "a"), (1, "b"), (1, "c"), (2, "d"), (3, "e"), (2, "f")] {
            queue.add(IpAddr::from([10, 0, 0, address]), notice(name));
        }
        assert_eq!(names(&mut queue), ["a", "d", "e", "b", "f", "c"]);
    }

    #[test]
    fn a_full_queue_drops_the_last_notice_of_the_address_with_most() {
        let mut queue = Queue::default();
        let flood = |queue: &mut Queue| queue.add(IpAddr::from([10, 0, 0, 1]), notice("flood"));
        assert!((0..MAX_WAITING).all(|_| !flood(&mut queue)));
        assert!(flood(&mut queue));
        assert!(queue.add(IpAddr::from([10, 0, 0, 2]), notice("real")));
        let names = names(&mut queue);
        assert_eq!((names.len(), names[1].as_str()), (MAX_WAITING, "real"));
    }
}
