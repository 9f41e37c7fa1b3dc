//! The validating webhooks, which warn a user who applies a Dapr resource about missing apps, pub/subs and Secrets.
//! They never refuse a resource.
//!
//! Their warnings reveal what exists in a namespace. So the API server calls each webhook only for users who may read
//! those objects anyway. Any pod can reach the port, so a request is answered only if its path contains the secret
//! token from their ValidatingWebhookConfiguration.

use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use axum::body::{Body, Bytes};
use axum::extract::State;
use axum::response::{IntoResponse as _, Response};
use futures::future::join_all;
use http::{StatusCode, Uri, header};
use informer::is_missing;
use k8s_openapi::api::core::v1::Secret;
use kube::{Api, Client};
use tokio::sync::watch;
use tokio::time::timeout;
use webhook_server::{BodyError, SpareTime, not_found, read_body, text};

use crate::core::api_kind::ApiKind;
use crate::core::reporting::advice::{self, Applied};
use crate::resource_store::ResourceStore;

/// Timeout for looking up a Secret. The API server waits 3 s for the webhook's answer.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(2);
/// Max Components whose names are searched for one that resembles the name of a missing pub/sub.
const COMPONENTS: usize = 500;

/// What a webhook warns about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Topic {
    /// Missing apps in a resource's scopes, and the missing pub/sub Component of a Subscription.
    References,
    Secrets,
}

impl Topic {
    pub const ALL: [Self; 2] = [Self::References, Self::Secrets];

    /// The topic's name, which is the first segment of its URL path and the first label of its webhook's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::References => "references",
            Self::Secrets => "secrets",
        }
    }

    /// Splits a URL path of the form `/<topic>/<token>`.
    pub fn of(path: &str) -> Option<(Self, &str)> {
        let (name, token) = path.strip_prefix('/')?.split_once('/')?;
        Self::ALL.into_iter().find(|topic| topic.name() == name && !token.is_empty()).map(|topic| (topic, token))
    }
}

pub struct Advisor {
    client: Client,
    store: Arc<ResourceStore>,
    /// Limits the CPU time for warnings. If the limit is reached, a request is answered without warnings.
    spare_time: SpareTime,
    /// The token that a request's path must contain. `None` until it was read from the webhooks' configuration.
    token: watch::Receiver<Option<String>>,
}

/// Answers an AdmissionReview. The token is checked before the body is read, and a wrong one gets a 404.
pub(super) async fn answer(State(advisor): State<Arc<Advisor>>, uri: Uri, body: Body) -> Result<Response, BodyError> {
    let Some(topic) = advisor.topic(uri.path()) else { return Ok(not_found().await) };
    let body = read_body(body).await?;
    let uid = advice::uid(&body);
    if uid.is_empty() {
        return Ok(text(StatusCode::BAD_REQUEST, "this is no AdmissionReview"));
    }
    let warnings = match topic {
        Topic::References => {
            let shared = Arc::clone(&advisor);
            advisor
                .spare_time
                .run(body.len(), move || Some(shared.about_references(&advice::read(&body)?)))
                .await
                .flatten()
        }
        Topic::Secrets => advisor.about_secrets(body).await,
    };
    let warnings = warnings.unwrap_or_default();
    Ok(([(header::CONTENT_TYPE, "application/json")], advice::answer(&uid, &warnings)).into_response())
}

impl Advisor {
    pub fn new(client: Client, store: Arc<ResourceStore>, token: watch::Receiver<Option<String>>) -> Self {
        Self { client, store, spare_time: SpareTime::default(), token }
    }

    /// The topic of a request's path; `None` if the path lacks the right token.
    fn topic(&self, path: &str) -> Option<Topic> {
        let (topic, given) = Topic::of(path)?;
        let is_same = |token: &String| verify_slices_are_equal(token.as_bytes(), given.as_bytes()).is_ok();
        self.token.borrow().as_ref().is_some_and(is_same).then_some(topic)
    }

    fn about_references(&self, applied: &Applied) -> Vec<String> {
        let apps = self.store.apps(&applied.namespace);
        let mut warnings = apps.map(|apps| applied.about_scopes(&apps)).unwrap_or_default();
        let others = self.store.read(&applied.namespace, |index| {
            let kind = ApiKind::Component;
            let is_missing = index.is_synced(kind) && index.stored(kind, applied.pubsub()?).is_none();
            is_missing.then(|| index.names(kind).take(COMPONENTS).map(ToOwned::to_owned).collect::<Vec<_>>())
        });
        warnings.extend(others.iter().flat_map(|others| applied.about_missing_pubsub(others)));
        warnings
    }

    /// Returns warnings about the Secrets that the resource refers to and that do not exist. Only the first few are
    /// looked up, only their metadata is fetched, and a Secret that the operator may not read gets no warning. None
    /// is looked up until the operator has listed the namespace's Components.
    ///
    /// The resource is parsed again after the lookups, so that a waiting request holds only its unparsed body in
    /// memory.
    async fn about_secrets(&self, body: Bytes) -> Option<Vec<String>> {
        let shared = body.clone();
        let wanted = move || advice::read(&shared).map(|applied| (applied.secrets(), applied.namespace));
        let (names, namespace) = self.spare_time.run(body.len(), wanted).await??;
        let is_served = self.store.read(&namespace, |index| index.is_synced(ApiKind::Component));
        let api = &Api::<Secret>::namespaced(self.client.clone(), namespace.as_str());
        let lookups = names.into_iter().filter(|_| is_served).map(|name| async move {
            let found = timeout(LOOKUP_TIMEOUT, api.get_metadata(&name)).await;
            matches!(found, Ok(Err(kube::Error::Api(status))) if is_missing(&status, &name)).then_some(name)
        });
        let missing: Vec<String> = join_all(lookups).await.into_iter().flatten().collect();
        if missing.is_empty() {
            return None;
        }
        self.spare_time.run(body.len(), move || Some(advice::read(&body)?.about_secrets(&missing))).await?
    }
}
