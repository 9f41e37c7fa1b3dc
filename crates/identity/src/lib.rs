//! Identities of workloads (SPIFFE), and TLS with them.
//!
//! The names ([`TrustDomain`], [`Namespace`], [`AppId`], [`SpiffeId`]) are pure values for the `core` of every service.
//! The rest is for the services' own identity: [`workload`] gets a certificate from sentry and renews it, [`tls`]
//! creates TLS configurations, [`server`] accepts connections, [`client`] opens them, and [`peer`] identifies the other
//! end.
//!
//! | task | owns | receives | sends | ends |
//! |---|---|---|---|---|
//! | [`workload::Task`] | anchors, certificate | anchor file, sentry's answers | what it owns | on stop or failure |
//! | [`server::Incoming`] | listener, handshakes | sockets | connections | when dropped |
//!
//! ```
//! use identity::{Workload, server::Incoming};
//!
//! /// Accepts connections with mTLS, and prints who calls.
//! async fn accept(own: &Workload) -> Result<(), Box<dyn std::error::Error>> {
//!     own.ready().await?;
//!     let mut incoming = Incoming::bind("127.0.0.1:50005".parse()?, Some(own.server_mtls())).await?;
//!     loop {
//!         let caller = incoming.accept().await.peer().id()?;
//!         println!("{} in {}", caller.app_id(), caller.namespace());
//!     }
//! }
//! ```

mod actor_type;
mod anchors;
mod bundle;
mod caller;
pub mod client;
mod control_plane;
mod crypto;
mod leaf;
mod name_error;
pub mod peer;
mod security;
mod segment;
pub mod server;
mod spiffe_id;
mod spiffe_syntax;
mod spiffe_uri;
mod svid;
pub mod tls;
mod trust_domain;
pub mod workload;

pub use actor_type::may_host;
pub use anchors::{AnchorsError, ChainError, TrustAnchors};
pub use bundle::covers;
pub use caller::Caller;
pub use control_plane::{ControlPlaneService, UnknownService};
pub use leaf::{LeafError, LeafKey};
pub use name_error::NameError;
pub use peer::{Peer, PeerError};
pub use security::Security;
pub use segment::{AppId, Namespace};
pub use spiffe_id::{MalformedPeer, SpiffeId};
pub use spiffe_uri::SpiffeUri;
pub use svid::{Svid, SvidError, SvidRx};
pub use tls::{Alpn, AnchorsRx, PeerRule};
pub use trust_domain::TrustDomain;
pub use workload::Workload;
