//! Finds the problems of all resources of a namespace: those that the operator meets, and the findings of the rules.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use identity::Namespace;
use rules::rule::{self, Rule};
use rules::{Finding, Inventory, Severity};

use super::api_kind::ApiKind;
use super::apps::Apps;
use super::condition::{Checked, NAMED, Problem, Status};
use super::manifest::Manifest;
use super::object::Object;
use super::object_problem::ObjectProblem;

/// Bytes of the manifests that are parsed at the same time. That takes up to forty times as much memory. In a namespace
/// with more, each resource is checked alone.
const TOGETHER: usize = 1 << 20;

/// The API server has accepted the object, so these come from CRDs of another release. The operator itself knows more
/// about Secrets.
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

/// A namespace at one moment.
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
    /// The last version that could be read.
    pub object: Option<Arc<Object>>,
    pub problem: Option<ObjectProblem>,
    /// Whether one of its Secrets is being looked up.
    pub is_waiting: bool,
}

#[derive(Debug)]
pub struct Verdict {
    pub name: Name,
    pub manifest: Arc<Manifest>,
    /// The worst first.
    pub problems: Vec<Problem>,
    /// `None` while it is not known yet.
    pub status: Option<Status>,
}

pub fn review(snapshot: Snapshot) -> Vec<Verdict> {
    let Snapshot { namespace, apps, resources } = snapshot;
    let parse = |resource: &Resource| {
        rules::Object::new(serde_json::from_str(&resource.manifest.json).ok()?, namespace.as_str())
    };
    let size: usize = resources.iter().map(|resource| resource.manifest.json.len()).sum();
    let mut together = (size <= TOGETHER).then(|| analyze(&namespace, &apps, resources.iter().filter_map(parse)));
    let sidecars = apps.sidecars();
    let verdict = |resource: Resource| {
        let (kind, name) = &resource.name;
        let (findings, checked) = match &mut together {
            Some(all) => (all.remove(&(kind.kind(), name.to_string())).unwrap_or_default(), Checked::Together),
            None => (parse(&resource).iter().flat_map(rules::check).collect(), Checked::Alone),
        };
        let own = resource.problem.as_ref().map(ObjectProblem::to_problem);
        let mut problems: Vec<Problem> = own.into_iter().chain(findings.iter().filter_map(problem)).collect();
        problems.sort_by_key(|problem| !problem.is_error);
        problems.truncate(NAMED + 1);
        let count = resource.object.as_ref().map_or(0, |object| sidecars.in_scope(*kind, object));
        let status = Status::new(&problems, checked, resource.manifest.generation, count);
        let status = (!resource.is_waiting).then_some(status);
        Verdict { name: resource.name, manifest: resource.manifest, problems, status }
    };
    resources.into_iter().map(verdict).collect()
}

/// Returns the findings by kind and name.
fn analyze(
    namespace: &Namespace,
    apps: &Apps,
    objects: impl Iterator<Item = rules::Object>,
) -> BTreeMap<(rules::Kind, String), Vec<Finding>> {
    let mut inventory = Inventory::default();
    inventory.always_check_scopes();
    objects.for_each(|object| inventory.add(object));
    for kind in ApiKind::ALL {
        inventory.mark_listed(kind.kind(), Some(namespace.as_str()));
    }
    apps.add_to(&mut inventory, namespace.as_str());
    let mut findings = BTreeMap::<_, Vec<_>>::new();
    for finding in rules::analyze(&inventory).into_iter().filter(|finding| finding.object.kind.is_dapr()) {
        findings.entry((finding.object.kind, finding.object.name.clone())).or_default().push(finding);
    }
    findings
}

fn problem(finding: &Finding) -> Option<Problem> {
    let counts = finding.severity >= Severity::Warning && !IGNORED.contains(&finding.rule);
    let is_error = finding.severity == Severity::Error;
    counts.then(|| Problem { is_error, reason: reason(finding.rule), note: finding.summary() })
}

/// Events take only reasons that live for ever.
fn reason(rule: &Rule) -> &'static str {
    static REASONS: LazyLock<BTreeMap<&str, String>> =
        LazyLock::new(|| rule::ALL.iter().map(|rule| (rule.code, rule.reason())).collect());
    &REASONS[rule.code]
}
