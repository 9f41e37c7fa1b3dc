//! Parses a stored object: its name, its scopes and its wire format.
//!
//! This is the only place that looks into objects. An error concerns one object and names the field.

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

/// No sidecar reads them, and they are most of an object.
const UNREAD: [LeftOut; 2] =
    [(".metadata", "managedFields"), (".metadata.annotations", "kubectl.kubernetes.io/last-applied-configuration")];
/// Sidecars of 1.19 ignore an object with a lower generation than their copy, also one that was created again
/// (docs/compatibility/operator.md#generation).
const GENERATION: LeftOut = (".metadata", "generation");
/// Sidecars of 1.16 exit on a list of headers and on a textual timeout
/// (docs/compatibility/operator.md#configurations-for-116).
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

/// The apps that may load an object. One object may name more than a hundred thousand.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Scopes {
    #[default]
    All,
    Only(BTreeSet<String>),
}

impl Scopes {
    /// An empty list means all apps.
    pub fn new(apps: Vec<String>) -> Self {
        if apps.is_empty() { Self::All } else { Self::Only(apps.into_iter().collect()) }
    }

    /// Compares exactly, as sidecars do.
    pub fn include(&self, app: &AppId) -> bool {
        match self {
            Self::All => true,
            Self::Only(apps) => apps.contains(app.as_str()),
        }
    }

    /// The apps that are in both.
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
    /// Only empty in tests.
    pub resource_version: String,
    /// For Events about the object.
    pub uid: String,
    pub generation: i64,
    pub scopes: Scopes,
    pub template: Template,
    /// For sidecars that cannot use `template`. Usually there are none.
    pub forms: Vec<Form>,
    /// Whether the same version may be sent to a sidecar twice. If the sidecar itself resolved references in the
    /// object, it takes every repetition for a change and restarts
    /// (docs/compatibility/operator.md#repeating-an-object).
    pub is_repeatable: bool,
    /// Why sidecars of 1.19 would skip this WorkflowAccessPolicy.
    pub invalid: Option<Arc<str>>,
    /// A field of a newer CRD whose reference to a Secret is not resolved.
    pub unresolved_field: Option<Arc<str>>,
}

/// An object as the sidecars of one version get it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Form {
    pub version: SidecarVersion,
    /// Refers to no Secret.
    pub json: Bytes,
    /// Why this form of a WorkflowAccessPolicy lacks a grant.
    pub withheld: Option<Arc<str>>,
}

impl Object {
    /// `None` if sidecars of this version get `template`.
    pub fn form(&self, version: SidecarVersion) -> Option<&Form> {
        self.forms.iter().find(|form| form.version == version)
    }

    /// Ignores metadata and the values of Secrets.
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
    /// The field, what was found and what is allowed.
    pub reason: String,
    /// The object without unreadable optional durations, if everything else can be read. A WorkflowAccessPolicy
    /// without its rules, because a sidecar without a policy allows everything.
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

/// Namespace and name; `None` if they cannot be read.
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
        // Sidecars of 1.16 and 1.17 reopen a Subscription at every event. The other kinds are listed after a
        // reconnect.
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

/// What sidecars do not get of this kind, besides [`UNREAD`].
const fn left_out(kind: ApiKind) -> &'static [LeftOut] {
    match kind {
        ApiKind::Component | ApiKind::McpServer => &[GENERATION],
        // The short forms arrive as long ones.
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
