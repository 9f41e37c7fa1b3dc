//! Limits what the clients of a server may hold, and decides who is displaced at the limit.
//!
//! A server that refuses new clients at its limit can be blocked by anybody who reaches it. Here a new client
//! displaces an existing one, always of the address that holds most, so a flood displaces itself. The unit depends
//! on the server: connections, handshakes or bytes.

mod holders;
mod keyed_semaphores;
mod limiter;
mod proxy;
mod sampled_counter;

pub use holders::{Activity, Bounds, Displaceable, Holders, Id, Newcomer, Outcome};
pub use keyed_semaphores::KeyedSemaphores;
pub use limiter::{Limiter, Permit};
pub use proxy::is_local_proxy;
pub use sampled_counter::SampledCounter;
