//! Attacks by sidecars in another namespace, whose application is compromised. They acknowledge every order as usual,
//! but report new lists of actor types as fast as the server accepts them.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context, Result, anyhow};
use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use hyper::body::{Frame, Incoming};
use proto::placement::v1::{Host, HostOperation};
use rustls::ClientConfig;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::orders;
use super::protocol::{API_LEVEL, METHOD, acknowledgement};
use super::sidecar::{OUTGOING, Outgoing, dial, name, send};
use crate::credentials::APP_ID;
use crate::grpc;
use crate::hostile::HostileClients;

/// Namespace of the hostile sidecars. The measured ones are in [`credentials::NAMESPACE`].
///
/// [`credentials::NAMESPACE`]: crate::credentials::NAMESPACE
pub const NAMESPACE: &str = "hostile";
/// Pause before a lost stream is reopened, so that the loop does not spin when the server has ended.
const PAUSE: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, Copy)]
pub struct Attack {
    /// Name in the table of results.
    pub name: &'static str,
    sidecars: usize,
    /// Number of actor types of each sidecar.
    types: usize,
    /// Approximate length of each type's name.
    name_bytes: usize,
}

pub const ATTACKS: [Attack; 2] = [
    Attack { name: "restless", sidecars: 200, types: 10, name_bytes: 16 },
    // Just below gRPC's limit of 4 MiB.
    Attack { name: "greedy", sidecars: 8, types: 4, name_bytes: 1_000_000 },
];

/// A sidecar that alternates between two reports.
struct HostileSidecar {
    number: usize,
    address: Arc<str>,
    tls: Arc<ClientConfig>,
    reports: [Bytes; 2],
}

/// Starts all sidecars of an attack.
pub fn start(attack: Attack, address: &str, tls: &Arc<ClientConfig>) -> Result<HostileClients> {
    let mut clients = HostileClients::new()?;
    for number in 0..attack.sidecars {
        let reports = ["a", "b"].map(|list| grpc::frame(&attack.report(number, list)));
        // The measured sidecars have the lowest numbers. Each number has its own IP address.
        let sidecar = HostileSidecar {
            number: usize::from(u16::MAX) - number,
            address: address.into(),
            tls: Arc::clone(tls),
            reports,
        };
        clients.add(sidecar.run());
    }
    Ok(clients)
}

impl Attack {
    fn report(&self, number: usize, list: &str) -> Host {
        let entity = |index| format!("{list}{index}{}", "x".repeat(self.name_bytes));
        Host {
            name: name(number),
            entities: (0..self.types).map(entity).collect(),
            id: APP_ID.into(),
            api_level: API_LEVEL,
            namespace: NAMESPACE.into(),
            operation: HostOperation::Report.into(),
            ..Host::default()
        }
    }
}

impl HostileSidecar {
    async fn run(self) {
        loop {
            // The sidecar reconnects even if it was refused.
            let _ = self.stream().await;
            tokio::time::sleep(PAUSE).await;
        }
    }

    async fn stream(&self) -> Result<()> {
        let io = dial(self.number, &self.address, &self.tls).await?;
        let (outgoing, queue) = mpsc::channel(OUTGOING);
        let request = grpc::request(METHOD, ReceiverStream::new(queue))?;
        grpc::talk(io, |mut requests| async move {
            outgoing.send(Ok(Frame::data(self.reports[1].clone()))).await?;
            let response = requests.send_request(request).await?;
            self.converse(response.into_body(), &outgoing).await
        })
        .await
    }

    async fn converse(&self, mut body: Incoming, outgoing: &Outgoing) -> Result<()> {
        let mut received = BytesMut::new();
        let mut reports = self.reports.iter().cycle();
        loop {
            tokio::select! {
                frame = body.frame() => {
                    let data = frame.context("the stream ended")??.into_data();
                    received.extend_from_slice(&data.map_err(|_| anyhow!("the server ended the stream"))?);
                }
                room = outgoing.reserve() => {
                    room?.send(Ok(Frame::data(reports.next().cloned().unwrap_or_default())));
                }
            }
            while let Some(message) = orders::split(&mut received) {
                let order = orders::parse(&message).context("read an order")?;
                send(outgoing, &Host { namespace: NAMESPACE.into(), ..acknowledgement(&order) }).await?;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_report_is_below_the_limit_of_grpc() {
        let sizes = ATTACKS.map(|attack| grpc::frame(&attack.report(0, "a")).len() - grpc::PREFIX);
        let largest = sizes.into_iter().max().unwrap();
        assert!((4_000_000..4 << 20).contains(&largest), "{sizes:?}");
    }
}
