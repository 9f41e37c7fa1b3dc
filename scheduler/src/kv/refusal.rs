//! Errors for clients of etcd, and their gRPC statuses.

use tonic::{Code, Status};

use super::stored::Unusable;
use crate::grpc::status;

/// Why a request is refused. Texts that begin with `etcdserver` are etcd's, because its clients compare them.
#[derive(Debug, thiserror::Error)]
pub enum EtcdError {
    #[error("{0:?} does not begin with dapr/jobs/ or dapr/counters/")]
    UnknownFolder(String),
    #[error("a range must be one key, or all keys that begin with it")]
    Range,
    #[error("etcdserver: mvcc: required revision has been compacted")]
    OldRevision,
    #[error("records can be sorted by their keys only")]
    Order,
    #[error("a record cannot have a lease")]
    Lease,
    #[error("a transaction cannot have conditions")]
    Conditions,
    #[error("a transaction must have only reads, only puts or only deletions")]
    Mixed,
    #[error("etcdserver: too many operations in txn request")]
    TooManyOperations,
    /// A deletion names a counter but not its job. Without its counter, the job would start again from its first tick.
    #[error("a counter can be deleted only together with its job")]
    LoneCounter,
    #[error("{key:?} cannot be stored: {reason}")]
    Record { key: String, reason: Unusable },
    #[error(transparent)]
    Table(#[from] status::Refusal),
}

impl From<EtcdError> for Status {
    fn from(refusal: EtcdError) -> Self {
        let code = match refusal {
            EtcdError::Table(refusal) => return refusal.into(),
            EtcdError::OldRevision => Code::OutOfRange,
            EtcdError::UnknownFolder(_)
            | EtcdError::Range
            | EtcdError::Order
            | EtcdError::Lease
            | EtcdError::Conditions
            | EtcdError::Mixed
            | EtcdError::TooManyOperations
            | EtcdError::LoneCounter
            | EtcdError::Record { .. } => Code::InvalidArgument,
        };
        Self::new(code, refusal.to_string())
    }
}
