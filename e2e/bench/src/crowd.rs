//! Many simulated sidecars, and what they observe. Each reconnects when it loses its connection.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use programs::progress::say;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout_at};

/// Least pause before a sidecar reconnects.
const PAUSE: Duration = Duration::from_millis(500);

/// The number of a sidecar, the time, and its event or why it lost its connection.
type Observation<E> = (usize, Instant, Result<E>);

/// Reports the events of one sidecar.
pub struct Observer<E> {
    pub sidecar: usize,
    observations: mpsc::UnboundedSender<Observation<E>>,
}

impl<E> Observer<E> {
    pub fn see(&self, event: E) {
        self.report(Ok(event));
    }

    fn report(&self, event: Result<E>) {
        // Sending fails only while the crowd is dropped.
        let _ = self.observations.send((self.sidecar, Instant::now(), event));
    }
}

/// Stops its sidecars when dropped.
pub struct Crowd<E> {
    observations: mpsc::UnboundedReceiver<Observation<E>>,
    sidecars: JoinSet<()>,
    /// Lost connections, as far as [`Crowd::until_all`] has seen them.
    pub lost: usize,
}

impl<E: Send + 'static> Crowd<E> {
    /// Starts the sidecars `0..count`. `connect` runs one connection of a sidecar.
    pub fn start<F>(count: usize, connect: impl Fn(Observer<E>) -> F + Clone + Send + 'static) -> Self
    where
        F: Future<Output = Result<Infallible>> + Send,
    {
        let (sender, observations) = mpsc::unbounded_channel();
        let mut sidecars = JoinSet::new();
        for sidecar in 0..count {
            let (connect, sender) = (connect.clone(), sender.clone());
            sidecars.spawn(async move {
                loop {
                    let observer = || Observer { sidecar, observations: sender.clone() };
                    let Err(reason) = connect(observer()).await;
                    observer().report(Err(reason));
                    sleep(PAUSE).await;
                }
            });
        }
        Self { observations, sidecars, lost: 0 }
    }

    /// The numbers of all sidecars.
    pub fn all(&self) -> Range<usize> {
        0..self.sidecars.len()
    }

    /// Waits until each of these sidecars had a wanted event on its present connection. Returns the first such event of
    /// each, with its time.
    pub async fn until_all(
        &mut self,
        sidecars: Range<usize>,
        limit: Duration,
        is_wanted: impl Fn(&E) -> bool,
    ) -> Result<Vec<(Instant, E)>> {
        let (deadline, mut found) = (tokio::time::Instant::now() + limit, BTreeMap::new());
        while found.len() < sidecars.len() {
            match timeout_at(deadline, self.observations.recv()).await {
                Ok(Some((sidecar, at, Ok(event)))) => {
                    if sidecars.contains(&sidecar) && is_wanted(&event) {
                        found.entry(sidecar).or_insert((at, event));
                    }
                }
                Ok(Some((sidecar, _, Err(reason)))) => {
                    found.remove(&sidecar);
                    self.lost += 1;
                    if self.lost.is_power_of_two() {
                        say(format!("{} connections lost, the last one: {reason:#}", self.lost));
                    }
                }
                Ok(None) | Err(_) => bail!("only {} of {} sidecars after {limit:?}", found.len(), sidecars.len()),
            }
        }
        Ok(found.into_values().collect())
    }
}

/// Seconds from `started` to the last of the times.
pub fn seconds_to_last(started: Instant, times: impl Iterator<Item = Instant>) -> f64 {
    (times.max().unwrap_or(started) - started).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Waits for an even event of the sidecars 1 and 2. The event 0 is a loss.
    async fn wait_after(events: &[(usize, u32)]) -> (Result<Vec<u32>>, usize) {
        let (sender, observations) = mpsc::unbounded_channel();
        let mut crowd = Crowd { observations, sidecars: JoinSet::new(), lost: 0 };
        for &(sidecar, event) in events {
            let event = if event == 0 { Err(anyhow::anyhow!("reset")) } else { Ok(event) };
            sender.send((sidecar, Instant::now(), event)).unwrap();
        }
        let found = crowd.until_all(1..3, PAUSE, |event| event % 2 == 0).await;
        (found.map(|found| found.into_iter().map(|(_, event)| event).collect()), crowd.lost)
    }

    #[tokio::test(start_paused = true)]
    async fn other_sidecars_and_other_or_repeated_events_do_not_count() {
        let (found, _) = wait_after(&[(0, 2), (1, 3), (1, 4), (1, 6), (2, 8)]).await;
        assert_eq!(found.unwrap(), [4, 8]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_sidecar_that_lost_its_connection_needs_the_event_again() {
        let (found, lost) = wait_after(&[(1, 2), (1, 0), (2, 2)]).await;
        assert!(found.unwrap_err().to_string().contains("1 of 2") && lost == 1);
        assert_eq!(wait_after(&[(1, 2), (1, 0), (2, 2), (1, 4)]).await.0.unwrap(), [4, 2]);
    }
}
