//! The leader's task that migrates (*takes over*) the jobs of upstream's scheduler, once for the whole cluster.
//!
//! Upstream acknowledged a write when a majority of its etcd members had it. So the leader asks every replica where the
//! etcd log in its data folder ends, and imports the jobs of the replica with the most recent log. Requests and
//! deliveries wait until all jobs are stored. If the leader is lost before that, the next one starts again.

use std::time::Duration;

use futures::stream::FuturesUnordered;
use futures::{Stream, StreamExt as _, TryStreamExt as _};
use proto::jobs::v1::from_upstream::Part;
use proto::jobs::v1::upstream_client::UpstreamClient;
use proto::jobs::v1::{FromUpstream, LogEnd, ReadUpstream, UnusableJob};
use raft::{Credentials, Member};
use runtime::{Backoff, BoxError, CancellationToken};
use tonic::Status;

use super::folder::{Parts, UpstreamFolder};
use crate::args::StoreOptions;
use crate::metrics::Metrics;
use crate::replica::Replica;
use crate::storage::codec::{self, ProposalId};

/// Interval at which a replica checks whether it is the leader.
const LEADER_CHECK: Duration = Duration::from_millis(50);
/// The backoff after a failed attempt. Each attempt reads the folders of all replicas.
const BACKOFF: Backoff = Backoff { first: Duration::from_secs(2), longest: Duration::from_secs(30) };
/// How long the leader waits for the next replica to read its folder. There is a limit because a disk may hang.
const READ_TIMEOUT: Duration = Duration::from_mins(10);
/// The shorter timeout for the remaining replicas, once enough of them have read their folders.
const LAST_READ_TIMEOUT: Duration = Duration::from_secs(30);

/// The answer of one replica: where the etcd log in its folder ends, and the stream of its jobs.
struct Content {
    end: LogEnd,
    jobs: Parts,
}

/// The task that migrates upstream's jobs. It runs on every replica, but works only on the leader.
pub struct TakeoverTask {
    pub replica: Replica,
    /// The folder of this replica.
    pub folder: UpstreamFolder,
    pub options: StoreOptions,
    pub peers: Credentials,
    pub metrics: Metrics,
}

impl TakeoverTask {
    pub async fn run(self, stop: CancellationToken) -> Result<(), BoxError> {
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            () = self.until_complete() => {}
        }
        stop.cancelled().await;
        Ok(())
    }

    async fn until_complete(&self) {
        let mut failures = 0;
        while !self.replica.machine.with(|state| state.is_complete()) {
            // A leader has applied all earlier entries, so it knows whether another one has finished the takeover.
            if !self.replica.leads() {
                self.metrics.takeover_blocked.set(0);
                tokio::time::sleep(LEADER_CHECK).await;
            } else if let Err(error) = self.take_over().await
                && self.replica.leads()
            {
                tracing::warn!(error = error.message(), "jobs of upstream's scheduler cannot be migrated yet");
                self.metrics.takeover_blocked.set(1);
                failures += 1;
                tokio::time::sleep(BACKOFF.after(failures)).await;
            }
        }
        self.metrics.takeover_blocked.set(0);
    }

    async fn take_over(&self) -> Result<(), Status> {
        let StoreOptions { members, force_new_cluster, .. } = &self.options;
        let reading: FuturesUnordered<_> = members.iter().map(|(name, address)| self.read(name, address)).collect();
        // With `--force-new-cluster` and no folder of upstream on this replica, the takeover does not need answers from
        // the others.
        let own = async { read_end(self.folder.open().await?).await };
        let is_new = *force_new_cluster && matches!(own.await, Ok(None));
        let needed = if is_new { 0 } else { members.len() / 2 + 1 };
        let mut omitted = 0;
        if let Some(Content { end, jobs }) = newest(needed, reading).await? {
            omitted = self.store(end.jobs, jobs).await?;
        }
        self.propose(codec::takeover_end(omitted)).await
    }

    /// Reads the folder of a replica, which may be this one. `None` if it has none.
    async fn read(&self, name: &str, address: &str) -> Result<Option<Content>, Status> {
        let node = &self.replica.node;
        let address = node.address_of(&Member { name: name.to_owned(), address: address.to_owned() });
        let parts = if name == node.member().name { self.folder.open().await } else { self.ask(&address).await };
        let content = match parts {
            Ok(parts) => read_end(parts).await,
            Err(status) => Err(status),
        };
        content.map_err(|status| Status::new(status.code(), format!("{name}: {}", status.message())))
    }

    async fn ask(&self, address: &str) -> Result<Parts, Status> {
        let client = UpstreamClient::new(self.peers.channel(address)?);
        let answer = client.max_decoding_message_size(usize::MAX).read(ReadUpstream { format: codec::FORMAT }).await?;
        Ok(answer.into_inner().boxed())
    }

    /// Replicates the jobs in `parts`. Returns the number of unusable jobs that were left out. `jobs` is only for the
    /// log message.
    async fn store(&self, jobs: u64, mut parts: Parts) -> Result<u64, Status> {
        let mut unusable = 0;
        while let Some(FromUpstream { part }) = parts.try_next().await? {
            match part {
                Some(Part::Records(entry)) => self.propose(entry).await?,
                Some(Part::Unusable(UnusableJob { key, reason })) => {
                    unusable += 1;
                    tracing::warn!(key, reason, "job of upstream's scheduler cannot be used");
                }
                Some(Part::End(_)) | None => {}
            }
        }
        if unusable == 0 {
            tracing::info!(jobs, "jobs of upstream's scheduler were migrated");
        } else {
            tracing::error!(jobs, unusable, "not all jobs of upstream's scheduler were migrated");
        }
        Ok(unusable)
    }

    async fn propose(&self, records: Vec<u8>) -> Result<(), Status> {
        let entry = [codec::begin_entry(ProposalId::TAKEOVER), records].concat();
        let proposed = self.replica.node.propose(entry.into()).await;
        proposed.map_err(|error| Status::unavailable(runtime::error_chain(&error)))
    }
}

/// Collects the replicas' answers, and returns the folder with the most recent log, or `None` if no replica has a
/// folder. If a replica fails or times out, this succeeds only if at least `needed` others have a folder.
async fn newest(
    needed: usize,
    mut reading: impl Stream<Item = Result<Option<Content>, Status>> + Unpin,
) -> Result<Option<Content>, Status> {
    let (mut folders, mut failure) = (Vec::new(), None);
    loop {
        let limit = if folders.len() >= needed.max(1) { LAST_READ_TIMEOUT } else { READ_TIMEOUT };
        match tokio::time::timeout(limit, reading.next()).await {
            Ok(Some(Ok(folder))) => folders.extend(folder),
            Ok(Some(Err(status))) => failure = Some(status),
            Ok(None) => break,
            Err(_elapsed) => {
                failure =
                    Some(Status::deadline_exceeded("timed out waiting for a replica to read upstream's data folder"));
                break;
            }
        }
    }
    match failure {
        Some(status) if folders.len() < needed => Err(status),
        _ => Ok(folders.into_iter().max_by_key(|folder| (folder.end.term, folder.end.index))),
    }
}

/// Reads the first part of a folder's stream, which says where its log ends. `None` if the stream is empty, because the
/// replica has no folder.
async fn read_end(mut parts: Parts) -> Result<Option<Content>, Status> {
    match parts.try_next().await? {
        Some(FromUpstream { part: Some(Part::End(end)) }) => Ok(Some(Content { end, jobs: parts })),
        Some(_) => Err(Status::internal("a replica did not report the last entry of upstream's etcd log")),
        None => Ok(None),
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;

    /// Index of the last entry in the chosen folder, after three replicas were asked. `None` if there is no folder.
    async fn chosen(
        needed: usize,
        answers: Vec<Result<Option<u64>, Status>>,
        is_one_silent: bool,
    ) -> Result<Option<u64>, Status> {
        let folder = |index| Content { end: LogEnd { term: 1, index, jobs: 0 }, jobs: stream::empty().boxed() };
        let answers = stream::iter(answers).map(|answer| answer.map(|index| index.map(folder)));
        let silent = if is_one_silent { stream::pending().boxed() } else { stream::empty().boxed() };
        Ok(newest(needed, answers.chain(silent)).await?.map(|folder| folder.end.index))
    }

    #[tokio::test(start_paused = true)]
    async fn the_folder_with_the_last_writes_is_chosen_if_a_majority_has_one_or_nobody_fails() {
        let failed = || Err(Status::unavailable("damaged"));
        for (answers, is_one_silent, expected) in [
            (vec![Ok(Some(5)), Ok(Some(7)), Ok(Some(6))], false, Some(Some(7))),
            (vec![Ok(None), Ok(Some(7)), Ok(None)], false, Some(Some(7))),
            (vec![Ok(None), Ok(None), Ok(None)], false, Some(None)),
            (vec![Ok(Some(5)), failed(), Ok(Some(6))], false, Some(Some(6))),
            (vec![Ok(Some(5)), Ok(Some(6))], true, Some(Some(6))),
            (vec![Ok(None), failed(), Ok(Some(6))], false, None),
            (vec![Ok(None), Ok(Some(6))], true, None),
        ] {
            assert_eq!(chosen(2, answers, is_one_silent).await.ok(), expected);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_cluster_can_be_forced_to_go_on_without_missing_replicas() {
        let missing = || Err(Status::unavailable("it does not run"));
        for folder in [None, Some(5)] {
            assert_eq!(chosen(0, vec![Ok(folder), missing(), missing()], false).await.ok(), Some(folder));
        }
    }
}
