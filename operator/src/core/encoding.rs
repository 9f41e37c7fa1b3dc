//! Encodes a Dapr resource, as the API server stores it, into the JSON and the gRPC messages that a sidecar gets. The
//! JSON must match that of upstream's operator byte for byte. Start reading at `object`.

pub mod frame;
pub mod go_encoder;
pub mod go_json;
pub mod object;
pub mod policy;
pub mod raw_json;
pub mod template;
