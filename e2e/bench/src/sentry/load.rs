//! Clients that request certificates.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use identity::client::{Connector, endpoint};
use proto::sentry::v1::SignCertificateRequest;
use proto::sentry::v1::ca_client::CaClient;
use rcgen::{CertificateParams, DistinguishedName, KeyPair, PKCS_ED25519};
use tonic::transport::{Channel, Endpoint};

use crate::cost::CALLERS;
use crate::server::Server;
use crate::{pods, tls};

pub const METHOD: &str = "/dapr.proto.sentry.v1.CA/SignCertificate";
/// Time limit of daprd for a request.
pub const REQUEST_LIMIT: Duration = Duration::from_secs(3);

/// The request of the pod with this number. It has an Ed25519 key, like that of a sidecar of 1.18.
pub fn request(number: usize, namespace: String, token: String) -> Result<SignCertificateRequest> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    let pem = params.serialize_request(&KeyPair::generate_for(&PKCS_ED25519)?)?.pem()?;
    Ok(SignCertificateRequest {
        id: pods::app(number),
        namespace,
        token,
        certificate_signing_request: pem.into_bytes(),
        ..SignCertificateRequest::default()
    })
}

/// Sends the requests to one sentry in turn.
#[derive(Clone)]
pub struct Load {
    endpoint: Endpoint,
    connector: Connector,
    requests: Arc<[SignCertificateRequest]>,
}

impl Load {
    pub fn new(sentry: &Server, requests: &[SignCertificateRequest]) -> Result<Self> {
        let connector = Connector::new(Some(tls::anonymous()?));
        Ok(Self { endpoint: endpoint(&sentry.address())?, connector, requests: requests.into() })
    }

    /// One for each caller of a closed loop.
    pub fn kept_connections(&self) -> Vec<Channel> {
        (0..CALLERS).map(|_| self.endpoint.connect_with_connector_lazy(self.connector.clone())).collect()
    }

    /// Sends the request with this number on one of the connections.
    pub async fn sign_on(&self, connections: &[Channel], number: usize) -> Result<()> {
        let mut client = CaClient::new(connections[number % connections.len()].clone());
        let request = self.requests[number % self.requests.len()].clone();
        let signed = client.sign_certificate(request).await.context("ask for a certificate")?;
        ensure!(!signed.into_inner().workload_certificate.is_empty(), "sentry's answer has no certificate");
        Ok(())
    }

    /// Sends it on a new connection, as sidecars do.
    pub async fn sign(self, number: usize) -> Result<()> {
        let connection = self.endpoint.connect_with_connector(self.connector.clone()).await;
        self.sign_on(&[connection.context("connect to sentry")?], number).await
    }
}
