//! The chart with its values, on several platforms, and the release that users install.

pub mod compat_cilium;
pub mod compat_defaults;
pub mod compat_documents;
pub mod compat_gitops;
pub mod compat_hardened;
pub mod compat_install;
pub mod compat_ip_families;
pub mod compat_memory;
pub mod compat_monitoring;
pub mod compat_options;
pub mod compat_release;
pub mod compat_rights;
pub mod released;
pub mod watch_flows;
pub mod watch_services;
