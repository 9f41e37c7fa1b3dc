//! The gRPC service to which sidecars connect to report their actor types and to receive the table of actor hosts.

mod absences;
mod admission;
mod limits;
mod reader;

pub use admission::{PlacementService, RENDEZVOUS_PATH, RING_PATH, ServiceOptions};
pub use limits::{KEEPALIVE, admission};
pub use reader::ReadersTask;
