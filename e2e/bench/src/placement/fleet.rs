//! Many simulated sidecars of one application.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};
use rustls::ClientConfig;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::orders::TableSize;
use super::protocol::Protocol;
use super::sidecar::Sidecar;
use super::tally::{Observation, Tally};

/// Capacity for observations that are not yet counted: three for each sidecar of a large fleet.
const OBSERVATIONS: usize = 1 << 14;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arrivals {
    /// Each connects when the server has answered the one before.
    InTurn,
    AllAtOnce,
}

/// The sidecars and their observations.
pub struct Fleet {
    types: Vec<watch::Sender<Vec<String>>>,
    observations: mpsc::Receiver<Observation>,
    _sidecars: JoinSet<()>,
    pub tally: Tally,
}

impl Fleet {
    /// Starts sidecars with one actor type each.
    pub fn join(count: usize, arrivals: Arrivals, address: &str, tls: Option<&Arc<ClientConfig>>) -> Self {
        Self::start(count, arrivals, address, tls, Protocol::Placement)
    }

    /// Like [`Fleet::join`], for sidecars of 1.19 and the scheduler that places their actors.
    pub fn join_scheduler(count: usize, arrivals: Arrivals, address: &str) -> Self {
        Self::start(count, arrivals, address, None, Protocol::Scheduler)
    }

    fn start(
        count: usize,
        arrivals: Arrivals,
        address: &str,
        tls: Option<&Arc<ClientConfig>>,
        protocol: Protocol,
    ) -> Self {
        let turns = Arc::new(Semaphore::new(match arrivals {
            Arrivals::InTurn => 1,
            Arrivals::AllAtOnce => Semaphore::MAX_PERMITS,
        }));
        let (seen, observations) = mpsc::channel(OBSERVATIONS);
        let address: Arc<str> = address.into();
        let (mut types, mut sidecars) = (Vec::with_capacity(count), JoinSet::new());
        for number in 0..count {
            let (sender, receiver) = watch::channel(vec!["type".to_owned()]);
            types.push(sender);
            let sidecar = Sidecar {
                number,
                protocol,
                address: Arc::clone(&address),
                tls: tls.cloned(),
                types: receiver,
                turns: Arc::clone(&turns),
                observations: seen.clone(),
            };
            sidecars.spawn(sidecar.run());
        }
        let tally = Tally::new(count, TableSize { types: 1, hosts: count });
        Self { types, observations, _sidecars: sidecars, tally }
    }

    /// Changes the actor types of one sidecar. Then all sidecars should get a table of the size `wanted`.
    pub fn change(&mut self, sidecar: usize, types: &[&str], wanted: TableSize) {
        self.tally.want(wanted);
        if let Some(sender) = self.types.get(sidecar) {
            sender.send_replace(types.iter().map(|&name| name.to_owned()).collect());
        }
    }

    /// Counts observations until all sidecars have the wanted table and their UNLOCK.
    pub async fn settled(&mut self, limit: Duration) -> Result<Instant> {
        let deadline = tokio::time::Instant::now() + limit;
        loop {
            if let Some(at) = self.tally.all_unlocked_at {
                return Ok(at);
            }
            match tokio::time::timeout_at(deadline, self.observations.recv()).await {
                Ok(observation) => self.tally.take(observation.context("all sidecars have ended")?),
                Err(_) => bail!("incomplete after {limit:?}: {}", self.tally.progress()),
            }
        }
    }

    /// Counts observations for a while.
    pub async fn stay(&mut self, time: Duration) {
        // The timeout is the normal end.
        let _ = timeout(time, async {
            while let Some(observation) = self.observations.recv().await {
                self.tally.take(observation);
            }
        })
        .await;
    }
}
