//! All decisions of the injector. [`review()`] returns the complete answer to an admission review. There is no clock,
//! network or environment, so the same input always gives the same bytes.
//!
//! The review of a pod passes through the modules in this order:
//!
//! 1. [`request`] has the fields of the review, [`pod`] those of the pod. [`allowed_users`] checks the user.
//! 2. [`defaults`] adds missing annotations, [`options`] reads all of them, and [`checks`] finds problems with them.
//! 3. [`controller`] names the owner that must be verified for some pods, and [`size`] limits the patch.
//! 4. [`plan`] decides what the pod gets. [`sidecar`], [`flags`], [`volumes`] and [`components`] create the parts.
//! 5. [`patch`] converts the plan into a JSON patch, and [`answer`] has the format of the response.
//!
//! [`advice`] runs the pod template of a workload through the same steps, but returns only warnings or a rejection, and
//! no patch.
//!
//! The modules that read and check a pod are in `crates/rules`, because `kubectl dapr analyze` uses them too.

pub mod advice;
pub mod allowed_users;
pub mod answer;
pub mod components;
pub mod context;
pub mod controller;
pub mod env;
pub mod flags;
pub mod glob;
pub mod installation;
pub mod keepalive;
pub mod lease;
pub mod notice;
pub mod outcome;
pub mod patch;
pub mod plan;
pub mod request;
pub mod resources;
pub mod review;
pub mod sidecar;
pub mod size;
pub mod volumes;

pub use rules::sidecar::{
    annotations, app_id, checks, defaults, env_list, finding, options, parse, pod, reader, value_type, workload,
};

pub use advice::{Advice, advise};
pub use context::{ClusterState, Ownership, ReviewContext};
pub use installation::Installation;
pub use outcome::{Denial, Outcome};
pub use review::{Reviewed, review};
