//! Hostile clients, on their own thread with a low priority. They only use the time that the server and the ordinary
//! load leave on the cores, because in a cluster they would have their own cores.

use std::time::Duration;

use anyhow::{Context, Result};
use rustix::process::nice;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

use crate::load::load_runtime;
use crate::server::Server;

/// Hostile pods have this number and those below it, and thus other addresses than the ordinary load.
pub const HOSTILE_POD: usize = u16::MAX as usize;
/// How long the hostile clients run before the ordinary ones start.
const HEAD_START: Duration = Duration::from_secs(3);
/// Memory limit of the server under test, to protect the machine.
const MEMORY_LIMIT: u64 = 6 << 30;
/// `nice` value of the hostile clients.
const PRIORITY: i32 = 10;
/// Pause before a client starts again, so that it does not spin when the server has ended.
const PAUSE: Duration = Duration::from_millis(10);

/// Stops its clients when dropped, which must not happen in a task.
pub struct HostileClients {
    tasks: JoinSet<()>,
    runtime: Runtime,
}

impl HostileClients {
    pub fn against(server: &Server) -> Result<Self> {
        server.limit_memory(MEMORY_LIMIT)?;
        let give_way = || {
            // If the priority cannot be lowered, the load is harder for both sides.
            let _ = nice(PRIORITY);
        };
        let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().on_thread_start(give_way).build();
        Ok(Self { tasks: JoinSet::new(), runtime: runtime.context("start the runtime of the hostile clients")? })
    }

    /// Starts the clients `0..count`. Each starts again when it ends, whatever the outcome.
    pub fn add<F: Future + Send>(&mut self, count: usize, client: impl Fn(usize) -> F + Clone + Send + 'static) {
        for number in 0..count {
            let client = client.clone();
            let repeat = async move {
                loop {
                    client(number).await;
                    tokio::time::sleep(PAUSE).await;
                }
            };
            self.tasks.spawn_on(repeat, self.runtime.handle());
        }
    }

    /// Runs the ordinary load beside these clients, and then stops them.
    pub fn beside<T>(self, ordinary: impl Future<Output = Result<T>>) -> Result<T> {
        std::thread::sleep(HEAD_START);
        let outcome = load_runtime()?.block_on(ordinary);
        drop(self);
        outcome
    }
}
