//! Pauses the nodes while nothing needs them. An idle cluster takes a third of two cores.

use std::os::unix::process::CommandExt;
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::Result;
use programs::command::succeeds;
use programs::progress::{say, step};

use crate::state::State;
use crate::{Cluster, nodes, wait_until};

/// The nodes continue when the input of this script ends, so also if this program is interrupted or killed.
const KEEP_PAUSED: &str = r#"trap '' HUP INT TERM; "$0" pause "$@"; read -r _; "$0" unpause "$@""#;
/// With more, a pause saves less time than the cluster needs to recover from it.
const FEW_CORES: usize = 4;
/// Kubernetes and the services notice within this time that their leases have expired.
const STEADY: Duration = Duration::from_secs(20);
const RECOVERY: Duration = Duration::from_mins(2);

/// Does long work that needs no cluster. On a small machine, a running cluster is paused for it.
pub fn during<T>(state: &State, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let is_small = thread::available_parallelism().is_ok_and(|cores| cores.get() <= FEW_CORES);
    let runs = |cluster: &Cluster| is_small && cluster.nodes().is_ok_and(|nodes| nodes.are_running());
    let Some(cluster) = Cluster::in_state(state.clone()).ok().filter(runs) else { return work() };
    say("pausing the cluster until its tests begin");
    let engine = cluster.nodes()?.engine;
    let mut script = engine.client("sh");
    // Ctrl-C must not reach the engine: Podman would take a node for running that it has already paused.
    script.args(["-c", KEEP_PAUSED, engine.name()]).args(nodes::ALL).process_group(0);
    let mut script = script.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
    let done = work();
    // This closes its input.
    script.wait()?;
    done.inspect(|_| step("waking the cluster", || wait_until_steady(&cluster)))
}

/// Wakes the nodes that a user or a killed run has left paused. Returns whether each node runs a command, because
/// the engine may also report a frozen or dead one as running.
pub(crate) fn wake(cluster: &Cluster) -> Result<bool> {
    let nodes = cluster.nodes()?;
    let all_work = || nodes.run_on_all(&["true"]).is_ok();
    if all_work() {
        return Ok(true);
    }
    for node in nodes::ALL {
        // This fails for a node that is not paused.
        drop(nodes.engine.run(&["unpause", node]));
    }
    let are_awake = wait_until(STEADY, all_work);
    if are_awake {
        step("waking the cluster", || wait_until_steady(cluster));
    }
    Ok(are_awake)
}

/// If the pods do not become ready, the set-up of the first test mends or reports that.
fn wait_until_steady(cluster: &Cluster) {
    let are_ready =
        ["wait", "pods", "--all-namespaces", "--field-selector=status.phase=Running", "--for=condition=Ready"];
    let mut since = Instant::now();
    wait_until(RECOVERY, || {
        thread::sleep(STEADY / 10);
        if !succeeds(cluster.kubectl_command(are_ready).args(["--timeout=0", "--request-timeout=20s"])) {
            since = Instant::now();
        }
        since.elapsed() >= STEADY
    });
}
