//! What all parts of a simulated sidecar share: its identity, how it connects, and the count of those that are served.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context as _, Result};
use bytes::Bytes;
use h2::client::SendRequest;
use rustls::ClientConfig;
use serde::{Deserialize, Serialize};
use tokio::io::AsyncBufReadExt as _;
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use crate::minimal_cluster::Cluster;
use crate::{grpc, pods, tls};

pub const PER_NAMESPACE: usize = 50;
/// Handshakes of one process at a time, if its sidecars [take turns](Patience::takes_turns).
static HANDSHAKES: Semaphore = Semaphore::const_new(64);
static TALLY: Mutex<Tally> = Mutex::new(Tally { served: [0; 4], jobs: 0, failures: 0, last_failure: String::new() });
/// The factor by which gRPC's pause grows with each failed attempt to connect.
const BACKOFF_FACTOR: f64 = 1.6;
/// daprd's pause after a stream has ended.
const STREAM_PAUSE: Duration = Duration::from_millis(500);

/// How a sidecar attempts to connect to one service.
#[derive(Debug, Clone, Copy)]
pub struct Patience {
    /// Time limit of one attempt, which ends with the server's first frame of HTTP/2.
    pub limit: Duration,
    /// The pause after the first failed attempt, and the longest one.
    pub pauses: (Duration, Duration),
    /// The share by which each pause is longer or shorter at random.
    pub jitter: f64,
    /// Whether only some sidecars of a process connect at a time. A process that shares its core with the services would
    /// otherwise answer PINGs too late, which real sidecars on their own cores do not.
    pub takes_turns: bool,
}

impl Patience {
    /// The defaults of gRPC.
    pub const GRPC: Self = Self {
        limit: Duration::from_secs(20),
        pauses: (Duration::from_secs(1), Duration::from_mins(2)),
        jitter: 0.2,
        takes_turns: true,
    };
    /// What daprd 1.19.3 sets for the scheduler.
    pub const AT_SCHEDULER: Self = Self {
        limit: Duration::from_secs(5),
        pauses: (Duration::from_millis(500), Duration::from_secs(3)),
        ..Self::GRPC
    };
    /// daprd 1.19.3 makes a new client for each attempt at placement, so its pauses do not grow.
    pub const AT_PLACEMENT: Self = Self { pauses: (STREAM_PAUSE, STREAM_PAUSE), jitter: 0.5, ..Self::GRPC };
}

/// Each is the only pod of its app.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Pod {
    pub number: usize,
    pub namespace: String,
    pub token: String,
    /// The sidecar's certificates and key in PEM. They are signed in advance, so only the restart of sentry measures signing.
    pub identity: String,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Addresses {
    pub sentry: SocketAddr,
    pub operator: SocketAddr,
    pub placements: Vec<SocketAddr>,
    pub schedulers: Vec<SocketAddr>,
}

/// What a sidecar needs of the services.
#[derive(Debug, Clone, Copy)]
pub enum Need {
    /// Its streams of resources, and its lists.
    Resources,
    /// The table with all actor types of its namespace.
    Table,
    /// One of its connections for jobs or calls.
    Connection,
    /// A job that it has stored since it connected.
    Job,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Tally {
    /// How often each [`Need`] is met at the moment.
    pub served: [usize; 4],
    /// Jobs that have arrived.
    pub jobs: usize,
    pub failures: usize,
    pub last_failure: String,
}

/// That of this process.
pub fn tally() -> MutexGuard<'static, Tally> {
    TALLY.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A need counts as met until this is dropped.
pub struct Served(Need);

impl Served {
    pub fn new(need: Need) -> Self {
        tally().served[need as usize] += 1;
        Self(need)
    }
}

impl Drop for Served {
    fn drop(&mut self) {
        tally().served[self.0 as usize] -= 1;
    }
}

impl Pod {
    /// The pod must exist.
    pub fn in_cluster(cluster: &Cluster, number: usize, namespace: String) -> Result<Self> {
        let identity = tls::identity(&namespace, &pods::app(number));
        Ok(Self { identity, token: cluster.token(&namespace, "default", &pods::app(number))?, number, namespace })
    }

    pub fn app_id(&self) -> String {
        pods::app(self.number)
    }

    /// Has `conversation` on one new connection after another, until it succeeds. The first goes to any of the `servers`,
    /// and each further one to the next, because a Service does not keep leading to a replica that has died.
    pub async fn persist<T>(
        &self,
        servers: &[SocketAddr],
        tls: &Arc<ClientConfig>,
        Patience { limit, pauses: (first, longest), jitter, takes_turns }: Patience,
        conversation: impl AsyncFn(SendRequest<Bytes>) -> Result<T>,
    ) -> T {
        let (mut backoff, mut position) = (first, rand::random_range(..servers.len()));
        loop {
            position = (position + 1) % servers.len();
            let server = servers[position];
            let turn = if takes_turns { Some(HANDSHAKES.acquire().await) } else { None };
            let dial = async {
                let mut io = pods::dial_tls(self.number, server, Arc::clone(tls)).await?;
                io.fill_buf().await?;
                anyhow::Ok(io)
            };
            let dialled = Box::pin(timeout(limit, dial)).await.context("connecting timed out").flatten();
            drop(turn);
            let (error, pause, next) = match dialled {
                Ok(io) => match Box::pin(grpc::talk(io, |requests| conversation(requests))).await {
                    Ok(outcome) => return outcome,
                    Err(error) => (error, STREAM_PAUSE, first),
                },
                Err(error) => (error, backoff, backoff.mul_f64(BACKOFF_FACTOR).min(longest)),
            };
            backoff = next;
            tally().failures += 1;
            tally().last_failure = format!("{server}: {error:#}");
            sleep(pause.mul_f64(rand::random_range(1.0 - jitter..1.0 + jitter))).await;
        }
    }
}
