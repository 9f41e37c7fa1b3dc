//! The state of a sidecar, from its pod and from its metadata API, and the table of the command `sidecars`. Only the
//! metadata shows which resources a sidecar has loaded, because it acknowledges nothing to the operator.

use serde::{Deserialize, Serialize};

use super::certificate::{Certificate, Trust};
use super::pod::Pod;
use super::resource::Resource;
use super::seen::{self, Seen};
use crate::core::jobs::INTERNAL;
use crate::core::output::view::{Block, Cell, Tone};
use crate::core::output::words::minor_version;

/// The sidecar's answer to `/v1.0/metadata`. Fields in which an app may have stored its own values are left out.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Metadata {
    pub runtime_version: String,
    pub enabled_features: Vec<String>,
    pub components: Vec<Named>,
    pub http_endpoints: Vec<Named>,
    pub mcp_servers: Vec<Named>,
    pub resiliencies: Vec<Named>,
    pub workflow_access_policies: Vec<Named>,
    pub subscriptions: Vec<Subscription>,
    pub actor_runtime: ActorRuntime,
    pub scheduler: SchedulerLink,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct Named {
    pub name: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(default)]
pub struct Subscription {
    pub pubsubname: String,
    pub topic: String,
    /// How the subscription was made: `DECLARATIVE` by a Subscription resource, or `PROGRAMMATIC` or `STREAMING` by the
    /// app's code.
    #[serde(rename = "type")]
    pub origin: String,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ActorRuntime {
    pub runtime_status: String,
    pub active_actors: Vec<ActiveActors>,
    pub placement: String,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct ActiveActors {
    #[serde(rename = "type")]
    pub actor_type: String,
    pub count: u64,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default, rename_all = "camelCase")]
pub struct SchedulerLink {
    #[serde(alias = "connected_addresses")]
    pub connected_addresses: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Sidecar {
    pub namespace: String,
    pub app_id: String,
    pub pod: String,
    /// The address under which placement knows the sidecar: the pod's IP with the internal gRPC port.
    pub host: Option<String>,
    pub version: Option<String>,
    pub is_running: bool,
    pub ready: bool,
    pub restarts: u64,
    pub problem: Option<String>,
    /// How the sidecar's trust anchors relate to those that sentry publishes.
    pub roots: Option<Trust>,
    /// The name of the sidecar's Configuration.
    pub configuration: Option<String>,
    #[serde(skip)]
    pub is_native: bool,
    /// The name and the key of the Secret with the token that the sidecar's API requires.
    #[serde(skip)]
    pub api_token: Option<(String, String)>,
    /// The sidecar's metadata, or why it could not be read.
    #[serde(serialize_with = "seen::serialize")]
    pub reported: Seen<Metadata>,
}

impl ActiveActors {
    /// Whether this is one of daprd's internal actor types, which run an app's workflows.
    pub fn is_internal(&self) -> bool {
        self.actor_type.starts_with(INTERNAL)
    }
}

impl Metadata {
    pub fn has_loaded(&self, component: &str) -> bool {
        self.components.iter().any(|one| one.name == component)
    }

    /// Whether the sidecar lists the resource as loaded. `None` if its version of daprd does not list resources of this
    /// kind.
    pub fn has(&self, resource: &Resource) -> Option<bool> {
        let list = match resource.kind {
            "Component" => &self.components,
            "HTTPEndpoint" => &self.http_endpoints,
            "MCPServer" if self.is_since_1_18() => &self.mcp_servers,
            "Resiliency" if self.is_since_1_18() => &self.resiliencies,
            "WorkflowAccessPolicy" if self.is_since_1_18() => &self.workflow_access_policies,
            _ => {
                let wanted = resource.topic.as_ref()?;
                let is_it = |one: &Subscription| one.pubsubname == wanted.pubsub && one.topic == wanted.topic;
                return Some(self.subscriptions.iter().any(|one| is_it(one) && one.origin == "DECLARATIVE"));
            }
        };
        Some(list.iter().any(|named| named.name == resource.name))
    }

    /// Whether the sidecar is daprd 1.18 or later. A build without a version number is assumed to be new.
    pub fn is_since_1_18(&self) -> bool {
        minor_version(&self.runtime_version).is_none_or(|version| version >= (1, 18))
    }

    /// Whether hot reload is on, so that the sidecar loads resources that are created after its start.
    /// `enabled_features` also lists the features that are on by default.
    pub fn reloads(&self) -> bool {
        self.enabled_features.iter().any(|feature| feature == "HotReload")
    }

    /// Whether the sidecar is still waiting for the app to open its port and pass its first health check.
    pub fn awaits_app(&self) -> bool {
        self.actor_runtime.runtime_status == "INITIALIZING"
    }

    /// Whether the sidecar is connected to placement.
    pub fn is_placed(&self) -> bool {
        self.actor_runtime.placement == "placement: connected"
    }
}

impl Sidecar {
    pub fn new(pod: &Pod, reported: Seen<Metadata>, published: &[Certificate]) -> Self {
        let container = pod.container.as_ref();
        let host = pod.address.as_ref().zip(container).map(|(address, container)| {
            let port = container.internal_port();
            if address.contains(':') { format!("[{address}]:{port}") } else { format!("{address}:{port}") }
        });
        let problem = match (container, &pod.skipped) {
            (None, Some(reason)) => Some(format!("no sidecar: {reason}")),
            (None, None) => Some("no sidecar was injected".into()),
            (Some(_), _) => pod.trouble.clone(),
        };
        let configuration = container.and_then(|container| container.flag("--config")?.split(',').next());
        Self {
            namespace: pod.namespace.clone(),
            app_id: pod.app_id.clone().unwrap_or_default(),
            pod: pod.name.clone(),
            host,
            version: pod.version().map(Into::into),
            is_running: pod.running().is_some(),
            ready: pod.is_ready && container.is_some(),
            restarts: container.map_or(0, |container| container.restarts),
            problem,
            roots: container.and_then(|container| Trust::of(&container.anchors, published)),
            configuration: configuration.filter(|name| !name.is_empty()).map(Into::into),
            is_native: container.is_some_and(|container| container.restart_policy.as_deref() == Some("Always")),
            api_token: container.and_then(|container| container.api_token.clone()),
            reported,
        }
    }

    /// The actor types that the sidecar lists, with daprd's own ones for workflows, even if it does not host them now.
    pub fn actor_types(&self) -> impl Iterator<Item = &ActiveActors> {
        self.reported.iter().flat_map(|reported| &reported.actor_runtime.active_actors)
    }

    /// Whether the sidecar has actor types, but none of `components` is an actor state store for its app.
    pub fn lacks_actor_store(&self, components: &[Resource]) -> bool {
        let is_its = |store: &Resource| store.namespace == self.namespace && store.allows(&self.app_id);
        self.actor_types().next().is_some() && !components.iter().any(|one| one.is_actor_store && is_its(one))
    }

    /// Whether the sidecar can host actors, for which it must be connected to placement. daprd 1.18 and later also need
    /// an actor state store: without one they still list their types, but host no actors.
    pub fn is_host(&self, components: Option<&[Resource]>) -> bool {
        let has_no_store = || components.is_some_and(|components| self.lacks_actor_store(components));
        self.reported.as_ref().is_ok_and(|it| it.is_placed() && !(it.is_since_1_18() && has_no_store()))
    }

    pub fn readiness(&self) -> Cell {
        if self.ready { Cell::toned("yes", Tone::Good) } else { Cell::toned("no", Tone::Bad) }
    }

    pub fn placement(&self) -> Cell {
        match &self.reported {
            Ok(reported) if reported.is_placed() => "connected".into(),
            Ok(reported) if reported.actor_runtime.runtime_status == "DISABLED" => Cell::toned("off", Tone::Muted),
            Ok(_) => Cell::toned("not connected", Tone::Warning),
            Err(_) => Cell::none(),
        }
    }

    /// A table cell with the number of scheduler replicas that the sidecar lists as connected.
    pub fn schedulers(&self) -> Cell {
        Cell::or_none(
            self.reported.as_ref().ok().map(|reported| reported.scheduler.connected_addresses.len().to_string()),
        )
    }

    /// A table cell with the pod's problem, or else with the reason why the sidecar's metadata could not be read.
    /// `None` if all is well.
    pub fn complaint(&self) -> Option<Cell> {
        let silence =
            self.reported.as_ref().err().map(|reason| Cell::toned(format!("no report: {reason}"), Tone::Warning));
        self.problem.as_ref().map(|problem| Cell::toned(problem, Tone::Bad)).or(silence)
    }
}

const COLUMNS: [&str; 13] = [
    "namespace",
    "app",
    "pod",
    "daprd",
    "ready",
    "roots",
    "components",
    "placement",
    "schedulers",
    "problem",
    "restarts",
    "address",
    "configuration",
];
/// The number of leading `COLUMNS` in the default table. The others appear only with `-o wide`.
const NARROW: usize = 10;

fn table(sidecars: &[Sidecar], columns: &'static [&'static str]) -> Vec<Block> {
    let rows = sidecars.iter().map(|sidecar| {
        let cells = [
            (&sidecar.namespace).into(),
            Cell::app(&sidecar.namespace, &sidecar.app_id),
            (&sidecar.pod).into(),
            Cell::or_none(sidecar.version.as_ref()),
            sidecar.readiness(),
            Trust::cell(sidecar.roots),
            Cell::or_none(sidecar.reported.as_ref().ok().map(|reported| reported.components.len().to_string())),
            sidecar.placement(),
            sidecar.schedulers(),
            sidecar.complaint().unwrap_or_else(Cell::none),
            sidecar.restarts.to_string().into(),
            Cell::or_none(sidecar.host.as_ref()),
            Cell::or_none(sidecar.configuration.as_ref()),
        ];
        cells.into_iter().take(columns.len()).collect()
    });
    vec![Block::table(columns, rows, "No pod uses Dapr.")]
}

pub fn view(sidecars: &[Sidecar]) -> Vec<Block> {
    table(sidecars, &COLUMNS[..NARROW])
}

pub fn wide_view(sidecars: &[Sidecar]) -> Vec<Block> {
    table(sidecars, &COLUMNS)
}
