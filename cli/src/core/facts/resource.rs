//! Dapr's resources, such as Components and Subscriptions, and the `Survey`, which combines them with the apps' pods
//! and workloads and with the findings of the rules of `analyze`.

use std::collections::{BTreeMap, HashMap};
use std::fmt;

use rules::{Finding, Inventory, Object, Severity};
use serde::Serialize;

use super::backend::Backend;
use super::object::typed;
use super::pod::Pod;
use super::seen::{Seen, Unseen};
use super::workload::Workload;
use crate::core::output::mask;
use crate::core::output::view::{Block, Cell, Tone};
use crate::core::output::words::{count, items, some, text};

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Resource {
    pub namespace: String,
    pub kind: &'static str,
    pub name: String,
    /// The object's `metadata.generation`, which Kubernetes increments with each change of its content.
    pub generation: Option<u64>,
    #[serde(skip)]
    pub is_actor_store: bool,
    /// Set if the operator holds back a change because a sidecar exited after it. Has two parts of the operator's
    /// status message: which change that was, and how to roll it back.
    #[serde(skip)]
    pub held_change: Option<(String, String)>,
    #[serde(skip)]
    pub backends: Vec<Backend>,
    /// What the resource has rules for: the fields of a Configuration's `spec`, or the targets of a Resiliency.
    #[serde(skip)]
    pub governs: Vec<String>,
    /// For a Component, its `spec.type`, such as `state.redis`.
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    pub component_type: Option<String>,
    /// For a Subscription, its topic and pub/sub.
    #[serde(flatten)]
    pub topic: Option<Topic>,
    /// The app IDs to which the resource is restricted. If empty, all apps of the namespace may use it.
    pub scopes: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub struct Topic {
    pub pubsub: String,
    pub topic: String,
}

/// The apps' pods and workloads and the Dapr resources of one namespace or all, with the mistakes that the rules have
/// found in them.
#[derive(Debug, Default)]
pub struct Survey {
    pub pods: Vec<Pod>,
    pub workloads: Vec<Workload>,
    pub resources: Vec<Resource>,
    pub findings: Vec<Finding>,
    pub gaps: Vec<Gap>,
    inventory: Inventory,
}

/// A kind of object that could not be read, so that the result may be incomplete.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Gap {
    /// The plural name of the kind, such as `pods`.
    pub plural: &'static str,
    pub reason: Unseen,
}

impl Gap {
    pub fn is_of_dapr(&self) -> bool {
        rules::DaprKind::ALL.iter().any(|kind| kind.plural() == self.plural)
    }

    pub fn is_forbidden(&self) -> bool {
        matches!(self.reason, Unseen::Forbidden(_))
    }
}

impl fmt::Display for Gap {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.is_forbidden() { self.reason.fmt(out) } else { write!(out, "{}: {}", self.plural, self.reason) }
    }
}

/// A one-line warning that names the kinds which could not be read, with the reason for the first. `None` if there are
/// no gaps.
pub fn incomplete(gaps: &[Gap]) -> Option<Block> {
    let first = gaps.first()?;
    let kinds = some(gaps.iter().map(|gap| gap.plural));
    Some(Block::warning(format!("Incomplete, because {kinds} could not be listed: {}.", first.reason)))
}

/// The text for an empty list. It is `none` if everything was read, and "Not known." if the list may be empty only
/// because of a gap.
pub fn none_unless<'a>(gaps: &[Gap], none: &'a str) -> &'a str {
    if gaps.is_empty() { none } else { "Not known." }
}

impl Resource {
    /// Extracts the facts of a Dapr resource. `None` for an object of any other kind.
    pub fn read(object: &Object) -> Option<Self> {
        let (json, kind) = (object.json(), object.kind().name());
        let spec = &json["spec"];
        let scopes = [&json["scopes"], &spec["scopes"]].map(items).into_iter().find(|scopes| !scopes.is_empty());
        let targets = spec["targets"].as_object().into_iter().flat_map(|targets| targets.values());
        let governed = targets.chain((kind == "Configuration").then_some(spec)).filter_map(|it| it.as_object());
        let held = items(&json["status"]["conditions"]).iter().find(|it| it["reason"] == "ChangeHeld");
        let held = held.and_then(|condition| text(&condition["message"]).split_once(". "));
        object.kind().api_version().starts_with("dapr.io/").then(|| Self {
            namespace: object.namespace().into(),
            kind,
            name: object.name().into(),
            generation: json["metadata"]["generation"].as_u64(),
            is_actor_store: rules::is_actor_store(object),
            held_change: held.map(|(change, undo)| (change.into(), undo.into())),
            backends: Backend::all(object),
            governs: governed.flat_map(|fields| fields.keys().cloned()).collect(),
            component_type: (kind == "Component").then(|| text(&spec["type"]).into()),
            topic: (kind == "Subscription")
                .then(|| Topic { pubsub: text(&spec["pubsubname"]).into(), topic: text(&spec["topic"]).into() }),
            scopes: scopes.unwrap_or_default().iter().map(|scope| text(scope).into()).collect(),
        })
    }

    /// Whether the resource's scopes include this app, which must be in the same namespace. A Configuration has no
    /// scopes and so allows every app, although only the pods that name it use it.
    pub fn allows(&self, app_id: &str) -> bool {
        self.scopes.is_empty() || self.scopes.iter().any(|scope| scope == app_id)
    }

    /// Whether the resource is a Component whose type has the prefix `start`, such as `bindings.`.
    pub fn has_type(&self, start: &str) -> bool {
        self.component_type.as_ref().is_some_and(|name| name.starts_with(start))
    }

    /// Returns the suffixes for the message and for the fix of a sidecar that fails to initialize this Component.
    pub fn on_failure(&self) -> (String, String) {
        match &self.held_change {
            Some((change, undo)) => (format!(". {change}"), format!(". {undo}")),
            None if self.scopes.is_empty() => (String::new(), "; if this app does not need it, give it scopes".into()),
            None => Default::default(),
        }
    }

    pub fn is_subject_of(&self, finding: &Finding) -> bool {
        let object = &finding.object;
        object.kind.name() == self.kind && object.namespace == self.namespace && object.name == self.name
    }

    /// The resource's name as a table cell, linked to its web page.
    pub fn cell(&self) -> Cell {
        Cell::from(&self.name).linked(&["resources", &self.namespace, self.kind, &self.name])
    }

    pub fn detail(&self) -> Cell {
        let topic = self.topic.as_ref().map(|Topic { pubsub, topic }| format!("{topic} of {pubsub}"));
        Cell::or_none(self.component_type.clone().or(topic))
    }
}

impl Survey {
    pub fn new(inventory: Inventory, gaps: Vec<Gap>) -> Self {
        let pods = inventory.objects().filter(|object| object.kind().name() == "Pod");
        let mut pods: Vec<_> = pods.filter_map(|pod| Pod::of_app(&typed(pod.json())?)).collect();
        pods.sort_by_cached_key(|pod| (pod.namespace.clone(), pod.app_id.clone(), pod.name.clone()));
        let mut resources: Vec<_> = inventory.objects().filter_map(Resource::read).collect();
        resources.sort();
        let findings = mask::findings(&inventory);
        let errors: Vec<_> = findings.iter().filter(|finding| finding.severity == Severity::Error).collect();
        let workloads = inventory.objects().filter_map(|object| Workload::read(object, &errors)).collect();
        Self { pods, workloads, resources, findings, gaps, inventory }
    }

    /// Why the objects of a kind, such as `pods`, could not be read. `None` if they were read.
    pub fn gap(&self, plural: &str) -> Option<&Unseen> {
        self.gaps.iter().find(|gap| gap.plural == plural).map(|gap| &gap.reason)
    }

    /// Adds the actor types that an app's sidecars report, which no Kubernetes object shows, and reruns the rules to
    /// update the findings.
    pub fn add_actor_types(&mut self, namespace: &str, app_id: &str, types: Vec<String>) {
        if !types.is_empty() {
            self.inventory.add_actor_types(namespace, app_id, types);
            self.findings = mask::findings(&self.inventory);
        }
    }

    /// The pods by namespace and app ID.
    pub fn apps(&self) -> BTreeMap<(&str, &str), Vec<&Pod>> {
        let mut apps = BTreeMap::<_, Vec<_>>::new();
        for pod in &self.pods {
            apps.entry((pod.namespace.as_str(), pod.app_id.as_deref().unwrap_or_default())).or_default().push(pod);
        }
        apps
    }

    /// The names of the objects that have a finding of the severity error. If there are none but some kind could not be
    /// read, the result is unknown rather than empty.
    pub fn faulty(&self) -> Seen<Vec<String>> {
        let errors = self.findings.iter().filter(|finding| finding.severity == Severity::Error);
        let mut objects: Vec<_> = errors.map(|finding| finding.object.to_string()).collect();
        objects.sort();
        objects.dedup();
        self.gaps.first().filter(|_| objects.is_empty()).map_or(Ok(objects), |gap| Err(gap.reason.clone()))
    }

    pub fn listed_pods(&self) -> Seen<Vec<Pod>> {
        self.gap("pods").map_or_else(|| Ok(self.pods.clone()), |reason| Err(reason.clone()))
    }

    pub fn resources_view(&self) -> Vec<Block> {
        let mut by_object = HashMap::<_, Vec<&Finding>>::new();
        for finding in &self.findings {
            let object = &finding.object;
            by_object.entry((object.kind.name(), &*object.namespace, &*object.name)).or_default().push(finding);
        }
        let rows = self.resources.iter().map(|resource| {
            let Resource { namespace, kind, name, scopes, .. } = resource;
            let apps = match (*kind, scopes.is_empty()) {
                ("Configuration", _) => Cell::toned("those that name it", Tone::Muted),
                (_, true) => Cell::toned("all", Tone::Muted),
                (_, false) => some(scopes).into(),
            };
            let findings = by_object.get(&(*kind, namespace.as_str(), name.as_str())).into_iter().flatten().copied();
            vec![namespace.into(), (*kind).into(), resource.cell(), resource.detail(), apps, tally(findings)]
        });
        let columns = &["namespace", "kind", "name", "type or topic", "apps", "findings"];
        let blocks = [
            Block::Heading("Findings".into()),
            findings_table(&self.findings, &self.gaps),
            Block::Heading("All resources".into()),
            Block::table(columns, rows, none_unless(&self.gaps, "There are no resources of Dapr.")),
        ];
        incomplete(&self.gaps).into_iter().chain(blocks).collect()
    }
}

fn tone(severity: Severity) -> Tone {
    match severity {
        Severity::Error => Tone::Bad,
        Severity::Warning => Tone::Warning,
        Severity::Info => Tone::Muted,
    }
}

/// Counts the findings of the highest severity among them, as in "2 errors".
fn tally<'a>(findings: impl Iterator<Item = &'a Finding>) -> Cell {
    let severities: Vec<_> = findings.map(|finding| finding.severity).collect();
    severities.iter().max().map_or_else(Cell::none, |worst| {
        let number = severities.iter().filter(|severity| *severity == worst).count();
        Cell::toned(count(number, &worst.to_string()), tone(*worst))
    })
}

/// The object of a finding as a table cell. A Dapr resource links to its own web page, and any other object to that of
/// its app.
fn subject(finding: &Finding) -> Cell {
    let (object, cell) = (&finding.object, Cell::from(finding.object.to_string()));
    match finding.apps.first() {
        _ if object.kind.is_dapr() => cell.linked(&["resources", &object.namespace, object.kind.name(), &object.name]),
        Some(app_id) => cell.linked(&["apps", &object.namespace, app_id]),
        None => cell,
    }
}

/// Builds a table of findings, the most severe first.
pub fn findings_table(findings: &[Finding], gaps: &[Gap]) -> Block {
    let mut findings: Vec<_> = findings.iter().collect();
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let rows = findings.into_iter().map(|finding| {
        vec![
            Cell::toned(finding.severity.to_string(), tone(finding.severity)),
            Cell::from(finding.rule.code).linked(&["rules", finding.rule.code]),
            subject(finding),
            (&finding.problem).into(),
            (&finding.effect).into(),
            (&finding.fix).into(),
        ]
    });
    Block::table(&["severity", "code", "object", "problem", "effect", "fix"], rows, none_unless(gaps, "None."))
}
