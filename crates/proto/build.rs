//! Compiles the `.proto` files without a system `protoc`.

fn main() -> Result<(), Box<dyn std::error::Error>> {
    const FILES: [&str; 15] = [
        "proto/dapr/proto/operator/v1/operator.proto",
        "proto/dapr/proto/placement/v1/placement.proto",
        "proto/dapr/proto/scheduler/v1/scheduler.proto",
        "proto/dapr/proto/scheduler/v1/stored.proto",
        "proto/dapr/proto/sentry/v1/sentry.proto",
        "proto/daprcp/jobs/v1/backups.proto",
        "proto/daprcp/jobs/v1/inspection.proto",
        "proto/daprcp/jobs/v1/jobs.proto",
        "proto/daprcp/jobs/v1/links.proto",
        "proto/daprcp/jobs/v1/upstream.proto",
        "proto/daprcp/placement/raft/v1/links.proto",
        "proto/daprcp/placement/v1/absences.proto",
        "proto/daprcp/raft/v1/raft.proto",
        "proto/etcdserverpb/kv.proto",
        "proto/etcdserverpb/log.proto",
    ];
    println!("cargo:rerun-if-changed=proto");
    let descriptors = protox::compile(FILES, ["proto"])?;
    tonic_prost_build::configure()
        .codec_path("crate::Codec")
        // A service need not implement the methods that it refuses.
        .generate_default_stubs(true)
        // Several streams send the same payload. `Bytes` shares its memory between them.
        .bytes(".dapr.proto.operator.v1")
        .bytes(".dapr.proto.scheduler.v1")
        .bytes(".daprcp.placement.raft.v1")
        .bytes(".daprcp.raft.v1")
        // Equal messages get equal encodings. The order of a `HashMap` is random.
        .btree_map(".dapr.proto.placement.v1")
        .btree_map(".dapr.proto.scheduler.v1")
        .btree_map(".daprcp.raft.v1")
        .btree_map(".daprcp.jobs.v1.Header")
        .compile_fds(descriptors)?;
    Ok(())
}
