//! Encodes a Dapr resource, as the API server stores it, into the JSON and the gRPC messages that a sidecar gets.
//! Sidecars reload an object after any difference, so its content is encoded as upstream's Go types would do it. Some
//! metadata is left out. Start reading at `object`.

pub mod frame;
pub mod go_encoder;
pub mod go_json;
pub mod object;
pub mod policy;
pub mod raw_json;
pub mod startup;
pub mod template;
