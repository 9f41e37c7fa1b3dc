//! Which flags are accepted, and what they mean.

use super::*;

fn parsed(arguments: &[&str]) -> Args {
    runtime::args::try_parse("scheduler", arguments).expect("these arguments are valid")
}

fn config(arguments: &[&str]) -> Result<Config, ConfigError> {
    parsed(arguments).into_config(&Environment::default())
}

fn refused(arguments: &[&str]) -> String {
    config(arguments).expect_err("it is refused").to_string()
}

#[test]
fn without_flags_it_is_a_plaintext_single_replica() {
    let config = config(&[]).unwrap();
    assert_eq!(
        (config.port, config.listen.health.healthz_port, config.listen.metrics_port()),
        (50006, 8080, Some(9090))
    );
    let StoreOptions { members, folder, quotas, max_job_size, snapshot_after, .. } = config.store;
    assert_eq!(members, Members::from([("dapr-scheduler-server-0".into(), "localhost:2380".into())]));
    assert_eq!(folder, PathBuf::from("./data/default-dapr-scheduler-server-0"));
    assert_eq!((max_job_size, snapshot_after), (128 << 20, 100_000));
    assert!(quotas.total > 1 << 60 && !quotas.limits_each(), "only the volume limits jobs");
    assert!(config.workload.is_none());
}

#[test]
fn flags_of_another_etcd_are_refused_with_upstreams_texts() {
    for flag in ["etcd-client-endpoints", "etcd-client-username", "etcd-client-password"] {
        assert_eq!(refused(&[&format!("--{flag}=x")]), format!("cannot use --{flag} with --etcd-embed"));
    }
    let missing = "must specify --etcd-client-endpoints when not using embedded etcd";
    assert_eq!(refused(&["--etcd-embed=false"]), missing);
    assert!(refused(&["--etcd-embed=false", "--etcd-client-endpoints=x"]).contains("not supported"));
}

#[test]
fn values_that_upstream_refuses_are_refused_with_its_texts() {
    assert_eq!(refused(&["--workers=0"]), "workers must be larger than 0");
    assert_eq!(refused(&["--kubeconfig=x"]), "kubeconfig flag is only valid in --mode=kubernetes");
    assert_eq!(refused(&["--id=other"]), "scheduler ID: other is not found in initial cluster");
    for of in ["etcd", "app"] {
        let text = refused(&[&format!("--{of}-space-quota=much")]);
        assert_eq!(text, format!("failed to parse {of} space quota: \"much\""));
    }
    for size in ["much", "4095Ki", "1025Mi"] {
        let text = refused(&[&format!("--max-job-size={size}")]);
        assert_eq!(text, format!("invalid value for --max-job-size: {size:?} is not a quantity from 4Mi to 1Gi"));
    }
    for peer in ["a", "a=b:1", "a=http://b", "a=http://b:port"] {
        let text = refused(&["--id=a", &format!("--etcd-initial-cluster={peer}")]);
        assert!(text.contains("<id>=http://<ip>:<peer-port>"), "{text}");
    }
}

#[test]
fn replicas_are_listed_together_or_one_by_one() {
    let members = Members::from([("a".into(), "a:1".into()), ("b".into(), "[::1]:2".into())]);
    let together = ["--id=a", "--etcd-initial-cluster=a=http://a:1, b=https://[::1]:2/"];
    let apart = ["--id=a", "--etcd-initial-cluster=a=http://a:1", "--etcd-initial-cluster=b=http://[::1]:2"];
    for arguments in [&together[..], &apart] {
        assert_eq!(config(arguments).unwrap().store.members, members);
    }
}

/// The others would found further clusters.
#[test]
fn only_the_named_replica_is_forced_to_found_a_cluster() {
    let is_forced = |id: &str| {
        let flag = format!("--force-new-cluster={id}");
        let config = config(&["--id=a", "--etcd-initial-cluster=a=http://a:1,b=http://b:1", &flag]);
        config.unwrap().store.force_new_cluster
    };
    assert!(is_forced("a") && !is_forced("b") && !is_forced(""));
}

#[test]
fn in_kubernetes_root_must_be_allowed() {
    let is_allowed = |mode: &str, root_allowed| {
        let mut environment = Environment::default();
        environment.identity.root_allowed = root_allowed;
        parsed(&[&format!("--mode={mode}")]).into_config(&environment).unwrap().root_allowed
    };
    assert!(is_allowed("standalone", false) && is_allowed("kubernetes", true));
    assert!(!is_allowed("kubernetes", false));
}

#[test]
fn the_charts_arguments_are_accepted() {
    let cluster = [0, 1, 2].map(|replica| {
        let name = format!("dapr-scheduler-server-{replica}");
        format!("{name}=https://{name}.dapr-scheduler-server.dapr-system.svc.cluster.local:2380")
    });
    let rendered = [
        "--listen-address=0.0.0.0",
        "--id",
        "dapr-scheduler-server-1",
        "--etcd-initial-cluster",
        &cluster.join(","),
        "--etcd-embed=true",
        "--log-level",
        "info",
        "--enable-metrics",
        "--metrics-port",
        "9090",
        "--etcd-client-port",
        "2379",
        "--etcd-data-dir=/var/run/data/dapr-scheduler/dapr-system/dapr-scheduler-server-1",
        "--etcd-space-quota=64Mi",
        "--etcd-compaction-mode=revision",
        "--etcd-compaction-retention=1000000",
        "--etcd-snapshot-count=100000",
        "--etcd-max-snapshots=10",
        "--etcd-max-wals=10",
        "--etcd-backend-batch-limit=10000",
        "--etcd-backend-batch-interval=100ms",
        "--etcd-max-txn-ops=10000",
        "--etcd-experimental-bootstrap-defrag-threshold-megabytes=100",
        "--etcd-initial-election-tick-advance=false",
        "--etcd-metrics=basic",
        "--tls-enabled",
        "--trust-domain=cluster.local",
        "--trust-anchors-file=/var/run/secrets/dapr.io/tls/ca.crt",
        "--sentry-address=dapr-sentry.dapr-system.svc.cluster.local:443",
        "--mode=kubernetes",
        "--workers=2048",
    ];
    let mut environment = Environment::default();
    environment.identity.namespace = Some("dapr-system".into());
    let config = parsed(&rendered).into_config(&environment).unwrap();
    assert_eq!(config.identity.to_string(), "spiffe://cluster.local/ns/dapr-system/dapr-scheduler");
    assert_eq!((config.store.members.len(), config.store.quotas.total), (3, 64 << 20));
    assert!(config.store.folder.ends_with("dapr-scheduler-server-1") && config.workload.is_some());
}

#[test]
fn flags_are_read_as_go_reads_them() {
    testkit::flags::assert_go_spellings(&runtime::args::command::<Args>("scheduler"), |line| {
        runtime::args::try_parse::<Args>("scheduler", line).map(|args| format!("{args:?}"))
    });
}
