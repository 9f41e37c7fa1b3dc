//! An API server without sockets, for virtual time: objects and watches, and token reviews with the answers that a test
//! gives.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use http::{Request, Response, StatusCode};
use kube::Client;
use kube::client::Body;
use parking_lot::Mutex;
use proto::sentry::v1::SignCertificateRequest;
use serde_json::{Value, json};
use testkit::api_server::ApiServer;
use tokio::time::sleep;

use super::api::{pod, token};
use super::request;
use super::service::{Service, authenticated, failure, json_answer};

#[derive(Debug, Clone, Copy)]
pub enum Review {
    Refused(StatusCode),
    /// Status 429, with this number of seconds.
    RetryAfter(u32),
    Late(Duration),
}

pub struct Cluster {
    /// See [`objects`].
    pub objects: ApiServer,
    /// For the next token reviews. Any other succeeds at once.
    reviews: Arc<Mutex<VecDeque<Review>>>,
    pub service: Service,
}

impl Cluster {
    pub async fn start() -> Self {
        Self::with_pod(&json!({})).await
    }

    /// The pod has further annotations.
    pub async fn with_pod(annotations: &Value) -> Self {
        let objects = objects(annotations);
        let reviews: Arc<Mutex<VecDeque<Review>>> = Arc::default();
        let next = Arc::clone(&reviews);
        let service = Service::start(client(&objects, move |asked| review(asked, next.lock().pop_front()))).await;
        Self { objects, reviews, service }
    }

    pub fn next_reviews(&self, answers: impl IntoIterator<Item = Review>) {
        self.reviews.lock().extend(answers);
    }
}

/// Has the pod `p` of the app `my-app`, in the namespace `app` with the service account `sa`.
pub fn objects(annotations: &Value) -> ApiServer {
    let objects = ApiServer::new();
    objects.serve("/api/v1", "pods");
    objects.serve("/apis/dapr.io/v1alpha1", "configurations");
    let mut pod = pod("sa", annotations);
    pod["metadata"]["annotations"]["dapr.io/app-id"] = json!("my-app");
    objects.put("pods", "app", "p", &pod);
    objects
}

/// A client of `objects`. Token reviews are answered by `review`.
pub fn client<F>(objects: &ApiServer, review: impl Fn(Value) -> F + Clone + Send + 'static) -> Client
where
    F: Future<Output = Response<Body>> + Send + 'static,
{
    let objects = objects.client();
    let answer = move |request: Request<Body>| {
        let (objects, review) = (objects.clone(), review.clone());
        async move {
            if !request.uri().path().ends_with("/tokenreviews") {
                return objects.send(request).await;
            }
            let body = request.into_body().collect_bytes().await?;
            let reviewed = review(serde_json::from_slice(&body).unwrap());
            Ok(reviewed.await)
        }
    };
    Client::new(tower::service_fn(answer), "default")
}

async fn review(asked: Value, answer: Option<Review>) -> Response<Body> {
    match answer {
        Some(Review::Refused(status)) => return failure(status),
        Some(Review::RetryAfter(seconds)) => {
            let status = json!({"kind": "Status", "code": 429, "details": {"retryAfterSeconds": seconds}});
            return json_answer(StatusCode::TOO_MANY_REQUESTS, &status);
        }
        Some(Review::Late(delay)) => sleep(delay).await,
        None => {}
    }
    authenticated(asked)
}

/// The request of the pod's sidecar.
pub fn sidecar() -> SignCertificateRequest {
    SignCertificateRequest { token: token("app", "sa", "p"), ..request("my-app", "app") }
}
