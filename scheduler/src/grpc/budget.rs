//! Limits the memory that the requests and responses of each namespace may use on a replica.
//!
//! Without a limit, one tenant could exhaust the memory: a job may have many megabytes, a list may contain all jobs of
//! an app, and each sidecar may send hundreds of requests at the same time.

use std::hash::{BuildHasher as _, Hash, RandomState};
use std::mem;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use client_limits::InUse;
use grpc_server::{PerTenant, Tenant, announced_length};
use hyper::body::{Frame, SizeHint};
use identity::Peer;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::body::Body;
use tonic::{Request, Status};

use crate::grpc::status::Refusal;

/// Bytes that a namespace may use for requests, and again for lists. `budget_for` raises it if two jobs of the maximum
/// size need more.
const BUDGET: usize = 256 << 20;
/// Bytes by which a request may exceed the size limit of a job's content.
pub const BESIDES_CONTENT: usize = 64 << 10;
/// Bytes charged once for each distinct actor type or concurrency limit that the streams of a namespace name.
const NAME: usize = 2 << 10;
/// Additional bytes that each stream is charged for each actor type or limit that it names.
const NAME_IN_STREAM: usize = 160;
/// How long a list waits for other lists of its namespace to be sent.
const LIST_WAIT_TIMEOUT: Duration = Duration::from_secs(15);

/// The memory budget of one namespace on this replica, or without mTLS, of one client address. Its semaphores have one
/// permit per byte.
#[derive(Debug)]
pub struct Budget {
    /// The pool for requests, and for the unsent messages of streams.
    requests: Arc<Semaphore>,
    /// The pool for lists and other large responses. They wait until it has room, instead of failing at once.
    lists: Arc<Semaphore>,
    /// The pool for job content that is read from the store for a delivery. It has half the size of `requests`, so that
    /// the resulting messages fit in there.
    deliveries: Arc<Semaphore>,
    size: usize,
    /// The charge of `NAME` for each actor type and concurrency limit that a stream names, by its hash.
    names: InUse<u64, Option<OwnedSemaphorePermit>>,
    hasher: RandomState,
    /// Size limit of one job, in bytes.
    job: usize,
}

impl Budget {
    fn take(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.requests.clone().try_acquire_many_owned(permits(bytes)).ok()
    }

    /// Waits until `bytes` of memory are available for the content of a job that is about to be delivered.
    pub async fn for_delivery(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.deliveries.clone().acquire_many_owned(permits(bytes.min(self.size / 2))).await.ok()
    }
}

/// The size in bytes of the pools for requests and for lists, given the size limit of one job.
pub fn budget_for(job: usize) -> usize {
    BUDGET.max(2 * (job + BESIDES_CONTENT))
}

/// The budgets of all namespaces. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Budgets {
    in_use: Arc<PerTenant<Budget>>,
    /// Size limit of one job, in bytes.
    job: usize,
}

impl Budgets {
    pub fn new(job: usize) -> Self {
        Self { in_use: Arc::default(), job }
    }

    pub fn of(&self, peer: &Peer) -> Arc<Budget> {
        self.in_use.get_or(Tenant::of(peer), || {
            let size = budget_for(self.job);
            let [requests, lists, deliveries] = [size, size, size / 2].map(|bytes| Arc::new(Semaphore::new(bytes)));
            Budget {
                requests,
                lists,
                deliveries,
                size,
                names: InUse::default(),
                hasher: RandomState::new(),
                job: self.job,
            }
        })
    }
}

/// The memory that one request has reserved from its namespace's budget. It is released when both the request and its
/// response are dropped.
#[derive(Debug)]
pub struct Reservation {
    /// The length in bytes of the request's first message, as announced in its gRPC header.
    first_length: OnceLock<usize>,
    budget: Arc<Budget>,
    for_requests: Mutex<Option<OwnedSemaphorePermit>>,
    for_lists: Mutex<Option<OwnedSemaphorePermit>>,
    names: Mutex<Vec<Arc<Option<OwnedSemaphorePermit>>>>,
}

impl Reservation {
    /// Whether the first message had fields that this release does not know. That is assumed if `decoded` encodes to
    /// fewer bytes than were sent.
    pub fn has_lost_fields(&self, decoded: &impl prost::Message) -> bool {
        self.first_length.get().is_some_and(|sent| *sent > decoded.encoded_len())
    }

    pub fn new(budget: Arc<Budget>) -> Self {
        let (for_requests, for_lists, names) = Default::default();
        Self { first_length: OnceLock::new(), budget, for_requests, for_lists, names }
    }

    /// The reservation of a request that came from a sidecar.
    pub fn of<T>(request: &Request<T>) -> Option<&Self> {
        request.extensions().get::<Arc<Self>>().map(|reservation| &**reservation)
    }

    pub fn budget(&self) -> Arc<Budget> {
        self.budget.clone()
    }

    /// Reserves memory. Fails if there is not enough.
    pub fn reserve(&self, bytes: usize) -> Result<(), Refusal> {
        keep(&self.for_requests, self.budget.take(bytes))
    }

    /// Reserves the memory that the leader needs to track one actor type or concurrency limit that a job stream names.
    pub fn reserve_name(&self, name: impl Hash) -> Result<(), Refusal> {
        self.reserve(NAME_IN_STREAM)?;
        let charge = self.budget.names.get_or(self.budget.hasher.hash_one(name), || self.budget.take(NAME));
        charge.is_some().then(|| self.names.lock().push(charge)).ok_or(Refusal::Busy)
    }

    fn release(&self, bytes: usize) {
        drop(self.for_requests.lock().as_mut().and_then(|reserved| reserved.split(bytes)));
    }

    /// Waits for the memory for a list. If a list is larger than the budget, it waits for the whole budget. Fails after
    /// `LIST_WAIT_TIMEOUT`.
    pub async fn reserve_for_list(&self, bytes: usize) -> Result<(), Refusal> {
        let permit = self.budget.lists.clone().acquire_many_owned(permits(bytes.min(self.budget.size)));
        keep(&self.for_lists, tokio::time::timeout(LIST_WAIT_TIMEOUT, permit).await.ok().and_then(Result::ok))
    }
}

/// Adds a permit to the `reserved` ones. Fails if there is none.
fn keep(reserved: &Mutex<Option<OwnedSemaphorePermit>>, permit: Option<OwnedSemaphorePermit>) -> Result<(), Refusal> {
    let (mut permit, mut reserved) = (permit.ok_or(Refusal::Busy)?, reserved.lock());
    reserved.take().into_iter().for_each(|earlier| permit.merge(earlier));
    *reserved = Some(permit);
    Ok(())
}

fn permits(bytes: usize) -> u32 {
    bytes.try_into().unwrap_or(u32::MAX)
}

/// Which bytes of a body are charged to the reservation.
#[derive(Debug)]
enum Metered {
    /// No bytes are charged, but the length of the first message is recorded.
    FirstLength,
    /// The initial state of a request body. The first frame announces the size of the message, which is checked before
    /// switching to `All`.
    Begin,
    /// Every frame is charged until the reservation is dropped.
    All,
    /// Only the latest frame, of this size, is charged. A connection polls for the next frame once it has sent almost
    /// all of the previous one.
    Last(usize),
    None,
}

/// The body of a request or response, whose bytes are charged to a reservation. It keeps the reservation alive.
#[derive(Debug)]
pub struct MeteredBody {
    body: Body,
    reservation: Arc<Reservation>,
    metered: Metered,
}

impl MeteredBody {
    /// Wraps the body of a unary request. It is charged in full, because its message stays in memory until the
    /// response.
    pub fn request(body: Body, reservation: Arc<Reservation>) -> Body {
        Body::new(Self { body, reservation, metered: Metered::Begin })
    }

    /// Wraps the messages that a sidecar sends on its job stream. They are not charged, because they are small and none
    /// is kept.
    pub fn results(body: Body, reservation: Arc<Reservation>) -> Body {
        Body::new(Self { body, reservation, metered: Metered::FirstLength })
    }

    /// Wraps the body of a unary response. It is not charged: the handlers reserve the memory for a list or a large job
    /// beforehand.
    pub fn answer(body: Body, reservation: Arc<Reservation>) -> Body {
        Body::new(Self { body, reservation, metered: Metered::None })
    }

    /// Wraps the messages to a sidecar on its job stream. The stream ends with an error if the budget has no room for
    /// the next one.
    pub fn stream(body: Body, reservation: Arc<Reservation>) -> Body {
        Body::new(Self { body, reservation, metered: Metered::Last(0) })
    }
}

/// Refuses a message that is too large for a job as soon as its header has arrived.
fn check_size(first: Option<&Bytes>, max: usize) -> Result<(), Refusal> {
    let size = first.and_then(|bytes| announced_length(bytes)).unwrap_or(0);
    if size > max + BESIDES_CONTENT { Err(Refusal::TooLarge { size, max }) } else { Ok(()) }
}

impl hyper::body::Body for MeteredBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Self { body, reservation, metered } = &mut *self;
        if let Metered::Last(bytes) = metered {
            reservation.release(mem::take(bytes));
        }
        let frame = ready!(Pin::new(body).poll_frame(cx));
        let data = frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref());
        let size = data.map_or(0, Bytes::len);
        if matches!(metered, Metered::Begin | Metered::FirstLength) {
            reservation.first_length.get_or_init(|| data.and_then(|bytes| announced_length(bytes)).unwrap_or(0));
        }
        let reserved = match metered {
            Metered::All => reservation.reserve(size),
            Metered::Begin => {
                *metered = Metered::All;
                check_size(data, reservation.budget.job).and_then(|()| reservation.reserve(size))
            }
            Metered::Last(bytes) => {
                // Cap the charge, because the job may have been stored when the size limit was higher.
                let size = size.min(reservation.budget.size / 2);
                reservation.reserve(size).map(|()| *bytes = size)
            }
            Metered::None | Metered::FirstLength => Ok(()),
        };
        Poll::Ready(reserved.map_or_else(|refusal| Some(Err(refusal.into())), |()| frame))
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use hyper::body::Body as _;

    use super::*;

    fn reservation(budgets: &Budgets, address: &str) -> Reservation {
        Reservation::new(budgets.of(&Peer::anonymous(address.parse().expect("an address"))))
    }

    #[tokio::test]
    async fn a_request_that_uses_the_whole_budget_delays_only_its_own_namespace() {
        let budgets = Budgets::default();
        let [greedy, next, other] =
            ["10.0.0.1:1", "10.0.0.1:2", "10.0.0.2:1"].map(|address| reservation(&budgets, address));
        greedy.reserve(BUDGET).expect("it is free");
        greedy.reserve_for_list(usize::MAX).await.expect("it is free");
        assert_eq!(next.reserve(1), Err(Refusal::Busy));
        other.reserve(BUDGET).expect("it has its own");
        let (listed, ()) = tokio::join!(next.reserve_for_list(1), async { drop(greedy) });
        listed.expect("it was given back");
        next.reserve(BUDGET).expect("it was given back");
    }

    #[test]
    fn each_actor_type_of_a_namespace_is_charged_once_and_a_little_for_each_stream() {
        let budgets = Budgets::default();
        let stream = |first: usize| {
            let stream = reservation(&budgets, "10.0.0.1:1");
            (first..first + 1000).try_for_each(|kind| stream.reserve_name(kind)).map(|()| stream).ok()
        };
        let kept = stream(0).expect("it is free");
        let count = |step: usize| (0_usize..).map_while(|number| stream(number * step)).collect::<Vec<_>>().len();
        assert_eq!([count(1000), count(1000), count(0)], [121, 121, 1663]);
        drop(kept);
    }

    #[tokio::test]
    async fn a_stream_uses_memory_for_unsent_messages_only() {
        let budgets = Budgets::default();
        let (reservation, other) = (Arc::new(reservation(&budgets, "10.0.0.1:1")), reservation(&budgets, "10.0.0.1:2"));
        let frames = [1000, 10, 1000].map(|size| Ok::<_, Status>(Bytes::from(vec![0; size])));
        let body = axum::body::Body::from_stream(futures::stream::iter(frames));
        let mut body = MeteredBody::stream(Body::new(body), reservation.clone());
        let mut is_sent = async || {
            let frame = std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await;
            frame.is_some_and(|frame| frame.is_ok())
        };
        other.reserve(BUDGET - 1000).expect("it is free");
        assert!(is_sent().await);
        assert_eq!(other.reserve(1), Err(Refusal::Busy));
        assert!(is_sent().await);
        other.reserve(990).expect("it was given back");
        assert!(!is_sent().await, "the stream breaks");
    }
}
