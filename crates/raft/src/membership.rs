//! Who belongs to the cluster, and at which address: the bootstrap of a cluster, joins, and the removal of members that
//! are gone or damaged. Start reading at `bootstrap`.

pub mod addresses;
pub mod bootstrap;
pub mod changes;
pub mod dead_members;
pub mod discovery;
pub mod force_new_cluster;
pub mod format_guard;
pub mod local_node;
pub mod retirement;
pub mod survey;
