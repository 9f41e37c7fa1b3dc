//! The etcd API as the `dapr` CLI uses it, with records of upstream's scheduler.

use std::collections::BTreeMap;
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;
use proptest::prelude::*;
use prost::Message as _;
use proto::etcd::kv_server::Kv as _;
use proto::etcd::request_op::Request as Operation;
use proto::etcd::response_op::Response as Outcome;
use proto::etcd::{
    Compare, DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, RangeRequest, RangeResponse, RequestOp,
    TxnRequest,
};
use proto::scheduler::v1::WatchJobsResponse;
use proto::scheduler::v1::{StoredCounter, StoredJob};
use scheduler::core::{Existing, Job, JobRecord, JobView, Jobs, Selection, Spec, UploadId};
use scheduler::grpc::status::Refusal;
use scheduler::kv::{JobTable, KvService};
use scheduler::storage::replicated_state::ApplyResult;
use tonic::{Code, Request, Status};

const JOBS: &str = "dapr/jobs/";
const COUNTERS: &str = "dapr/counters/";
const LONGEST_LIST: usize = 4 << 20;
const REPORT: &str = "app||default||shop||yearly-01";

#[derive(Clone, Default)]
struct MemoryJobTable(Arc<Mutex<Jobs>>);

impl JobTable for MemoryJobTable {
    fn once(&self, _request: Option<scheduler::core::RequestId>) -> Self {
        self.clone()
    }

    async fn job(&self, key: &str) -> Result<Option<Arc<Job>>, Refusal> {
        Ok(self.0.lock().get(key))
    }

    async fn jobs(&self, selection: &Selection) -> Result<Vec<Arc<Job>>, Refusal> {
        Ok(self.0.lock().list(selection).collect())
    }

    async fn search<T>(&self, look: impl FnOnce(&JobView, usize) -> Result<T, Refusal>) -> Result<T, Refusal> {
        look(&self.0.lock(), LONGEST_LIST)
    }

    fn now(&self) -> Timestamp {
        now()
    }

    fn replicas(&self) -> Result<Vec<String>, Refusal> {
        Ok(vec!["s-1".into(), "s-0".into()])
    }

    async fn delete(&self, selection: &Selection, deleted: impl FnMut(Arc<Job>)) -> Result<(), Refusal> {
        let jobs = self.jobs(selection).await?;
        self.write(jobs.iter().map(|job| JobRecord::Delete(job.spec.key.clone())).collect()).await?;
        jobs.into_iter().for_each(deleted);
        Ok(())
    }

    async fn write(&self, records: Vec<JobRecord>) -> Result<Vec<ApplyResult>, Refusal> {
        Ok(records.into_iter().map(|record| self.0.lock().apply(record)).collect())
    }
}

fn now() -> Timestamp {
    "2030-01-01T00:00:00Z".parse().expect("a time")
}

/// Records of an upstream scheduler.
fn exported() -> Vec<KeyValue> {
    let mut kvs = RangeResponse::decode(&include_bytes!("../golden/folders/stopped.keys")[..]).expect("an answer").kvs;
    // The CLI sends jobs first.
    kvs.reverse();
    kvs.retain(|entry| entry.key.starts_with(JOBS.as_bytes()) || entry.key.starts_with(COUNTERS.as_bytes()));
    kvs
}

struct Client {
    table: MemoryJobTable,
    service: KvService<MemoryJobTable>,
}

impl Client {
    fn new() -> Self {
        let table = MemoryJobTable::default();
        Self { service: KvService::new(table.clone()), table }
    }

    async fn transact(&self, operations: impl IntoIterator<Item = Operation>) -> Result<Vec<Outcome>, Status> {
        let success = operations.into_iter().map(|operation| RequestOp { request: Some(operation) }).collect();
        let request = TxnRequest { success, ..TxnRequest::default() };
        let response = self.service.txn(Request::new(request)).await?.into_inner();
        assert!(response.succeeded);
        Ok(response.responses.into_iter().map(|response| response.response.expect("an outcome")).collect())
    }

    /// As `dapr scheduler import` does, with fewer records at once.
    async fn import(&self, records: &[KeyValue]) {
        for part in records.chunks(8) {
            let puts = part.iter().map(|entry| {
                Operation::RequestPut(PutRequest { key: entry.key.clone(), value: entry.value.clone(), lease: 0 })
            });
            self.transact(puts).await.expect("they are stored");
        }
    }

    async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        Ok(self.service.range(Request::new(request)).await?.into_inner())
    }

    /// As `dapr scheduler export` does.
    async fn export<T: prost::Message + Default>(&self, folder: &str) -> BTreeMap<String, T> {
        let found = self.range(all(folder)).await.expect("a list");
        assert_eq!((found.count, found.more), (i64::try_from(found.kvs.len()).expect("few"), false));
        records(folder, &found.kvs)
    }

    /// As `dapr scheduler delete` and `delete-all` do.
    async fn delete(&self, ranges: impl IntoIterator<Item = RangeRequest>) -> Vec<DeleteRangeResponse> {
        let delete = |range: RangeRequest| {
            let request = DeleteRangeRequest { key: range.key, range_end: range.range_end, prev_kv: true };
            Operation::RequestDeleteRange(request)
        };
        let outcomes = self.transact(ranges.into_iter().map(delete)).await.expect("they are deleted");
        let deleted = |outcome| if let Outcome::ResponseDeleteRange(deleted) = outcome { Some(deleted) } else { None };
        outcomes.into_iter().map(|outcome| deleted(outcome).expect("the answer to a deletion")).collect()
    }
}

fn records<T: prost::Message + Default>(folder: &str, kvs: &[KeyValue]) -> BTreeMap<String, T> {
    let in_folder =
        kvs.iter().filter_map(|entry| Some((str::from_utf8(&entry.key).ok()?.strip_prefix(folder)?, entry)));
    in_folder.map(|(key, entry)| (key.to_owned(), T::decode(&*entry.value).expect("a record"))).collect()
}

fn one(key: String) -> RangeRequest {
    RangeRequest { key: key.into_bytes(), ..RangeRequest::default() }
}

fn all(prefix: impl Into<Vec<u8>>) -> RangeRequest {
    let key = prefix.into();
    let mut range_end = key.clone();
    *range_end.last_mut().expect("a prefix") += 1;
    RangeRequest { key, range_end, ..RangeRequest::default() }
}

#[tokio::test]
async fn an_export_of_upstream_can_be_imported_and_exported_again() {
    let client = Client::new();
    client.import(&exported()).await;
    let mut jobs = client.export::<StoredJob>(JOBS).await;
    let mut counters = client.export::<StoredCounter>(COUNTERS).await;
    assert!(!counters.is_empty());
    let expected = records::<StoredJob>(JOBS, &exported());
    for (key, job) in &mut jobs {
        // Upstream takes a counter only if it has the id of its job.
        assert!(counters.get(key).is_none_or(|counter| counter.job_partition_id == job.partition_id));
        job.partition_id = expected[key].partition_id;
        if let Some(counter) = counters.get_mut(key) {
            counter.job_partition_id = job.partition_id;
        }
    }
    assert_eq!(jobs, expected);
    assert_eq!(counters, records(COUNTERS, &exported()));
}

#[tokio::test]
async fn an_overdue_job_waits_for_the_counter_that_an_import_sends_later() {
    let client = Client::new();
    let records = exported();
    let (counters, jobs): (Vec<_>, Vec<_>) =
        records.into_iter().partition(|entry| entry.key.starts_with(COUNTERS.as_bytes()));
    client.import(&jobs).await;
    assert!(client.export::<StoredCounter>(COUNTERS).await.is_empty(), "no job has a result yet");
    let soonest = || client.table.0.lock().all().map(|job| job.progress.due).min().expect("a job");
    assert_eq!(soonest(), now() + SignedDuration::from_secs(10));
    client.import(&counters).await;
    assert!(soonest() <= now());
}

#[tokio::test]
async fn a_repeated_import_changes_nothing() {
    let client = Client::new();
    let import = || async {
        client.import(&exported()).await;
        let table = client.table.0.lock();
        table.all().map(|job| (job.spec.clone(), job.progress)).collect::<Vec<_>>()
    };
    assert_eq!(import().await, import().await);
}

/// `etcdctl` sends no transactions, and reads the header of each answer.
#[tokio::test]
async fn jobs_can_be_put_and_deleted_without_a_transaction() {
    let (client, service) = (Client::new(), KvService::new(MemoryJobTable::default()));
    client.import(&exported()).await;
    for KeyValue { key, value, .. } in exported() {
        let put = service.put(Request::new(PutRequest { key, value, lease: 0 })).await.expect("it is stored");
        assert!(put.into_inner().header.is_some());
    }
    let found = service.range(Request::new(all(JOBS))).await.expect("a list").into_inner();
    assert_eq!(found.count, client.range(all(JOBS)).await.expect("a list").count);
    let RangeRequest { key, range_end, .. } = all(JOBS);
    let delete = Request::new(DeleteRangeRequest { key, range_end, prev_kv: false });
    let deleted = service.delete_range(delete).await.expect("they are deleted").into_inner();
    assert_eq!((deleted.deleted, deleted.header.is_some(), found.header.is_some()), (found.count, true, true));
}

#[tokio::test]
async fn a_job_is_found_and_deleted_with_its_counter() {
    let client = Client::new();
    client.import(&exported()).await;
    let place = |folder: &str| one(format!("{folder}app||default||shop||ticking"));
    let both = || [place(JOBS), place(COUNTERS)];
    let found = client.transact(both().map(Operation::RequestRange)).await.expect("an answer");
    assert!(found.iter().all(|found| matches!(found, Outcome::ResponseRange(found) if found.kvs.len() == 1)));
    let counts = |deleted: Vec<DeleteRangeResponse>| deleted.iter().map(|deleted| deleted.deleted).collect::<Vec<_>>();
    assert_eq!(counts(client.delete(both()).await), [1, 1]);
    assert_eq!(counts(client.delete(both()).await), [0, 0]);
}

#[tokio::test]
async fn delete_all_names_the_jobs_that_it_deleted() {
    let client = Client::new();
    client.import(&exported()).await;
    let before = client.export::<StoredJob>(JOBS).await;
    let prefixes = ["app||default||", "actorreminder||default||"];
    let places =
        [JOBS, COUNTERS].into_iter().flat_map(|folder| prefixes.map(|prefix| all(format!("{folder}{prefix}"))));
    let deleted = client.delete(places).await;
    let names: Vec<_> = deleted[..2].iter().flat_map(|deleted| records::<StoredJob>(JOBS, &deleted.prev_kvs)).collect();
    assert_eq!(names.into_iter().collect::<BTreeMap<_, _>>(), before);
    assert!(client.export::<StoredJob>(JOBS).await.is_empty());
}

/// Imports a job with this schedule.
async fn imported(schedule: &str) -> Arc<Job> {
    let client = Client::new();
    let is_ticking = |entry: &KeyValue| entry.key == b"dapr/jobs/app||default||shop||ticking";
    let mut ticking = exported().into_iter().find(is_ticking).expect("it is there");
    let mut job = StoredJob::decode(&*ticking.value).expect("a record");
    job.job.as_mut().expect("a request").schedule = Some(schedule.into());
    ticking.value = job.encode_to_vec();
    client.import(&[ticking]).await;
    let table = client.table.0.lock();
    table.all().next().expect("it is stored")
}

#[tokio::test]
async fn an_interval_with_a_time_zone_goes_on_as_before_1_18_3() {
    let job = imported("CRON_TZ=Europe/Rome  @every 1h ").await;
    assert_eq!(job.spec.plan.request.schedule.as_deref(), Some("@every 1h"));
    assert!(job.progress.due < Timestamp::MAX, "it is not suspended");
}

#[tokio::test]
async fn an_imported_job_whose_schedule_cannot_be_read_is_suspended() {
    let job = imported("TZ=Gone/Away 0 0 0 * * *").await;
    assert_eq!(job.spec.plan.request.schedule.as_deref(), Some("TZ=Gone/Away 0 0 0 * * *"));
    assert_eq!(job.progress.due, Timestamp::MAX);
}

#[tokio::test]
async fn ranges_are_sorted_cut_and_counted_as_asked() {
    let client = Client::new();
    client.import(&exported()).await;
    let every = client.range(all(JOBS)).await.expect("a list");
    let last = RangeRequest { limit: 1, sort_order: 2, keys_only: true, ..all(JOBS) };
    let last = client.range(last).await.expect("a list");
    assert_eq!((last.count, last.more, &last.kvs[0].key), (every.count, true, &every.kvs.last().expect("a job").key));
    assert!(last.kvs[0].value.is_empty());
    let counted = client.range(RangeRequest { count_only: true, ..all(JOBS) }).await.expect("a number");
    assert_eq!((counted.count, counted.kvs.len()), (every.count, 0));
}

#[tokio::test]
async fn refusals_have_the_texts_that_clients_of_etcd_compare() {
    let client = Client::new();
    let old = client.range(RangeRequest { revision: 3, ..all(JOBS) }).await.expect_err("it is not kept");
    let put = Operation::RequestPut(PutRequest { key: b"dapr/counters/x".to_vec(), ..PutRequest::default() });
    client.transact(vec![put.clone(); 128]).await.expect("as many as an import sends");
    let long = client.transact(vec![put; 129]).await.expect_err("it is too long");
    for (status, code, text) in [
        (old, Code::OutOfRange, "etcdserver: mvcc: required revision has been compacted"),
        (long, Code::InvalidArgument, "etcdserver: too many operations in txn request"),
    ] {
        assert_eq!((status.code(), status.message()), (code, text));
    }
}

#[tokio::test]
async fn requests_that_the_cli_never_sends_are_refused_and_change_nothing() {
    let client = Client::new();
    client.import(&exported()).await;
    let before = client.range(all(JOBS)).await.expect("a list");
    let put =
        |key: &str, value: &[u8]| Operation::RequestPut(PutRequest { key: key.into(), value: value.into(), lease: 0 });
    let range = |key: &[u8], end: &[u8]| RangeRequest { key: key.into(), range_end: end.into(), ..all(JOBS) };
    let delete = |RangeRequest { key, range_end, .. }| {
        Operation::RequestDeleteRange(DeleteRangeRequest { key, range_end, prev_kv: false })
    };
    let misplaced = exported().into_iter().find(|entry| entry.key.ends_with(REPORT.as_bytes())).expect("it is there");
    let leased = PutRequest { key: misplaced.key.clone(), value: misplaced.value.clone(), lease: 7 };
    let refused = [
        vec![Operation::RequestPut(leased)],
        vec![Operation::RequestRange(RangeRequest { revision: 3, ..all(JOBS) })],
        vec![Operation::RequestRange(RangeRequest { sort_target: 1, ..all(JOBS) })],
        vec![delete(range(b"\0", b"\0"))],
        vec![delete(all(COUNTERS))],
        vec![put("", b"")],
        vec![put("dapr/leadership/x", b"")],
        vec![put("dapr/jobs/", b"")],
        vec![put("dapr/jobs/app||default||shop||x", b"\xff")],
        vec![put("dapr/jobs/app||default||other||x", &misplaced.value)],
        vec![put("dapr/jobs/app||default||shop||a/b", &misplaced.value)],
        vec![Operation::RequestRange(all(JOBS)), delete(all(JOBS))],
        vec![put("dapr/counters/x", b""); 129],
    ];
    for operations in refused {
        let status = client.transact(operations.clone()).await.expect_err("it is refused");
        assert!(matches!(status.code(), Code::InvalidArgument | Code::OutOfRange), "{operations:?}: {status}");
    }
    let conditional = TxnRequest { compare: vec![Compare::default()], ..TxnRequest::default() };
    client.service.txn(Request::new(conditional)).await.expect_err("it is refused");
    assert_eq!(client.range(all(JOBS)).await.expect("a list"), before);
}

fn bytes() -> impl Strategy<Value = Vec<u8>> {
    proptest::collection::vec(any::<u8>(), 0..64)
}

/// Generates keys and values that are valid, valid only at the beginning, or random.
fn record() -> impl Strategy<Value = (Vec<u8>, Vec<u8>)> {
    let real = proptest::sample::select(exported()).prop_map(|entry| (entry.key, entry.value));
    (real, any::<(u16, u8)>(), bytes(), 0..4).prop_map(|((key, mut value), (place, byte), other, kind)| {
        let place = usize::from(place) % value.len();
        match kind {
            0 => value[place] = byte,
            1 => value.truncate(place),
            2 => value = other,
            _ => return (other, value),
        }
        (key, value)
    })
}

/// Generates ranges of etcd: keys of records, whole or cut, or random ones, each with its own end, the end of its
/// prefix or a random one.
fn range() -> impl Strategy<Value = (Vec<u8>, Vec<u8>)> {
    let real = (proptest::sample::select(exported()), any::<u16>()).prop_map(|(entry, length)| {
        let length = usize::from(length) % (entry.key.len() + 1);
        entry.key[..length].to_vec()
    });
    (prop_oneof![4 => real, 1 => bytes()], 0..3, bytes()).prop_map(|(key, kind, other)| match kind {
        0 => (key, Vec::new()),
        1 if key.last().is_some_and(|last| *last < u8::MAX) => (key.clone(), all(key).range_end),
        _ => (key, other),
    })
}

proptest! {
    #[test]
    fn a_range_has_exactly_the_keys_within_it((key, range_end) in range()) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            let client = Client::new();
            client.import(&exported()).await;
            let keys = |found: RangeResponse| found.kvs.into_iter().map(|entry| entry.key).collect::<Vec<_>>();
            let jobs = || async { keys(client.range(all(JOBS)).await.expect("a list")) };
            let counters = keys(client.range(all(COUNTERS)).await.expect("a list"));
            let is_within = |at: &Vec<u8>| if range_end.is_empty() { *at == key } else { *at >= key && (*at < range_end || range_end == [0]) };
            let (within, without): (Vec<_>, Vec<_>) = jobs().await.into_iter().partition(is_within);
            let request = RangeRequest { key: key.clone(), range_end: range_end.clone(), ..RangeRequest::default() };
            let replicas = ["dapr/leadership/s-0", "dapr/leadership/s-1"].map(Vec::from).into_iter().filter(is_within);
            let expected = [counters.into_iter().filter(is_within).collect(), within, replicas.collect()].concat();
            assert_eq!(keys(client.range(request).await.expect("every range is answered")), expected);
            let delete = DeleteRangeRequest { key: key.clone(), range_end: range_end.clone(), prev_kv: false };
            if client.transact([Operation::RequestDeleteRange(delete)]).await.is_ok() {
                assert_eq!(jobs().await, without);
            }
        });
    }

    #[test]
    fn nothing_that_is_put_makes_it_panic_or_is_read_back_otherwise(records in proptest::collection::vec(record(), 1..4)) {
        let runtime = tokio::runtime::Builder::new_current_thread().build().expect("a runtime");
        runtime.block_on(async {
            let client = Client::new();
            let puts = records.into_iter().map(|(key, value)| PutRequest { key, value, lease: 0 });
            if client.transact(puts.map(Operation::RequestPut)).await.is_ok() {
                let [jobs, counters] = [JOBS, COUNTERS].map(|folder| client.range(all(folder)));
                let read = [jobs.await.expect("a list").kvs, counters.await.expect("a list").kvs].concat();
                let again = Client::new();
                again.import(&read).await;
                let jobs = |client: &Client| {
                    let table = client.table.0.lock();
                    table.all().map(|job| job.spec.clone()).collect::<Vec<_>>()
                };
                assert_eq!(jobs(&again), jobs(&client));
            }
        });
    }
}

#[tokio::test]
async fn a_list_loads_only_the_payloads_that_it_returns() {
    let table = MemoryJobTable::default();
    let service = KvService::new(table.clone());
    let job = exported().into_iter().find(|record| record.key.ends_with(REPORT.as_bytes())).expect("it is there");
    let small = scheduler::kv::stored::UpstreamJob::read(REPORT, &job.value).expect("a job").spec;
    let metadata = WatchJobsResponse::decode(&*small.content).expect("a content").metadata;
    for (number, size) in (0..).zip([3 << 20, 3 << 20, 1000]) {
        let data = Some(vec![7; size].into());
        let content = WatchJobsResponse { data, metadata: metadata.clone(), ..<_>::default() }.encode_to_vec().into();
        let spec = Spec { key: format!("{REPORT}{number}").into(), content, ..small.clone() };
        let progress = spec.plan.progress(<_>::default()).expect("a schedule");
        let mut put = JobRecord::Put { spec: spec.into(), progress, existing: Existing::Keep, request: None };
        let parts: Vec<_> = if size > 1000 { put.take_parts(UploadId(number)).collect() } else { Vec::new() };
        table.write([parts, vec![put]].concat()).await.expect("memory");
    }
    let all = RangeRequest { key: JOBS.into(), range_end: "dapr/jobs0".into(), ..RangeRequest::default() };
    let payloads = async |request| {
        let found = service.range(Request::new(request)).await.map_err(|status| status.code())?.into_inner();
        assert_eq!(found.count, 3);
        let size = |record: KeyValue| {
            let job = StoredJob::decode(&*record.value).expect("a job").job.unwrap_or_default();
            assert!(record.value.is_empty() || job.metadata.is_some_and(|found| found.value == metadata));
            job.payload.unwrap_or_default().len()
        };
        Ok(found.kvs.into_iter().map(size).collect::<Vec<_>>())
    };
    assert_eq!(payloads(all.clone()).await, Err(Code::ResourceExhausted));
    assert_eq!(payloads(RangeRequest { limit: 1, ..all.clone() }).await, Ok(vec![3 << 20]));
    assert_eq!(payloads(RangeRequest { limit: 2, sort_order: 2, ..all.clone() }).await, Ok(vec![1000, 3 << 20]));
    assert_eq!(payloads(RangeRequest { without_payloads: true, ..all.clone() }).await, Ok(vec![0; 3]));
    assert_eq!(payloads(RangeRequest { keys_only: true, ..all.clone() }).await, Ok(vec![0; 3]));
    assert_eq!(payloads(RangeRequest { count_only: true, ..all }).await, Ok(vec![]));
}
