//! Creates Kubernetes Events on the controllers of pods that did not get a working sidecar. A *notice* is a request for
//! such an Event.
//!
//! An admission review may be forged, so the Event is created only if the API server has a controller with the name and
//! UID that the pod states. That takes one GET of its metadata, which does not delay the answer to the review.
//!
//! Notices wait in a [`FairQueue`], so a flood from one client address delays a notice from another address by only one
//! GET, plus a short pause if that GET fails.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use k8s_openapi::api::core::v1::ObjectReference;
use kube::Client;
use parking_lot::Mutex;
use runtime::events::{Events, Report, Severity};
use runtime::{BoxError, CancellationToken};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::core::controller::Controller;
use crate::core::notice::Notice;
use crate::fair_queue::FairQueue;
use crate::owners::{LookupError, PAUSE, look_up};

/// Max number of queued notices, each of a few KiB. Dropping one is harmless, because a persistent problem causes
/// further notices.
const MAX_WAITING: usize = 256;
const GET_TIMEOUT: Duration = Duration::from_secs(3);

/// The handle through which the webhook queues notices. Clones share the queue.
#[derive(Debug, Clone)]
pub struct Notices {
    waiting: Arc<Waiting>,
    events: Events,
}

/// The task that takes notices from the queue, verifies their controllers, and reports the Events.
pub struct Messenger {
    client: Client,
    notices: Notices,
    /// Whether the warning about the missing permission to read controllers was already logged.
    is_forbidden: bool,
}

#[derive(Debug)]
struct Waiting {
    queue: Mutex<FairQueue<Notice>>,
    arrived: Notify,
}

impl Default for Waiting {
    fn default() -> Self {
        Self { queue: Mutex::new(FairQueue::new(MAX_WAITING)), arrived: Notify::new() }
    }
}

impl Notices {
    /// Creates the queue and the task that drains it. The task looks up controllers with `client`.
    pub fn new(client: Client, events: Events) -> (Self, Messenger) {
        let notices = Self { waiting: Arc::default(), events };
        (notices.clone(), Messenger { client, notices, is_forbidden: false })
    }

    /// For tests: discards all notices.
    pub fn nowhere() -> Self {
        Self { waiting: Arc::default(), events: Events::nowhere() }
    }

    /// Queues a notice without blocking. `address` is the client that sent the review. If the queue is full, a notice
    /// of the busiest client is dropped.
    pub fn send(&self, address: IpAddr, notice: Notice) {
        let namespace = notice.controller.namespace.clone();
        if self.waiting.queue.lock().add(address, &namespace, notice, 1) {
            self.events.unsent("queue_full");
        }
        self.waiting.arrived.notify_one();
    }

    async fn next(&self) -> Notice {
        loop {
            let next = self.waiting.queue.lock().take_next();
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
        let cause = match look_up(&self.client, &notice.controller, Instant::now() + GET_TIMEOUT).await {
            Ok(()) => return self.notices.events.report(report),
            Err(LookupError::Missing) => "no_such_controller",
            Err(error) => self.lookup_failed(notice, &error),
        };
        self.notices.events.unsent(cause);
        sleep(PAUSE).await;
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
