//! The request counts of one sidecar over two or more scrapes, from which the health check sees which requests fail
//! now.

use super::counts::{Flows, Kind};
use super::scrape::Scrape;
use crate::core::facts::seen::{Seen, Unseen};

#[derive(Clone, Debug, Default)]
pub struct Reading {
    first: Scrape,
    /// The counts since the sidecar started.
    pub total: Flows,
    /// The counts between the first scrape and the latest one. Empty until there is a second scrape.
    pub recent: Flows,
    /// The time between the first scrape and the latest one; 0 until there is a second scrape.
    pub seconds: f64,
    /// Why a later scrape has failed. It is set only if no later scrape had succeeded before.
    pub missed: Option<Unseen>,
}

impl Reading {
    pub fn new(first: Scrape) -> Self {
        Self { total: first.flows(), first, ..Self::default() }
    }

    /// Updates the reading with a later scrape, which was made `seconds` after the first one.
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

    /// Whether requests to some peer have succeeded in the past, but have only failed since the first scrape, as judged
    /// by `Counts::only_fails`. That may still be chance, so another scrape is worthwhile.
    pub fn is_in_doubt(&self) -> bool {
        self.recent
            .iter()
            .any(|(peer, it)| it.only_fails() && self.total.get(peer).is_some_and(|it| it.successes > 0.0))
    }
}
