//! Notes in `check` about side effects of a platform's tools: the chart's warnings, which such tools may hide from the
//! user, and PodDisruptionBudgets that they add on top of the chart's.

use std::collections::BTreeSet;

use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use kube::core::{Selector, SelectorExt as _};

use super::facts::Facts;
use super::verdict::Verdict;
use crate::core::facts::object::name;
use crate::core::facts::pod::Pod;
use crate::core::output::words::some;

/// The name of the ConfigMap in which the chart stores its warnings about the Helm values, under the key `warnings`.
pub const WARNINGS: &str = "dapr-chart-warnings";

/// Turns each paragraph of the chart's warnings into a row with the status ok.
pub fn chart_warnings(warnings: &str) -> impl Iterator<Item = Verdict> {
    warnings.split("> Warning:").skip(1).map(|paragraph| {
        let words: Vec<_> = paragraph.split_whitespace().filter(|word| *word != ">").collect();
        Verdict::ok("").noting([words.join(" ")])
    })
}

fn selects(budget: &PodDisruptionBudget, pod: &Pod) -> bool {
    let selector = budget.spec.as_ref().and_then(|spec| Selector::try_from(spec.selector.clone()?).ok());
    selector.is_some_and(|selector| selector.matches(&pod.labels))
}

/// Notes the control plane services with a pod that several PodDisruptionBudgets select. Kubernetes refuses to evict
/// such a pod, so its node cannot be drained.
pub fn overlapping_budgets(facts: &Facts) -> Option<Verdict> {
    let (mut services, mut budgets) = (BTreeSet::new(), BTreeSet::new());
    for service in facts.services.iter().flatten() {
        for replica in &service.replicas {
            let own: Vec<_> = facts.budgets.iter().filter(|budget| selects(budget, &replica.pod)).collect();
            if own.len() > 1 {
                services.insert(service.role.name());
                // Sort the chart's own budgets last, so that the message names the foreign ones first.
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
