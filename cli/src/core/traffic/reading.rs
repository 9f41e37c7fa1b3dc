//! The request counts of one sidecar over two or more scrapes, from which the health check sees which requests fail
//! now.

use std::collections::BTreeSet;

use super::counts::{Counts, Flows, Kind};
use super::scrape::Scrape;
use crate::core::facts::seen::{Seen, Unseen};

/// The thresholds (seconds, failed requests) for a run of failures. Reaching either one rules out chance.
const SURE_AFTER: (f64, f64) = (7.0, 10.0);

#[derive(Clone, Debug, Default)]
pub struct Reading {
    first: Scrape,
    /// The counts since the sidecar started.
    pub total: Flows,
    /// The counts between the first scrape and the latest one. Empty until there is a second scrape.
    pub recent: Flows,
    /// The time between the first scrape and the latest one; 0 until there is a second scrape.
    pub seconds: f64,
    /// The targets whose circuit breakers were open at the first scrape.
    pub open_breakers: BTreeSet<String>,
    /// Why a later scrape has failed. It is set only if no later scrape had succeeded before.
    pub missed: Option<Unseen>,
}

impl Reading {
    pub fn new(first: Scrape) -> Self {
        Self { total: first.flows(), open_breakers: first.open_breakers.clone(), first, ..Self::default() }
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

    /// Whether any request has failed since the sidecar started. A 404 or the like to a calling app does not count.
    pub fn has_failures(&self) -> bool {
        self.total.iter().any(|(peer, counts)| counts.errors > 0.0 || counts.refusals > 0.0 && peer.kind != Kind::Serve)
    }

    /// Whether the `recent` requests to a peer may all have failed by chance: earlier ones in `total` have succeeded,
    /// and neither `seconds` nor the number of failures has reached `SURE_AFTER`.
    pub fn is_chance(recent: &Counts, total: &Counts, seconds: f64) -> bool {
        recent.only_fails() && !total.only_fails() && seconds < SURE_AFTER.0 && recent.failures() < SURE_AFTER.1
    }

    /// Whether the failures of the requests to some peer may be chance, so that another scrape is worthwhile.
    pub fn is_in_doubt(&self) -> bool {
        self.recent
            .iter()
            .any(|(peer, it)| self.total.get(peer).is_some_and(|all| Self::is_chance(it, all, self.seconds)))
    }
}
