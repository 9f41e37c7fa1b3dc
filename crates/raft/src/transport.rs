//! Carries requests to other members over gRPC.
//!
//! This directory has both ends of the Raft port: `network` sends requests, and `service` answers them. Each request
//! names its cluster and its member.

pub mod batching;
mod client;
pub mod codec;
pub mod credentials;
pub mod network;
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

/// A channel that was not used for so long is closed when another one is opened: its member has moved.
const UNUSED_LIMIT: Duration = Duration::from_mins(1);

/// Transport of requests: gRPC, or a simulated network.
pub trait Transport: Send + Sync {
    /// Sends `request` to `address` and returns the reply. May wait forever; callers set a time limit.
    fn send(&self, address: &str, request: wire::Request) -> BoxFuture<'_, Result<wire::Reply, Status>>;

    /// Like [`Transport::send`], over a connection of its own. So a load balancer chooses the receiver anew.
    fn send_apart(&self, address: &str, request: wire::Request) -> BoxFuture<'_, Result<wire::Reply, Status>> {
        self.send(address, request)
    }

    /// Waits until other members would accept requests.
    fn ready(&self) -> BoxFuture<'_, Result<(), Status>> {
        Box::pin(std::future::ready(Ok(())))
    }
}

/// Checks a flag with the `host:port` of members.
pub fn peer_address(text: &str) -> Result<String, AddressError> {
    endpoint(text).map(|_| text.to_owned())
}

/// Transport over gRPC, with one channel for each address.
pub struct Channels {
    credentials: Credentials,
    /// With the time of the last use.
    open: Mutex<HashMap<String, (Arc<Client>, Instant)>>,
}

impl Channels {
    /// Members must have the SPIFFE ID `identity`, unless mTLS is off.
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
