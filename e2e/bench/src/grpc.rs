//! gRPC on plain HTTP/2. A connection is a single task, so that thousands need less CPU time than the server.

use std::future::poll_fn;

use anyhow::{Context, Result, anyhow, ensure};
use bytes::Bytes;
use h2::client::{Builder, ResponseFuture, SendRequest};
use h2::{RecvStream, SendStream};
use http::{HeaderMap, Request};
use prost::Message;
use tokio::io::{AsyncRead, AsyncWrite};

/// Bytes before each message: whether it is compressed, and its length.
pub const PREFIX: usize = 5;
/// Initial window of grpc-go, and thus of every sidecar.
const WINDOW: u32 = 65_535;

/// Returns the message with its prefix.
pub fn frame(message: &impl Message) -> Bytes {
    let length = u32::try_from(message.encoded_len()).unwrap_or(u32::MAX).to_be_bytes();
    [&[0][..], &length, &message.encode_to_vec()].concat().into()
}

/// Runs `conversation` on this connection until either ends.
pub async fn talk<T, C: Future<Output = Result<T>>>(
    io: impl AsyncRead + AsyncWrite + Unpin,
    conversation: impl FnOnce(SendRequest<Bytes>) -> C,
) -> Result<T> {
    let mut builder = Builder::new();
    builder.initial_window_size(WINDOW).initial_connection_window_size(WINDOW).enable_push(false);
    let (requests, connection) = builder.handshake(io).await.context("begin HTTP/2")?;
    tokio::select! {
        // The connection reads first, so that its streams get an event in the same turn. Otherwise half of the events
        // would count only after the turns of all other sidecars.
        biased;
        lost = connection => Err(lost.map_or_else(Into::into, |()| anyhow!("the connection was closed"))),
        ended = conversation(requests) => ended,
    }
}

/// Begins a call of `method`. The caller sends its messages.
pub async fn call(
    requests: &mut SendRequest<Bytes>,
    method: &str,
    headers: &[(&str, &str)],
) -> Result<(ResponseFuture, SendStream<Bytes>)> {
    let mut request = Request::post(format!("http://server{method}"));
    for (name, value) in [("content-type", "application/grpc"), ("te", "trailers")].iter().chain(headers) {
        request = request.header(*name, *value);
    }
    poll_fn(|context| requests.poll_ready(context)).await?;
    requests.send_request(request.body(())?, false).with_context(|| format!("call {method}"))
}

/// Calls a method with one request and one reply.
pub async fn unary(
    requests: &mut SendRequest<Bytes>,
    method: &str,
    headers: &[(&str, &str)],
    request: &impl Message,
) -> Result<Bytes> {
    let (response, mut body) = call(requests, method, headers).await?;
    body.send_data(frame(request), true)?;
    let mut reply = Answers::of(response, usize::MAX).await?;
    let message = reply.next().await.with_context(|| method.to_owned())?.context("the reply has no message")?;
    ensure!(reply.next().await?.is_none(), "the reply has two messages");
    Ok(message)
}

/// The messages of a response.
pub struct Answers {
    head: HeaderMap,
    body: RecvStream,
    received: Bytes,
    splitter: Splitter,
}

impl Answers {
    /// Keeps only the first `kept` bytes of each message, because thousands of sidecars in one process may each receive
    /// half a MiB.
    pub async fn of(response: ResponseFuture, kept: usize) -> Result<Self> {
        let (head, body) = response.await?.into_parts();
        Ok(Self { head: head.headers, body, received: Bytes::new(), splitter: Splitter::new(kept) })
    }

    /// Returns `None` at the end of a successful call. Loses nothing if it is cancelled.
    pub async fn next(&mut self) -> Result<Option<Bytes>> {
        loop {
            if let Some(message) = self.splitter.take(&mut self.received) {
                return Ok(Some(message));
            }
            let Some(data) = self.body.data().await else {
                break;
            };
            self.received = data?;
            self.body.flow_control().release_capacity(self.received.len())?;
        }
        let trailers = self.body.trailers().await?;
        let field = |name| trailers.as_ref().unwrap_or(&self.head).get(name).and_then(|value| value.to_str().ok());
        let (code, message) = (field("grpc-status").unwrap_or_default(), field("grpc-message").unwrap_or_default());
        ensure!(code == "0", "status {code}: {message}");
        Ok(None)
    }
}

/// Splits the data of a stream into messages.
struct Splitter {
    kept: usize,
    /// The start of the present message with its prefix, and the number of its bytes so far.
    start: Vec<u8>,
    seen: usize,
}

impl Splitter {
    fn new(kept: usize) -> Self {
        Self { kept: kept.saturating_add(PREFIX), start: Vec::new(), seen: 0 }
    }

    /// Takes from `data` until a message is complete, and returns its start.
    fn take(&mut self, data: &mut Bytes) -> Option<Bytes> {
        loop {
            let length = self.start.first_chunk::<PREFIX>().map_or(0, |[_, length @ ..]| u32::from_be_bytes(*length));
            let missing = PREFIX + length as usize - self.seen;
            if missing == 0 {
                self.seen = 0;
                return Some(Bytes::from(std::mem::take(&mut self.start)).split_off(PREFIX));
            }
            if data.is_empty() {
                return None;
            }
            let more = data.split_to(missing.min(data.len()));
            self.start.extend_from_slice(&more[..more.len().min(self.kept - self.start.len())]);
            self.seen += more.len();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_may_be_split_anywhere_and_only_their_starts_are_kept() {
        let all = b"\0\0\0\0\x03one\0\0\0\0\0\0\0\0\0\x05three\0\0\0\0\x04next";
        for size in 1..=all.len() {
            let (mut splitter, mut starts) = (Splitter::new(4), Vec::new());
            for mut part in all.chunks(size).map(Bytes::copy_from_slice) {
                starts.extend(std::iter::from_fn(|| splitter.take(&mut part)));
            }
            assert_eq!(starts, ["one", "", "thre", "next"], "parts of {size} bytes");
        }
    }
}
