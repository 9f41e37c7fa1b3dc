//! The certificate of a control-plane service: requested from sentry and renewed.
//!
//! [`Workload`] gives access to the current SVID (the certificate with its key) and the trust anchors. [`Task`] keeps
//! them up to date: it reloads the trust anchors when they change, and renews the SVID after half of its lifetime, or
//! at once when the anchors change. An invalid SVID or bundle never replaces a valid one. The task fails only if the
//! request for the first SVID fails permanently.

mod anchor_file;
mod csr;
mod fetch;
mod options;
mod rotation;
mod task;
mod token;

use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use tokio::sync::watch;

use crate::{Alpn, AnchorsRx, PeerRule, SpiffeId, SvidRx, TrustAnchors, tls};

pub use csr::KeyKind;
pub use fetch::FetchError;
pub use options::{OptionsError, SentryAccess, Timing, WorkloadOptions};
pub use task::{Task, WorkloadError};
pub use token::{Host, TokenError, TokenSource, TokenValidator};

/// The identity task ended before there was an SVID.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the identity task has stopped")]
pub struct Stopped;

/// Access to the identity of this service. Clones share it.
#[derive(Debug, Clone)]
pub struct Workload {
    svid: SvidRx,
    anchors: AnchorsRx,
}

impl Workload {
    /// Checks the options, and returns the handle together with the [`Task`] that fills it. No certificate is requested
    /// until that task runs.
    pub fn start(options: WorkloadOptions) -> Result<(Self, Task), OptionsError> {
        options.check()?;
        let (svid_tx, svid) = watch::channel(None);
        let (anchors_tx, anchors) = watch::channel(None);
        let workload = Self { svid, anchors };
        let task = Task::new(options, svid_tx, anchors_tx);
        Ok((workload, task))
    }

    /// Waits for the first SVID and the trust anchors.
    pub async fn ready(&self) -> Result<(), Stopped> {
        let mut svid = self.svid.clone();
        svid.wait_for(Option::is_some).await.map(|_svid| ()).map_err(|_closed| Stopped)
    }

    /// NotAfter of the current SVID, in Unix seconds; `None` before the first one.
    pub fn not_after(&self) -> Option<i64> {
        self.svid.borrow().as_ref().map(|svid| svid.not_after())
    }

    /// A watch channel that receives each new SVID.
    pub fn svid_rx(&self) -> SvidRx {
        self.svid.clone()
    }

    /// The current trust anchors; `None` before they were read.
    pub fn trust_anchors(&self) -> Option<Arc<TrustAnchors>> {
        self.anchors.borrow().clone()
    }

    /// A watch channel that receives each change of the trust anchors.
    pub fn trust_anchors_rx(&self) -> AnchorsRx {
        self.anchors.clone()
    }

    /// TLS configuration for a gRPC server that accepts clients with any valid SPIFFE ID.
    pub fn server_mtls(&self) -> Arc<ServerConfig> {
        self.server(PeerRule::AnySpiffeId)
    }

    /// TLS configuration for a gRPC server whose clients must match `rule`.
    pub fn server(&self, rule: PeerRule) -> Arc<ServerConfig> {
        tls::server_mtls(self.svid_rx(), self.trust_anchors_rx(), rule)
    }

    /// TLS configuration for a server that does not ask for client certificates, such as a webhook.
    pub fn server_auth_only(&self, alpn: Alpn) -> Arc<ServerConfig> {
        tls::server_auth_only(self.svid_rx(), alpn)
    }

    /// TLS configuration for a gRPC client. The server must have the SPIFFE ID `expected`.
    pub fn client(&self, expected: SpiffeId) -> Arc<ClientConfig> {
        let rule = PeerRule::Exactly(expected);
        tls::client_mtls(self.svid_rx(), self.trust_anchors_rx(), rule)
    }
}
