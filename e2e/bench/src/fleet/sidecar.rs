//! A simulated sidecar whose app hosts one actor type. It has the connections of daprd 1.18 to the operator, placement and
//! the scheduler, and the timeouts and pauses of 1.19.3.

use std::cell::{Cell, OnceCell};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Result, ensure};
use bytes::Bytes;
use h2::client::SendRequest;
use prost::Message as _;
use proto::sentry::v1::SignCertificateResponse;
use rustls::ClientConfig;
use serde::{Deserialize, Serialize};
use tokio::task::spawn_local;
use tokio::time::{sleep, timeout};

use super::jobs::Jobs;
use super::pod::{Addresses, Need, PER_NAMESPACE, Patience, Pod, Served};
use super::resources::{Phase, USER_AGENT, list, open_streams};
use crate::placement::protocol::Protocol;
use crate::placement::sidecar::{Arrivals, Sidecars, Unlocked};
use crate::sentry::load::{METHOD, REQUEST_LIMIT, request};
use crate::{grpc, tls};

/// Lists that daprd requests on each connection and once a minute, and those that it requests only at its start.
const POLLED: [&str; 4] = ["ListComponents", "ListSubscriptionsV2", "ListMCPServers", "ListWorkflowAccessPolicy"];
const LISTED_ONCE: [&str; 2] = ["ListResiliency", "ListHTTPEndpoints"];
const POLL_INTERVAL: Duration = Duration::from_mins(1);

/// How the sidecars connect to the schedulers.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Dialling {
    /// Time limit of one attempt.
    pub scheduler_limit: Duration,
    /// See [`Patience::takes_turns`].
    pub takes_turns: bool,
}

impl Dialling {
    pub const DEFAULT: Self = Self { scheduler_limit: Patience::AT_SCHEDULER.limit, takes_turns: true };
}

/// Its tasks end with the process.
pub fn start(pod: Pod, addresses: &Addresses, job_streams: usize, dialling: Dialling) -> Result<()> {
    let Dialling { scheduler_limit: limit, takes_turns } = dialling;
    let patience = Patience { limit, takes_turns, ..Patience::AT_SCHEDULER };
    let tls = tls::with_identity(&pod.identity)?;
    spawn_local(watch_resources(pod.clone(), addresses.operator, Arc::clone(&tls)));
    spawn_local(host_actors(pod.clone(), addresses.placements.clone(), Arc::clone(&tls)));
    spawn_local(Jobs::new(pod, tls, job_streams, patience).follow_hosts(addresses.schedulers.clone()));
    Ok(())
}

pub async fn certify(pod: &Pod, sentry: SocketAddr) -> Result<()> {
    let request = request(pod.number, pod.namespace.clone(), pod.token.clone())?;
    let sign = async |mut requests| {
        timeout(REQUEST_LIMIT, grpc::unary(&mut requests, METHOD, &[USER_AGENT], &request)).await?
    };
    let signed =
        SignCertificateResponse::decode(pod.persist(&[sentry], &tls::anonymous()?, Patience::GRPC, sign).await)?;
    ensure!(!signed.workload_certificate.is_empty(), "sentry's answer has no certificate");
    Ok(())
}

async fn watch_resources(pod: Pod, operator: SocketAddr, tls: Arc<ClientConfig>) -> Infallible {
    let phase = Cell::new(Phase::Starting);
    let watch = async |mut requests| {
        let streams = open_streams(&mut requests, &pod.namespace).await?;
        Ok(tokio::try_join!(streams, poll(requests, &pod.namespace, &phase))?.0)
    };
    pod.persist(&[operator], &tls, Patience::GRPC, watch).await
}

async fn poll(mut requests: SendRequest<Bytes>, namespace: &str, phase: &Cell<Phase>) -> Result<Infallible> {
    for method in LISTED_ONCE.into_iter().filter(|_| phase.get() == Phase::Starting).chain(POLLED) {
        list(&mut requests, method, namespace, phase.get()).await?;
    }
    phase.set(Phase::Running);
    let _served = Served::new(Need::Resources);
    // The sidecars of a cluster have started at different times.
    sleep(POLL_INTERVAL.mul_f64(rand::random())).await;
    loop {
        for method in POLLED {
            list(&mut requests, method, namespace, Phase::Running).await?;
        }
        sleep(POLL_INTERVAL).await;
    }
}

async fn host_actors(pod: Pod, placements: Vec<SocketAddr>, tls: Arc<ClientConfig>) -> Infallible {
    let host =
        Sidecars::new(Protocol::Placement, placements[0], Arrivals::AllAtOnce).of_app(&pod.namespace, &pod.app_id());
    let report = async |requests| {
        let served = OnceCell::new();
        let observe = |unlocked: Unlocked| {
            if unlocked.table.types == PER_NAMESPACE {
                served.get_or_init(|| Served::new(Need::Table));
            }
        };
        host.converse(pod.number, requests, observe).await
    };
    pod.persist(&placements, &tls, Patience::AT_PLACEMENT, report).await
}
