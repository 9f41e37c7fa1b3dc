//! Chooses between mTLS and plaintext for a service's gRPC servers and clients, behind one interface.

use std::sync::Arc;

use rustls::{ClientConfig, ServerConfig};
use tokio_util::sync::CancellationToken;

use crate::workload::{self, OptionsError, Stopped, WorkloadError, WorkloadOptions};
use crate::{PeerRule, SpiffeId, Workload};

/// How a service secures its gRPC connections.
#[derive(Debug, Clone)]
pub enum Security {
    /// Mutual TLS, with a certificate from sentry.
    Mtls(Workload),
    /// No TLS, so peers have no identity.
    Plaintext,
}

/// The background task that requests and renews the service's certificate. The service must run it.
#[derive(Debug)]
pub struct Task(Option<workload::Task>);

impl Security {
    /// Sets up mTLS with these options, or plaintext if they are `None`. The certificate is requested only when the
    /// returned task runs.
    pub fn start(options: Option<WorkloadOptions>) -> Result<(Self, Task), OptionsError> {
        let Some(options) = options else {
            return Ok((Self::Plaintext, Task(None)));
        };
        let (workload, task) = Workload::start(options)?;
        Ok((Self::Mtls(workload), Task(Some(task))))
    }

    /// Waits until the certificate is available. Returns at once in plaintext.
    pub async fn ready(&self) -> Result<(), Stopped> {
        match self {
            Self::Mtls(workload) => workload.ready().await,
            Self::Plaintext => Ok(()),
        }
    }

    /// NotAfter of the current certificate, in Unix seconds. `None` in plaintext, and before the first certificate.
    pub fn not_after(&self) -> Option<i64> {
        self.workload().and_then(Workload::not_after)
    }

    /// The TLS configuration for [`crate::server::Incoming`], or `None` in plaintext. Clients must match `rule`.
    pub fn server(&self, rule: PeerRule) -> Option<Arc<ServerConfig>> {
        match self {
            Self::Mtls(workload) => Some(workload.server(rule)),
            Self::Plaintext => None,
        }
    }

    /// The TLS configuration for [`crate::client::channel`], or `None` in plaintext. The server must have the SPIFFE ID
    /// `expected`.
    pub fn client(&self, expected: SpiffeId) -> Option<Arc<ClientConfig>> {
        match self {
            Self::Mtls(workload) => Some(workload.client(expected)),
            Self::Plaintext => None,
        }
    }

    /// The service's certificate and trust anchors; `None` in plaintext.
    pub fn workload(&self) -> Option<&Workload> {
        match self {
            Self::Mtls(workload) => Some(workload),
            Self::Plaintext => None,
        }
    }
}

impl Task {
    /// Requests and renews the certificate until `stop` is cancelled. Fails if the request for the first certificate
    /// fails permanently. In plaintext it only waits for `stop`.
    pub async fn run(self, stop: CancellationToken) -> Result<(), WorkloadError> {
        if let Some(task) = self.0 {
            return task.run(stop).await;
        }
        stop.cancelled().await;
        Ok(())
    }
}
