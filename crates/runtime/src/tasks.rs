//! Supervises the long-running tasks of a process, and handles signals and shutdown.
//!
//! Every long-running task belongs to the one [`TaskSet`] of the process. If a task returns, fails or panics before the
//! shutdown, the process exits with an error that names the task.

use std::collections::HashMap;
use std::future::Future;
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use std::{fmt, io};

use rustix::process::{Resource, Rlimit};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::task::{Id, JoinError, JoinSet};
use tokio_util::sync::CancellationToken;

/// The error of a task.
pub type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Why the process ends with an error.
#[derive(Debug, thiserror::Error)]
pub enum TaskError {
    /// A task returned before the shutdown.
    #[error("task {name} ended unexpectedly")]
    Ended {
        /// Name of the task.
        name: &'static str,
    },
    /// A task returned an error.
    #[error("task {name} failed")]
    Failed {
        /// Name of the task.
        name: &'static str,
        /// The error that the task returned.
        #[source]
        source: BoxError,
    },
    /// A task panicked.
    #[error("task {name} panicked: {detail}")]
    Panicked {
        /// Name of the task.
        name: &'static str,
        /// Message of the panic.
        detail: String,
    },
    /// A second signal arrived during the shutdown.
    #[error("second signal received, ending at once")]
    SecondSignal,
    /// Signal handlers could not be installed.
    #[error("cannot install signal handlers")]
    Signals(#[source] io::Error),
}

/// The long-running tasks of a process.
#[derive(Default)]
pub struct TaskSet {
    set: JoinSet<Result<(), BoxError>>,
    names: HashMap<Id, &'static str>,
    stop: CancellationToken,
}

impl fmt::Debug for TaskSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TaskSet").field("tasks", &self.names.values()).finish_non_exhaustive()
    }
}

impl TaskSet {
    /// A set without tasks.
    pub fn new() -> Self {
        Self::default()
    }

    /// Starts a task. It must end soon after its token is cancelled.
    pub fn spawn<F>(&mut self, name: &'static str, task: impl FnOnce(CancellationToken) -> F)
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let handle = self.set.spawn(task(self.stop.clone()));
        self.names.insert(handle.id(), name);
    }

    /// The token that is cancelled at shutdown.
    pub fn stop_token(&self) -> CancellationToken {
        self.stop.clone()
    }

    /// Waits for SIGINT or SIGTERM, or for a task to end, which is an error. Then stops all tasks. Those that still run
    /// after `deadline`, or at a further signal, are aborted.
    pub async fn until_shutdown(self, deadline: Duration) -> Result<(), TaskError> {
        self.until_shutdown_after(async {}, deadline).await
    }

    /// Like [`TaskSet::until_shutdown`], but runs `transfer_leadership` before the tasks are stopped, to give up
    /// leadership or readiness. `deadline` covers both. `transfer_leadership` is skipped if the shutdown began because
    /// a task ended.
    pub async fn until_shutdown_after(
        mut self,
        transfer_leadership: impl Future<Output = ()>,
        deadline: Duration,
    ) -> Result<(), TaskError> {
        let mut signals = Signals::install().map_err(TaskError::Signals)?;
        // `signals` misses a signal that arrived before it was installed. Yield so that `stopped_while_starting`
        // handles such a signal first.
        tokio::task::yield_now().await;
        STARTED.store(true, Ordering::Release);
        let mut outcome = tokio::select! {
            biased;
            name = signals.next() => {
                tracing::info!(signal = name, "received signal, shutting down");
                Ok(())
            }
            error = self.first_end() => Err(error),
        };
        let orderly = async {
            if outcome.is_ok() {
                tokio::select! {
                    () = transfer_leadership => {}
                    error = self.first_end() => outcome = Err(error),
                }
            }
            self.stop.cancel();
            while let Some(joined) = self.set.join_next_with_id().await {
                if let Err(error) = self.ended(joined)
                    && outcome.is_ok()
                {
                    outcome = Err(error);
                }
            }
        };
        let finished = tokio::select! {
            biased;
            _ = signals.next() => return Err(TaskError::SecondSignal),
            finished = tokio::time::timeout(deadline, orderly) => finished.is_ok(),
        };
        if !finished {
            tracing::warn!(?deadline, tasks = self.running(), "tasks did not stop in time, aborting them");
        }
        outcome
    }

    /// Waits until any task ends. Never returns if there is none.
    async fn first_end(&mut self) -> TaskError {
        match self.set.join_next_with_id().await {
            None => std::future::pending().await,
            Some(joined) => {
                let name = self.name(&joined);
                self.ended(joined).err().unwrap_or(TaskError::Ended { name })
            }
        }
    }

    fn name(&self, joined: &Joined) -> &'static str {
        let id = match joined {
            Ok((id, _)) => *id,
            Err(error) => error.id(),
        };
        self.names.get(&id).copied().unwrap_or("unnamed")
    }

    fn ended(&mut self, joined: Joined) -> Result<(), TaskError> {
        let name = self.name(&joined);
        match joined {
            Ok((id, result)) => {
                self.names.remove(&id);
                result.map_err(|source| TaskError::Failed { name, source })
            }
            Err(error) => Err(TaskError::Panicked { name, detail: error.to_string() }),
        }
    }

    /// Names of the running tasks, separated by commas.
    fn running(&self) -> String {
        let mut names: Vec<_> = self.names.values().copied().collect();
        names.sort_unstable();
        names.join(", ")
    }
}

type Joined = Result<(Id, Result<(), BoxError>), JoinError>;

struct Signals {
    interrupt: Signal,
    terminate: Signal,
}

impl Signals {
    fn install() -> io::Result<Self> {
        Ok(Self { interrupt: signal(SignalKind::interrupt())?, terminate: signal(SignalKind::terminate())? })
    }

    async fn next(&mut self) -> &'static str {
        tokio::select! {
            _ = self.interrupt.recv() => "interrupt",
            _ = self.terminate.recv() => "terminated",
        }
    }
}

/// Set once a [`TaskSet`] handles signals. Until then the service is starting.
static STARTED: AtomicBool = AtomicBool::new(false);

/// Returns when a signal arrives while the service is starting. The kernel has no default signal handlers for
/// process 1 of a container, so without this a waiting start could not be interrupted.
async fn stopped_while_starting() -> Result<(), BoxError> {
    let mut signals = Signals::install()?;
    loop {
        let name = signals.next().await;
        if !STARTED.load(Ordering::Acquire) {
            tracing::info!(signal = name, "received signal while starting, ending");
            return Ok(());
        }
    }
}

/// Runs a service: exit code 0 for `Ok`, otherwise 1 after a fatal log line with all causes.
///
/// `workers` is the number of tokio worker threads. The default is two, because these services mostly wait for the
/// network, and each worker costs memory.
pub fn block_on<E: Into<BoxError>>(workers: Option<usize>, service: impl Future<Output = Result<(), E>>) -> ExitCode {
    let workers = workers.unwrap_or(2);
    raise_open_file_limit();
    let runtime = match tokio::runtime::Builder::new_multi_thread().worker_threads(workers).enable_all().build() {
        Ok(runtime) => runtime,
        Err(error) => return fatal(&error),
    };
    let outcome = runtime.block_on(async {
        tokio::select! {
            biased;
            outcome = stopped_while_starting() => outcome,
            outcome = service => outcome.map_err(Into::into),
        }
    });
    runtime.shutdown_background();
    match outcome {
        Ok(()) => {
            crate::logging::flush();
            ExitCode::SUCCESS
        }
        Err(error) => fatal(error.as_ref()),
    }
}

/// Raises the limit of open files to the maximum that the system allows, as Go does. The default of many systems,
/// 1,024, is lower than the connection limits of the servers.
pub fn raise_open_file_limit() {
    let limit = rustix::process::getrlimit(Resource::Nofile);
    let raised = rustix::process::setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit });
    if let Err(error) = raised {
        tracing::warn!(%error, ?limit, "limit of open files cannot be raised");
    }
}

fn fatal(error: &(dyn std::error::Error + 'static)) -> ExitCode {
    crate::logging::fatal(&crate::error_chain(error));
    ExitCode::FAILURE
}

#[cfg(test)]
mod tests {
    use super::*;

    const DEADLINE: Duration = Duration::from_secs(5);

    #[tokio::test]
    async fn a_task_that_returns_before_shutdown_ends_the_process() {
        let mut tasks = TaskSet::new();
        tasks.spawn("waits", |stop| async move {
            stop.cancelled().await;
            Ok(())
        });
        tasks.spawn("returns", |_| async { Ok(()) });
        let error = tasks.until_shutdown(DEADLINE).await.expect_err("a task ended");
        assert!(matches!(error, TaskError::Ended { name: "returns" }), "{error}");
    }

    #[tokio::test]
    async fn a_task_that_fails_is_named_with_its_error() {
        let mut tasks = TaskSet::new();
        tasks.spawn("fails", |_| async { Err("broken".into()) });
        let error = tasks.until_shutdown(DEADLINE).await.expect_err("a task failed");
        assert!(matches!(error, TaskError::Failed { name: "fails", .. }), "{error}");
    }

    #[tokio::test]
    async fn a_panic_is_noticed() {
        let mut tasks = TaskSet::new();
        tasks.spawn("panics", |_| async { panic!("on purpose") });
        let error = tasks.until_shutdown(DEADLINE).await.expect_err("a task panicked");
        assert!(matches!(error, TaskError::Panicked { name: "panics", .. }), "{error}");
    }

    #[tokio::test(start_paused = true)]
    async fn the_first_failure_is_reported_even_if_another_task_is_stuck() {
        let mut tasks = TaskSet::new();
        tasks.spawn("stuck", |_| std::future::pending());
        tasks.spawn("returns", |_| async { Ok(()) });
        let error = tasks.until_shutdown(DEADLINE).await.expect_err("a task ended");
        assert!(matches!(error, TaskError::Ended { name: "returns" }), "{error}");
    }
}
