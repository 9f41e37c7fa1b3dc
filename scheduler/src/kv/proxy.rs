//! Serves the etcd API for the `dapr` CLI on each replica, and forwards its requests to the leader.

use proto::etcd::kv_server::{Kv, KvServer};
use proto::etcd::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, RangeRequest, RangeResponse, TxnRequest,
    TxnResponse,
};
use tonic::{Request, Response, Status};

use super::service::KvService;
use crate::grpc::{LeaderClient, budget_for};
use crate::job_store::JobStore;

/// The service `etcdserverpb.KV`, as clients see it. If the leader is lost during a deletion, the retry may report that
/// nothing was deleted, although the first attempt succeeded.
#[derive(Clone)]
pub struct KvProxy(LeaderClient);

impl KvProxy {
    pub fn server(leader: LeaderClient) -> KvServer<Self> {
        let longest = budget_for(leader.jobs().limits().job);
        KvServer::new(Self(leader)).max_decoding_message_size(longest)
    }
}

/// Serves requests that other replicas forward to the leader.
pub fn leader_server(jobs: JobStore) -> KvServer<KvService<JobStore>> {
    KvServer::new(service(jobs)).max_decoding_message_size(usize::MAX)
}

fn service(jobs: JobStore) -> KvService<JobStore> {
    KvService::new(jobs)
}

#[tonic::async_trait]
impl Kv for KvProxy {
    async fn range(&self, request: Request<RangeRequest>) -> Result<Response<RangeResponse>, Status> {
        let local = |jobs, request| async move { service(jobs).range(request).await };
        self.0.call("/etcdserverpb.KV/Range", "", request.into_inner(), local).await
    }

    async fn put(&self, request: Request<PutRequest>) -> Result<Response<PutResponse>, Status> {
        let local = |jobs, request| async move { service(jobs).put(request).await };
        self.0.call("/etcdserverpb.KV/Put", "", request.into_inner(), local).await
    }

    async fn delete_range(
        &self,
        request: Request<DeleteRangeRequest>,
    ) -> Result<Response<DeleteRangeResponse>, Status> {
        let local = |jobs, request| async move { service(jobs).delete_range(request).await };
        self.0.call("/etcdserverpb.KV/DeleteRange", "", request.into_inner(), local).await
    }

    async fn txn(&self, request: Request<TxnRequest>) -> Result<Response<TxnResponse>, Status> {
        let local = |jobs, request| async move { service(jobs).txn(request).await };
        self.0.call("/etcdserverpb.KV/Txn", "", request.into_inner(), local).await
    }
}
