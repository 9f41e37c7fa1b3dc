//! The counters of one sidecar, for the verdict.

use super::counts::{Flows, Kind};
use super::scrape::Scrape;
use crate::core::facts::seen::{Seen, Unseen};

#[derive(Clone, Debug, Default)]
pub struct Reading {
    first: Scrape,
    /// Since the sidecar started.
    pub total: Flows,
    /// Between the first scrape and the last one.
    pub recent: Flows,
    /// The time between them; 0 without a second one.
    pub seconds: f64,
    /// Why the second scrape has failed.
    pub missed: Option<Unseen>,
}

impl Reading {
    pub fn new(first: Scrape) -> Self {
        Self { total: first.flows(), first, ..Self::default() }
    }

    /// `seconds`: the time since the first scrape.
    pub fn again(&mut self, scrape: Seen<Scrape>, seconds: f64) {
        match scrape {
            Ok(scrape) => {
                self.total = scrape.flows();
                (self.recent, self.seconds) = (scrape.since(&self.first).flows(), seconds);
            }
            Err(reason) => self.missed = Some(reason).filter(|_| self.seconds == 0.0),
        }
    }

    pub fn has_failures(&self) -> bool {
        self.total.iter().any(|(peer, counts)| counts.errors > 0.0 || counts.refusals > 0.0 && peer.kind != Kind::Serve)
    }

    /// Whether something that has worked has only failed since the first scrape, which may still be chance.
    pub fn is_in_doubt(&self) -> bool {
        self.recent
            .iter()
            .any(|(peer, it)| it.only_fails() && self.total.get(peer).is_some_and(|it| it.successes > 0.0))
    }
}
