//! Carries requests to other members over gRPC.
//!
//! This directory has both ends of the Raft port: `network` and `peer` send requests, and `service` answers them. A
//! request names the sender's cluster and the member that it is meant for.

pub mod batching;
mod client;
pub mod codec;
pub mod credentials;
pub mod network;
mod peer;
pub mod server;
pub mod service;
pub mod uplink;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use identity::client::{AddressError, endpoint};
use identity::{Security, SpiffeId};
use parking_lot::Mutex;
use proto::raft::v1 as wire;
use tokio::time::Instant;
use tonic::Status;

use self::client::Client;
use crate::transport::credentials::Credentials;

/// Idle timeout of a channel, after which its member has presumably moved to another address. Idle channels are closed
/// whenever a new one is opened.
const UNUSED_LIMIT: Duration = Duration::from_mins(1);

/// Transport of requests: gRPC, or a simulated network.
pub trait Transport: Send + Sync {
    /// Sends `request` to `address` and returns the reply. May wait forever; callers set a time limit.
    fn send(&self, address: &str, request: wire::Request) -> BoxFuture<'_, Result<wire::Reply, Status>>;

    /// Like [`Transport::send`], but over a new connection, so that a load balancer picks the receiver again.
    fn send_apart(&self, address: &str, request: wire::Request) -> BoxFuture<'_, Result<wire::Reply, Status>> {
        self.send(address, request)
    }

    /// Waits until other members would accept requests.
    fn ready(&self) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Validates a flag's value as the `host:port` of a member.
pub fn peer_address(text: &str) -> Result<String, AddressError> {
    endpoint(text).map(|_| text.to_owned())
}

/// Transport over gRPC, with one channel for each address.
pub struct Channels {
    credentials: Credentials,
    /// The client for each address, with the time of its last use.
    open: Mutex<HashMap<String, (Arc<Client>, Instant)>>,
}

impl Channels {
    /// Creates the transport. With mTLS, it connects only to members that have the SPIFFE ID `identity`.
    pub fn new(security: Security, identity: SpiffeId) -> Self {
        Self { credentials: Credentials { security, identity }, open: Mutex::default() }
    }

    /// Returns the client for `address`, which connects when it is used. There is one client for each address of a
    /// member.
    fn client(&self, address: &str) -> Result<Arc<Client>, Status> {
        let mut open = self.open.lock();
        if let Some((client, used)) = open.get_mut(address) {
            *used = Instant::now();
            return Ok(client.clone());
        }
        open.retain(|_, (_, used)| used.elapsed() < UNUSED_LIMIT);
        let client = self.new_client(address)?;
        open.insert(address.to_owned(), (client.clone(), Instant::now()));
        Ok(client)
    }

    fn new_client(&self, address: &str) -> Result<Arc<Client>, Status> {
        Ok(Arc::new(Client::new(self.credentials.channel(address)?)))
    }
}

impl Transport for Channels {
    fn send(&self, address: &str, request: wire::Request) -> BoxFuture<'_, Result<wire::Reply, Status>> {
        let client = self.client(address);
        Box::pin(async move { client?.send(request).await })
    }

    fn send_apart(&self, address: &str, request: wire::Request) -> BoxFuture<'_, Result<wire::Reply, Status>> {
        let client = self.new_client(address);
        Box::pin(async move { client?.send(request).await })
    }

    fn ready(&self) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(async {
            self.credentials.security.ready().await.map_err(|error| Status::unavailable(error.to_string()))
        })
    }
}
