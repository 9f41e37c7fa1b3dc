//! The other end of a connection, as verified in the TLS handshake.
//!
//! tonic's server attaches the [`Peer`] of a connection to each request as an extension. The handshake accepts any
//! valid SPIFFE ID. Whether it is a Dapr identity is checked here, so that the service can answer with its own gRPC
//! status.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls_pki_types::CertificateDer;

use crate::leaf::{Leaf, LeafKey};
use crate::spiffe_id::MalformedPeer;
use crate::{SpiffeId, SpiffeUri};

/// Why a peer has no Dapr identity.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PeerError {
    /// The connection is in plaintext, or the server did not ask for a certificate.
    #[error("peer presented no certificate")]
    NoCertificate,
    /// The SPIFFE ID does not have the form of a Dapr identity.
    #[error(transparent)]
    Malformed(#[from] MalformedPeer),
}

/// The other end of a connection.
#[derive(Debug, Clone)]
pub struct Peer {
    remote_addr: SocketAddr,
    certificate: Option<Arc<Leaf>>,
}

impl Peer {
    /// A peer without a certificate.
    pub fn anonymous(remote_addr: SocketAddr) -> Self {
        Self { remote_addr, certificate: None }
    }

    /// A peer whose certificate was verified in the handshake.
    pub(crate) fn verified(remote_addr: SocketAddr, leaf: Option<&CertificateDer<'_>>) -> Self {
        Self { remote_addr, certificate: leaf.and_then(|der| Leaf::read(der).ok()).map(Arc::new) }
    }

    /// Address of the peer.
    pub fn remote_addr(&self) -> SocketAddr {
        self.remote_addr
    }

    /// SPIFFE ID of the peer's certificate, if it has one.
    pub fn uri(&self) -> Option<&SpiffeUri> {
        self.certificate.as_ref().map(|leaf| leaf.id())
    }

    /// Key type of the peer's certificate, if it has one.
    pub fn key_kind(&self) -> Option<LeafKey> {
        self.certificate.as_ref().map(|leaf| leaf.key)
    }

    /// Dapr identity of the peer. Further path segments after the app id are allowed.
    pub fn id(&self) -> Result<SpiffeId, PeerError> {
        let uri = self.uri().ok_or(PeerError::NoCertificate)?;
        SpiffeId::from_peer(uri).ok_or_else(|| PeerError::Malformed(MalformedPeer { id: uri.to_string() }))
    }
}

/// The peer of a request. `None` unless the server has attached it, as tonic's does for connections from
/// [`crate::server`].
pub fn of<T>(request: &tonic::Request<T>) -> Option<&Peer> {
    request.extensions().get::<Peer>()
}

/// Dapr identity of the peer of a request.
pub fn id_of<T>(request: &tonic::Request<T>) -> Result<SpiffeId, PeerError> {
    of(request).ok_or(PeerError::NoCertificate)?.id()
}
