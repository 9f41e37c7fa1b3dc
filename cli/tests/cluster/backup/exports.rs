//! `restore` with a file of `dapr scheduler export`, and a mock of the scheduler's etcd API.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex};

use proto::etcd::kv_server::{Kv, KvServer};
use proto::etcd::request_op::Request as Operation;
use proto::etcd::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, PutRequest, PutResponse, RangeRequest, RangeResponse,
    TxnRequest, TxnResponse,
};
use serde_json::json;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status};

use crate::api_server::{ApiServer, World};
use crate::{assert_has, run};

/// Has 23 jobs. Two of them have a counter, among them `TICKING`.
const EXPORT: &[u8] = include_bytes!("../../../../crates/job-backup/tests/golden/jobs.export");
const TICKING: &str = "app||default||shop||ticking";
const YEARLY: &str = "dapr/jobs/app||default||shop||yearly-01";

type Records = BTreeMap<String, Vec<u8>>;

#[derive(Clone, Default)]
struct Scheduler {
    /// By transaction.
    written: Arc<Mutex<Vec<Records>>>,
    is_ours: bool,
}

impl Scheduler {
    fn keys(&self) -> Vec<String> {
        self.written.lock().unwrap().iter().flat_map(BTreeMap::keys).cloned().collect()
    }

    /// Returns the exit code and the output.
    fn restore(&self, export: &[u8], flags: &str) -> (i32, String) {
        let (runtime, folder) = (Runtime::new().unwrap(), tempfile::tempdir().unwrap());
        let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let (servers, service) = (HashMap::from([(2379, listener.local_addr().unwrap().port())]), self.clone());
        runtime.spawn(Server::builder().serve_with_incoming(KvServer::new(service), TcpIncoming::from(listener)));
        let (name, implementation) = ("dapr-scheduler-server", self.is_ours.then_some("rust"));
        let labels = json!({"app": name, "dapr.io/implementation": implementation.unwrap_or_default()});
        let pod = json!({
            "kind": "Pod",
            "metadata": {"namespace": "dapr-system", "name": "scheduler-0", "labels": labels},
            "spec": {"containers": [{"name": name}]},
            "status": {"containerStatuses": [{"name": name, "state": {"running": {}}}]},
        });
        let objects = vec![pod, json!({"kind": "Namespace", "metadata": {"name": "dapr-system"}})];
        let server = ApiServer::start(World { objects, servers, ..World::default() });
        std::fs::write(folder.path().join("jobs.export"), export).unwrap();
        run(server.dapr(format!("restore jobs.export {flags}").trim_end()).current_dir(&folder))
    }
}

#[tonic::async_trait]
impl Kv for Scheduler {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let RangeRequest { key: first, range_end, .. } = request.into_inner();
        let keys = self.keys().into_iter().map(String::into_bytes);
        let keys = keys.filter(|key| *key == first || (first < *key && *key < range_end));
        let kvs: Vec<_> = keys.map(|key| KeyValue { key, ..KeyValue::default() }).collect();
        Ok(Response::new(RangeResponse { count: kvs.len().try_into().unwrap(), kvs, ..RangeResponse::default() }))
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let TxnRequest { compare, success, .. } = request.into_inner();
        if self.is_ours && !compare.is_empty() {
            return Err(Status::invalid_argument("a transaction cannot have conditions"));
        }
        let succeeded = !compare.iter().any(|absent| self.keys().iter().any(|key| key.as_bytes() == absent.key));
        let puts = success.into_iter().filter(|_| succeeded).map(|operation| match operation.request {
            Some(Operation::RequestPut(put)) => (String::from_utf8(put.key).unwrap(), put.value),
            other => panic!("{other:?}"),
        });
        self.written.lock().unwrap().push(puts.collect());
        Ok(Response::new(TxnResponse { succeeded, ..TxnResponse::default() }))
    }

    async fn put(&self, _: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        Err(Status::permission_denied("a job is written with its counter"))
    }

    async fn delete_range(&self, _: Request<DeleteRangeRequest>) -> Result<Response<DeleteRangeResponse>, Status> {
        Err(Status::permission_denied("nothing is to be deleted"))
    }
}

#[test]
fn each_missing_job_is_written_with_its_counter_in_a_transaction_of_its_own() {
    for is_ours in [true, false] {
        let scheduler = Scheduler { is_ours, ..Scheduler::default() };
        scheduler.written.lock().unwrap().push([(YEARLY.into(), Vec::new())].into());
        let (_, planned) = scheduler.restore(EXPORT, "--dry-run");
        assert_has(&planned, &["jobs in the backup: 23", "scheduler: 1\n", "would store"]);
        assert_eq!(scheduler.keys(), [YEARLY]);
        let (code, text) = scheduler.restore(EXPORT, "");
        assert!(code == 0 && text.contains("jobs stored: 22, existing: 1"), "{text}");
        assert_eq!(scheduler.keys().len(), 25);
        let written = scheduler.written.lock().unwrap();
        let ticking = written.iter().find(|records| records.contains_key(&format!("dapr/jobs/{TICKING}"))).unwrap();
        assert!(ticking.len() == 2 && ticking.contains_key(&format!("dapr/counters/{TICKING}")), "{ticking:?}");
    }
}

#[test]
fn a_wrong_file_or_flag_changes_nothing() {
    let scheduler = Scheduler { is_ours: true, ..Scheduler::default() };
    for (file, flags, expected) in [
        (&EXPORT[..EXPORT.len() - 1], "", "the backup is incomplete"),
        (b"kind: Secret", "", "nor a file of `dapr scheduler export`"),
        (EXPORT, "--only=ca", "the backup has no ca.json"),
        (EXPORT, "--replace-jobs", "only for upstream's scheduler"),
    ] {
        let (code, text) = scheduler.restore(file, flags);
        assert!(code == 2 && text.contains(expected), "{text}");
    }
    assert!(scheduler.keys().is_empty());
}
