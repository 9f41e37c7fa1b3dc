//! Generated types and services of the control plane. The `.proto` files of this crate define them.
#![allow(missing_docs, reason = "generated from the .proto files, which carry the comments")]
#![allow(clippy::pedantic, clippy::large_enum_variant, clippy::too_many_lines, reason = "generated code")]

mod codec;

pub use codec::Codec;

/// Certificate authority: `dapr.proto.sentry.v1`.
pub mod sentry {
    pub mod v1 {
        tonic::include_proto!("dapr.proto.sentry.v1");
    }
}

/// Resources for sidecars: `dapr.proto.operator.v1`.
pub mod operator {
    pub mod v1 {
        tonic::include_proto!("dapr.proto.operator.v1");
    }
}

/// Actor placement: `dapr.proto.placement.v1`.
pub mod placement {
    pub mod v1 {
        tonic::include_proto!("dapr.proto.placement.v1");
    }

    /// The service by which the operator asks placement which sidecars have disconnected and not returned:
    /// `daprcp.placement.v1`.
    pub mod absences {
        tonic::include_proto!("daprcp.placement.v1");
    }

    /// Messages between the replicas that place actors: `daprcp.placement.raft.v1`.
    pub mod links {
        tonic::include_proto!("daprcp.placement.raft.v1");
    }
}

/// Jobs and reminders: `dapr.proto.scheduler.v1`.
pub mod scheduler {
    pub mod v1 {
        tonic::include_proto!("dapr.proto.scheduler.v1");
    }
}

/// The records in the scheduler's Raft log, and the messages between its replicas: `daprcp.jobs.v1`.
pub mod jobs {
    pub mod v1 {
        tonic::include_proto!("daprcp.jobs.v1");
    }
}

/// Messages between the members of a Raft cluster: `daprcp.raft.v1`.
pub mod raft {
    pub mod v1 {
        tonic::include_proto!("daprcp.raft.v1");
    }
}

/// The part of etcd's API that the `dapr` CLI calls, and the entries of the etcd log that upstream's scheduler wrote:
/// `etcdserverpb`.
pub mod etcd {
    tonic::include_proto!("etcdserverpb");
}
