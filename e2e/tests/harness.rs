//! The local cluster itself, and the long tests of other crates.

pub mod cluster_is_strict;
pub mod compat_crates;
pub mod pull_images;
