//! What placement knows of a sidecar and its gRPC stream: the host and actor types that it reports, its protocol, and
//! the checks and size limits that apply to it. Start reading at `stream`.

pub mod absences;
pub mod authorize;
pub mod bounds;
pub mod host;
pub mod load;
pub mod message;
pub mod negotiation;
pub mod protocol;
pub mod stream;
pub mod streams;
