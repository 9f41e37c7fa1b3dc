//! Identity of this node: its id, name and cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use parking_lot::Mutex;
use proto::raft::v1 as wire;
use tokio::sync::{RwLock, RwLockReadGuard};

use crate::log::store::{Identity, Store};
use crate::membership::addresses::Addresses;
use crate::node::options::{Options, Shrinking};
use crate::transport::codec;
use crate::types::{ClusterId, Contact, Member, NodeId, StorageError};

/// This node's identity and membership settings. The identity is fixed while the process runs, except that a node
/// without a log adopts the id of the cluster that it joins.
#[derive(Debug)]
pub struct LocalNode {
    pub id: NodeId,
    pub member: Member,
    /// `ip:port` of this node; empty if it is not known.
    pub direct: String,
    pub addresses: Addresses,
    /// An address that leads to any member, such as that of a Service. See [`Discovery`](crate::Discovery).
    pub any_member: Option<String>,
    pub shrinking: Shrinking,
    /// The newest storage format that this node can read.
    pub newest_format: u32,
    /// The node had a log of its cluster when it started.
    had_log: bool,
    /// Whether the node was started with `--force-new-cluster`. If so, appends from another cluster's leader do not
    /// count as evidence that it belongs there.
    is_forced: bool,
    cluster: Mutex<Option<ClusterId>>,
    /// Locked for reading while messages of the cluster are handled.
    in_cluster: RwLock<()>,
}

impl LocalNode {
    pub fn new(identity: Identity, options: &Options, newest_format: u32) -> Self {
        let port = options.me.address.rsplit_once(':').and_then(|(_, port)| port.parse().ok());
        let direct = options.discovery.own_ip.zip(port).map(SocketAddr::from);
        Self {
            id: identity.node,
            direct: direct.map(|address| address.to_string()).unwrap_or_default(),
            any_member: options.discovery.any_member.clone(),
            shrinking: options.shrinking.clone(),
            newest_format,
            member: options.me.clone(),
            addresses: Addresses::new(options.me.name.clone(), options.members.clone()),
            had_log: identity.cluster.is_some(),
            is_forced: options.force_new_cluster,
            cluster: Mutex::new(identity.cluster),
            in_cluster: RwLock::default(),
        }
    }

    pub fn cluster(&self) -> Option<ClusterId> {
        *self.cluster.lock()
    }

    /// Whether the node had a log of its cluster when it started. Raft's metrics show that only a moment later.
    pub fn had_log(&self) -> bool {
        self.had_log
    }

    /// Whether appends from another cluster's leader count as evidence that this node belongs there. They do not after
    /// `--force-new-cluster`.
    pub fn may_be_claimed(&self) -> bool {
        !self.is_forced
    }

    /// The node cannot change its cluster while the guard is held.
    pub async fn stay_in_cluster(&self) -> RwLockReadGuard<'_, ()> {
        self.in_cluster.read().await
    }

    /// Makes this node part of `cluster`, and persists that. Returns false if the node has the log of another cluster.
    pub async fn join(&self, cluster: ClusterId, store: &Store) -> Result<bool, StorageError> {
        if self.cluster() == Some(cluster) {
            return Ok(true);
        }
        let _no_message_is_handled = self.in_cluster.write().await;
        if !store.is_blank().await? {
            return Ok(false);
        }
        store.join(cluster).await?;
        *self.cluster.lock() = Some(cluster);
        Ok(true)
    }

    /// Returns the ids of the `members` that should no longer be in the cluster, according to the roster if there is
    /// one, and otherwise to the configured member list.
    pub async fn unwanted(&self, members: &BTreeMap<NodeId, Member>) -> BTreeSet<NodeId> {
        let names = members.values().map(|member| member.name.clone());
        let names = match &self.shrinking {
            Shrinking::WhenUnwanted(roster) => roster.unwanted(names.collect()).await,
            Shrinking::WhenMembersStop | Shrinking::WhenUnlisted => {
                names.filter(|name| !self.addresses.lists(name)).collect()
            }
        };
        members.iter().filter(|(_, member)| names.contains(&member.name)).map(|(id, _)| *id).collect()
    }

    pub fn request_to(&self, to: &Contact, body: wire::request::Body) -> wire::Request {
        wire::Request {
            cluster: self.cluster().map(ClusterId::bytes).unwrap_or_default(),
            to_node: to.node,
            to_name: to.member.name.clone(),
            from: Some(codec::member(&self.member)),
            direct: self.direct.clone(),
            body: Some(body),
            ..wire::Request::default()
        }
    }
}
