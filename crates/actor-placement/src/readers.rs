//! Runs one reader task for each accepted gRPC stream, of a sidecar or of a follower. The tasks are aborted when the
//! future that spawned them ends.

use runtime::{BoxError, CancellationToken};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

/// Spawns `read` for each item from `accepted`, until `stop` is cancelled. A panic is logged, and ends only its own
/// task.
pub async fn read_each<T, F>(
    mut accepted: mpsc::Receiver<T>,
    stop: CancellationToken,
    read: impl Fn(T) -> F,
) -> Result<(), BoxError>
where
    F: Future<Output = ()> + Send + 'static,
{
    let mut readers = JoinSet::new();
    loop {
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            Some(done) = readers.join_next() => {
                if let Err(error) = done {
                    tracing::error!(%error, "task of a stream panicked");
                }
            }
            Some(next) = accepted.recv() => drop(readers.spawn(read(next))),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn one_that_panics_ends_alone() {
        let (tx, accepted) = mpsc::channel(2);
        let (reply, answer) = tokio::sync::oneshot::channel();
        tx.send(None).await.unwrap();
        tx.send(Some(reply)).await.unwrap();
        let stop = CancellationToken::new();
        let read = |reply: Option<tokio::sync::oneshot::Sender<()>>| async move {
            reply.expect("the first one panics").send(()).unwrap();
        };
        let stopped = async {
            answer.await.unwrap();
            stop.cancel();
        };
        let (ended, ()) = tokio::join!(read_each(accepted, stop.clone(), read), stopped);
        assert!(ended.is_ok());
    }
}
