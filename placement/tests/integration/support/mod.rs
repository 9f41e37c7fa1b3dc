//! A placement server in this process, and its clients.

pub mod cluster;
pub mod namespace;
pub mod process;

use std::time::Duration;

use placement::args::{Args, Environment};
use placement::{Placement, start};
use proto::placement::v1::placement_client::PlacementClient;
use proto::placement::v1::{Host, PlacementOrder};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

pub const DEADLINE: Duration = Duration::from_secs(10);

/// Runs placement with these flags on free ports until dropped.
pub struct Server {
    pub placement: Placement,
}

impl Server {
    pub async fn alone(flags: &[&str]) -> Self {
        let mut line = vec!["--initial-cluster=dapr-placement-0=127.0.0.1:0"];
        line.extend(flags);
        let server = Self::start(&line).await;
        server.until_leading().await;
        server
    }

    pub async fn start(flags: &[&str]) -> Self {
        Self::start_in(&Environment::default(), flags).await
    }

    pub async fn start_in(environment: &Environment, flags: &[&str]) -> Self {
        let mut line = vec![
            "--port=0",
            "--listen-address=127.0.0.1",
            "--healthz-port=0",
            "--metadata-enabled",
            "--enable-metrics=false",
        ];
        line.extend(flags);
        let args: Args = runtime::args::try_parse("placement", &line).expect("flags are valid");
        let config = args.into_config(environment).expect("flags make a configuration");
        // The database of a killed server is closed a moment later.
        let opened = || async { start(config.clone()).await.ok() };
        Self { placement: testkit::wait_until("placement starts", DEADLINE, opened).await }
    }

    pub async fn until_leading(&self) {
        let mut leadership = self.placement.replica.consensus().leadership();
        let leading = leadership.wait_for(actor_placement::consensus::Leadership::is_leading);
        tokio::time::timeout(DEADLINE, leading).await.expect("it leads in time").expect("it runs");
    }

    pub fn leads(&self) -> bool {
        self.placement.replica.consensus().leadership().borrow().is_leading()
    }

    pub async fn connect(&self, first: Host) -> Stream {
        Stream::open(self.placement.address.port(), first).await.expect("the stream opens")
    }

    pub async fn state(&self) -> serde_json::Value {
        let port = self.placement.health_address.port();
        serde_json::from_str(&get(port, "/placement/state").await).expect("JSON")
    }

    /// Waits until this many streams wait for their first table.
    pub async fn until_queued(&self, count: i64) {
        let queued = async || (self.placement.metrics.queued.get() == count).then_some(());
        testkit::wait_until("queued streams", DEADLINE, queued).await;
    }

    /// Checks that no round followed that of `version`, and that none is due: otherwise a new stream without actors
    /// would get the table of the later round.
    pub async fn rests_after(&self, version: u64) {
        let mut observer = self.connect(says::v117("observer", &[])).await;
        assert_eq!(observer.complete("observer").await.version, version);
    }

    /// Ends like a lost process: without handing over, with closed sockets.
    pub async fn kill(self) {
        self.placement.tasks.stop_token().cancel();
        self.placement.replica.node().shutdown().await;
        drop(self.placement);
    }
}

/// The body of an HTTP response.
pub async fn get(port: u16, path: &str) -> String {
    let (_, _, body) = testkit::http::get(port, path, &[]).await.expect("the server answers");
    body
}

/// A client's stream.
pub struct Stream {
    to: Option<mpsc::Sender<Host>>,
    from: Streaming<PlacementOrder>,
    /// The name of a sidecar that has yet to get the UPDATE without hosts, which precedes its first table.
    awaits_types: Option<String>,
}

impl Stream {
    pub async fn open(port: u16, first: Host) -> Result<Self, Status> {
        Self::over(Self::channel(port).await?, first).await
    }

    /// Opens a stream without a first message.
    pub async fn silent(port: u16) -> Result<Self, Status> {
        Self::request(Self::channel(port).await?, None).await
    }

    /// Opens a stream on any kind of connection.
    pub async fn over(channel: tonic::transport::Channel, first: Host) -> Result<Self, Status> {
        Self::request(channel, Some(first)).await
    }

    async fn channel(port: u16) -> Result<tonic::transport::Channel, Status> {
        let endpoint = tonic::transport::Endpoint::from_shared(format!("http://127.0.0.1:{port}")).expect("a URL");
        endpoint.connect().await.map_err(|e| Status::unavailable(e.to_string()))
    }

    async fn request(channel: tonic::transport::Channel, first: Option<Host>) -> Result<Self, Status> {
        let (to, queue) = mpsc::channel(64);
        let awaits_types =
            first.as_ref().filter(|host| host.operation > 0 && host.api_level > 0).map(|host| host.id.clone());
        if let Some(first) = first {
            to.send(first).await.expect("the queue is new");
        }
        let from = PlacementClient::new(channel).report_dapr_status(ReceiverStream::new(queue)).await?.into_inner();
        Ok(Self { to: Some(to), from, awaits_types })
    }

    pub async fn send(&self, host: Host) {
        self.to.as_ref().expect("not half-closed").send(host).await.expect("the stream is open");
    }

    pub fn half_close(&mut self) {
        self.to = None;
    }

    pub async fn next(&mut self) -> Result<PlacementOrder, Status> {
        tokio::time::timeout(DEADLINE, self.next_whenever()).await.expect("an order or an end in time")
    }

    /// The next order, without a time limit. The UPDATE without hosts is checked, acknowledged and left out.
    pub async fn next_whenever(&mut self) -> Result<PlacementOrder, Status> {
        loop {
            let order = self.from.message().await?.expect("a status ends the stream");
            let Some(name) = self.awaits_types.take_if(|_| order.operation == "update") else { return Ok(order) };
            assert!(
                order.tables.iter().flat_map(|it| it.entries.values()).all(|it| it.load_map.is_empty()),
                "{order:?}"
            );
            if let Some(to) = &self.to {
                drop(to.send(says::ack(&name, &order)).await);
            }
        }
    }

    pub async fn expect(&mut self, operation: &str) -> PlacementOrder {
        let order = self.next().await.expect("an order");
        assert_eq!(order.operation, operation, "{order:?}");
        order
    }

    /// Closes the stream, and checks that no order comes before its end.
    pub async fn ends_without_order(mut self) {
        self.half_close();
        assert_eq!(self.next().await.expect_err("the end").message(), "EOF");
    }

    /// Completes one round. `ack` makes the acknowledgement of each order.
    pub async fn round(&mut self, ack: impl Fn(&PlacementOrder) -> Option<Host>) -> PlacementOrder {
        let mut update = None;
        for operation in ["lock", "update", "unlock"] {
            let order = self.expect(operation).await;
            if let Some(host) = ack(&order) {
                self.send(host).await;
            }
            if operation == "update" {
                update = Some(order);
            }
        }
        update.expect("the second order")
    }

    /// Completes one round with the acknowledgements of a 1.17 sidecar.
    pub async fn complete(&mut self, name: &str) -> PlacementOrder {
        self.round(|order| Some(says::ack(name, order))).await
    }
}

/// Messages of each sidecar version.
pub mod says {
    use super::{Host, PlacementOrder};

    fn host(name: &str, types: &[&str]) -> Host {
        let entities = types.iter().map(|t| (*t).to_owned()).collect();
        Host { name: name.into(), id: name.into(), namespace: "default".into(), entities, ..Host::default() }
    }

    /// A test client of upstream.
    pub fn op_less(name: &str, types: &[&str]) -> Host {
        host(name, types)
    }

    pub fn v116(name: &str, types: &[&str]) -> Host {
        Host { api_level: 20, ..host(name, types) }
    }

    pub fn v117(name: &str, types: &[&str]) -> Host {
        Host { api_level: 20, operation: 1, ..host(name, types) }
    }

    /// The acknowledgement that 1.17 and 1.18 send.
    pub fn ack(name: &str, order: &PlacementOrder) -> Host {
        let operation = match order.operation.as_str() {
            "lock" => 2,
            "update" => 3,
            _ => 4,
        };
        Host {
            id: name.into(),
            namespace: "default".into(),
            operation,
            version: Some(order.version),
            ..Host::default()
        }
    }
}

/// Names of the hosts of an actor type.
pub fn hosts_of(order: &PlacementOrder, actor_type: &str) -> Vec<String> {
    let tables = order.tables.as_ref().expect("an update carries tables");
    tables.entries.get(actor_type).map(|t| t.load_map.keys().cloned().collect()).unwrap_or_default()
}
