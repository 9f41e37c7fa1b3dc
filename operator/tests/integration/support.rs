//! The gRPC API over real mTLS with an index that the test fills by hand.

use std::collections::BTreeSet;
use std::sync::Arc;

use grpc_server::Admission;
use identity::server::Incoming;
use identity::{PeerRule, client, tls};
use operator::core::api_kind::ApiKind;
use operator::core::distribution::app_configuration::dapr_pod;
use operator::core::encoding::object::ObjectKey;
use operator::core::reporting::object_problem::ProblemReport;
use operator::grpc::Api;
use operator::metrics::Metrics;
use operator::pod_reader::PodReader;
use operator::raw_object::RawObject;
use operator::resource_store::ResourceStore;
use proto::operator::v1::operator_client::OperatorClient;
use runtime::CancellationToken;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig};
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use testkit::api_server::ApiServer;
use testkit::ca::TestCa;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::transport::Channel;

/// The key of an object in the namespace `fuse`.
pub fn key(name: &str) -> ObjectKey {
    ObjectKey { namespace: identity::Namespace::parse("fuse").unwrap(), name: name.to_owned() }
}

pub struct Rig {
    pub store: Arc<ResourceStore>,
    /// Has the pods that the operator reads beside its watch.
    pub api_server: ApiServer,
    pub reports: mpsc::Receiver<ProblemReport>,
    pub address: String,
    pub stop: CancellationToken,
    ca: TestCa,
    _server: JoinSet<()>,
}

impl Rig {
    /// Starts before any kind was listed.
    pub async fn start() -> Self {
        let ca = TestCa::new();
        let own = ca.svid("spiffe://cluster.local/ns/dapr-system/dapr-operator");
        let tls = tls::server_mtls(own, ca.anchors(), PeerRule::AnySpiffeId);
        Self::serve(ca, Some(tls)).await
    }

    /// Starts without TLS, so that no caller has an identity.
    pub async fn plaintext() -> Self {
        Self::serve(TestCa::new(), None).await
    }

    /// Starts after all kinds were listed, without objects.
    pub async fn synced() -> Self {
        let rig = Self::start().await;
        for kind in ApiKind::ALL {
            rig.store.reset(kind, Vec::new());
        }
        rig.store.reset_pods(Vec::new());
        rig
    }

    async fn serve(ca: TestCa, tls: Option<Arc<ServerConfig>>) -> Self {
        let incoming = Incoming::bind("127.0.0.1:0".parse().unwrap(), tls).await.unwrap();
        let address = incoming.local_addr().unwrap().to_string();
        let (store, reports) = ResourceStore::new(Metrics::default());
        let stop = CancellationToken::new();
        let mut server = JoinSet::new();
        let api_server = ApiServer::new();
        api_server.serve("/api/v1", "pods");
        let api = Api::new(Arc::clone(&store), PodReader::new(Some(api_server.client())), BTreeSet::new());
        let serving = api.serve(incoming, Admission::default(), stop.clone());
        server.spawn(async move { serving.await.unwrap() });
        Self { store, api_server, reports, address, stop, ca, _server: server }
    }

    /// A client with a certificate for `id`, which need not be a Dapr identity.
    pub fn client(&self, id: &str) -> OperatorClient<Channel> {
        OperatorClient::new(self.channel(id))
    }

    /// The connection of [`Self::client`].
    pub fn channel(&self, id: &str) -> Channel {
        let leaf = self.ca.leaf(id, |_| {});
        let chain = CertificateDer::pem_slice_iter(leaf.chain_pem.as_bytes());
        let key = PrivateKeyDer::from_pem_slice(leaf.key_pem.as_bytes()).unwrap();
        let certified = CertifiedKey::from_der(chain.collect::<Result<_, _>>().unwrap(), key, tls::provider());
        let mut config = ClientConfig::clone(&tls::client_anonymous(self.ca.anchors(), PeerRule::AnySpiffeId));
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(certified.unwrap()));
        client::channel(&self.address, Some(Arc::new(config))).unwrap()
    }

    /// A client without TLS.
    pub fn plaintext_client(&self) -> OperatorClient<Channel> {
        OperatorClient::new(client::channel(&self.address, None).unwrap())
    }

    /// The client of the sidecar of `app` in the namespace `fuse`.
    pub fn sidecar(&self, app: &str) -> OperatorClient<Channel> {
        self.client(&format!("spiffe://public/ns/fuse/{app}"))
    }

    /// Creates or changes an object.
    pub fn apply(&self, kind: ApiKind, json: &str) {
        let raw: RawObject = serde_json::from_str(json).unwrap();
        self.store.apply(kind, raw.stored(kind).unwrap());
    }

    /// Creates or changes a pod of `app` in the namespace `fuse`.
    pub fn pod(&self, name: &str, app: &str, configuration: &str) {
        let annotations = [("dapr.io/enabled", "true"), ("dapr.io/app-id", app), ("dapr.io/config", configuration)];
        let annotations = annotations.map(|(key, value)| (key.to_owned(), value.to_owned()));
        self.store.apply_pod(&key(name), dapr_pod(name, &annotations.into()));
    }

    /// The number of open streams of a kind.
    pub fn streams(&self, kind: ApiKind) -> usize {
        let sums = self.store.visit(|_, index, _| {
            index.sidecars().iter().map(|(_, sidecar)| sidecar.streams(kind).count()).sum::<usize>()
        });
        sums.into_iter().sum()
    }
}
