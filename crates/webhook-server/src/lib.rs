//! Serves an [`axum::Router`] over HTTPS: the webhooks that the API server calls, and sentry's OIDC discovery.
//!
//! Every pod can reach its port. So each client address is limited, and requests from other addresses are still
//! answered in bounded time:
//!
//! | what | limit | at the limit |
//! |---|---|---|
//! | connections, in total and of one address | [`Limits::connections`], [`Limits::per_address`] | of the address with most connections, the one that has waited longest for its client is closed; busy ones stay open |
//! | time that a client needs | [`Limits::handshake`], [`Limits::head`], [`Limits::body_arrives`], [`Limits::write`], [`Limits::idle`] | the connection is closed |
//! | a request body | [`Limits::body`] | status 413 |
//! | all request bodies | [`Limits::bodies`], half of it for one address | connections of an address with more bytes are closed; otherwise the body waits, and gets status 503 after too long |
//! | time for the answer | `?timeout=` of the API server, minus a margin | status 504 |
//!
//! Only HTTP/1.1, because the API server offers no other protocol to a webhook that is a Service.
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
