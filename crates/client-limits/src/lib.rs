//! Limits the resources that the clients of a server may hold, and decides which client is evicted at the limit.
//!
//! A server that refuses new clients at its limit can be blocked by anybody who reaches it. With this crate, a new
//! client *displaces* (evicts) an existing one instead, preferably from the IP address that holds the most. A flood
//! therefore mostly displaces its own clients. The new client is refused only if it asks for too much, or if no
//! existing one may be displaced. The server chooses the unit: connections, handshakes or bytes.
//!
//! ```
//! use client_limits::{Bounds, Displaceable, Limiter, Newcomer};
//! use tokio_util::sync::CancellationToken;
//!
//! let connections = Limiter::new(Bounds { total: 100, per_address: 1 });
//! let client = Newcomer { address: [10, 0, 0, 1].into(), amount: 1, activity: Displaceable::Always };
//! let first = connections.admit(client).0.expect("there is room");
//! let close_first = CancellationToken::new();
//! first.set_handle(close_first.clone());
//!
//! let (second, displaced) = connections.admit(client);
//! assert!(second.is_some() && displaced == 1 && close_first.is_cancelled());
//! ```

mod fair_semaphore;
mod holders;
mod in_use;
mod limiter;
pub mod log_limiter;
mod memory;
mod proxy;

pub use fair_semaphore::{FairPermit, FairSemaphore};
pub use holders::{Activity, Bounds, Displaceable, Holders, Id, Newcomer, Outcome};
pub use in_use::{InUse, KeyedSemaphores};
pub use limiter::{Handle, Limiter, Permit};
pub use memory::memory_limit;
pub use proxy::is_local_proxy;
