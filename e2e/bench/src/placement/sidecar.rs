//! Simulated sidecars of one application. Each has its own connection and IP address, reports its actor types, and
//! acknowledges every order at once.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context, Result};
use bytes::Bytes;
use h2::client::SendRequest;
use proto::placement::v1::HostOperation;
use rustls::ClientConfig;
use tokio::sync::{Notify, Semaphore};
use tokio_util::either::Either;

use super::orders::{TableSize, Tables};
use super::protocol::Protocol;
use crate::grpc::{self, Answers};
use crate::load::{APP_ID, NAMESPACE};
use crate::{pods, tls};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arrivals {
    /// Each connects when the server has answered the one before.
    InTurn,
    AllAtOnce,
}

/// A sidecar got an UNLOCK.
#[derive(Debug, Clone, Copy)]
pub struct Unlocked {
    pub table: TableSize,
    /// When it first got a table of this size.
    pub updated_at: Instant,
}

pub struct Sidecars {
    protocol: Protocol,
    server: SocketAddr,
    namespace: String,
    app_id: String,
    actor_type: String,
    /// `None` for connections without TLS.
    tls: Option<Arc<ClientConfig>>,
    /// Limits how many connect at the same time.
    turns: Semaphore,
    change: Notify,
}

impl Sidecars {
    /// Sidecars with one actor type, which connect without TLS.
    pub fn new(protocol: Protocol, server: SocketAddr, arrivals: Arrivals) -> Self {
        let turns = Semaphore::new(if arrivals == Arrivals::InTurn { 1 } else { Semaphore::MAX_PERMITS });
        Self {
            protocol,
            server,
            namespace: NAMESPACE.into(),
            app_id: APP_ID.into(),
            actor_type: "type".into(),
            tls: None,
            turns,
            change: Notify::new(),
        }
    }

    pub fn with_mtls(self, namespace: &'static str) -> Result<Self> {
        Ok(Self { namespace: namespace.into(), tls: Some(tls::sidecar(namespace, APP_ID)?), ..self })
    }

    /// Those of another application, whose actor type has its name.
    pub fn of_app(self, namespace: &str, app_id: &str) -> Self {
        Self { namespace: namespace.into(), app_id: app_id.into(), actor_type: app_id.into(), ..self }
    }

    /// Lets the sidecar 0 add a second actor type, or remove it again.
    pub fn change_one(&self) {
        self.change.notify_one();
    }

    /// Opens a connection with a stream, and returns when the stream ends.
    pub async fn run(self: Arc<Self>, number: usize, observe: impl Fn(Unlocked) + Send) -> Result<Infallible> {
        // The next turn begins when the server has answered, with the TLS handshake or with its HTTP/2 settings.
        let turn = self.turns.acquire().await?;
        let io = if let Some(tls) = &self.tls {
            Either::Left(pods::dial_tls(number, self.server, Arc::clone(tls)).await?)
        } else {
            let tcp = pods::dial(number, self.server).await?;
            tcp.peek(&mut [0]).await?;
            Either::Right(tcp)
        };
        drop(turn);
        grpc::talk(io, |requests| self.converse(number, requests, observe)).await
    }

    pub async fn converse(
        &self,
        number: usize,
        mut requests: SendRequest<Bytes>,
        observe: impl Fn(Unlocked),
    ) -> Result<Infallible> {
        let (response, mut outgoing) = grpc::call(&mut requests, self.protocol.method(), &[]).await?;
        let mut reports = [false, true].map(|is_changed| self.report(number, is_changed));
        outgoing.send_data(reports[0].clone(), false)?;
        let (mut orders, mut tables) = (Answers::of(response, usize::MAX).await?, Tables::default());
        let mut held = Unlocked { table: TableSize::default(), updated_at: Instant::now() };
        loop {
            let message = tokio::select! {
                message = orders.next() => Some(message?.context("the server has ended the stream")?),
                () = self.change.notified(), if number == 0 => None,
            };
            let Some(message) = message else {
                reports.swap(0, 1);
                outgoing.send_data(reports[0].clone(), false)?;
                continue;
            };
            let order = self.protocol.parse(&message, &mut tables).context("read an order")?;
            match order.operation {
                HostOperation::Update if order.table != held.table => {
                    held = Unlocked { table: order.table, updated_at: Instant::now() };
                }
                HostOperation::Unlock => observe(held),
                _ => {}
            }
            outgoing.send_data(self.protocol.acknowledgement(&self.namespace, &self.app_id, &order), false)?;
        }
    }

    fn report(&self, number: usize, is_changed: bool) -> Bytes {
        let types = [self.actor_type.clone()].into_iter().chain(is_changed.then(|| "other".into())).collect();
        let [.., a, b, c] = number.to_be_bytes();
        self.protocol.report(&self.namespace, &self.app_id, format!("10.{a}.{b}.{c}:50002"), types)
    }
}
