//! Opens the store, and starts this replica's Raft node.
//!
//! If the store is corrupt, or its disk is full or failing, a *stand-in* starts instead: a node without jobs that
//! answers probes and `scheduler repair`, and is never ready. Other errors, such as missing permissions, make the start
//! fail.

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use raft::{Channels, Credentials, Durable as _, Faults, Member, Node, Options, Origin, Store, StoreHealth, Work};
use runtime::BoxError;

use crate::args::{Config, StoreOptions};
use crate::metrics::Metrics;
use crate::repair::{self, Restart};
use crate::replica::{Replica, clock_skew, scaling};
use crate::storage::limits::Limits;
use crate::storage::paths::UPSTREAM_FOLDER;
use crate::storage::replicated_state::ReplicatedState;
use crate::storage::volume::{Folder, Unusable, Volume};
use crate::storage::{ballast, volume};
use crate::takeover;

/// How long a replica without a log waits for a leader before it bootstraps a cluster. A leader contacts each member
/// several times a second, even after failures.
const BOOTSTRAP_DELAY: Duration = Duration::from_secs(1);

pub struct Opening<'a> {
    pub config: &'a Config,
    pub peers: &'a Credentials,
    pub limits: &'a Limits,
    pub metrics: &'a Metrics,
}

pub struct Opened {
    pub replica: Replica,
    pub store: Store,
    pub origin: Origin,
    pub tasks: raft::Tasks,
}

fn unusable(folder: &Path, error: &io::Error) -> String {
    let advice = match error.kind() {
        io::ErrorKind::PermissionDenied => "; in Kubernetes, set the value dapr_scheduler.securityContext.fsGroup",
        _ => "",
    };
    format!("cannot write to the data folder {}: {error}{advice}", folder.display())
}

/// Whether the folder is on a read-only mount, or would be created on one.
fn is_read_only(folder: &Path) -> bool {
    let mount = folder.ancestors().find_map(|folder| rustix::fs::statvfs(Path::new(".").join(folder)).ok());
    mount.is_some_and(|mount| mount.f_flag.contains(rustix::fs::StatVfsMountFlags::RDONLY))
}

impl Opening<'_> {
    pub async fn open(&self) -> Result<Opened, BoxError> {
        let faults = Faults::default();
        match self.config.restart.fault() {
            Some(fault) => faults.found(fault.clone()),
            None => match self.open_store(&faults).await {
                Err(error) if faults.worst().is_some() => {
                    tracing::error!(error = runtime::error_chain(&*error), "the store cannot be opened");
                }
                opened => return opened,
            },
        }
        if faults.has(StoreHealth::Full) {
            ballast::release(self.limits.store());
        }
        self.start(Store::open(None)?.watched_by(faults.clone()), Origin::StandIn, Arc::new(Unusable), &faults).await
    }

    async fn open_store(&self, faults: &Faults) -> Result<Opened, BoxError> {
        let (file, upstream) = (self.limits.store(), self.config.store.folder.join(UPSTREAM_FOLDER));
        let in_folder = |error: io::Error| {
            if Faults::kind_of(&error).is_some_and(StoreHealth::may_pass) {
                faults.note(&error);
            }
            unusable(&self.config.store.folder, &error)
        };
        // If no store exists yet, a read-only folder is a misconfiguration, and not the result of disk errors.
        if is_read_only(&self.config.store.folder) && file.try_exists().is_ok_and(|exists| !exists) {
            return Err(unusable(&self.config.store.folder, &io::ErrorKind::ReadOnlyFilesystem.into()).into());
        }
        let origin = repair::prepare(file, &self.config.restart).map_err(in_folder)?;
        takeover::set_aside_if_outdated(file, &upstream).map_err(in_folder)?;
        if origin == Origin::Own && !file.try_exists().map_err(in_folder)? {
            let max = self.limits.takeover();
            tokio::task::spawn_blocking(move || takeover::check_size(&upstream, max)).await??;
        }
        if volume::has_only_a_checkpoint(file) {
            let what = format!("{}: the file is empty or missing, but its folder is not", file.display());
            faults.damaged(what.clone());
            return Err(what.into());
        }
        let last_write = clock_skew::last_write(file);
        let opened = Store::verify_file(file).and_then(|()| Store::reopen(file, self.config.synced));
        let store = opened.inspect_err(|error| error.note_in(faults))?.watched_by(faults.clone());
        store.admit(ReplicatedState::FORMAT)?;
        if store.format() < ReplicatedState::FORMAT {
            takeover::set_aside_stray_folder(file).map_err(in_folder)?;
            Folder::open_watched(file, faults)?.remove_unfinished().map_err(in_folder)?;
        }
        if self.config.restart == Restart::Force {
            store.set_forced(false)?;
        }
        let opened = self.start(store, origin, Arc::new(Folder::open_watched(file, faults)?), faults).await?;
        opened.replica.clock.has_shown(last_write.unwrap_or_default());
        Ok(opened)
    }

    async fn start(
        &self,
        store: Store,
        origin: Origin,
        volume: Arc<dyn Volume>,
        faults: &Faults,
    ) -> Result<Opened, BoxError> {
        let StoreOptions { id, members, discovery, snapshot_after, force_new_cluster, .. } = self.config.store.clone();
        let address = members.get(&id).cloned().unwrap_or_default();
        let options = Options {
            // A single replica has no other member that could contact it.
            bootstrap_delay: if members.len() > 1 { BOOTSTRAP_DELAY } else { Duration::ZERO },
            me: Member { name: id, address },
            members,
            discovery,
            shrinking: scaling::shrinking(self.config.kube.as_ref(), &self.config.store.id),
            force_new_cluster: force_new_cluster || self.config.restart == Restart::Force,
            snapshot_after: Some(snapshot_after),
        };
        let appends = self.metrics.health.appends.clone();
        let store = store.with_origin(origin).when_done(move |work, took| {
            if work == Work::Append {
                appends.observe(took.as_secs_f64());
            }
        });
        let transport = Arc::new(Channels::new(self.peers.security.clone(), self.peers.identity.clone()));
        let started = Node::start_durable(options, store.clone(), volume.clone(), self.limits.log(), transport);
        let (node, machine, tasks) = started.await.inspect_err(|error| error.note_in(faults))?;
        let replica = Replica::new(node, machine, volume, faults.clone());
        Ok(Opened { replica, store, origin, tasks })
    }
}
