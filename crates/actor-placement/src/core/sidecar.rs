//! A sidecar and its stream: what it reports, in which protocol, and whether that is allowed. Start reading at
//! `stream`.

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
