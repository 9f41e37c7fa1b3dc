//! How far the hub has got with its shutdown, and who waits for that.

use tokio::sync::oneshot;

/// The phases of a shutdown, in the order in which [`leave`](crate::replica::stopping::leave) begins them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// No stream gets further deliveries. Done when none is in flight, and the log contains all results.
    Draining,
    /// The replica asks to be taken out of the list that sidecars get. Done when it is out, and its sidecars have
    /// disconnected. This phase is skipped unless the replica's address disappears with it, like a pod IP.
    Withdrawing,
    /// The streams have ended. Done when the leader knows that.
    Leaving,
}

/// The phases that have begun, each with the caller that waits until it is done.
#[derive(Default)]
pub struct Shutdown(Vec<(Phase, Option<oneshot::Sender<()>>)>);

impl Shutdown {
    /// Begins a phase. `done` is dropped when it is done.
    pub fn begin(&mut self, phase: Phase, done: oneshot::Sender<()>) {
        self.0.push((phase, Some(done)));
    }

    pub fn has_begun(&self, phase: Phase) -> bool {
        self.0.iter().any(|(begun, _)| *begun == phase)
    }

    /// Wakes the callers that wait for a phase, if it has begun.
    pub fn finish(&mut self, phase: Phase) {
        self.0.iter_mut().filter(|(begun, _)| *begun == phase).for_each(|(_, done)| *done = None);
    }
}
