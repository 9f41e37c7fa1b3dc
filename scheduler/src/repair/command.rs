//! The command `scheduler repair`. It polls the local replica, which takes one step of the repair for each call, and
//! prints the progress. It keeps polling while the replica restarts.

use std::collections::HashSet;
use std::time::Duration;

use clap::Parser;
use identity::client;
use proto::jobs::v1::RepairRequest;
use proto::jobs::v1::repairs_client::RepairsClient;
use runtime::BoxError;
use tokio::time::{Instant, sleep};
use tonic::Code;

const PAUSE: Duration = Duration::from_millis(500);
/// How long the command retries failed calls before the replica's first answer. A running call has no timeout.
const FIRST_TIMEOUT: Duration = Duration::from_secs(10);
/// How long the command retries failed calls after each answer. The replica may be restarting meanwhile.
const RESTART_TIMEOUT: Duration = Duration::from_mins(5);

/// Shows the state of all replicas, verifies the store of a running one, and repairs it: from the other replicas, or from
/// what is readable.
#[derive(Debug, Parser)]
#[command(name = "scheduler repair")]
pub struct Repair {
    /// If no replica leads, start a new cluster with the jobs of this one. Jobs that only others have are lost.
    #[arg(long)]
    new_cluster: bool,
    /// Start the new cluster although another replica has a better store, or leads a second cluster.
    #[arg(long, requires = "new_cluster")]
    accept_loss: bool,
    /// Address of the replica, with its --etcd-client-port.
    #[arg(long, value_name = "HOST:PORT", default_value = "localhost:2379")]
    address: String,
}

impl Repair {
    pub async fn run(&self) -> Result<(), BoxError> {
        let mut client = RepairsClient::new(client::channel(&self.address, None)?);
        let (mut new_cluster, mut limit, mut shown) =
            (self.new_cluster, Instant::now() + FIRST_TIMEOUT, HashSet::new());
        loop {
            match client
                .repair(RepairRequest { new_cluster, accept_loss: self.accept_loss })
                .await
                .map(tonic::Response::into_inner)
            {
                Ok(step) => {
                    for line in step.lines.into_iter().filter(|line| shown.insert(line.clone())) {
                        eprintln!("{line}");
                    }
                    if step.is_last {
                        return Ok(());
                    }
                    (new_cluster, limit) = (new_cluster && !step.founds, Instant::now() + RESTART_TIMEOUT);
                }
                Err(status) if status.code() == Code::FailedPrecondition => {
                    let mut lines = status.message().lines();
                    let reason = lines.next_back().unwrap_or_default();
                    lines.for_each(|line| eprintln!("{line}"));
                    return Err(reason.into());
                }
                Err(status) if status.code() == Code::Unimplemented => {
                    return Err(format!(
                        "{} does not support repair: the port is wrong, or it is upstream's scheduler",
                        self.address
                    )
                    .into());
                }
                Err(status) if Instant::now() > limit => {
                    return Err(format!("no scheduler answers at {}: {}", self.address, status.message()).into());
                }
                Err(_) => {}
            }
            // Poll, because the replica takes one step for each call and sends no notifications.
            sleep(PAUSE).await;
        }
    }
}
