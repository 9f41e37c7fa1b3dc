//! *Reviews* a namespace: checks its Dapr resources, and computes the status that each should have.
//!
//! A resource's problems are those that the operator ran into while serving it, such as a missing Secret, and the
//! findings of the crate `rules`.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use identity::Namespace;
use rules::rule::{self, Rule};
use rules::{Finding, Inventory, Severity};

use super::apps::Apps;
use super::condition::{Checked, NAMED, Problem, Status, StatusMode};
use super::manifest::Manifest;
use super::object_problem::ObjectProblem;
use crate::core::api_kind::ApiKind;
use crate::core::encoding::object::Object;

/// Max total bytes of the manifests that are checked together, which requires parsing all of them at once. Parsed JSON
/// takes up to forty times as much memory. If the total is larger, or one manifest is too large for
/// `rules::is_checkable`, each resource is checked on its own. The rules skip a manifest that is too large.
const TOGETHER: usize = 1 << 20;

/// Rules whose findings are not reported. The API server has accepted the object, so findings about its schema only
/// mean that the CRDs are of another release. Missing Secrets are reported from the operator's own lookups instead.
static IGNORED: [&Rule; 6] = [
    &rule::UNKNOWN_FIELD,
    &rule::UNKNOWN_API,
    &rule::MISSING_FIELD,
    &rule::WRONG_TYPE,
    &rule::ROUTE_FORMS,
    &rule::MISSING_SECRET,
];

/// Kind and name of a resource.
pub type Name = (ApiKind, Arc<str>);

/// The input of a review: the apps and resources of a namespace at one moment.
#[derive(Debug)]
pub struct Snapshot {
    pub namespace: Namespace,
    pub apps: Apps,
    pub resources: Vec<Resource>,
}

#[derive(Debug)]
pub struct Resource {
    pub name: Name,
    pub manifest: Arc<Manifest>,
    /// The last version of the resource that the operator could parse, if any.
    pub object: Option<Arc<Object>>,
    /// The problem that the operator has with serving the resource, if any.
    pub problem: Option<ObjectProblem>,
    /// Whether one of the resource's Secrets is still being fetched.
    pub is_waiting: bool,
}

/// The result of a review for one resource.
#[derive(Debug)]
pub struct Verdict {
    pub name: Name,
    pub manifest: Arc<Manifest>,
    /// The resource's problems: first the one with serving it, unless an annotation suppresses that, then the errors and
    /// the warnings of the rules.
    pub problems: Vec<Problem>,
    /// The status that the resource should have; `None` while one of its Secrets is still being fetched.
    pub status: Option<Status>,
}

pub fn review(snapshot: Snapshot, mode: StatusMode) -> Vec<Verdict> {
    let Snapshot { namespace, apps, resources } = snapshot;
    let parse = |resource: &Resource| {
        rules::Object::accepted(serde_json::from_str(&resource.manifest.json).ok()?, namespace.as_str())
    };
    let size: usize = resources.iter().map(|resource| resource.manifest.json.len()).sum();
    let is_small = |resource: &Resource| rules::is_checkable(&resource.manifest.json);
    let mut together = (size <= TOGETHER && resources.iter().all(is_small))
        .then(|| analyze(&namespace, &apps, resources.iter().filter_map(parse)));
    let sidecars = apps.sidecars();
    let verdict = |resource: Resource| {
        let (kind, name) = &resource.name;
        let (found, checked) = match &mut together {
            Some(all) => (all.remove(&(kind.kind(), name.to_string())).unwrap_or_default(), Checked::Together),
            None if !is_small(&resource) => (Vec::new(), Checked::Not),
            None => (problems(&parse(&resource).as_ref().map(rules::check).unwrap_or_default()), Checked::Alone),
        };
        let own = resource.problem.as_ref().filter(|own| !resource.manifest.suppresses(own));
        let own = own.map(ObjectProblem::to_problem);
        let problems: Vec<Problem> = own.into_iter().chain(found).collect();
        let count = resource.object.as_ref().map_or(0, |object| sidecars.in_scope(*kind, object));
        let status = Status::new(mode, &problems, checked, resource.manifest.generation, count);
        let status = (!resource.is_waiting).then_some(status);
        Verdict { name: resource.name, manifest: resource.manifest, problems, status }
    };
    resources.into_iter().map(verdict).collect()
}

/// Runs the rules on all `objects` together. Returns the problems of each object, by its kind and name.
fn analyze(
    namespace: &Namespace,
    apps: &Apps,
    objects: impl Iterator<Item = rules::Object>,
) -> BTreeMap<(rules::Kind, String), Vec<Problem>> {
    let mut inventory = Inventory::default();
    inventory.always_check_scopes();
    objects.for_each(|object| inventory.add(object));
    for kind in ApiKind::ALL {
        inventory.mark_listed(kind.kind(), Some(namespace.as_str()));
    }
    apps.add_to(&mut inventory, namespace.as_str());
    let mut found = BTreeMap::new();
    rules::analyze_each(&inventory, rules::Kind::is_dapr, |object, findings| {
        found.insert((object.kind(), object.name().to_owned()), problems(&findings));
    });
    found
}

/// Converts findings into problems, errors before warnings. Keeps one more than a status message names, so that the
/// message can say that there are more.
fn problems(findings: &[Finding]) -> Vec<Problem> {
    let of =
        |severity| findings.iter().filter(move |found| found.severity == severity && !IGNORED.contains(&found.rule));
    let problem = |found: &Finding| Problem {
        is_error: found.severity == Severity::Error,
        reason: reason(found.rule),
        note: found.summary(),
    };
    of(Severity::Error).chain(of(Severity::Warning)).take(NAMED + 1).map(problem).collect()
}

/// The rule's reason as a `&'static str`, which the type for Events requires.
fn reason(rule: &Rule) -> &'static str {
    static REASONS: LazyLock<BTreeMap<&str, String>> =
        LazyLock::new(|| rule::ALL.iter().map(|rule| (rule.code, rule.reason())).collect());
    &REASONS[rule.code]
}
