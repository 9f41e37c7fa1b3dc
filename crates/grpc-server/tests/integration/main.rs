//! Tests of this crate through its public API, with clients that speak HTTP/2 over TCP.

mod bursts;
mod limits;
mod silent_peers;
mod stop;
mod support;
