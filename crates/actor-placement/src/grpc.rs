//! The gRPC service for sidecars.

mod absences;
mod admission;
mod limits;
mod reader;

pub use admission::{PlacementService, RENDEZVOUS_PATH, RING_PATH, ServiceOptions};
pub use limits::{KEEPALIVE, admission};
pub use reader::ReadersTask;
