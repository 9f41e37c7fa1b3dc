//! The RPCs for backups. A follower passes them to the leader.

use std::io::{self, ErrorKind};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, future};
use proto::jobs::v1::backups_client::BackupsClient;
use proto::jobs::v1::backups_server::{Backups, BackupsServer};
use proto::jobs::v1::{BackupChunk, Restored, SaveBackup};
use tokio::time::Instant;
use tonic::codegen::BoxStream;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::chunks::{self, STALL_TIMEOUT};
use super::{file, restore};
use crate::core::Room;
use crate::grpc::status::Refusal;
use crate::grpc::{LEADER_WAIT_TIMEOUT, LeaderClient};

/// Polling interval while a call waits for a leader.
const LEADER_CHECK: Duration = Duration::from_millis(100);
/// Marks a call that a follower has passed on, so that it is not passed back.
const FORWARDED: &str = "forwarded";
/// The name under which backups get their connection to the leader. These connections are keyed by namespace, and no
/// namespace has this name, so backups share theirs with no other calls.
const CONNECTION: &str = "||backups";
const VOLUME_FILLS: &str = "the leader's volume fills up during this backup: read it faster, or enlarge the volumes";

/// The gRPC service for backups. It does not authorize its callers, who can read and write the jobs of all namespaces.
pub struct BackupService {
    leader: LeaderClient,
}

impl BackupService {
    pub fn server(leader: LeaderClient) -> BackupsServer<Self> {
        BackupsServer::new(Self { leader })
    }

    /// Waits until there is a leader, and fails after `LEADER_WAIT_TIMEOUT`. Returns a client for it, or `None` if this
    /// replica is the leader. Without `may_forward`, waits until this replica leads.
    async fn other_leader(&self, may_forward: bool) -> Result<Option<BackupsClient<Channel>>, Refusal> {
        let limit = Instant::now() + LEADER_WAIT_TIMEOUT;
        while !self.leader.jobs().leads() {
            if may_forward && let Ok(channel) = self.leader.channel(CONNECTION) {
                return Ok(Some(BackupsClient::new(channel)));
            }
            if Instant::now() > limit {
                return Err(Refusal::NoLeader);
            }
            // Poll, because a leader is ready only after the migration of upstream's jobs, and nothing announces its
            // end.
            tokio::time::sleep(LEADER_CHECK).await;
        }
        Ok(None)
    }
}

fn may_forward<T>(request: &Request<T>) -> bool {
    !request.metadata().contains_key(FORWARDED)
}

fn forwarded<T>(message: T) -> Request<T> {
    let mut request = Request::new(message);
    request.metadata_mut().insert(FORWARDED, MetadataValue::from_static("true"));
    request
}

#[tonic::async_trait]
impl Backups for BackupService {
    async fn save(&self, request: Request<SaveBackup>) -> Result<Response<BoxStream<BackupChunk>>, Status> {
        if let Some(mut leader) = self.other_leader(may_forward(&request)).await? {
            return Ok(Response::new(leader.save(forwarded(SaveBackup {})).await?.into_inner().boxed()));
        }
        let (view, limits) = (self.leader.jobs().read(|jobs| jobs.apart())?, self.leader.jobs().limits().clone());
        // The backup pins the files that it reads, even if they are merged meanwhile. So abort it if the volume runs
        // short and has lost more than a margin of free space since the start.
        let at_first = limits.space().free;
        let guard = move || {
            let space = limits.space();
            let is_to_blame = space.room() != Room::Enough && space.free + space.margin() < at_first;
            if is_to_blame { Err(io::Error::new(ErrorKind::StorageFull, VOLUME_FILLS)) } else { Ok(()) }
        };
        let chunks = chunks::send(STALL_TIMEOUT, move |output| {
            let written = file::write(&view, output.guarded(guard));
            let jobs = written.inspect_err(|error| tracing::warn!(%error, "backup has failed"))?;
            tracing::info!(jobs, "backup sent");
            Ok(())
        });
        let chunks = chunks.map_err(|error| match error.kind() {
            ErrorKind::StorageFull => Status::resource_exhausted(error.to_string()),
            _ => Status::aborted(error.to_string()),
        });
        Ok(Response::new(chunks.boxed()))
    }

    async fn restore(&self, request: Request<Streaming<BackupChunk>>) -> Result<Response<Restored>, Status> {
        let (may_forward, chunks) = (may_forward(&request), request.into_inner());
        if let Some(mut leader) = self.other_leader(may_forward).await? {
            // If the client's stream breaks, just end the forwarded one. The leader then finds the file incomplete.
            let chunks = chunks.scan((), |(), chunk| future::ready(chunk.ok()));
            return Ok(Response::new(leader.restore(forwarded(chunks)).await?.into_inner()));
        }
        let store = |input| restore::restore(self.leader.jobs(), input);
        chunks::receive(chunks, STALL_TIMEOUT, store).await.map(Response::new)
    }
}
