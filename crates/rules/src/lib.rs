//! Finds mistakes in Dapr's resources and in the workloads that use them. It does no I/O.
//!
//! [`check`] examines one [`Object`] in isolation, as an admission webhook must. [`analyze`] also follows references
//! between the objects of an [`Inventory`]. A reference to a missing object is an error only if that object is known to
//! be absent. If it may still exist, the reference causes at most a warning, and only if it was read from a file.
//! docs/rules.md describes each [`Rule`].
//!
//! ```
//! let component = serde_json::json!({
//!     "apiVersion": "dapr.io/v1alpha1", "kind": "Component", "metadata": {"name": "carts"},
//!     "spec": {"type": "state.reddis", "version": "v1", "metadata": []},
//! });
//! let object = rules::Object::new(component, "shop").expect("Components have rules");
//! let finding = &rules::check(&object)[0];
//! assert_eq!((finding.rule.code, finding.field.as_str()), ("DAPR1003", "spec.type"));
//! assert!(finding.fix.contains("state.redis"));
//! ```

mod app_workload;
mod budget;
mod catalog;
mod cel;
mod checks;
mod component;
mod copies;
mod cron;
mod finding;
pub mod hazard;
mod index;
mod inventory;
pub mod json;
mod kind;
mod nearest;
mod object;
mod placeholder;
mod report;
pub mod rule;
mod schema;
mod secret_references;
mod severity;
pub mod sidecar;
mod size;
mod usage;

pub use component::CANARY_ANNOTATION;
pub use finding::{Finding, Position, Reference, is_active};
pub use inventory::Inventory;
pub use kind::{DaprKind, Kind};
pub use nearest::nearest;
pub use object::{Object, Origin, Positions};
pub use report::{MAX_FINDINGS, SUPPRESS_ANNOTATION, suppressed};
pub use rule::Rule;
pub use size::{count_values, is_checkable, parse_checkable};
pub use usage::Usage;

use std::collections::BTreeSet;

pub use component::{is_actor_store, is_address};
use index::Index;
use report::Report;
pub use severity::Severity;

/// Runs the checks that need no other object, and returns their findings, the most severe first.
pub fn check(object: &Object) -> Vec<Finding> {
    let mut report = Report::new(object);
    checks::alone(&mut report);
    let mut findings = report.finish();
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    findings
}

/// Checks all objects, including their references to each other. Findings about the cluster's objects come first, by
/// namespace, and then those about files, by file and line.
pub fn analyze(inventory: &Inventory) -> Vec<Finding> {
    let mut findings = Vec::new();
    analyze_each(inventory, |_| true, |_, found| findings.extend(found));
    findings.sort_by(|a, b| a.position.cmp(&b.position));
    findings
}

/// Like [`analyze`], but checks only the kinds that `is_wanted` selects, and calls `take` with each object and its
/// findings. Only the findings of one object are in memory at a time.
pub fn analyze_each(
    inventory: &Inventory,
    is_wanted: impl Fn(Kind) -> bool,
    mut take: impl FnMut(&Object, Vec<Finding>),
) {
    if inventory.entries().all(|entry| entry.earlier.is_empty()) {
        return judge(inventory, |object| is_wanted(object.kind()), take);
    }
    judge(inventory, |object| is_wanted(object.kind()) && object.origin().is_none(), &mut take);
    for copies::Turn { mut objects, view } in copies::turns(inventory) {
        objects.retain(|object| is_wanted(object.kind()));
        if let Some(view) = view {
            let due: BTreeSet<_> = objects.into_iter().map(std::ptr::from_ref).collect();
            judge(&view, |object| due.contains(&std::ptr::from_ref(object)), &mut take);
        } else {
            for object in objects {
                take(object, check(object));
            }
        }
    }
}

/// Indexes the inventory, runs all checks on each object that `is_due` selects, and passes the findings to `take`.
fn judge(inventory: &Inventory, is_due: impl Fn(&Object) -> bool, mut take: impl FnMut(&Object, Vec<Finding>)) {
    let index = Index::new(inventory);
    for namespace in index.namespaces() {
        for object in namespace.objects.iter().filter(|object| is_due(object)) {
            let mut report = Report::new(object);
            checks::together(&mut report, namespace, &index);
            take(object, report.finish());
        }
    }
}
