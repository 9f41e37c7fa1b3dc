//! Notes about what the tools of a platform hide from the user, or add to the control plane.

use std::collections::BTreeSet;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::{Selector, SelectorExt as _};

use super::facts::Facts;
use super::verdict::Verdict;
use crate::core::facts::object::name;
use crate::core::facts::pod::Pod;
use crate::core::output::words::some;

/// The chart's ConfigMap with the key `warnings`.
pub const WARNINGS: &str = "dapr-chart-warnings";

/// One for each paragraph.
pub fn chart_warnings(warnings: &str) -> impl Iterator<Item = Verdict> {
    warnings.split("> Warning:").skip(1).map(|paragraph| {
        let words: Vec<_> = paragraph.split_whitespace().filter(|word| *word != ">").collect();
        Verdict::ok(format!("note: {}", words.join(" ")))
    })
}

fn selects(budget: &PodDisruptionBudget, pod: &Pod) -> bool {
    let selector = budget.spec.as_ref().and_then(|spec| Selector::try_from(spec.selector.clone()?).ok());
    selector.is_some_and(|selector| selector.matches(&pod.labels))
}

/// Kubernetes refuses to evict a pod that two budgets select.
pub fn overlapping_budgets(facts: &Facts) -> Option<Verdict> {
    let (mut services, mut budgets) = (BTreeSet::new(), BTreeSet::new());
    for service in facts.services.iter().flatten() {
        for replica in &service.replicas {
            let own: Vec<_> = facts.budgets.iter().filter(|budget| selects(budget, &replica.pod)).collect();
            if own.len() > 1 {
                services.insert(service.role.name());
                // Those of the chart come last.
                let is_charts = |it: &PodDisruptionBudget| name(&it.metadata).ends_with("-budget");
                budgets.extend(own.into_iter().map(|budget| (is_charts(budget), name(&budget.metadata))));
            }
        }
    }
    let budgets = some(budgets.into_iter().map(|(_, name)| name));
    let message = format!("no drain can evict {}, because these budgets overlap: {budgets}", some(&services));
    let fix = "delete those that are not the chart's; if a policy makes them, put its opt-out into global.workloadAnnotations";
    (!services.is_empty()).then(|| Verdict::note(&message, fix, "docs/platforms.md#strict-policies"))
}
