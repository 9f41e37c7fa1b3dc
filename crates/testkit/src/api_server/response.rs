//! Builds the HTTP responses of the fake API server.

use std::io;

use bytes::Bytes;
use futures::{Stream, StreamExt};
use http::Response;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use serde_json::{Value, json};

pub(super) type Answer = Response<UnsyncBoxBody<Bytes, io::Error>>;

/// An error response with a Kubernetes `Status`, whose `reason` is derived from the code.
pub(super) fn status(code: u16, message: &str, details: &Value) -> Answer {
    // Clients recognise a missing object by the reason, not by the code.
    let reason = match code {
        403 => "Forbidden",
        404 => "NotFound",
        409 => "Conflict",
        _ => "",
    };
    failure(code, reason, message, details)
}

pub(super) fn failure(code: u16, reason: &str, message: &str, details: &Value) -> Answer {
    let text = json!({
        "kind": "Status", "status": "Failure", "code": code, "reason": reason, "message": message, "details": details
    });
    whole(code, text.to_string())
}

/// A response whose whole body is `text`, as opposed to a streamed one.
pub(super) fn whole(code: u16, text: String) -> Answer {
    let body = Full::new(Bytes::from(text)).map_err(|never| match never {});
    Response::builder().status(code).body(body.boxed_unsync()).expect("the code is one of HTTP's")
}

/// The response to a watch: one JSON object per line.
pub(super) fn streamed(events: impl Stream<Item = Value> + Send + 'static) -> Answer {
    let frames = events.map(|event| Ok(hyper::body::Frame::data(Bytes::from(format!("{event}\n")))));
    Response::new(StreamBody::new(frames).boxed_unsync())
}
