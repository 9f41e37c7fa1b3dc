//! Reads from a Component's JSON how daprd initializes it. That decides whether and how a change of the Component gets
//! a *trial*, in which one sidecar, the canary, gets it before the others.

use std::collections::BTreeMap;
use std::time::Duration;

use literals::duration::GoDuration;
use rules::CANARY_ANNOTATION;
use runtime::events::hash;
use serde::Deserialize;
use serde_json::value::RawValue;

/// daprd's default of `initTimeout`.
const INIT_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Startup {
    /// The part of `spec.type` before the dot, such as `state`.
    pub category: String,
    pub init_timeout: Duration,
    /// Whether a change needs a trial. False with `ignoreErrors`, because a failed initialization then makes no sidecar
    /// exit, and with the annotation `dapr.io/canary: "false"`.
    pub needs_trial: bool,
    /// Whether the Component has the setting `actorStateStore`. daprd before 1.18.2 ignores changes of such a
    /// Component.
    pub is_actor_store: bool,
    /// A hash of `spec` and `auth`, on which the initialization depends. A change of the scopes does not affect it.
    pub settings: u64,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Component<'a> {
    metadata: Metadata,
    #[serde(borrow)]
    spec: Option<&'a RawValue>,
    #[serde(borrow)]
    auth: Option<&'a RawValue>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Metadata {
    annotations: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Spec {
    r#type: String,
    init_timeout: String,
    ignore_errors: bool,
    metadata: Option<Vec<Setting>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Setting {
    name: String,
}

impl Startup {
    /// Parses `json`, the Component as sidecars get it. Whatever cannot be parsed gets its default.
    pub fn read(json: &[u8]) -> Self {
        let Component { metadata, spec, auth } = serde_json::from_slice(json).unwrap_or_default();
        let settings = hash([spec, auth].map(|part| part.map(RawValue::get)));
        let spec: Spec = spec.and_then(|spec| serde_json::from_str(spec.get()).ok()).unwrap_or_default();
        let is_exempt = metadata.annotations.get(CANARY_ANNOTATION).is_some_and(|it| it.eq_ignore_ascii_case("false"));
        let init_timeout = spec.init_timeout.parse().ok().and_then(GoDuration::to_std);
        Self {
            category: spec.r#type.split('.').next().unwrap_or_default().chars().take(20).collect(),
            init_timeout: init_timeout.unwrap_or(INIT_TIMEOUT),
            needs_trial: !spec.ignore_errors && !is_exempt,
            is_actor_store: spec.metadata.iter().flatten().any(|it| it.name.eq_ignore_ascii_case("actorStateStore")),
            settings,
        }
    }
}
