//! Processes with the chart's arguments in a network that has only IPv6.

use std::net::Ipv6Addr;
use std::process::Command;

use testkit::process::Process;
use testkit::{free_port, wait_until};
use tokio::net::TcpStream;

use crate::ONE_CLUSTER;
use crate::sidecar::{DEADLINE, Sidecar, once};

#[tokio::test]
async fn three_replicas_announce_their_ipv6_addresses_and_deliver_a_job() {
    let _alone = ONE_CLUSTER.lock().await;
    let folders = [(); 3].map(|()| tempfile::tempdir().expect("a folder"));
    let [ports, peers, metrics] = [(); 3].map(|()| [(); 3].map(|()| free_port()));
    let members = [0, 1, 2].map(|replica| format!("{replica}=http://[::1]:{}", peers[replica])).join(",");
    let _processes = [0, 1, 2].map(|replica| {
        let mut scheduler = Command::new(env!("CARGO_BIN_EXE_scheduler"));
        scheduler.args(["--listen-address=0.0.0.0", "--healthz-port=0", "--etcd-client-port=0"]).args([
            format!("--id={replica}"),
            format!("--etcd-initial-cluster={members}"),
            format!("--etcd-data-dir={}", folders[replica].path().display()),
            format!("--port={}", ports[replica]),
            format!("--metrics-port={}", metrics[replica]),
        ]);
        Process::start(scheduler.env("DAPR_HOST_IP", "::1").env_remove("NAMESPACE"), folders[replica].path())
    });
    let connect = |port| async move { Sidecar::connect((Ipv6Addr::LOCALHOST, port).into(), "app").await.ok() };
    let mut sidecar = wait_until("it listens on IPv6", DEADLINE, || connect(ports[0])).await;
    let (mut announced, mut expected) =
        (sidecar.hosts().await.until(3).await, ports.map(|port| format!("[::1]:{port}")));
    announced.sort();
    expected.sort();
    assert_eq!(announced, expected);
    for port in ports {
        let mut sidecar = connect(port).await.expect("it listens");
        sidecar.schedule(&sidecar.jobs(), &port.to_string(), once("0s")).await.expect("it is stored");
    }
    assert!(ports.map(|port| port.to_string()).contains(&sidecar.watch(&[]).await.next().await.name));
    TcpStream::connect((Ipv6Addr::LOCALHOST, metrics[0])).await.expect("metrics are served on IPv6");
}
