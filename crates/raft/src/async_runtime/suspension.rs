//! Suspends nodes in simulations, as SIGSTOP suspends a process: their tasks do not run, but time passes.

use std::cell::RefCell;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use parking_lot::Mutex;

thread_local! {
    /// The suspension that controls the task being polled on this thread, if any.
    static CURRENT: RefCell<Option<Suspension>> = const { RefCell::new(None) };
}

/// A handle that suspends and resumes a group of tasks. Clones control the same group.
#[derive(Clone, Debug, Default)]
pub struct Suspension(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    is_on: bool,
    waiting: Vec<Waker>,
}

/// A task that can be suspended.
#[derive(Debug)]
pub struct Suspendable<F> {
    suspension: Suspension,
    task: Pin<Box<F>>,
}

impl Suspension {
    /// Suspends the group. None of its tasks runs until [`end`](Self::end) is called.
    pub fn begin(&self) {
        self.0.lock().is_on = true;
    }

    /// Resumes all tasks of the group. They are woken in the order in which they blocked, or in reverse if `backwards`.
    pub fn end(&self, backwards: bool) {
        let mut waiting = {
            let mut state = self.0.lock();
            state.is_on = false;
            std::mem::take(&mut state.waiting)
        };
        if backwards {
            waiting.reverse();
        }
        waiting.into_iter().for_each(Waker::wake);
    }

    /// Wraps `task` so that it belongs to the group. Tasks that openraft spawns from within it join the group too.
    pub fn include<F: Future>(&self, task: F) -> Suspendable<F> {
        Suspendable { suspension: self.clone(), task: Box::pin(task) }
    }

    /// Returns the suspension that controls the running task. Always `None` in production.
    pub(crate) fn current() -> Option<Self> {
        CURRENT.with_borrow(Clone::clone)
    }
}

impl<F: Future> Future for Suspendable<F> {
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        {
            let mut state = self.suspension.0.lock();
            if state.is_on {
                state.waiting.push(context.waker().clone());
                return Poll::Pending;
            }
        }
        let outer = CURRENT.replace(Some(self.suspension.clone()));
        let polled = self.task.as_mut().poll(context);
        CURRENT.set(outer);
        polled
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU32, Ordering};
    use std::time::Duration;

    use openraft::AsyncRuntime as _;

    use super::*;
    use crate::async_runtime::Runtime;

    #[tokio::test(start_paused = true)]
    async fn tasks_that_a_suspended_task_started_do_not_run_either() {
        let (suspension, beats) = (Suspension::default(), Arc::new(AtomicU32::new(0)));
        let counted = beats.clone();
        let start = async move {
            drop(Runtime::spawn(async move {
                loop {
                    // Time is paused, so this takes no real time.
                    tokio::time::sleep(Duration::from_secs(1)).await;
                    counted.fetch_add(1, Ordering::Relaxed);
                }
            }));
        };
        suspension.include(start).await;
        let ten_seconds = async || {
            // Shows what happens in a time span, and takes no real time either.
            tokio::time::sleep(Duration::from_secs(10)).await;
            beats.swap(0, Ordering::Relaxed)
        };
        assert!(ten_seconds().await > 8);
        suspension.begin();
        assert_eq!(ten_seconds().await, 0);
        suspension.end(false);
        assert!(ten_seconds().await > 8);
    }
}
