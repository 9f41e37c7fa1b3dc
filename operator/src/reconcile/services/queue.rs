//! kube-runtime's `Controller`, fed by our informers.
//!
//! It merges requests, delays retries, and never reconciles a Service twice at the same time. It reconciles only what
//! is in its store, but a Service may have to be created. So the store has a stub with the name of each Service for
//! which work is pending, and no other objects.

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

/// Services that are reconciled at the same time.
const AT_ONCE: u16 = 32;

type Stub = PartialObjectMeta<Service>;

/// Unbounded, because the controller reads requests at once, also while it is busy.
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

    /// Never ends. Dropping the future aborts the running calls of `reconcile`.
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
                // A request came while the Service was reconciled, after which its stub was removed.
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
