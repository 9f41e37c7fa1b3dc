//! What was measured with the sidecar of one release.

use super::scenarios::Outcome;

/// Results of all scenarios with the sidecar of one release.
#[derive(Debug)]
pub struct Measurement {
    pub sidecar: &'static str,
    /// In the order of `Scenario::ALL`.
    pub outcomes: Vec<Outcome>,
}
