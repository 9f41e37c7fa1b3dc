//! Forwards small `ScheduleJob` requests from a follower to the leader on one shared gRPC stream, because a separate
//! call for each would cost more than storing the job.

use std::collections::HashMap;
use std::iter;

use futures::{Stream, StreamExt as _, TryStreamExt as _};
use prost::Message as _;
use proto::jobs::v1::forwarding_client::ForwardingClient;
use proto::jobs::v1::forwarding_server::Forwarding;
use proto::jobs::v1::{ForwardedAnswer, ForwardedJob};
use proto::scheduler::v1::{ScheduleJobRequest, ScheduleJobResponse};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::codegen::BoxStream;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status, Streaming};

use super::LeaderService;
use crate::core::RequestId;

/// Size limit of a request on the stream in bytes. A larger one would delay those behind it.
const MAX_SIZE: usize = 16 << 10;
/// Maximum number of requests that a follower has in flight on the stream. As many again may wait in its queue.
const MAX_IN_FLIGHT: usize = 1024;

struct Waiting {
    job: ForwardedJob,
    caller: oneshot::Sender<ForwardedAnswer>,
}

/// The follower's end of the stream. Dropping it closes the stream.
pub struct JobStream {
    /// Address of the leader.
    address: String,
    queue: mpsc::Sender<Waiting>,
    /// Runs [`carry`].
    _carrier: JoinSet<()>,
}

impl JobStream {
    /// Opens a stream to the leader, which has this address.
    pub fn open(address: String, leader: Channel) -> Self {
        let (queue, waiting) = mpsc::channel(MAX_IN_FLIGHT);
        let mut carrier = JoinSet::new();
        carrier.spawn(async move {
            if let Err(error) = carry(leader, waiting).await {
                tracing::debug!(%error, "stream of new jobs to the leader ended");
            }
        });
        Self { address, queue, _carrier: carrier }
    }

    /// Whether this is an open stream to the leader with this address.
    pub fn is_open_to(&self, address: &str) -> bool {
        self.address == address && !self.queue.is_closed()
    }

    /// Forwards a request, and returns the leader's answer. Returns `None` if the request is too large, or the stream
    /// ends before the answer. The caller must then send it as a separate call, with the same id.
    pub async fn schedule(
        &self,
        RequestId(id): RequestId,
        request: &ScheduleJobRequest,
    ) -> Option<Result<Response<ScheduleJobResponse>, Status>> {
        if request.encoded_len() > MAX_SIZE {
            return None;
        }
        let (caller, answer) = oneshot::channel();
        let job = ForwardedJob { id, request: request.encode_to_vec() };
        self.queue.send(Waiting { job, caller }).await.ok()?;
        let ForwardedAnswer { id: _, code, message } = answer.await.ok()?;
        Some(match Code::from_i32(code) {
            Code::Ok => Ok(Response::new(ScheduleJobResponse {})),
            code => Err(Status::new(code, message)),
        })
    }
}

/// Sends the requests in `queue` to the leader, and its answers to the callers, until the stream ends.
async fn carry(leader: Channel, mut queue: mpsc::Receiver<Waiting>) -> Result<(), Status> {
    let (to_leader, jobs) = mpsc::unbounded_channel::<ForwardedJob>();
    let opened = ForwardingClient::new(leader).schedule_jobs(UnboundedReceiverStream::new(jobs)).await?;
    let (mut answers, mut callers) = (opened.into_inner(), HashMap::new());
    loop {
        tokio::select! {
            Some(first) = queue.recv(), if callers.len() < MAX_IN_FLIGHT => {
                // Let all other ready tasks run first, so that the requests that they queue go out in the same packet.
                tokio::task::yield_now().await;
                let room = MAX_IN_FLIGHT - callers.len() - 1;
                let others = iter::from_fn(|| queue.try_recv().ok()).take(room);
                for Waiting { job, caller } in iter::once(first).chain(others) {
                    callers.insert(job.id, caller);
                    // A send error can be ignored: if the stream has ended, reading the next answer fails too.
                    drop(to_leader.send(job));
                }
            }
            answer = answers.message() => {
                let Some(answer) = answer? else { return Ok(()) };
                if let Some(caller) = callers.remove(&answer.id) {
                    // The caller may have given up.
                    drop(caller.send(answer));
                }
            }
        }
    }
}

#[tonic::async_trait]
impl Forwarding for LeaderService {
    async fn schedule_jobs(
        &self,
        jobs: Request<Streaming<ForwardedJob>>,
    ) -> Result<Response<BoxStream<ForwardedAnswer>>, Status> {
        let (leader, store) = (self.clone(), self.0.clone());
        // End the stream with the leadership. Left open, it would delay the shutdown of a replica that has handed over.
        let jobs = jobs.into_inner().take_until(async move { store.until_not_leading().await });
        let schedule = move |id, request| {
            let leader = leader.clone();
            async move { leader.schedule(Some(id), request).await }
        };
        Ok(Response::new(answers(jobs, schedule)))
    }
}

/// Handles the forwarded jobs concurrently, so that they share log entries. Answers each as soon as it is stored or
/// refused.
fn answers<F>(
    jobs: impl Stream<Item = Result<ForwardedJob, Status>> + Send + 'static,
    schedule: impl Fn(RequestId, ScheduleJobRequest) -> F + Send + 'static,
) -> BoxStream<ForwardedAnswer>
where
    F: Future<Output = Result<(), Status>> + Send + 'static,
{
    let answer = move |ForwardedJob { id, request }| {
        // Decoding is not expected to fail, because the follower has encoded the request itself.
        let scheduled = schedule(RequestId(id), ScheduleJobRequest::decode(&*request).unwrap_or_default());
        async move {
            let status = scheduled.await.err().unwrap_or_else(|| Status::ok(""));
            Ok::<_, Status>(ForwardedAnswer { id, code: status.code().into(), message: status.message().to_owned() })
        }
    };
    Box::pin(jobs.map_ok(answer).try_buffer_unordered(MAX_IN_FLIGHT))
}

#[cfg(test)]
mod tests {
    use identity::client;
    use identity::server::Incoming;
    use proto::jobs::v1::forwarding_server::ForwardingServer;
    use runtime::{BoxError, CancellationToken};
    use tokio::net::TcpListener;
    use tonic::service::Routes;

    use super::*;

    /// Refuses the job `known`, and does not answer for `slow`.
    struct Leader;

    #[tonic::async_trait]
    impl Forwarding for Leader {
        async fn schedule_jobs(
            &self,
            jobs: Request<Streaming<ForwardedJob>>,
        ) -> Result<Response<BoxStream<ForwardedAnswer>>, Status> {
            let schedule = |_id: RequestId, job: ScheduleJobRequest| async move {
                match &*job.name {
                    "known" => Err(Status::already_exists("it exists")),
                    "slow" => std::future::pending().await,
                    _ => Ok(()),
                }
            };
            Ok(Response::new(answers(jobs.into_inner(), schedule)))
        }
    }

    /// Starts a leader with these services, and opens a stream to it.
    async fn open(services: Routes) -> (JobStream, JoinSet<Result<(), BoxError>>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let address = listener.local_addr().expect("an address").to_string();
        let leader = client::channel(&address, None).expect("an address");
        let mut server = JoinSet::new();
        server.spawn(raft::serve(services, Incoming::new(listener, None), CancellationToken::new()));
        (JobStream::open(address, leader), server)
    }

    fn job(name: &str) -> ScheduleJobRequest {
        ScheduleJobRequest { name: name.into(), ..ScheduleJobRequest::default() }
    }

    #[tokio::test]
    async fn each_job_gets_its_own_answer_and_waits_for_no_other() {
        let (stream, _server) = open(Routes::new(ForwardingServer::new(Leader))).await;
        let [slow, known, new] = ["slow", "known", "new"].map(job);
        let others = async {
            let refused = stream.schedule(RequestId(2), &known).await.expect("an answer").expect_err("it exists");
            assert_eq!((refused.code(), refused.message()), (Code::AlreadyExists, "it exists"));
            stream.schedule(RequestId(3), &new).await.expect("an answer").expect("it is stored");
        };
        tokio::select! {
            biased;
            _ = stream.schedule(RequestId(1), &slow) => panic!("the leader does not answer"),
            () = others => {}
        }
        // The first caller has given up.
        stream.schedule(RequestId(4), &new).await.expect("an answer").expect("it is stored");
    }

    #[tokio::test]
    async fn a_large_job_or_a_leader_of_an_earlier_release_needs_a_call() {
        let (stream, _server) = open(Routes::new(ForwardingServer::new(Leader))).await;
        assert!(stream.schedule(RequestId(1), &job(&"x".repeat(MAX_SIZE))).await.is_none());
        assert!(stream.is_open_to(&stream.address));
        let (stream, _server) = open(Routes::default()).await;
        assert!(stream.schedule(RequestId(1), &job("new")).await.is_none());
        assert!(!stream.is_open_to(&stream.address), "the next job tries another one");
    }
}
