//! Sends requests to the leader, and repeats them while there is no leader.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use prost::Message;
use proto::scheduler::v1::{ScheduleJobRequest, ScheduleJobResponse};
use raft::{Credentials, Leadership, Node};
use runtime::Backoff;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use tonic_prost::ProstCodec;

use super::job_stream::JobStream;
use super::request_id::REQUEST_ID;
use crate::core::RequestId;
use crate::grpc::status::Refusal;
use crate::job_store::JobStore;

/// How long a request waits for a leader. An election takes a few seconds at most, and sidecars wait for 30 s.
pub const LEADER_WAIT_TIMEOUT: Duration = Duration::from_secs(15);
/// The backoff between retries of a request to the same leader.
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(50), longest: Duration::from_secs(1) };
/// Delay before a stopping replica fails a request with `Canceled`. Sidecars before 1.18.3 retry without a delay of
/// their own.
const CANCEL_DELAY: Duration = Duration::from_millis(100);

/// Idle timeout of a connection to the leader. Idle connections are only closed when a new one is opened.
const UNUSED_LIMIT: Duration = Duration::from_mins(1);
/// Maximum number of per-namespace connections to the leader. Further namespaces share one. The limit is needed because
/// without mTLS a client can name any number of namespaces.
const MAX_CHANNELS: usize = 256;

/// Connections by the address of the leader and by namespace, with their last use.
type Channels = HashMap<(String, String), (Channel, Instant)>;

/// Routes requests to the current leader, which may be this replica. Clones share the connections.
#[derive(Clone)]
pub struct LeaderClient {
    /// The local store, which serves requests while this replica is the leader.
    jobs: JobStore,
    node: Node,
    peers: Credentials,
    /// One connection per namespace. A connection carries a limited number of calls and bytes at a time, so a shared
    /// one would let a namespace block the others.
    channels: Arc<Mutex<Channels>>,
    /// The most recently opened stream for forwarding small jobs, which all namespaces share.
    stream: Arc<Mutex<Option<Arc<JobStream>>>>,
}

impl LeaderClient {
    pub fn new(jobs: JobStore, node: Node, peers: Credentials) -> Self {
        Self { jobs, node, peers, channels: Arc::default(), stream: Arc::default() }
    }

    /// The jobs of this replica.
    pub fn jobs(&self) -> &JobStore {
        &self.jobs
    }

    /// Sends a request to the leader, or calls `local` if this replica is the leader. If the leader is lost before it
    /// answers, repeats the request with the same id, for up to `LEADER_WAIT_TIMEOUT`.
    pub async fn call<Q, A, F>(
        &self,
        path: &'static str,
        namespace: &str,
        message: Q,
        local: impl Fn(JobStore, Request<Q>) -> F,
    ) -> Result<Response<A>, Status>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        self.repeat(path, message, local, |_id, request| self.forward(path, namespace, request)).await
    }

    /// Like [`Self::call`], for a new job. Small ones share a stream to the leader.
    pub async fn schedule<F>(
        &self,
        path: &'static str,
        namespace: &str,
        message: ScheduleJobRequest,
        local: impl Fn(JobStore, Request<ScheduleJobRequest>) -> F,
    ) -> Result<Response<ScheduleJobResponse>, Status>
    where
        F: Future<Output = Result<Response<ScheduleJobResponse>, Status>>,
    {
        self.repeat(path, message, local, |id, request| self.forward_job(path, namespace, id, request)).await
    }

    /// Calls `local` while this replica is the leader, otherwise `forward`, until the leader answers. Gives up if an
    /// attempt goes unanswered after `LEADER_WAIT_TIMEOUT`, or if this replica stops.
    async fn repeat<Q, A, L, F>(
        &self,
        path: &'static str,
        message: Q,
        local: impl Fn(JobStore, Request<Q>) -> L,
        forward: impl Fn(RequestId, Request<Q>) -> F,
    ) -> Result<Response<A>, Status>
    where
        Q: Clone,
        L: Future<Output = Result<Response<A>, Status>>,
        F: Future<Output = Result<Response<A>, Status>>,
    {
        let limit = Instant::now() + LEADER_WAIT_TIMEOUT;
        let id = RequestId(rand::random());
        let (mut leadership, mut attempt) = (self.node.leadership(), 1);
        loop {
            leadership.mark_unchanged();
            let mut request = Request::new(message.clone());
            request.metadata_mut().insert(REQUEST_ID, MetadataValue::from(id.0));
            let answer =
                if self.jobs.leads() { local(self.jobs.clone(), request).await } else { forward(id, request).await };
            match answer {
                Err(status) if is_unanswered(&status) && Instant::now() < limit => {
                    tracing::debug!(error = %status, path, "request waits for a leader");
                    attempt = wait(&mut leadership, attempt).await?;
                }
                Err(status) if is_unanswered(&status) => return Err(Refusal::NoLeader.into()),
                answer => return answer,
            }
        }
    }

    async fn forward_job(
        &self,
        path: &'static str,
        namespace: &str,
        id: RequestId,
        request: Request<ScheduleJobRequest>,
    ) -> Result<Response<ScheduleJobResponse>, Status> {
        match self.stream()?.schedule(id, request.get_ref()).await {
            Some(answer) => answer,
            None => self.forward(path, namespace, request).await,
        }
    }

    async fn forward<Q, A>(
        &self,
        path: &'static str,
        namespace: &str,
        request: Request<Q>,
    ) -> Result<Response<A>, Status>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.channel(namespace)?)
            .max_decoding_message_size(usize::MAX)
            .max_encoding_message_size(usize::MAX);
        grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
        let path = http::uri::PathAndQuery::from_static(path);
        grpc.unary(request, path, ProstCodec::<Q, A>::default()).await
    }

    /// Address of the leader.
    fn leader(&self) -> Result<String, Refusal> {
        self.node.leader().ok_or(Refusal::NotLeading)
    }

    /// The stream for small jobs. Opens another one if the leader is new, or if the last stream has ended.
    fn stream(&self) -> Result<Arc<JobStream>, Status> {
        let address = self.leader()?;
        let mut known = self.stream.lock();
        if let Some(stream) = known.as_ref().filter(|stream| stream.is_open_to(&address)) {
            return Ok(stream.clone());
        }
        let channel = self.peers.channel(&address)?;
        Ok(known.insert(Arc::new(JobStream::open(address, channel))).clone())
    }

    /// The connection to the leader for the calls of a namespace.
    pub fn channel(&self, namespace: &str) -> Result<Channel, Status> {
        let key = (self.leader()?, namespace.to_owned());
        let mut channels = self.channels.lock();
        if let Some((channel, used)) = channels.get_mut(&key) {
            *used = Instant::now();
            return Ok(channel.clone());
        }
        channels.retain(|(address, _), (_, used)| *address == key.0 && used.elapsed() < UNUSED_LIMIT);
        let key = if channels.len() < MAX_CHANNELS { key } else { (key.0, String::new()) };
        let new = (self.peers.channel(&key.0)?, Instant::now());
        Ok(channels.entry(key).or_insert(new).0.clone())
    }
}

/// Waits before a retry: until the leadership changes, or at most for the backoff, since the same leader may soon be
/// able to answer, for example just after its election.
///
/// `attempt` counts the tries with the current leader. Returns the number of the next try.
async fn wait(leadership: &mut watch::Receiver<Leadership>, attempt: u32) -> Result<u32, Refusal> {
    match tokio::time::timeout(BACKOFF.after(attempt), leadership.changed()).await {
        Ok(Ok(())) => Ok(1),
        Ok(Err(_stopped)) => {
            tokio::time::sleep(CANCEL_DELAY).await;
            Err(Refusal::Closing)
        }
        Err(_elapsed) => Ok(attempt + 1),
    }
}

/// Whether the leader was lost before it answered, or is no longer the leader.
fn is_unanswered(status: &Status) -> bool {
    // Only transport errors have a source. A status that the leader has sent has none.
    let is_broken = std::error::Error::source(status).is_some();
    // The codes of `Refusal::NotLeading`, `Refusal::Unclear` and `Refusal::Closing`.
    is_broken || matches!(status.code(), Code::FailedPrecondition | Code::Aborted | Code::Cancelled)
}

#[cfg(test)]
mod tests {
    use identity::{ControlPlaneService, Namespace, Security, SpiffeId, TrustDomain};
    use proto::scheduler::v1::{GetJobRequest, GetJobResponse};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_request_is_repeated_at_once_for_a_new_leader_and_seldom_for_the_same_one() {
        let (leads, mut leadership) = watch::channel(Leadership::Following);
        let (started, mut attempt) = (Instant::now(), 1);
        while started.elapsed() < LEADER_WAIT_TIMEOUT {
            attempt = wait(&mut leadership, attempt).await.expect("it waits");
        }
        assert_eq!(attempt, 20);
        let elected = Instant::now();
        leads.send_replace(Leadership::Unknown);
        assert_eq!((wait(&mut leadership, attempt).await, elected.elapsed()), (Ok(1), Duration::ZERO));
        drop(leads);
        assert_eq!((wait(&mut leadership, attempt).await, elected.elapsed()), (Err(Refusal::Closing), CANCEL_DELAY));
    }

    #[tokio::test]
    async fn a_request_to_a_leader_that_does_not_answer_is_repeated() {
        // The kernel accepts connections, but no process reads them.
        let silent = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = silent.local_addr().expect("an address").to_string();
        let (domain, namespace) = (TrustDomain::parse("td").expect("valid"), Namespace::parse("ns").expect("valid"));
        let identity = SpiffeId::control_plane(domain, namespace, ControlPlaneService::Scheduler);
        let peers = Credentials { security: Security::Plaintext, identity };
        let mut grpc = Grpc::new(peers.channel(&address).expect("an address"));
        grpc.ready().await.expect("it connects");
        let (path, codec) = (http::uri::PathAndQuery::from_static("/x/Y"), ProstCodec::default());
        let asked = grpc.unary::<GetJobRequest, GetJobResponse, _>(Request::new(GetJobRequest::default()), path, codec);
        let status = tokio::time::timeout(Duration::from_secs(30), asked).await.expect("it ends").expect_err("silent");
        assert!(is_unanswered(&status), "{status:?}");
    }
}
