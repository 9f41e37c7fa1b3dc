//! Cluster membership: bootstrapping a cluster, joining one, tracking the members' addresses, and removing members that
//! are gone or have a corrupt store. Start reading at `bootstrap`.

pub mod addresses;
pub mod bootstrap;
pub mod changes;
pub mod dead_members;
pub mod discovery;
pub mod force_new_cluster;
pub mod local_node;
pub mod retirement;
pub mod survey;
