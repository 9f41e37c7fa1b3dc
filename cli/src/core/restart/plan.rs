//! The plan of the command `restart`: for each workload with an outdated sidecar, what is outdated, and whether the
//! workload is restarted, postponed, skipped or blocked.

use std::collections::BTreeSet;

use jiff::Timestamp;
use rules::hazard::Hazard;
use serde::Serialize;

use super::reloads::Reloads;
use super::sidecar::Sidecar;
use super::target::{Name, Target};
use crate::core::facts::certificate::{Certificate, RetiredRoots};
use crate::core::facts::resource::{Gap, incomplete};
use crate::core::output::view::{Block, Cell};
use crate::core::output::words::some;

const RETIRED: &str = "roots: it trusts a retired root";

/// The cluster-wide facts against which every workload's sidecars are compared.
#[derive(Debug, Default)]
pub struct Facts {
    /// Sentry's trust anchors; empty if they cannot be read.
    pub published: Vec<Certificate>,
    pub retired: RetiredRoots,
    pub reloads: Reloads,
    pub now: Timestamp,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Action {
    Restart,
    /// The workload needs a restart, but is beyond the `--limit` of this run.
    Later,
    /// The workload is left alone because of a hazard, for example because all its pods would stop at once.
    Skip,
    /// The dry run of a new pod failed, or showed that a restart would not bring a current sidecar.
    Blocked,
    /// The workload is up to date, but lacks available pods, and this plugin has restarted it within the last 24 hours.
    /// No other workload of the plan is restarted then, because the same could happen to it.
    Unavailable,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Entry {
    #[serde(flatten)]
    pub name: Name,
    pub app_ids: Vec<String>,
    /// Descriptions of what is outdated, such as the image or the roots.
    pub outdated: Vec<String>,
    pub action: Action,
    /// Why the workload is skipped, blocked or unavailable.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

#[derive(Debug, Serialize)]
pub struct Plan {
    pub workloads: Vec<Entry>,
    pub gaps: Vec<Gap>,
}

impl Entry {
    /// Decides what to do with a workload. `None` if its sidecars are current and there is nothing to report. `given`
    /// is the sidecar that a new pod would get, from [`Sidecar::given`].
    pub fn of(target: &Target, given: &Result<Sidecar, String>, facts: &Facts) -> Option<Self> {
        let hazard = target.hazard();
        let differences = |sidecar: Sidecar| match given {
            Ok(given) => sidecar.differences(given),
            Err(_) => Vec::from_iter(sidecar.lack_of(&facts.published)),
        };
        let mut outdated: BTreeSet<String> = target.sidecars().flat_map(differences).collect();
        outdated.extend(target.sidecars().any(|sidecar| sidecar.trusts(&facts.retired)).then(|| RETIRED.into()));
        let missed = facts.reloads.missed_by(target);
        outdated.extend((!missed.is_empty()).then(|| format!("not reloaded: {}", some(&missed))));
        let is_down = target.controller.as_ref().is_some_and(|it| it.is_down_since_restart(facts.now));
        let (action, reason) = match (hazard, given) {
            (None, Err(why)) => (Action::Blocked, Some(why.clone())),
            (None, Ok(_)) if outdated.is_empty() && is_down => {
                (Action::Unavailable, Some("it lacks pods since its restart; `kubectl dapr apps` tells why".into()))
            }
            // A workload with a pinned sidecar image is listed even if nothing else is outdated, because upgrades do
            // not change its image.
            (hazard, _) if outdated.is_empty() && hazard != Some(Hazard::Pinned) => return None,
            (Some(hazard), _) => (Action::Skip, Some(hazard.to_string())),
            (None, Ok(_)) => (Action::Restart, None),
        };
        let app_ids = target.app_ids().into_iter().map(Into::into).collect();
        Some(Self { name: target.name.clone(), app_ids, outdated: outdated.into_iter().collect(), action, reason })
    }

    fn cells(&self) -> Vec<Cell> {
        let outdated = Cell::or_none((!self.outdated.is_empty()).then(|| self.outdated.join("; ")));
        let reason = self.reason.iter().map(Cell::from);
        [(&self.name.namespace).into(), self.name.title().into()].into_iter().chain(reason).chain([outdated]).collect()
    }
}

impl Plan {
    /// Builds the plan. Only the first `limit` restarts are kept, and the others become `Action::Later`.
    pub fn new(mut workloads: Vec<Entry>, limit: usize, gaps: Vec<Gap>) -> Self {
        for entry in workloads.iter_mut().filter(|entry| entry.action == Action::Restart).skip(limit) {
            entry.action = Action::Later;
        }
        Self { workloads, gaps }
    }

    /// The entries that have this action.
    pub fn with(&self, action: Action) -> Vec<&Entry> {
        self.workloads.iter().filter(|entry| entry.action == action).collect()
    }

    pub fn view(&self) -> Vec<Block> {
        const PLAIN: &[&str] = &["namespace", "workload", "outdated"];
        const EXPLAINED: &[&str] = &["namespace", "workload", "because", "outdated"];
        let mut blocks = Vec::from_iter(incomplete(&self.gaps));
        if self.workloads.is_empty() {
            blocks.push(Block::note("No sidecar is outdated."));
        }
        for (action, heading, columns) in [
            (Action::Restart, "To restart", PLAIN),
            (Action::Later, "Beyond the limit", PLAIN),
            (Action::Skip, "Skipped", EXPLAINED),
            (Action::Blocked, "Blocked", EXPLAINED),
            (Action::Unavailable, "Unavailable", EXPLAINED),
        ] {
            let rows: Vec<_> = self.with(action).into_iter().map(Entry::cells).collect();
            if !rows.is_empty() {
                blocks.extend([Block::Heading(heading.into()), Block::Table { columns, rows }]);
            }
        }
        if self.with(Action::Skip).iter().any(|entry| !entry.outdated.is_empty()) {
            blocks.push(Block::note("Skipped workloads stay outdated until you or their owners replace their pods."));
        }
        if self.workloads.iter().flat_map(|entry| &entry.outdated).any(|why| why == RETIRED) {
            blocks.push(Block::note(format!("Warning: {}.", RetiredRoots::PRICE)));
        }
        blocks
    }
}
