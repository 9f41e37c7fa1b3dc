//! The RPCs for backups. A follower passes them to the leader.

use std::time::Duration;

use futures::{StreamExt as _, future};
use proto::jobs::v1::backups_client::BackupsClient;
use proto::jobs::v1::backups_server::{Backups, BackupsServer};
use proto::jobs::v1::{BackupChunk, Restored, SaveBackup};
use tokio::time::Instant;
use tonic::codegen::BoxStream;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::chunks::{self, STALL_LIMIT};
use super::{file, restore};
use crate::core::Jobs;
use crate::grpc::{LEADER_WAIT_LIMIT, LeaderClient};
use crate::replica::Replica;
use crate::status::Refusal;
use crate::upkeep;

/// How often a call that waits for a leader looks for one.
const LEADER_CHECK: Duration = Duration::from_millis(100);
/// Marks a call that a follower has passed on, so that it is not passed back.
const FORWARDED: &str = "forwarded";
/// No namespace has this name, so backups have their own connection to the leader.
const CONNECTION: &str = "||backups";
const VOLUME_FILLS: &str = "the leader's volume fills up during this backup: read it faster, or enlarge the volumes";

/// Trusts its callers, who get the jobs of all namespaces.
pub struct BackupService {
    leader: LeaderClient,
    replica: Replica,
}

impl BackupService {
    pub fn server(leader: LeaderClient, replica: Replica) -> BackupsServer<Self> {
        BackupsServer::new(Self { leader, replica })
    }

    /// Waits for a leader. `None` if it is this replica.
    async fn other_leader(&self, may_forward: bool) -> Result<Option<BackupsClient<Channel>>, Refusal> {
        let limit = Instant::now() + LEADER_WAIT_LIMIT;
        while !self.leader.jobs().leads() {
            if may_forward && let Ok(channel) = self.leader.channel(CONNECTION) {
                return Ok(Some(BackupsClient::new(channel)));
            }
            if Instant::now() > limit {
                return Err(Refusal::NoLeader);
            }
            // Nothing announces the end of a takeover.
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
    type SaveStream = BoxStream<BackupChunk>;

    async fn save(&self, request: Request<SaveBackup>) -> Result<Response<Self::SaveStream>, Status> {
        if let Some(mut leader) = self.other_leader(may_forward(&request)).await? {
            return Ok(Response::new(leader.save(forwarded(SaveBackup {})).await?.into_inner().boxed()));
        }
        let view = self.leader.jobs().read(Jobs::view)?;
        let chunks = chunks::send(STALL_LIMIT, move |output| {
            let jobs = file::write(&view, output).inspect_err(|error| tracing::warn!(%error, "backup has failed"))?;
            tracing::info!(jobs, "backup sent");
            Ok(())
        });
        // Files that are merged meanwhile cannot be deleted before the backup ends.
        let limits = self.leader.jobs().limits().clone();
        let least = limits.free() / 4;
        let chunks = chunks.map(move |chunk| match chunk {
            Ok(_) if limits.free() < least => Err(Status::resource_exhausted(VOLUME_FILLS)),
            chunk => chunk.map_err(|error| Status::aborted(error.to_string())),
        });
        Ok(Response::new(chunks.boxed()))
    }

    async fn restore(&self, request: Request<Streaming<BackupChunk>>) -> Result<Response<Restored>, Status> {
        let (may_forward, chunks) = (may_forward(&request), request.into_inner());
        if let Some(mut leader) = self.other_leader(may_forward).await? {
            // If the stream breaks, the leader finds the file incomplete.
            let chunks = chunks.scan((), |(), chunk| future::ready(chunk.ok()));
            return Ok(Response::new(leader.restore(forwarded(chunks)).await?.into_inner()));
        }
        // A new cluster has format 1 for some seconds, which holds fewer and smaller jobs.
        upkeep::raise_format(&self.replica).await;
        let store = |input| restore::restore(self.leader.jobs(), input);
        chunks::receive(chunks, STALL_LIMIT, store).await.map(Response::new)
    }
}
