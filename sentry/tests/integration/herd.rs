//! Many sidecars at once with one replica, and an API server that is down for a while. Every sidecar with daprd's
//! retries (5 attempts of 3 s) gets a certificate, and the API server gets a limited number of token reviews. Time is
//! virtual, so the test does not depend on the machine.

use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use http::{Response, StatusCode};
use kube::client::Body;
use parking_lot::Mutex;
use proto::sentry::v1::SignCertificateRequest;
use proto::sentry::v1::sign_certificate_request::TokenValidator;
use sentry::call_context::CALL_TIMEOUT;
use serde_json::{Value, json};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status};

use crate::support::cluster::{client, objects};
use crate::support::greedy_csr;
use crate::support::service::{Service, authenticated, failure};

/// Retries of daprd: number and time limit of attempts, and the pause, which grows with each.
const TRIES: u32 = 5;
const TRY_TIMEOUT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(50);

/// The part of an API server that reviews tokens.
struct Api {
    latency: Duration,
    /// All reviews fail before this time.
    away_until: Instant,
    in_flight: AtomicUsize,
    most_in_flight: AtomicUsize,
    reviews: AtomicUsize,
    /// When the current attempt of each caller began.
    began: Mutex<Vec<Instant>>,
    /// Age of the oldest attempt whose review was started.
    oldest: Mutex<Duration>,
}

impl Api {
    fn new(callers: usize, latency: Duration) -> Self {
        Self {
            latency,
            away_until: Instant::now(),
            in_flight: AtomicUsize::new(0),
            most_in_flight: AtomicUsize::new(0),
            reviews: AtomicUsize::new(0),
            began: Mutex::new(vec![Instant::now(); callers]),
            oldest: Mutex::new(Duration::ZERO),
        }
    }

    async fn review(&self, review: Value) -> Response<Body> {
        let claims: Value = serde_json::from_str(review["spec"]["token"].as_str().unwrap()).unwrap();
        let caller = usize::try_from(claims["caller"].as_u64().unwrap()).unwrap();
        let age = self.began.lock()[caller].elapsed();
        {
            let mut oldest = self.oldest.lock();
            *oldest = age.max(*oldest);
        }
        self.reviews.fetch_add(1, Ordering::Relaxed);
        if Instant::now() < self.away_until {
            return failure(StatusCode::SERVICE_UNAVAILABLE);
        }
        let in_flight = InFlight::enter(self);
        sleep(self.latency).await;
        drop(in_flight);
        authenticated(review)
    }
}

/// Counts a running review, also if it is cancelled.
struct InFlight<'a>(&'a Api);

impl<'a> InFlight<'a> {
    fn enter(api: &'a Api) -> Self {
        let count = api.in_flight.fetch_add(1, Ordering::Relaxed) + 1;
        api.most_in_flight.fetch_max(count, Ordering::Relaxed);
        Self(api)
    }
}

impl Drop for InFlight<'_> {
    fn drop(&mut self) {
        self.0.in_flight.fetch_sub(1, Ordering::Relaxed);
    }
}

/// A service that uses `api`.
async fn service(api: &Arc<Api>) -> Arc<Service> {
    let api = Arc::clone(api);
    let review = move |asked| {
        let api = Arc::clone(&api);
        async move { api.review(asked).await }
    };
    Arc::new(Service::start(client(&objects(&json!({})), review)).await)
}

/// Starts one sidecar. Returns the number of the successful attempt, or the last error.
async fn start(service: Arc<Service>, api: Arc<Api>, caller: usize, csr: Arc<Vec<u8>>) -> Result<u32, Status> {
    let token = json!({"caller": caller, "kubernetes.io": {"pod": {"name": "p"}}}).to_string();
    let asked = SignCertificateRequest {
        id: "my-app".into(),
        namespace: "app".into(),
        token,
        token_validator: TokenValidator::Kubernetes.into(),
        certificate_signing_request: csr.to_vec(),
        ..SignCertificateRequest::default()
    };
    let mut last = Status::unknown("never tried");
    for attempt in 1..=TRIES {
        api.began.lock()[caller] = Instant::now();
        let address = IpAddr::from(u32::try_from(caller).unwrap().to_be_bytes());
        last = match timeout(TRY_TIMEOUT, service.sign(address, asked.clone())).await {
            Ok(Ok(_)) => return Ok(attempt),
            Ok(Err(status)) if status.code() == Code::Unavailable => status,
            Ok(Err(status)) => return Err(status),
            Err(_) => Status::deadline_exceeded("3 s are over"),
        };
        sleep(PAUSE * attempt).await;
    }
    Err(last)
}

/// Starts all callers at once. Returns how many needed each number of attempts.
async fn herd(api: &Arc<Api>, callers: usize) -> [usize; 5] {
    let service = service(api).await;
    let csr = Arc::new(greedy_csr(&rcgen::PKCS_ED25519).1);
    let mut starts = JoinSet::new();
    for caller in 0..callers {
        starts.spawn(start(Arc::clone(&service), Arc::clone(api), caller, Arc::clone(&csr)));
    }
    let mut tries = [0; 5];
    while let Some(done) = starts.join_next().await {
        tries[done.unwrap().unwrap() as usize - 1] += 1;
    }
    assert_eq!(tries.iter().sum::<usize>(), callers);
    tries
}

#[tokio::test(start_paused = true)]
async fn ten_thousand_sidecars_at_once_need_one_review_each() {
    let api = Arc::new(Api::new(10_000, Duration::from_millis(20)));
    herd(&api, 10_000).await;
    assert_eq!(api.reviews.load(Ordering::Relaxed), 10_000, "no retry storm");
    let max = api.most_in_flight.load(Ordering::Relaxed);
    assert!((1..=128).contains(&max), "{max} reviews at once");
}

#[tokio::test(start_paused = true)]
async fn expired_calls_cause_no_review_and_the_next_attempt_succeeds() {
    // 128 concurrent reviews of 100 ms: 3,200 fit into the time limit of one call.
    let api = Arc::new(Api::new(6_000, Duration::from_millis(100)));
    let tries = herd(&api, 6_000).await;
    assert!(tries[0] > 0 && tries[1] > 0, "some needed a second attempt: {tries:?}");
    let oldest = *api.oldest.lock();
    assert!(oldest < CALL_TIMEOUT, "a review was started for a call of age {oldest:?}");
    let reviews = api.reviews.load(Ordering::Relaxed);
    // Reviews that start just before their call expires are wasted: at most 128 for each attempt.
    assert!(reviews <= 6_000 + 128 * 4, "{reviews} reviews for 6000 callers");
}

#[tokio::test(start_paused = true)]
async fn fifty_sidecars_survive_ten_seconds_without_an_api_server() {
    let away = Duration::from_secs(10);
    let api = Arc::new(Api { away_until: Instant::now() + away, ..Api::new(50, Duration::from_millis(20)) });
    let tries = herd(&api, 50).await;
    assert_eq!(tries[..3], [0, 0, 0], "ten seconds are more than three tries");
    let reviews = api.reviews.load(Ordering::Relaxed);
    assert!(reviews <= 50 * 60, "{reviews} reviews: too many retries");
}
