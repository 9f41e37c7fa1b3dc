//! The processes that run the simulated sidecars. One alone would exceed its limit of open files.
//!
//! A process reads its plan from the first line of its input, and answers each empty line with its tally. Any other
//! line makes its sidecars work. It ends with its input.

use std::io::{BufRead as _, BufReader, Write as _, stdin};
use std::process::{Child, Command, Stdio, exit};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result};
use programs::progress::say;
use serde::{Deserialize, Serialize};
use tokio::task::LocalSet;

use super::control_plane::Settings;
use super::jobs::WORK;
use super::pod::{Addresses, Need, Pod, Tally, tally};
use super::sidecar::{self, Dialling};
use crate::load::{allow_files, load_runtime};
use crate::tls;

/// Open files of one process.
const FILES: usize = 17_000;
/// Those of a sidecar besides its connections for jobs and calls, with one to spare.
const OTHER_FILES: usize = 5;
/// Time limit until all sidecars are served.
pub const PATIENCE: Duration = Duration::from_mins(5);
const POLL: Duration = Duration::from_millis(10);

#[derive(Serialize, Deserialize)]
struct Plan {
    pods: Vec<Pod>,
    addresses: Addresses,
    job_streams: usize,
    dialling: Dialling,
}

/// Stops its sidecars when dropped.
pub struct Load {
    processes: Vec<Child>,
    /// [`Tally::served`] when all sidecars are served.
    complete: [usize; 4],
}

impl Load {
    pub fn start(pods: &[Pod], addresses: &Addresses, settings: Settings) -> Result<Self> {
        Self::dialling(pods, addresses, settings, Dialling::DEFAULT)
    }

    pub fn dialling(pods: &[Pod], addresses: &Addresses, settings: Settings, dialling: Dialling) -> Result<Self> {
        let (connections, job_streams) = (settings.connections(), settings.job_streams);
        let mut load = Self { processes: Vec::new(), complete: [pods.len(); 4] };
        load.complete[Need::Connection as usize] *= connections;
        for part in pods.chunks(FILES.div_ceil(connections + OTHER_FILES)) {
            let mut command = Command::new(std::env::current_exe()?);
            command.args(["bench", "fleet-load"]).env(tls::ANCHORS_VARIABLE, tls::anchors());
            let mut process = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().context("start the load")?;
            let plan = Plan { pods: part.to_vec(), addresses: addresses.clone(), job_streams, dialling };
            tell(&mut process, &serde_json::to_string(&plan)?)?;
            load.processes.push(process);
        }
        Ok(load)
    }

    pub fn tally(&mut self) -> Result<Tally> {
        self.processes.iter_mut().try_fold(Tally::default(), |all, process| {
            tell(process, "")?;
            let line = process.stdout.as_mut().and_then(|output| BufReader::new(output).lines().next());
            let more: Tally = serde_json::from_str(&line.context("a process of the load has ended")??)?;
            let served = std::array::from_fn(|need| all.served[need] + more.served[need]);
            Ok(Tally { served, jobs: all.jobs + more.jobs, failures: all.failures + more.failures, ..more })
        })
    }

    /// Lets each sidecar schedule [a few jobs](super::jobs::TICKS) for itself.
    pub fn work(&mut self) -> Result<()> {
        self.processes.iter_mut().try_for_each(|process| tell(process, "work"))
    }

    /// Seconds from `started` until all sidecars are served, or infinity.
    pub fn until_served(&mut self, started: Instant) -> Result<f64> {
        let complete = self.complete;
        let is_served = self.wait_for(|tally| tally.served == complete)?;
        Ok(if is_served { started.elapsed().as_secs_f64() } else { f64::INFINITY })
    }

    /// Whether some sidecar notices in time that it is no longer served.
    pub fn until_disturbed(&mut self) -> Result<bool> {
        let complete = self.complete;
        self.wait_for(|tally| tally.served != complete)
    }

    /// Whether the tally meets the condition in time.
    pub fn wait_for(&mut self, condition: impl Fn(&Tally) -> bool) -> Result<bool> {
        let started = Instant::now();
        while !condition(&self.tally()?) {
            if started.elapsed() > PATIENCE {
                say(format!("after {PATIENCE:?}: {:?}, of {:?}", self.tally()?, self.complete));
                return Ok(false);
            }
            thread::sleep(POLL);
        }
        Ok(true)
    }
}

fn tell(process: &mut Child, line: &str) -> Result<()> {
    writeln!(process.stdin.as_mut().context("the load has no input")?, "{line}").context("write to the load")
}

impl Drop for Load {
    fn drop(&mut self) {
        for process in &mut self.processes {
            // This closes its input.
            let _ = process.wait();
        }
    }
}

/// The `main` of such a process.
pub fn run_load() -> Result<()> {
    let plan: Plan = serde_json::from_str(&stdin().lines().next().context("the input has no plan")??)?;
    allow_files(FILES)?;
    thread::spawn(|| {
        for line in stdin().lines().map_while(Result::ok) {
            if line.is_empty() { println!("{}", serde_json::json!(*tally())) } else { WORK.notify_waiters() }
        }
        exit(0)
    });
    LocalSet::new().block_on(&load_runtime()?, async {
        let Plan { pods, addresses, job_streams, dialling } = plan;
        pods.into_iter().try_for_each(|pod| sidecar::start(pod, &addresses, job_streams, dialling))?;
        std::future::pending().await
    })
}
