//! A simulated 1.18 sidecar. It has its own connection and IP address, seven streams and a list.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use bytes::Bytes;
use futures::future::try_join_all;
use h2::client::{ResponseFuture, SendRequest};
use operator::core::api_kind::ApiKind;
use prost::Message as _;
use proto::operator::v1::{ListComponentResponse, ListComponentsRequest};
use rustls::ClientConfig;

use super::objects::Mark;
use crate::fleet::Observer;
use crate::grpc::{self, Answers};
use crate::{pods, tls};

/// That of 1.18.3.
const USER_AGENT: (&str, &str) = ("user-agent", "grpc-go/1.82.1");
/// Time limit of calls during the start. Later calls have none.
const START_UP: (&str, &str) = ("grpc-timeout", "4999m");
/// Kept bytes of an event. They include the mark of a changed object.
const HEAD: usize = 4 << 10;
/// Kinds with a stream to each sidecar, in the order in which 1.18 opens them.
const STREAMS: [ApiKind; 7] = [
    ApiKind::Component,
    ApiKind::Subscription,
    ApiKind::McpServer,
    ApiKind::Configuration,
    ApiKind::HttpEndpoint,
    ApiKind::Resiliency,
    ApiKind::WorkflowAccessPolicy,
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
    Changed(ApiKind, Mark),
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
            let mut streams = Vec::with_capacity(STREAMS.len());
            for kind in STREAMS {
                let response = self.call(&mut requests, &format!("{}Update", kind.name()), &[USER_AGENT]).await?;
                streams.push(listen(kind, response, &observer));
            }
            let headers: &[_] = if phase == Phase::Starting { &[USER_AGENT, START_UP] } else { &[USER_AGENT] };
            let list = self.call(&mut requests, "ListComponents", headers).await?;
            let list = async {
                let (found, expected) = (components(list).await.context("ListComponents")?, self.components);
                ensure!(found == expected, "ListComponents: {found} Components, expected {expected}");
                observer.see(Event::Listed);
                Ok(())
            };
            tokio::try_join!(try_join_all(streams), list)?;
            bail!("all streams have ended")
        })
        .await
    }

    /// Calls a method whose request has only the field `namespace`, with number 1. This is true for all methods here.
    async fn call(
        &self,
        requests: &mut SendRequest<Bytes>,
        method: &str,
        headers: &[(&str, &str)],
    ) -> Result<ResponseFuture> {
        let method = format!("/dapr.proto.operator.v1.Operator/{method}");
        let (response, mut body) = grpc::call(requests, &method, headers).await?;
        body.send_data(grpc::frame(&ListComponentsRequest { namespace: self.namespace.clone() }), true)?;
        Ok(response)
    }
}

async fn listen(kind: ApiKind, response: ResponseFuture, observer: &Observer<Event>) -> Result<()> {
    let stream = || format!("the stream for {}", kind.name());
    let mut events = Answers::of(response, HEAD).await.with_context(stream)?;
    while let Some(event) = events.next().await.with_context(stream)? {
        if let Some(mark) = Mark::find(&event) {
            observer.see(Event::Changed(kind, mark));
        }
    }
    bail!("{} has ended", stream())
}

/// Counts the Components in a reply.
async fn components(response: ResponseFuture) -> Result<usize> {
    let mut reply = Answers::of(response, usize::MAX).await?;
    let message = reply.next().await?.context("the reply has no message")?;
    ensure!(reply.next().await?.is_none(), "the reply has two messages");
    Ok(ListComponentResponse::decode(message).context("read the reply")?.components.len())
}
