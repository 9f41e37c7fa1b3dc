//! Parses a Dapr resource from the API server into an [`Object`]: its name, its scopes, and the JSON that sidecars get.
//!
//! The code that distributes objects works only with the result, and never parses their JSON. An error affects only the
//! one object, and names the invalid field.

mod long_forms;
mod references;

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use crds::go::METADATA;
use identity::{AppId, Namespace, SpiffeId};
use serde_json::value::{RawValue, to_raw_value};

use self::long_forms::LongForms;
use self::references::resolve_rule;
use super::go_encoder::{BadDuration, Encoder, LeftOut, References};
use super::policy;
use super::raw_json::{self, FieldError, RawMap, read_map, read_text, read_texts};
use super::template::Template;
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::distribution::sidecar_version::SidecarVersion;

/// Metadata that is stripped from every object. No sidecar reads it, and it makes up most of an object's size.
const UNREAD: [LeftOut; 2] =
    [(".metadata", "managedFields"), (".metadata.annotations", "kubectl.kubernetes.io/last-applied-configuration")];
/// The generation is stripped from some kinds. Sidecars of 1.19 ignore an object with a lower generation than their
/// copy, even one that was deleted and created again (docs/compatibility/operator.md#generation).
const GENERATION: LeftOut = (".metadata", "generation");
/// The fields that are stripped from Configurations for sidecars of 1.16. Those exit if the headers are a list or the
/// timeout is a string (docs/compatibility/operator.md#configurations-for-116).
const UNREADABLE_FOR_1_16: [LeftOut; 2] = [(".spec.tracing.otel", "headers"), (".spec.tracing.otel", "timeout")];

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ObjectKey {
    pub namespace: Namespace,
    pub name: String,
}

impl std::fmt::Display for ObjectKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}/{}", self.namespace, self.name)
    }
}

/// The identity of a sidecar, from its certificate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct AppIdentity {
    pub namespace: Namespace,
    pub app_id: AppId,
}

impl From<&SpiffeId> for AppIdentity {
    fn from(id: &SpiffeId) -> Self {
        Self { namespace: id.namespace().clone(), app_id: id.app_id().clone() }
    }
}

/// The apps that may load an object. They are kept in a set, because one object may name more than a hundred thousand.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Scopes {
    #[default]
    All,
    Only(BTreeSet<String>),
}

impl Scopes {
    /// Builds the scopes from an object's list of app ids. An empty list means all apps.
    pub fn new(apps: Vec<String>) -> Self {
        if apps.is_empty() { Self::All } else { Self::Only(apps.into_iter().collect()) }
    }

    /// Whether `app` is in scope. App ids are compared exactly, as sidecars compare them.
    pub fn include(&self, app: &AppId) -> bool {
        match self {
            Self::All => true,
            Self::Only(apps) => apps.contains(app.as_str()),
        }
    }

    /// The intersection of two scopes.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        match (self, other) {
            (Self::All, scopes) | (scopes, Self::All) => scopes.clone(),
            (Self::Only(apps), Self::Only(others)) => Self::Only(apps.intersection(others).cloned().collect()),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Object {
    pub key: ObjectKey,
    /// The object's `resourceVersion`. It is empty only in tests.
    pub resource_version: String,
    /// `metadata.uid`, by which Kubernetes Events refer to the object.
    pub uid: String,
    pub generation: i64,
    pub scopes: Scopes,
    /// The JSON that sidecars get, with slots for the values of Secrets.
    pub template: Template,
    /// Variants of the object for releases of daprd that cannot use `template`. Usually there are none.
    pub forms: Vec<Form>,
    /// Whether the same version may be sent to a sidecar again. It is false if that is harmful or never needed. For
    /// example, daprd 1.18 resolves references in its own copy of an HTTPEndpoint, so a repetition looks like a change
    /// and restarts it (docs/compatibility/operator.md#repeating-an-object).
    pub is_repeatable: bool,
    /// For a WorkflowAccessPolicy that sidecars of 1.19 would skip as invalid: the reason.
    pub invalid: Option<Arc<str>>,
    /// The path of a field from a newer CRD that refers to a Secret. The operator does not resolve that reference.
    pub unresolved_field: Option<Arc<str>>,
}

/// A variant of an object for the sidecars of one release, without the fields or grants that they cannot handle.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Form {
    pub version: SidecarVersion,
    /// The complete JSON. It needs no values of Secrets filled in.
    pub json: Bytes,
    /// For a WorkflowAccessPolicy: why the first of the removed grants was removed.
    pub withheld: Option<Arc<str>>,
}

impl Object {
    /// The variant for sidecars of this release; `None` if they get the normal `template`.
    pub fn form(&self, version: SidecarVersion) -> Option<&Form> {
        self.forms.iter().find(|form| form.version == version)
    }

    /// Whether both objects have the same scopes and content, ignoring metadata and the values of Secrets.
    pub fn has_same_spec(&self, other: &Self) -> bool {
        self.scopes == other.scopes && self.template.has_same_body(&other.template)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{kind} {object} cannot be read: {reason}")]
pub struct Unreadable {
    pub kind: &'static str,
    /// Namespace and name as far as they can be read.
    pub object: String,
    /// A message that names the invalid field, the value that was found, and what is allowed.
    pub reason: String,
    /// A fallback that can still be served, if the remainder of the object is readable: the object without its
    /// unreadable optional durations. For a WorkflowAccessPolicy it is the policy without rules, which denies
    /// everything, because a sidecar without any policy would allow everything.
    pub rest: Option<Box<Object>>,
}

pub fn read(kind: ApiKind, json: &str) -> Result<Object, Unreadable> {
    read_object(kind, json, BadDuration::Refused).map_err(|error| Unreadable {
        kind: kind.name(),
        object: label(json).unwrap_or_else(|| "with unreadable metadata".to_owned()),
        reason: error.to_string(),
        rest: read_object(kind, json, BadDuration::LeftOut).ok().map(Box::new),
    })
}

/// The object's `namespace/name`, for error messages; `None` if its metadata cannot be read.
fn label(json: &str) -> Option<String> {
    let members: RawMap<'_> = serde_json::from_str(json).ok()?;
    let Head { namespace, name, .. } = read_head(&members).ok()?;
    Some(format!("{namespace}/{name}"))
}

fn read_object(kind: ApiKind, json: &str, bad_duration: BadDuration) -> Result<Object, FieldError> {
    let raw: &RawValue = serde_json::from_str(json).map_err(|error| FieldError {
        path: "(root)".to_owned(),
        found: error.to_string(),
        expected: "JSON",
    })?;
    let mut members = read_map(raw, "(root)")?;
    let Head { namespace, name, resource_version, uid, generation } = read_head(&members)?;
    let namespace = Namespace::parse(&namespace).map_err(|_| FieldError {
        path: "metadata.namespace".to_owned(),
        found: format!("{namespace:?}"),
        expected: "the name of a namespace",
    })?;
    let long_forms;
    if kind == ApiKind::Subscription {
        long_forms = LongForms::of(&members)?;
        long_forms.put_into(&mut members);
    }
    if kind == ApiKind::WorkflowAccessPolicy && bad_duration == BadDuration::LeftOut {
        members.remove("spec");
    }
    let scopes =
        if kind == ApiKind::Configuration { Vec::new() } else { read_texts(members.get("scopes").copied(), "scopes")? };
    let encoder = Encoder::new(resolve_rule(kind, &members)?).bad_duration(bad_duration);
    let (template, references) = encode(kind, members.clone(), encoder)?;
    let spec = members.get("spec").copied().filter(|_| kind == ApiKind::WorkflowAccessPolicy);
    let invalid = spec.map(read_policy).transpose()?.and_then(policy::invalid).map(Into::into);
    let unresolved_field = references.in_newer_field.map(Into::into);
    let forms = match kind {
        ApiKind::Configuration => {
            let encoder = Encoder::new(None).bad_duration(bad_duration).leave_out(&UNREADABLE_FOR_1_16);
            let json = encode(kind, members, encoder)?.0.unresolved();
            let differs = json != template.unresolved();
            differs.then_some(Form { version: SidecarVersion::V1_16, json, withheld: None }).into_iter().collect()
        }
        ApiKind::WorkflowAccessPolicy => policy_forms(&members)?,
        _ => Vec::new(),
    };
    let is_repeatable = match kind {
        ApiKind::Resiliency => true,
        ApiKind::Configuration | ApiKind::HttpEndpoint => !references.exist,
        // Sidecars of 1.16 and 1.17 reopen a Subscription at every event. Components, MCPServers and
        // WorkflowAccessPolicies need no repetition, because sidecars list them after a reconnect.
        ApiKind::Component | ApiKind::McpServer | ApiKind::Subscription | ApiKind::WorkflowAccessPolicy => false,
    };
    let (key, scopes) = (ObjectKey { namespace, name }, Scopes::new(scopes));
    Ok(Object {
        key,
        resource_version,
        uid,
        generation,
        scopes,
        template,
        forms,
        is_repeatable,
        invalid,
        unresolved_field,
    })
}

fn read_policy(spec: &RawValue) -> Result<serde_json::Value, FieldError> {
    raw_json::read(spec, "spec", "an object with at most 128 levels")
}

/// Builds a variant of a WorkflowAccessPolicy for each release that cannot enforce all its grants.
fn policy_forms(members: &RawMap<'_>) -> Result<Vec<Form>, FieldError> {
    let mut forms = Vec::new();
    let Some(stored) = members.get("spec") else {
        return Ok(forms);
    };
    for version in policy::RESTRICTED {
        let mut spec = read_policy(stored)?;
        let Some(reason) = policy::restrict(&mut spec, version) else {
            continue;
        };
        let spec = to_raw_value(&spec).expect("a value of JSON can be written");
        let mut members = members.clone();
        members.insert("spec".to_owned(), &spec);
        let (template, _) = encode(ApiKind::WorkflowAccessPolicy, members, Encoder::new(None))?;
        forms.push(Form { version, json: template.unresolved(), withheld: Some(reason.into()) });
    }
    Ok(forms)
}

struct Head {
    namespace: String,
    name: String,
    resource_version: String,
    uid: String,
    generation: i64,
}

fn read_head(members: &RawMap<'_>) -> Result<Head, FieldError> {
    let metadata = match members.get("metadata") {
        Some(raw) => read_map(raw, "metadata")?,
        None => RawMap::new(),
    };
    let text = |key: &str| read_text(metadata.get(key).copied(), &format!("metadata.{key}"));
    Ok(Head {
        namespace: text("namespace")?,
        name: text("name")?,
        resource_version: text("resourceVersion")?,
        uid: text("uid")?,
        generation: metadata.get("generation").and_then(|raw| raw.get().parse().ok()).unwrap_or_default(),
    })
}

/// The members that are stripped from objects of this kind, in addition to [`UNREAD`].
const fn left_out(kind: ApiKind) -> &'static [LeftOut] {
    match kind {
        ApiKind::Component | ApiKind::McpServer => &[GENERATION],
        // `spec.route` and `spec.scopes` are short forms, which were already copied to the fields that sidecars read.
        ApiKind::Subscription => &[GENERATION, (".spec", "route"), (".spec", "scopes")],
        ApiKind::Configuration | ApiKind::HttpEndpoint | ApiKind::Resiliency | ApiKind::WorkflowAccessPolicy => &[],
    }
}

fn encode(kind: ApiKind, mut members: RawMap<'_>, encoder: Encoder) -> Result<(Template, References), FieldError> {
    let mut encoder = encoder.leave_out(&UNREAD).leave_out(left_out(kind));
    members.retain(|key, _| !["kind", "apiVersion", "status"].contains(&key.as_str()));
    encoder.literal(&kind.type_prefix());
    encoder.field("", members.remove(METADATA.key), &METADATA)?;
    encoder.begin_body();
    encoder.members(",", &members, kind.root().fields)?;
    encoder.literal("}");
    let references = encoder.take_references();
    Ok((encoder.finish(), references))
}

#[cfg(test)]
mod tests;
