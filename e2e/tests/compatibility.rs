//! What works with upstream's control plane works with this one: building blocks, older sidecars, and upstream's own
//! cases.

pub mod building_blocks;
pub mod compat_adoption;
pub mod compat_sidecars;
pub mod compat_upstream_suites;
