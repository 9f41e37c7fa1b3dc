//! The work queue for Services: kube-runtime's `Controller`, fed by this project's informers.
//!
//! The controller deduplicates requests, delays retries, and never reconciles a Service twice at the same time. It
//! reconciles only objects that are in its store, but a Service that must be created does not exist yet. So the store
//! holds a stub with the name of each Service for which work is pending, and no real objects.

use std::convert::Infallible;
use std::sync::Arc;

use futures::channel::mpsc::{UnboundedReceiver, UnboundedSender, unbounded};
use futures::{FutureExt as _, StreamExt as _};
use k8s_openapi::api::core::v1::Service;
use kube::api::{ObjectMeta, PartialObjectMeta, PartialObjectMetaExt as _};
use kube::runtime::controller::{Action, Config, Error};
use kube::runtime::watcher::Event;
use kube::runtime::{Controller, WatchStreamExt as _, reflector};

use crate::core::service::owners::ServiceKey;

/// Max Services that are reconciled concurrently.
const AT_ONCE: u16 = 32;

type Stub = PartialObjectMeta<Service>;

/// The sender of requests to reconcile a Service. The channel is unbounded, because the controller reads requests at
/// once, even while it is busy.
pub(super) struct Queue(UnboundedSender<Event<Stub>>);

pub(super) struct Requests(UnboundedReceiver<Event<Stub>>);

impl Queue {
    pub(super) fn new() -> (Self, Requests) {
        let (sender, receiver) = unbounded();
        let queue = Self(sender);
        queue.send(Event::InitDone);
        (queue, Requests(receiver))
    }

    pub(super) fn add(&self, ServiceKey { namespace, name }: ServiceKey) {
        self.send(Event::Apply(stub(Some(namespace), name)));
    }

    fn send(&self, event: Event<Stub>) {
        let _has_stopped = self.0.unbounded_send(event);
    }

    /// Runs the controller, which calls `reconcile` for each requested Service. Never returns. Dropping the future
    /// aborts the running calls of `reconcile`.
    pub(super) async fn run<F>(&self, requests: Requests, reconcile: impl Fn(ServiceKey) -> F)
    where
        F: Future<Output = Action> + Send + 'static,
    {
        let (store, writer) = reflector::store();
        let reconcile = |stub: Arc<Stub>, _: Arc<()>| {
            let ObjectMeta { namespace, name, .. } = stub.metadata.clone();
            let key = ServiceKey { namespace: namespace.unwrap_or_default(), name: name.unwrap_or_default() };
            reconcile(key).map(Ok::<_, Infallible>)
        };
        let results = Controller::for_stream(reflector(writer, requests.0.map(Ok)).applied_objects(), store)
            .with_config(Config::default().concurrency(AT_ONCE))
            .run(reconcile, |_, never, _| match *never {}, Arc::new(()));
        let mut results = std::pin::pin!(results);
        while let Some(result) = results.next().await {
            match result {
                Ok((done, action)) if action == Action::await_change() => {
                    self.send(Event::Delete(stub(done.namespace, done.name)));
                }
                // A new request arrived during a reconciliation, at whose end the stub was removed. Adding the stub
                // again keeps the request from being lost.
                Err(Error::ObjectNotFound(again)) => self.send(Event::Apply(stub(again.namespace, again.name))),
                // Neither the requests nor `reconcile` can fail.
                Ok(_) | Err(_) => {}
            }
        }
    }
}

fn stub(namespace: Option<String>, name: String) -> Stub {
    ObjectMeta { namespace, name: Some(name), ..ObjectMeta::default() }.into_response_partial()
}
