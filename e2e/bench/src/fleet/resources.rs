//! The streams and lists with which a sidecar of 1.18 gets its resources from the operator.

use std::convert::Infallible;

use anyhow::{Context, Result, bail};
use bytes::Bytes;
use futures::future::try_join_all;
use h2::client::{ResponseFuture, SendRequest};
use proto::operator::v1::{ListComponentsRequest, ListSubscriptionsRequest};
use rules::DaprKind;

use crate::grpc::{self, Answers};

const SERVICE: &str = "/dapr.proto.operator.v1.Operator/";
/// That of 1.18.3.
pub const USER_AGENT: (&str, &str) = ("user-agent", "grpc-go/1.82.1");
/// Time limit of calls during the start. Later calls have none.
const START_UP: (&str, &str) = ("grpc-timeout", "4999m");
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

/// The result reads the streams, until one of them ends.
pub async fn open_streams(
    requests: &mut SendRequest<Bytes>,
    namespace: &str,
) -> Result<impl Future<Output = Result<Infallible>> + use<>> {
    let mut streams = Vec::with_capacity(STREAMS.len());
    for kind in STREAMS {
        let (response, mut body) =
            grpc::call(requests, &format!("{SERVICE}{}Update", kind.name()), &[USER_AGENT]).await?;
        // The requests of all kinds have only this field.
        body.send_data(grpc::frame(&ListComponentsRequest { namespace: namespace.into() }), true)?;
        streams.push(listen(kind, response));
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

async fn listen(kind: DaprKind, response: ResponseFuture) -> Result<()> {
    let stream = || format!("the stream for {}", kind.name());
    let mut events = Answers::of(response, 0).await.with_context(stream)?;
    while events.next().await.with_context(stream)?.is_some() {}
    bail!("{} has ended", stream())
}
