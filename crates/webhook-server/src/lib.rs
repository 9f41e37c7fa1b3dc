//! Serves an [`axum::Router`] over HTTPS: the webhooks that the API server calls, and sentry's OIDC discovery.
//!
//! Every pod can reach the server's port. So what one client address can use is limited, and requests from other
//! addresses are still answered in bounded time. A proxy in the server's own pod is exempt from the limits per address.
//!
//! - Connections are limited by [`Limits::connections`] and [`Limits::per_address`]. To make room for a new one, a
//!   connection that is waiting for its client is closed: one of the same address if that is at its limit, or else
//!   preferably one of the address with the most connections. If none can be closed, the new one is refused.
//! - A connection is closed if its client exceeds one of the timeouts [`Limits::handshake`], [`Limits::head`],
//!   [`Limits::write`] and [`Limits::idle`]. A body that takes longer than [`Limits::body_arrives`] gets status 408.
//! - A request body above [`Limits::body`] gets status 413.
//! - All bodies share [`Limits::bodies`] bytes, of which one address gets half. To make room, connections of an address
//!   that holds more bytes are closed. If there is none, the body waits, and gets status 503 at its timeout.
//! - A request gets status 504 if it is not answered within the API server's `?timeout=`, minus a margin.
//!
//! It speaks only HTTP/1.1, because the API server offers no other protocol to a webhook that is a Service.
//!
//! ```
//! use axum::{Router, body::Body, routing::post};
//! use webhook_server::{BodyError, Counters, Limits, Server, not_found, read_body};
//!
//! async fn length(body: Body) -> Result<String, BodyError> {
//!     Ok(read_body(body).await?.len().to_string())
//! }
//!
//! async fn serve(listener: tokio::net::TcpListener, tls: std::sync::Arc<rustls::ServerConfig>) {
//!     let router = Router::new().route("/length", post(length)).fallback(not_found);
//!     let server = Server::new(router, Limits::new(1 << 20, 8 << 20), Counters::default());
//!     server.serve(listener, Some(tls), std::future::pending()).await;
//! }
//! ```

mod body;
mod budget;
mod connection;
mod counters;
mod deadline;
mod graceful_shutdown;
mod limits;
mod phase;
mod reply;
mod server;
mod spare_time;

pub use body::{BodyError, read_body};
pub use counters::Counters;
pub use graceful_shutdown::GracefulShutdown;
pub use limits::Limits;
pub use reply::{not_found, text};
pub use server::Server;
pub use spare_time::SpareTime;
