//! Limits the time that a process spends on pages that anybody can request, such as its metrics.
//!
//! Pages are prepared on the threads that also serve sidecars and Raft, and a page grows with the cluster.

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

/// An answer and its rest take this many times as long as the answer.
const WITH_REST: u32 = 4;
/// Rests are left out until they add up to this, so that occasional requests never wait.
const BURST: Duration = Duration::from_secs(1);
/// An answer counts at most as this. A longer one has mostly waited, for the API server or for a processor.
const LONGEST: Duration = Duration::from_secs(1);

struct Pace {
    /// Only one request of each address waits for the turn, so a flood delays others by one answer.
    of_address: KeyedSemaphores<Option<IpAddr>>,
    /// When the rests after all answers so far are over.
    rested_at: Mutex<Instant>,
}

/// The right to prepare an answer. Its time counts when this is dropped, also if the client has left.
struct Turn<'a> {
    rested_at: MutexGuard<'a, Instant>,
    began: Instant,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        *self.rested_at = self.began.max(*self.rested_at) + self.began.elapsed().min(LONGEST) * WITH_REST;
    }
}

/// Answers the requests of `router` one at a time, in at most a quarter of the time. Client addresses take turns.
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
