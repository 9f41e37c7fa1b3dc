use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};

use serde_json::json;
use testkit::api_server::{ApiServer, Fault};
use tokio::task::JoinSet;

use super::*;

const FRESH: Duration = Duration::from_secs(1);
const STALE: Duration = Duration::from_secs(15);

#[test]
fn a_holder_renews_however_stale_the_lease_is() {
    assert_eq!(decide("me", Some("me"), STALE, LEASE_DURATION), Decision::Renew);
}

#[test]
fn a_released_or_new_lease_is_taken_at_once() {
    assert_eq!(decide("me", Some(""), FRESH, LEASE_DURATION), Decision::Take);
    assert_eq!(decide("me", None, FRESH, LEASE_DURATION), Decision::Take);
}

#[test]
fn anothers_lease_is_taken_only_once_it_stood_unchanged_for_its_duration() {
    assert_eq!(decide("me", Some("you"), FRESH, LEASE_DURATION), Decision::Wait);
    assert_eq!(decide("me", Some("you"), STALE, LEASE_DURATION), Decision::Take);
}

fn server() -> ApiServer {
    let server = ApiServer::new();
    server.serve("/apis/coordination.k8s.io/v1", "leases");
    server
}

/// Grants the first request after 4 s, and does not answer any other.
fn api_server_that_goes_silent() -> Client {
    let asked = AtomicU32::new(0);
    server().faulty_client(move |_| match asked.fetch_add(1, Ordering::Relaxed) {
        0 => None,
        1 => Some(Fault::Late(Duration::from_secs(4))),
        _ => Some(Fault::Silence),
    })
}

#[tokio::test(start_paused = true)]
async fn a_holder_gives_up_ten_seconds_after_its_last_renewal_began() {
    let (lease, mut leads) = LeaderElector::new(api_server_that_goes_silent(), "default", "lease", "me");
    let (start, stop) = (Instant::now(), CancellationToken::new());
    let watch = async {
        leads.wait_for(|leads| *leads).await.unwrap();
        assert_eq!(start.elapsed().as_secs(), 4);
        leads.wait_for(|leads| !*leads).await.unwrap();
        assert_eq!(start.elapsed().as_secs(), 10);
        stop.cancel();
    };
    let (ended, ()) = tokio::join!(lease.run(stop.clone()), watch);
    ended.unwrap();
}

/// Each answer to it takes 10 ms, or for ever while it is cut off.
fn candidate(server: &ApiServer, identity: &str) -> Candidate {
    let (is_cut_off, stop) = (Arc::new(AtomicBool::new(false)), CancellationToken::new());
    let (cut, late) = (Arc::clone(&is_cut_off), Fault::Late(Duration::from_millis(10)));
    let client = server.faulty_client(move |_| Some(if cut.load(Ordering::Relaxed) { Fault::Silence } else { late }));
    let (lease, leads) = LeaderElector::new(client, "default", "lease", identity);
    let mut task = JoinSet::new();
    task.spawn(lease.run(stop.clone()));
    Candidate { leads, stop, is_cut_off, _task: task }
}

struct Candidate {
    leads: watch::Receiver<bool>,
    stop: CancellationToken,
    is_cut_off: Arc<AtomicBool>,
    _task: JoinSet<Result<(), BoxError>>,
}

impl Candidate {
    /// Waits until it leads, or until it does not. Returns the time.
    async fn until(&mut self, leads: bool) -> Instant {
        self.leads.wait_for(|now| *now == leads).await.unwrap();
        Instant::now()
    }
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_an_api_server_resigns_before_another_takes_over() {
    let server = server();
    let mut first = candidate(&server, "first");
    first.until(true).await;
    let mut second = candidate(&server, "second");
    sleep(Duration::from_mins(1)).await;
    assert!(*first.leads.borrow() && !*second.leads.borrow());
    first.is_cut_off.store(true, Ordering::Relaxed);
    let cut = Instant::now();
    let (resigned, took_over) = tokio::join!(first.until(false), second.until(true));
    assert!(resigned < took_over);
    assert!(took_over - cut < Duration::from_secs(20), "{:?}", took_over - cut);
    let spec = &server.get("leases", "default", "lease").unwrap()["spec"];
    assert_eq!((&spec["holderIdentity"], &spec["leaseTransitions"]), (&json!("second"), &json!(1)));
    first.is_cut_off.store(false, Ordering::Relaxed);
    sleep(Duration::from_mins(1)).await;
    assert!(!*first.leads.borrow() && *second.leads.borrow(), "the former leader takes nothing back");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_stops_hands_the_lease_over() {
    let server = server();
    let mut first = candidate(&server, "first");
    first.until(true).await;
    let mut second = candidate(&server, "second");
    sleep(Duration::from_secs(1)).await;
    first.stop.cancel();
    let (resigned, took_over) = tokio::join!(first.until(false), second.until(true));
    assert!(took_over - resigned < Duration::from_secs(3), "{:?}", took_over - resigned);
}

#[tokio::test(start_paused = true)]
async fn of_two_candidates_that_start_together_one_leads() {
    let server = server();
    let [first, second] = ["first", "second"].map(|identity| candidate(&server, identity));
    for _ in 0..3 {
        sleep(Duration::from_secs(1)).await;
        assert_ne!(*first.leads.borrow(), *second.leads.borrow());
    }
}

/// Other implementations may have another duration.
#[tokio::test(start_paused = true)]
async fn the_lease_of_another_is_valid_for_the_duration_that_it_contains() {
    let server = server();
    let spec = json!({"holderIdentity": "upstream", "leaseDurationSeconds": 60});
    server.put("leases", "default", "lease", &json!({"spec": spec}));
    let start = Instant::now();
    let took_over = candidate(&server, "mine").until(true).await;
    assert!((60..63).contains(&(took_over - start).as_secs()), "{:?}", took_over - start);
}
