//! Mutual TLS between members: this member's certificate, and the listener and client channels that use it.

use std::time::Duration;

use identity::client::{Connector, endpoint};
use identity::server::Incoming;
use identity::workload::WorkloadOptions;
use identity::{PeerRule, Security, SpiffeId};
use runtime::health::{Health, Target};
use runtime::{BoxError, CancellationToken, TaskSet};
use tonic::Status;
use tonic::transport::Channel;

/// Interval of HTTP/2 PINGs. A machine that lost power closes no connection, and without PINGs the kernel would wait
/// for a quarter of an hour.
const PING_INTERVAL: Duration = Duration::from_secs(1);
const PING_TIMEOUT: Duration = Duration::from_secs(2);
/// Connect timeout. Members in the same Kubernetes cluster accept connections within milliseconds.
const DIAL_TIMEOUT: Duration = Duration::from_secs(1);

/// This member's certificate, and the identity that it requires of its peers.
#[derive(Clone)]
pub struct Credentials {
    /// Certificate and trust anchors, unless mTLS is off.
    pub security: Security,
    /// The SPIFFE ID that all members must have, unless mTLS is off.
    pub identity: SpiffeId,
}

impl Credentials {
    /// Starts the task `name`, which renews the certificate. `workload` is `None` without mTLS.
    pub fn start(
        tasks: &mut TaskSet,
        name: &'static str,
        identity: SpiffeId,
        workload: Option<WorkloadOptions>,
        health: &Health,
    ) -> Result<Self, BoxError> {
        let (security, renewal) = Security::start(workload)?;
        let own = security.clone();
        health.certificate(move || own.not_after());
        tasks.spawn(name, |stop| async move { Ok(renewal.run(stop).await?) });
        Ok(Self { security, identity })
    }

    /// Runs `work` once there is a certificate, or at once without mTLS. If `stop` is cancelled first, returns `Ok`
    /// without running `work`.
    pub async fn when_ready(
        self,
        stop: CancellationToken,
        work: impl Future<Output = Result<(), BoxError>>,
    ) -> Result<(), BoxError> {
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            ready = self.security.ready() => ready?,
        }
        work.await
    }

    /// Waits for a certificate, and then listens for other members at `address`. The readiness targets `certificate`
    /// and `port` are marked ready after the respective step. Returns `None` if `stop` is cancelled first.
    pub async fn listen(
        &self,
        address: &str,
        [certificate, port]: &[Target; 2],
        stop: &CancellationToken,
    ) -> Result<Option<Incoming>, BoxError> {
        let open = async {
            self.security.ready().await?;
            certificate.ready();
            let listener = crate::transport::server::bind(address).await?;
            port.ready();
            Ok(Incoming::new(listener, self.security.server(PeerRule::Exactly(self.identity.clone()))))
        };
        tokio::select! {
            biased;
            () = stop.cancelled() => Ok(None),
            incoming = open => incoming.map(Some),
        }
    }

    /// Returns a channel to the member at `address`. It connects lazily, on the first request.
    pub fn channel(&self, address: &str) -> Result<Channel, Status> {
        let endpoint = endpoint(address).map_err(|error| Status::unavailable(error.to_string()))?;
        let endpoint = endpoint
            .connect_timeout(DIAL_TIMEOUT)
            .initial_connection_window_size(crate::transport::server::CONNECTION_WINDOW)
            .http2_keep_alive_interval(PING_INTERVAL)
            .keep_alive_timeout(PING_TIMEOUT)
            .keep_alive_while_idle(true);
        Ok(endpoint.connect_with_connector_lazy(Connector::new(self.security.client(self.identity.clone()))))
    }
}
