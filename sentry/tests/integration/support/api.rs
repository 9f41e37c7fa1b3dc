//! An API server on a port, for sentry processes. It answers only requests that the chart's RBAC rules allow sentry.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use axum::{Json, Router};
use parking_lot::Mutex;
use serde_json::{Value, json};
use testkit::api_server::{ApiServer, Fault, Verb};

use super::process::Start;

pub const NAMESPACE: &str = "dapr-system";
/// SPIFFE ID of a sentry that [`Api::sentry`] starts.
pub const CLUSTER_SENTRY: &str = "spiffe://cluster.local/ns/dapr-system/dapr-sentry";
/// Name of the Secret and of the ConfigMap.
pub const BUNDLE: &str = "dapr-trust-bundle";

/// State of the server, and the requests that it got.
#[derive(Default)]
pub struct World {
    /// Pods, Configurations, Events, the Secret and the ConfigMap.
    pub objects: ApiServer,
    /// Content type and audiences of each token review.
    pub reviews: Mutex<Vec<(String, Value)>>,
    /// Token reviews fail with status 500.
    pub broken: AtomicBool,
    /// Seconds by which the server's clock is ahead.
    pub ahead: AtomicI64,
}

pub struct Api {
    pub world: Arc<World>,
    pub port: u16,
    _server: tokio::task::JoinSet<()>,
}

impl Api {
    /// Starts with both trust bundle objects, which are empty, and the Configuration `daprsystem`.
    pub async fn start() -> Self {
        let world = Arc::new(World::default());
        for (plural, kind) in [("secrets", "Secret"), ("configmaps", "ConfigMap")] {
            world.objects.serve("/api/v1", plural);
            world.objects.put(plural, NAMESPACE, BUNDLE, &json!({"kind": kind}));
        }
        world.objects.serve("/api/v1", "pods");
        world.objects.serve("/api/v1", "events");
        world.objects.serve("/apis/dapr.io/v1alpha1", "configurations");
        let router = Router::new()
            .route("/api/v1/namespaces/{ns}/{plural}/{name}", get(pass_on).put(pass_on))
            .route("/api/v1/namespaces/{ns}/{plural}", get(pass_on))
            .route("/api/v1/namespaces/{ns}/events", post(pass_on))
            .route("/api/v1/pods", get(pass_on))
            .route("/apis/dapr.io/v1alpha1/configurations", get(pass_on))
            .route("/apis/dapr.io/v1alpha1/namespaces/{ns}/configurations/{name}", get(pass_on))
            .route("/apis/authentication.k8s.io/v1/tokenreviews", post(review))
            .layer(axum::middleware::map_response_with_state(Arc::clone(&world), tell_time))
            .with_state(Arc::clone(&world));
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut server = tokio::task::JoinSet::new();
        server.spawn(async move { axum::serve(listener, router).await.unwrap() });
        let api = Self { world, port, _server: server };
        api.configuration("daprsystem", NAMESPACE, &json!({}));
        api
    }

    /// A sentry that uses this API server.
    pub fn sentry(&self) -> Start {
        let mut start = Start::standalone();
        start.flags.clear();
        let kubeconfig = start.dir.path().join("kubeconfig");
        let text = format!(
            "apiVersion: v1\nkind: Config\nclusters: [{{name: c, cluster: {{server: 'http://127.0.0.1:{}'}}}}]\n\
             users: [{{name: u, user: {{token: t}}}}]\n\
             contexts: [{{name: x, context: {{cluster: c, user: u}}}}]\ncurrent-context: x\n",
            self.port
        );
        std::fs::write(&kubeconfig, text).unwrap();
        start
            .flag("--mode=kubernetes")
            .flag("--trust-domain=cluster.local")
            .flag(&format!("--kubeconfig={}", kubeconfig.display()))
            .variable("NAMESPACE", NAMESPACE)
            .variable("DAPR_UNSAFE_SKIP_CONTAINER_UID_GID_CHECK", "true")
    }

    /// The Secret or the ConfigMap.
    pub fn bundle(&self, plural: &str) -> Value {
        self.world.objects.get(plural, NAMESPACE, BUNDLE).unwrap()
    }

    /// Decoded value of a key in the Secret or ConfigMap.
    pub fn value(&self, plural: &str, key: &str) -> Option<Vec<u8>> {
        use base64::Engine as _;
        let bundle = self.bundle(plural);
        let text = bundle["data"][key].as_str()?;
        Some(match plural {
            "secrets" => base64::engine::general_purpose::STANDARD.decode(text).unwrap(),
            _ => text.as_bytes().to_vec(),
        })
    }

    /// Changes one of the two objects like a user.
    pub fn edit(&self, plural: &str, change: impl FnOnce(&mut Value)) {
        self.world.objects.edit(plural, NAMESPACE, BUNDLE, change);
    }

    /// `secrets` or `configmaps` for each write that succeeded.
    pub fn writes(&self) -> Vec<String> {
        let paths = self.world.objects.accepted().into_iter().map(|write| write.path);
        paths.filter_map(|path| Some(path.strip_suffix(BUNDLE)?.rsplit('/').nth(1)?.to_owned())).collect()
    }

    /// The Events that were sent, also those that existed already.
    pub fn events(&self) -> Vec<Value> {
        self.world.objects.requests("POST", "/events")
    }

    /// Creates or updates a pod.
    pub fn pod(&self, name: &str, namespace: &str, account: &str, annotations: &Value) {
        self.world.objects.put("pods", namespace, name, &pod(account, annotations));
    }

    /// Creates or updates a Configuration.
    pub fn configuration(&self, name: &str, namespace: &str, spec: &Value) {
        self.world.objects.put("configurations", namespace, name, &json!({"spec": spec}));
    }

    /// Forbids to list pods, as with `global.rbac.namespaced`.
    pub fn forbid_lists(&self) {
        self.world.objects.fail(|asked| asked.path.ends_with("/pods").then_some(Fault::Status(403)));
    }

    /// Watches send no more events, as on a connection that a load balancer forgot.
    pub fn silence_watches(&self) {
        self.world.objects.fail(|asked| (asked.verb == Verb::Watch).then_some(Fault::Silence));
        self.world.objects.cut_watches_off();
    }
}

/// All of a pod but its name.
pub fn pod(account: &str, annotations: &Value) -> Value {
    json!({
        "kind": "Pod",
        "metadata": {"annotations": annotations, "labels": {"x": "y"}},
        "spec": {"serviceAccountName": account, "containers": [{"name": "c"}]},
    })
}

/// A token of `account` that is bound to `pod`. The server reads both from the token.
pub fn token(namespace: &str, account: &str, pod: &str) -> String {
    json!({"user": format!("system:serviceaccount:{namespace}:{account}"), "kubernetes.io": {"pod": {"name": pod}}})
        .to_string()
}

fn status(code: u16, reason: &str, message: &str) -> Response {
    let body = json!({
        "kind": "Status", "apiVersion": "v1", "status": "Failure", "code": code, "reason": reason, "message": message,
    });
    (StatusCode::from_u16(code).unwrap(), Json(body)).into_response()
}

async fn pass_on(State(world): State<Arc<World>>, request: Request) -> Response {
    let (head, body) = request.into_parts();
    let request = http::Request::from_parts(head, to_bytes(body, usize::MAX).await.unwrap().into());
    world.objects.client().send(request).await.unwrap().map(Body::new)
}

async fn tell_time(State(world): State<Arc<World>>, mut response: Response) -> Response {
    let now = time::OffsetDateTime::now_utc() + time::Duration::seconds(world.ahead.load(Ordering::Relaxed));
    let date = now.format(&time::format_description::well_known::Rfc2822).unwrap().replace("+0000", "GMT");
    response.headers_mut().insert("date", date.parse().unwrap());
    response
}

async fn review(State(world): State<Arc<World>>, headers: HeaderMap, Json(mut review): Json<Value>) -> Response {
    let content_type = headers["content-type"].to_str().unwrap().to_owned();
    world.reviews.lock().push((content_type, review["spec"]["audiences"].clone()));
    if world.broken.load(Ordering::Relaxed) {
        return status(500, "InternalError", "broken on purpose");
    }
    let token = review["spec"]["token"].as_str().unwrap_or_default().to_owned();
    if token.is_empty() {
        return status(400, "BadRequest", "token is required for TokenReview in authentication");
    }
    let claims: Value = serde_json::from_str(&token).unwrap_or_default();
    review["status"] = match claims["user"].as_str() {
        Some(user) => json!({
            "authenticated": true,
            "user": {"username": user, "extra": claims["extra"]},
            "audiences": claims["audiences"],
        }),
        None if token == "faulty" => json!({"authenticated": false, "error": "it is faulty"}),
        None => json!({"authenticated": false}),
    };
    Json(review).into_response()
}
