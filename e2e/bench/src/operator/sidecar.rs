//! A simulated 1.18 sidecar. It has its own connection and IP address, seven streams and a list.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use h2::client::{ResponseFuture, SendRequest};
use prost::Message as _;
use proto::operator::v1::{ListComponentResponse, ListComponentsRequest, ListSubscriptionsRequest};
use rules::DaprKind;
use rustls::ClientConfig;

use super::objects::Mark;
use crate::crowd::Observer;
use crate::grpc::{self, Answers};
use crate::{pods, tls};

const SERVICE: &str = "/dapr.proto.operator.v1.Operator/";
/// That of 1.18.3.
pub const USER_AGENT: (&str, &str) = ("user-agent", "grpc-go/1.82.1");
/// Time limit of calls during the start. Later calls have none.
const START_UP: (&str, &str) = ("grpc-timeout", "4999m");
/// Kept bytes of an event. They include the mark of a changed object.
const HEAD: usize = 4 << 10;
/// Kinds with a stream to each sidecar, in the order in which 1.18 opens them.
const STREAMS: [DaprKind; 7] = [
    DaprKind::Component,
    DaprKind::Subscription,
    DaprKind::McpServer,
    DaprKind::Configuration,
    DaprKind::HttpEndpoint,
    DaprKind::Resiliency,
    DaprKind::WorkflowAccessPolicy,
];

/// Phase of a sidecar in which it connects.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Phase {
    Starting,
    Running,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Event {
    /// The sidecar got its list, which it requests after opening its streams.
    Listed,
    /// The stream of this kind brought an object with this mark.
    Changed(DaprKind, Mark),
}

#[derive(Debug, Clone)]
pub struct Sidecar {
    namespace: String,
    tls: Arc<ClientConfig>,
    /// Number of Components that it may use.
    components: usize,
}

impl Sidecar {
    /// Each number has its own app id.
    pub fn new(number: usize, namespace: String, components: usize) -> Result<Self> {
        Ok(Self { tls: tls::sidecar(&namespace, &pods::app(number))?, namespace, components })
    }

    /// Connects and opens the streams. Returns when the connection or a stream ends.
    pub async fn run(self, operator: SocketAddr, phase: Phase, observer: Observer<Event>) -> Result<Infallible> {
        let io = pods::dial_tls(observer.sidecar, operator, Arc::clone(&self.tls)).await?;
        grpc::talk(io, |mut requests| async move {
            let streams = open_streams(&mut requests, &self.namespace, |event| observer.see(event)).await?;
            let list = async {
                let reply = list(&mut requests, "ListComponents", &self.namespace, phase).await?;
                let (found, expected) = (ListComponentResponse::decode(reply)?.components.len(), self.components);
                ensure!(found == expected, "ListComponents: {found} Components, expected {expected}");
                observer.see(Event::Listed);
                Ok(())
            };
            Ok(tokio::try_join!(streams, list)?.0)
        })
        .await
    }
}

/// The result reads the streams, until one of them ends.
pub async fn open_streams<S: Fn(Event) + Copy>(
    requests: &mut SendRequest<Bytes>,
    namespace: &str,
    see: S,
) -> Result<impl Future<Output = Result<Infallible>> + use<S>> {
    let mut streams = Vec::with_capacity(STREAMS.len());
    for kind in STREAMS {
        let (response, mut body) =
            grpc::call(requests, &format!("{SERVICE}{}Update", kind.name()), &[USER_AGENT]).await?;
        // The requests of all kinds have only this field.
        body.send_data(grpc::frame(&ListComponentsRequest { namespace: namespace.into() }), true)?;
        streams.push(listen(kind, response, see));
    }
    Ok(async {
        try_join_all(streams).await?;
        bail!("all streams have ended")
    })
}

pub async fn list(requests: &mut SendRequest<Bytes>, method: &str, namespace: &str, phase: Phase) -> Result<Bytes> {
    let headers: &[_] = if phase == Phase::Starting { &[USER_AGENT, START_UP] } else { &[USER_AGENT] };
    let (path, namespace) = (format!("{SERVICE}{method}"), namespace.to_owned());
    // Only this request has another number for its field.
    if method == "ListSubscriptionsV2" {
        return grpc::unary(requests, &path, headers, &ListSubscriptionsRequest { namespace }).await;
    }
    grpc::unary(requests, &path, headers, &ListComponentsRequest { namespace }).await
}

async fn listen(kind: DaprKind, response: ResponseFuture, see: impl Fn(Event)) -> Result<()> {
    let stream = || format!("the stream for {}", kind.name());
    let mut events = Answers::of(response, HEAD).await.with_context(stream)?;
    while let Some(event) = events.next().await.with_context(stream)? {
        if let Some(mark) = Mark::find(&event) {
            see(Event::Changed(kind, mark));
        }
    }
    bail!("{} has ended", stream())
}
