//! Upgrades from upstream and from the last release, their hooks, and the ways back.

pub mod compat_hooks;
pub mod compat_managed;
pub mod compat_upgrade;
pub mod compat_way_back;
