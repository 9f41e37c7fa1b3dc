//! A simulated sidecar. It reports its actor types, acknowledges every order at once, and reconnects when its
//! stream ends. It has its own connection and two tasks.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::{Frame, Incoming};
use hyper_util::rt::TokioIo;
use identity::client::{ClientIo, Connector};
use proto::placement::v1::{Host, HostOperation};
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc, watch};
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::either::Either;

use super::orders::{self, Tables};
use super::protocol::Protocol;
use super::tally::{Event, Observation};
use crate::{grpc, pods};

/// Capacity for waiting messages: a report and three acknowledgements, for two rounds.
pub const OUTGOING: usize = 8;
/// Least pause before a sidecar reconnects.
const PAUSE: Duration = Duration::from_millis(500);

pub struct Sidecar {
    pub number: usize,
    pub protocol: Protocol,
    /// Placement's `host:port`.
    pub address: Arc<str>,
    /// TLS settings with the sidecar's certificate; `None` for connections without TLS.
    pub tls: Option<Arc<ClientConfig>>,
    /// Actor types of the sidecar. It reports each change.
    pub types: watch::Receiver<Vec<String>>,
    /// Limits how many sidecars connect at the same time.
    pub turns: Arc<Semaphore>,
    pub observations: mpsc::Sender<Observation>,
}

/// The queue of messages to the server.
pub type Outgoing = mpsc::Sender<Result<Frame<Bytes>, Infallible>>;

impl Sidecar {
    /// Opens a stream, and a new one after each loss, until it is aborted.
    pub async fn run(mut self) {
        loop {
            let reason = match self.stream().await {
                Ok(()) => "ended by the server".to_owned(),
                Err(error) => format!("{error:#}"),
            };
            self.observe(0, Event::Lost(reason)).await;
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn observe(&self, version: u64, event: Event) {
        let observation = Observation { sidecar: self.number, at: Instant::now(), version, event };
        // Sending fails only while the fleet is dropped.
        let _ = self.observations.send(observation).await;
    }

    /// Opens a connection with a stream, and returns when the stream ends.
    async fn stream(&mut self) -> Result<()> {
        let io = self.connect().await.context("connect")?;
        let (outgoing, queue) = mpsc::channel(OUTGOING);
        self.types.mark_unchanged();
        send_frame(&outgoing, self.report()).await?;
        let request = grpc::request(self.protocol.method(), ReceiverStream::new(queue))?;
        grpc::talk(io, |mut requests| async move {
            let response = requests.send_request(request).await.context("open the stream")?;
            self.converse(response.into_body(), &outgoing).await
        })
        .await
    }

    /// Connects when it is this sidecar's turn. The next turn begins when the server has answered, with the TLS
    /// handshake or with its HTTP/2 settings.
    async fn connect(&self) -> Result<ClientIo> {
        let _turn = self.turns.acquire().await?;
        if let Some(tls) = &self.tls {
            return dial(self.number, &self.address, tls).await;
        }
        let tcp = TcpStream::connect(&*self.address).await?;
        tcp.set_nodelay(true)?;
        tcp.peek(&mut [0]).await?;
        Ok(TokioIo::new(Either::Left(tcp)))
    }

    async fn converse(&mut self, mut body: Incoming, outgoing: &Outgoing) -> Result<()> {
        let (mut received, mut tables) = (BytesMut::new(), Tables::default());
        loop {
            tokio::select! {
                frame = body.frame() => {
                    let Some(frame) = frame else { return Ok(()) };
                    match frame?.into_data() {
                        Ok(data) => received.extend_from_slice(&data),
                        Err(trailers) => bail!("{}", trailers.trailers_ref().map(grpc::status).unwrap_or_default()),
                    }
                }
                Ok(()) = self.types.changed() => {
                    self.types.mark_unchanged();
                    send_frame(outgoing, self.report()).await?;
                }
            }
            while let Some(message) = orders::split(&mut received) {
                let order = self.protocol.parse(&message, &mut tables).context("read an order")?;
                match order.operation {
                    HostOperation::Update => self.observe(order.version, Event::Updated(order.table)).await,
                    HostOperation::Unlock => self.observe(order.version, Event::Unlocked).await,
                    _ => {}
                }
                send_frame(outgoing, self.protocol.acknowledgement(&order)).await?;
            }
        }
    }

    fn report(&self) -> Bytes {
        self.protocol.report(name(self.number), self.types.borrow().clone())
    }
}

/// Connects with a certificate. Each number has its own IP address, because placement limits the connections of one
/// identity from one address.
pub async fn dial(number: usize, address: &str, tls: &Arc<ClientConfig>) -> Result<ClientIo> {
    let address: SocketAddr = address.parse()?;
    let tcp = pods::dial(number, address).await?;
    Ok(Connector::new(Some(Arc::clone(tls))).over(tcp, address.ip().to_string()).await?)
}

/// Adds a message to the queue, and waits while the queue is full.
pub async fn send(outgoing: &Outgoing, message: &Host) -> Result<()> {
    send_frame(outgoing, grpc::frame(message)).await
}

async fn send_frame(outgoing: &Outgoing, frame: Bytes) -> Result<()> {
    outgoing.send(Ok(Frame::data(frame))).await.map_err(|_| anyhow!("the stream has ended"))
}

/// Returns the `host:port` of the sidecar.
pub fn name(number: usize) -> String {
    let [.., a, b, c] = number.to_be_bytes();
    format!("10.{a}.{b}.{c}:50002")
}
