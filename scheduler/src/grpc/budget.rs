//! Limits the memory for requests and answers of each namespace.
//!
//! A job may have some megabytes, a list may contain all jobs of an app, and each sidecar may send hundreds of requests
//! at the same time.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash};
use std::mem;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use grpc_server::{PerTenant, Tenant, announced_length};
use hyper::body::{Frame, SizeHint};
use identity::Peer;
use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, SemaphorePermit};
use tonic::body::Body;
use tonic::{Request, Status};

use crate::grpc::status::Refusal;

/// Size of each part of a budget in bytes, unless two of the largest jobs need more.
const BUDGET: usize = 256 << 20;
/// A request may be so much larger than the content of its job.
pub const BESIDES_CONTENT: usize = 64 << 10;
/// Memory for an actor type or a limit, and for each stream that names it.
const NAME: usize = 2 << 10;
const NAME_IN_STREAM: usize = 160;
/// How long a list waits for other lists of its namespace to be sent.
const LIST_WAIT_TIMEOUT: Duration = Duration::from_secs(15);

/// The memory for a namespace on this replica, or for an address without mTLS. A permit stands for one byte.
#[derive(Debug)]
pub struct Budget {
    /// For requests, and for unsent messages of streams.
    requests: Semaphore,
    /// For lists. They wait until there is memory for them.
    lists: Semaphore,
    /// For the content of large jobs that are delivered. It has half the size, so that their messages fit in `requests`.
    deliveries: Arc<Semaphore>,
    size: usize,
    /// How many streams name each actor type and limit, by its hash. Each is charged once.
    names: Mutex<HashMap<u64, usize>>,
    /// Size limit of a job.
    job: usize,
}

impl Budget {
    /// Waits for the memory for a large job.
    pub async fn for_delivery(&self, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.deliveries.clone().acquire_many_owned(permits(bytes.min(self.size / 2))).await.ok()
    }
}

/// Size of each part of a budget, if jobs may have `job` bytes.
pub fn budget_for(job: usize) -> usize {
    BUDGET.max(2 * (job + BESIDES_CONTENT))
}

/// The budgets of all namespaces. Clones share them.
#[derive(Clone, Debug, Default)]
pub struct Budgets {
    in_use: Arc<PerTenant<Budget>>,
    /// Size limit of a job.
    job: usize,
}

impl Budgets {
    pub fn new(job: usize) -> Self {
        Self { in_use: Arc::default(), job }
    }

    pub fn of(&self, peer: &Peer) -> Arc<Budget> {
        self.in_use.get_or(Tenant::of(peer), || {
            let size = budget_for(self.job);
            let [requests, lists, deliveries] = [size, size, size / 2].map(Semaphore::new);
            Budget { requests, lists, deliveries: deliveries.into(), size, names: Mutex::default(), job: self.job }
        })
    }
}

/// The memory that a request uses of its budget. It is released when the request and its answer are dropped.
#[derive(Debug)]
pub struct Reservation {
    /// Of the first message of the request, as it was sent.
    first_length: OnceLock<usize>,
    budget: Arc<Budget>,
    for_requests: AtomicUsize,
    for_lists: AtomicUsize,
    names: Mutex<Vec<u64>>,
}

impl Reservation {
    /// Whether the first message was sent with fields that decoding has dropped.
    pub fn has_lost_fields(&self, decoded: &impl prost::Message) -> bool {
        self.first_length.get().is_some_and(|sent| *sent > decoded.encoded_len())
    }

    pub fn new(budget: Arc<Budget>) -> Self {
        Self {
            first_length: OnceLock::new(),
            budget,
            for_requests: AtomicUsize::new(0),
            for_lists: AtomicUsize::new(0),
            names: Mutex::default(),
        }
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
        let permit = self.budget.requests.try_acquire_many(permits(bytes)).map_err(|_| Refusal::Busy)?;
        keep(&self.for_requests, permit);
        Ok(())
    }

    /// Reserves the memory that the leader needs for an actor type or a limit of a stream.
    pub fn reserve_name(&self, name: impl Hash) -> Result<(), Refusal> {
        self.reserve(NAME_IN_STREAM)?;
        let mut names = self.budget.names.lock();
        let name = names.hasher().hash_one(name);
        if !names.contains_key(&name) {
            self.budget.requests.try_acquire_many(permits(NAME)).map_err(|_| Refusal::Busy)?.forget();
        }
        *names.entry(name).or_default() += 1;
        self.names.lock().push(name);
        Ok(())
    }

    fn release(&self, bytes: usize) {
        self.for_requests.fetch_sub(bytes, Ordering::Relaxed);
        self.budget.requests.add_permits(bytes);
    }

    /// Waits for the memory for a list. If a list is larger than the budget, it waits for the whole budget.
    pub async fn reserve_for_list(&self, bytes: usize) -> Result<(), Refusal> {
        let permit = self.budget.lists.acquire_many(permits(bytes.min(self.budget.size)));
        let permit = tokio::time::timeout(LIST_WAIT_TIMEOUT, permit).await.ok().and_then(Result::ok);
        keep(&self.for_lists, permit.ok_or(Refusal::Busy)?);
        Ok(())
    }
}

fn keep(reserved: &AtomicUsize, permit: SemaphorePermit<'_>) {
    reserved.fetch_add(permit.num_permits(), Ordering::Relaxed);
    permit.forget();
}

impl Drop for Reservation {
    fn drop(&mut self) {
        for name in self.names.get_mut() {
            let mut names = self.budget.names.lock();
            if *names.entry(*name).and_modify(|streams| *streams -= 1).or_default() == 0 {
                names.remove(name);
                self.budget.requests.add_permits(NAME);
            }
        }
        self.budget.requests.add_permits(*self.for_requests.get_mut());
        self.budget.lists.add_permits(*self.for_lists.get_mut());
    }
}

fn permits(bytes: usize) -> u32 {
    bytes.try_into().unwrap_or(u32::MAX)
}

/// The part of a body for which memory is reserved.
#[derive(Debug)]
enum Metered {
    /// None, but the length of the first message is noted.
    FirstLength,
    /// Like `All`, before the first bytes, which tell the size of the message.
    Begin,
    /// All bytes, until the reservation is dropped.
    All,
    /// The last frame. A connection requests the next one when it has sent almost all of this one.
    Last(usize),
    None,
}

/// The body of a request or an answer. Keeps the reservation until it is dropped.
#[derive(Debug)]
pub struct MeteredBody {
    body: Body,
    reservation: Arc<Reservation>,
    metered: Metered,
}

impl MeteredBody {
    /// The body of a request. Its message is in memory until the answer.
    pub fn request(body: Body, reservation: Arc<Reservation>) -> Body {
        Body::new(Self { body, reservation, metered: Metered::Begin })
    }

    /// The messages of a sidecar on a stream. They are small, and none is kept.
    pub fn results(body: Body, reservation: Arc<Reservation>) -> Body {
        Body::new(Self { body, reservation, metered: Metered::FirstLength })
    }

    /// The body of an answer for which memory was reserved before.
    pub fn answer(body: Body, reservation: Arc<Reservation>) -> Body {
        Body::new(Self { body, reservation, metered: Metered::None })
    }

    /// The body of a stream. The stream ends with an error if there is no memory for its next message.
    pub fn stream(body: Body, reservation: Arc<Reservation>) -> Body {
        Body::new(Self { body, reservation, metered: Metered::Last(0) })
    }
}

/// Refuses a message that is too large for a job as soon as its header has arrived.
fn check_size(first: Option<&Bytes>, most: usize) -> Result<(), Refusal> {
    let size = first.and_then(|bytes| announced_length(bytes)).unwrap_or(0);
    if size > most + BESIDES_CONTENT { Err(Refusal::TooLarge { size, most }) } else { Ok(()) }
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
                // A job may be from a time with a higher limit.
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
