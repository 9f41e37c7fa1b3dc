//! The gRPC API from which sidecars get their Dapr resources, as lists and as streams of updates.
//!
//! A caller's app id and namespace come from its certificate, and a request for another namespace is refused. A sidecar
//! gets only objects that have no scopes or whose scopes include its app, and only a Configuration that a pod of its
//! app names, because sidecars must not see the Secrets of other apps.
//!
//! All sixteen methods take at most three strings and return JSON as bytes. So a table of methods and a hand-written
//! encoder over shared buffers ([`frame`]) replace a generated service, which would copy each message for each stream.

mod policies;
mod reply;
mod request;

use std::collections::BTreeSet;
use std::future::Future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use grpc_server::{Admission, End, RequestBody};
use http::{HeaderValue, Request, Response, header};
use identity::peer::PeerError;
use identity::server::Incoming;
use identity::{Namespace, Peer, SpiffeId};
use runtime::log_limiter::cut;
use runtime::{BoxError, CancellationToken};
use tokio_util::task::TaskTracker;
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::Status;

use self::policies::Policies;
use self::reply::{Reply, Stream};
use self::request::{Method, RequestMessage};
use crate::core::api_kind::ApiKind;
use crate::core::distribution::app_configuration::{AppConfigurations, Assignment};
use crate::core::distribution::index::{Caller, Found, Phase};
use crate::core::distribution::sidecar_version::SidecarVersion;
use crate::core::encoding::frame;
use crate::core::encoding::object::{AppIdentity, ObjectKey};
use crate::core::encoding::template::MESSAGE_LIMIT;
use crate::pod_reader::{PodReader, PodsUnreadable, Search};
use crate::resource_store::{ResourceStore, Unavailable};
use crate::status::Refusal;

/// Delay before a starting sidecar is told that its WorkflowAccessPolicies are unavailable. Immediate errors would
/// quickly use up its hundred attempts.
const RETRY_PAUSE: Duration = Duration::from_secs(1);

pub struct Api {
    store: Arc<ResourceStore>,
    pods: PodReader,
    watched: Arc<BTreeSet<Namespace>>,
    /// The number that the next connection gets.
    connections: AtomicU64,
}

pub struct Connection {
    store: Arc<ResourceStore>,
    pods: PodReader,
    watched: Arc<BTreeSet<Namespace>>,
    number: u64,
    peer: Peer,
    identity: Result<SpiffeId, PeerError>,
    stop: CancellationToken,
    /// Tracks the update streams that were requested and are not registered yet. List calls wait for them.
    opening: TaskTracker,
    /// The store cancels this token to close the connection, if the sidecar has stopped reading and old versions of
    /// objects use too much memory.
    unread: CancellationToken,
    /// Adapts WorkflowAccessPolicies to this sidecar's release. Set at the first request for that kind.
    policies: OnceLock<Arc<Policies>>,
}

impl Api {
    /// Creates the API. `watched` are the only namespaces that are served. If it is empty, all are.
    pub fn new(store: Arc<ResourceStore>, pods: PodReader, watched: BTreeSet<Namespace>) -> Self {
        Self { store, pods, watched: Arc::new(watched), connections: AtomicU64::new(0) }
    }

    pub async fn serve(
        self,
        incoming: Incoming,
        admission: Admission,
        stop: CancellationToken,
    ) -> Result<(), BoxError> {
        grpc_server::serve(incoming, self, admission, stop).await
    }
}

impl grpc_server::Service for Api {
    type Connection = Connection;

    fn connect(&self, peer: Peer, stop: CancellationToken) -> Connection {
        let opening = TaskTracker::new();
        // A closed tracker still accepts tokens, and `wait` returns once none is left.
        opening.close();
        Connection {
            store: Arc::clone(&self.store),
            pods: self.pods.clone(),
            watched: Arc::clone(&self.watched),
            number: self.connections.fetch_add(1, Ordering::Relaxed),
            identity: peer.id(),
            peer,
            stop,
            opening,
            unread: CancellationToken::new(),
            policies: OnceLock::new(),
        }
    }
}

impl grpc_server::Connection for Connection {
    type Body = Reply;

    fn call(self: Arc<Self>, request: Request<RequestBody>) -> impl Future<Output = Response<Reply>> + Send + 'static {
        let method = Method::of(request.uri().path());
        let opening = matches!(method, Some(Method::Update(_))).then(|| self.opening.token());
        async move {
            match self.answer(method, request, opening).await {
                Ok(reply) => {
                    let mut response = Response::new(reply);
                    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
                    response
                }
                Err(refusal) => Status::from(refusal).into_http(),
            }
        }
    }

    async fn given_up(&self) {
        self.unread.cancelled().await;
        if let Ok(id) = &self.identity
            && let Some(left_out) = self.store.request_log.next(id.namespace().to_string())
        {
            tracing::warn!(
                %id, remote = %self.peer.remote_addr(), left_out,
                "connection closed: the sidecar does not read, and old versions of resources fill the memory"
            );
        }
    }

    fn ended(&self, end: End) {
        if end == End::Broken
            && let Ok(id) = &self.identity
        {
            self.store.connection_broke(&self.caller(id), self.number);
        }
    }
}

impl Connection {
    fn caller(&self, id: &SpiffeId) -> Caller {
        Caller::new(AppIdentity::from(id), Some(self.peer.remote_addr().ip().to_canonical()))
    }

    async fn answer(
        &self,
        method: Option<Method>,
        request: Request<RequestBody>,
        _opening: Option<TaskTrackerToken>,
    ) -> Result<Reply, Refusal> {
        let Some(method) = method else {
            if let Ok(id) = &self.identity {
                let what = "a call for an unknown kind of resource, so the sidecar gets no such resources";
                self.store.metrics.unknown.ignore(what, id.namespace().as_str(), id.app_id().as_str());
            }
            return Err(Refusal::UnknownMethod(request.uri().path().to_owned()));
        };
        let (parts, body) = request.into_parts();
        let message = RequestMessage::read(body).await?;
        let namespace = method.namespace(&message);
        let caller = self.authorize(namespace).map_err(|refusal| match method {
            Method::Update(ApiKind::Configuration) => Refusal::Configuration(Box::new(refusal)),
            _ => refusal,
        })?;
        // Only the calls of a starting sidecar have a gRPC deadline
        // (docs/compatibility/operator.md#retries-of-sidecars).
        let phase = if parts.headers.contains_key("grpc-timeout") { Phase::Start } else { Phase::Running };
        let agent = parts.headers.get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
        let agent = cut(agent.unwrap_or_default()).to_owned();
        // Frees the headers early: they may take 16 KiB, and the call may block for half a minute.
        drop(parts);
        match method {
            Method::List(kind, action) => {
                self.check_watched(&caller, action)?;
                self.list(kind, &caller, phase, &agent).await
            }
            Method::Update(kind) => Ok(self.stream(kind, caller, &agent).await),
            Method::GetConfiguration => self.configuration(caller, message, &agent).await,
            Method::GetResiliency => {
                self.check_watched(&caller, "error getting resiliency")?;
                let key = ObjectKey { namespace: caller.namespace.clone(), name: message.first };
                match self.store.get(ApiKind::Resiliency, &caller, &key.name).await? {
                    Found::Version(version) => Ok(self.reply(&caller, [version.json.clone()].into_iter())),
                    Found::Refused(_) | Found::Nothing | Found::Waiting => Err(Refusal::NoResiliency(key)),
                }
            }
            // This method asks for the empty namespace, which no identity has, so `authorize` has already refused it.
            Method::ListSubscriptions => Err(Refusal::NoIdentity),
        }
    }

    fn authorize(&self, namespace: &str) -> Result<Caller, Refusal> {
        let remote = self.peer.remote_addr();
        let id = self.identity.as_ref().map_err(|error| {
            if let Some(left_out) = self.store.request_log.next(String::new()) {
                tracing::info!(%error, %remote, left_out, "request refused: the certificate has no Dapr identity");
            }
            Refusal::NoIdentity
        })?;
        if id.namespace().as_str() != namespace {
            if let Some(left_out) = self.store.request_log.next(id.namespace().to_string()) {
                tracing::info!(
                    %id, %remote, requested = cut(namespace), left_out,
                    "request refused: the namespace is not the caller's"
                );
            }
            return Err(Refusal::OtherNamespace {
                requested: namespace.to_owned(),
                identity: id.namespace().to_string(),
            });
        }
        Ok(self.caller(id))
    }

    fn check_watched(&self, caller: &Caller, action: &'static str) -> Result<(), Refusal> {
        if self.watched.is_empty() || self.watched.contains(&caller.namespace) {
            return Ok(());
        }
        Err(Refusal::Unwatched { action, namespace: caller.namespace.to_string() })
    }

    async fn configuration(&self, caller: Caller, request: RequestMessage, agent: &str) -> Result<Reply, Refusal> {
        let RequestMessage { first: name, third: pod, .. } = request;
        self.check_watched(&caller, "error getting configuration")?;
        let key = ObjectKey { namespace: caller.namespace.clone(), name };
        self.check_assigned(&caller, &key).await?;
        let stored = self.store.stored(ApiKind::Configuration, &key).await?;
        // Only a sidecar that names its pod can be of 1.16, because those of 1.18 and later do not name it.
        if let Some(v1_16) = stored.as_ref().and_then(|object| object.form(SidecarVersion::V1_16))
            && !pod.is_empty()
        {
            let pod = ObjectKey { namespace: caller.namespace.clone(), name: pod };
            if self.pods.may_be_1_16(&pod, agent).await {
                return Ok(self.reply(&caller, [v1_16.json.clone()].into_iter()));
            }
        }
        let json = self.current_configuration(&caller, key).await?;
        Ok(self.reply(&caller, [json].into_iter()))
    }

    /// Refuses the Configuration unless a pod of the caller's app names it. A Configuration has no scopes, so this
    /// check is what protects the values of Secrets in it.
    async fn check_assigned(&self, caller: &Caller, key: &ObjectKey) -> Result<(), Refusal> {
        let app_id = &caller.sidecar.app_id;
        let is_named = match self.store.assignment(caller, &key.name).await? {
            Assignment::Named => Ok(true),
            // A sidecar that was not injected may name its Configuration by a flag, which the watch of metadata cannot
            // see.
            Assignment::NotNamed => {
                let pods = Box::pin(self.pods.of_app(&caller.app(), Search::NotInjected)).await;
                pods.map(|pods| pods.iter().any(|pod| pod.dapr_pod.configuration() == Some(&key.name)))
            }
            Assignment::NoPod => self.listed_pods(caller).await.map(|listed| listed.is_named(app_id, &key.name)),
        };
        if is_named == Ok(true) || self.store.wait_for_assignment(caller, &key.name).await {
            return Ok(());
        }
        let refusal = match is_named {
            Ok(_) => Refusal::NotAssigned { key: key.clone(), app_id: app_id.clone() },
            Err(PodsUnreadable) => Refusal::NoPod { key: key.clone(), app_id: app_id.clone() },
        };
        if let Some(left_out) = self.store.request_log.next(key.namespace.to_string()) {
            tracing::warn!(
                namespace = %key.namespace, name = cut(&key.name), %app_id, remote = %self.peer.remote_addr(), left_out,
                "Configuration refused to a sidecar: no pod of its app names it"
            );
        }
        Err(refusal)
    }

    /// Lists the pods of the caller's app from the API server, and returns the Configurations that they name. This is
    /// the fallback for when the watch of pods knows no pod of the app.
    async fn listed_pods(&self, caller: &Caller) -> Result<AppConfigurations, PodsUnreadable> {
        // Boxed, so that this rarely used future does not enlarge the future of every call.
        let pods = Box::pin(self.pods.any_of_app(&caller.app())).await?;
        let mut listed = AppConfigurations::default();
        listed.reset(pods.iter().map(|pod| (pod.name.clone(), pod.dapr_pod.clone())).collect());
        Ok(listed)
    }

    async fn current_configuration(&self, caller: &Caller, key: ObjectKey) -> Result<Bytes, Refusal> {
        let found = self.store.get(ApiKind::Configuration, caller, &key.name).await?;
        let given = match &found {
            Found::Version(version) => Some(version),
            Found::Refused(_) | Found::Nothing | Found::Waiting => None,
        };
        self.store.configured(caller, &key.name, given);
        match found {
            Found::Version(version) => Ok(version.json.clone()),
            Found::Refused(reason) => {
                if let Some(left_out) = self.store.request_log.next(key.namespace.to_string()) {
                    tracing::warn!(
                        namespace = %key.namespace, name = key.name, %reason, left_out,
                        "Configuration refused to a sidecar: a Secret cannot be resolved"
                    );
                }
                Err(Refusal::ConfigurationSecrets(reason.to_string()))
            }
            Found::Nothing | Found::Waiting => Err(Refusal::NoConfiguration(key)),
        }
    }

    fn reply(&self, caller: &Caller, objects: impl Iterator<Item = Bytes>) -> Reply {
        let sending = self.store.send_tracker(&caller.namespace, &self.unread);
        let (chunks, size) = frame::reply(objects, sending.memory().clone());
        if size > MESSAGE_LIMIT
            && let Some(left_out) = self.store.request_log.next(caller.namespace.to_string())
        {
            tracing::warn!(
                namespace = %caller.namespace, app_id = %caller.sidecar.app_id,
                bytes = size, limit = MESSAGE_LIMIT, left_out,
                "list is larger than sidecars accept: reduce size or number of the resources in the scope of this app"
            );
        }
        Reply::Objects(chunks, sending)
    }

    /// The connection's adapter for WorkflowAccessPolicies, which is created at first use. `None` if `kind` is another
    /// kind.
    fn policies(&self, kind: ApiKind, caller: &Caller, agent: &str) -> Option<Arc<Policies>> {
        let new = || Arc::new(Policies::new(Arc::clone(&self.store), self.pods.clone(), caller.clone(), agent));
        (kind == ApiKind::WorkflowAccessPolicy).then(|| Arc::clone(self.policies.get_or_init(new)))
    }

    async fn list(&self, kind: ApiKind, caller: &Caller, phase: Phase, agent: &str) -> Result<Reply, Refusal> {
        // Streams that the sidecar has requested must be registered before the list is built, or it would miss a change
        // in between.
        self.opening.wait().await;
        // If a Secret is unresolved or a change of a Component is still being tried on a canary, a running sidecar gets
        // an undecodable list instead of an error, because after a failed poll it would stop applying events too.
        let ignored = |reason: String| self.reply(caller, [frame::undecodable(&reason)].into_iter());
        let versions = match self.store.list(kind, caller, self.number, phase).await {
            Err(reason @ (Unavailable::Unresolved { .. } | Unavailable::OnTrial { .. })) => {
                return Ok(ignored(reason.to_string()));
            }
            listed => listed?,
        };
        let Some(policies) = self.policies(kind, caller, agent) else {
            return Ok(self.reply(caller, versions.iter().map(|version| version.json.clone())));
        };
        Ok(match Box::pin(policies.list(&versions)).await {
            Ok(forms) => self.reply(caller, forms.into_iter()),
            // daprd does not retry an activity that it has denied, so it must not start without its grants. The error
            // makes it ask again.
            Err(reason) if phase == Phase::Start => {
                tokio::time::sleep(RETRY_PAUSE).await;
                return Err(reason.into());
            }
            Err(reason) => ignored(reason.to_string()),
        })
    }

    async fn stream(&self, kind: ApiKind, caller: Caller, agent: &str) -> Reply {
        if kind == ApiKind::Configuration
            && self.check_watched(&caller, "").is_ok()
            && self.store.lacks_pod(&caller)
            && let Ok(listed) = self.listed_pods(&caller).await
            && let Some(name) = listed.of(&caller.sidecar.app_id)
        {
            self.store.configured(&caller, name, None);
        }
        let policies = self.policies(kind, &caller, agent);
        let (namespace, app_id) = (&caller.namespace, &caller.sidecar.app_id);
        tracing::debug!(%namespace, %app_id, kind = kind.name(), "sidecar opened a stream");
        let sending = self.store.send_tracker(&caller.namespace, &self.unread);
        let events = self.store.subscribe(kind, caller, self.number);
        Reply::Stream(Stream::new(events, policies, sending, self.stop.clone()))
    }
}
