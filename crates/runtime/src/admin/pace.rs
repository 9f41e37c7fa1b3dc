//! Throttles the pages that anybody can request, such as the metrics, by the time that it takes to render them.
//!
//! Pages are rendered on the threads that also serve sidecars and Raft, and they grow with the cluster. So each
//! response must be paid for with a cooldown that is proportional to its rendering time.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{ConnectInfo, Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use client_limits::KeyedSemaphores;
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};

/// A response and its cooldown together take this many times as long as the response alone. With 4, rendering gets
/// about a quarter of the time under sustained load.
const WITH_REST: u32 = 4;
/// Burst allowance: requests are delayed only by the accumulated cooldown beyond this, so occasional requests for a
/// page that renders quickly do not wait.
const BURST: Duration = Duration::from_secs(1);
/// Maximum rendering time that one response is charged for. A slower one has mostly waited, for the API server or a
/// CPU.
const LONGEST: Duration = Duration::from_secs(1);

struct Pace {
    /// Lets only one request per client address queue for rendering, so a flood delays other clients by one response.
    of_address: KeyedSemaphores<Option<IpAddr>>,
    /// When the cooldowns of all responses so far will have ended. The mutex also serializes rendering.
    rested_at: Mutex<Instant>,
}

/// A guard for the exclusive right to render a response. Dropping it charges the elapsed time, even if the client has
/// disconnected.
struct Turn<'a> {
    rested_at: MutexGuard<'a, Instant>,
    began: Instant,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *self.rested_at = self.began.max(*self.rested_at) + self.began.elapsed().min(LONGEST) * WITH_REST;
    }
}

/// Throttles `router`: it handles one request at a time, and is busy for about a quarter of the time under sustained
/// load, or more if responses take longer than a second. Client addresses are served in round robin.
pub fn paced(router: Router) -> Router {
    let pace = Pace { of_address: KeyedSemaphores::new(1), rested_at: Mutex::new(Instant::now()) };
    router.layer(from_fn_with_state(Arc::new(pace), answer))
}

async fn answer(State(pace): State<Arc<Pace>>, request: Request, next: Next) -> Response {
    let own = pace.of_address.of(request.extensions().get().map(|ConnectInfo(address)| *address));
    let _first_of_address = own.acquire().await;
    let rested_at = pace.rested_at.lock().await;
    if let Some(rest) = rested_at.saturating_duration_since(Instant::now()).checked_sub(BURST) {
        sleep(rest).await;
    }
    let _turn = Turn { rested_at, began: Instant::now() };
    next.run(request).await
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use tokio::task::JoinSet;
    use tower::ServiceExt as _;

    use super::*;

    const EACH: Duration = Duration::from_millis(100);

    #[tokio::test(start_paused = true)]
    async fn a_flood_gets_a_quarter_of_the_time_and_delays_another_address_by_one_answer() {
        let (router, began) = (paced(Router::new().fallback(|| sleep(EACH))), Instant::now());
        let ask = |last: u8| {
            let request = Request::get("/").extension(ConnectInfo(IpAddr::from([10, 0, 0, last])));
            router.clone().oneshot(request.body(Body::empty()).unwrap())
        };
        ask(1).await.unwrap();
        ask(1).await.unwrap();
        assert_eq!(began.elapsed(), 2 * EACH, "occasional requests do not wait");
        let flood: JoinSet<_> = (0..100).map(|_| ask(1)).collect();
        sleep(5 * BURST).await;
        let asked = Instant::now();
        ask(2).await.unwrap();
        assert!(asked.elapsed() <= 2 * WITH_REST * EACH, "{:?}", asked.elapsed());
        flood.join_all().await;
        assert!(began.elapsed() + BURST >= 100 * WITH_REST * EACH, "{:?}", began.elapsed());
    }
}
