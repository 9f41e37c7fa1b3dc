//! The injector: what it makes of pods, also while it is away.

pub mod compat_blackout;
pub mod compat_injector;
pub mod compat_rollouts;
pub mod inject_ca_bundle;
pub mod inject_guard;
pub mod inject_native;
pub mod inject_pods;
pub mod inject_valid_pods;
