//! Explains failing requests from what is known about their route and their target. For example, the called app may
//! have no ready pod, the Service behind a Component no endpoints, or the sidecar no connection to placement.

use rules::{Severity, nearest, rule};

use super::calls;
use super::subject::{Running, Subject};
use super::symptom::Symptom;
use crate::core::facts::resource::Resource;
use crate::core::facts::role::Role;
use crate::core::jobs::INTERNAL;
use crate::core::output::words::some;
use crate::core::traffic::Kind;

pub const START_SERVER: &str = "start its server, or correct the address in the Component";
const ELSEWHERE: &str = "this namespace has none of that name, unlike";

/// A reason why no request to a target can succeed, and the fix for it.
pub type Obstacle = (String, String);

/// The target of requests that fail in one sidecar. `app` is the sidecar's own app, and `apps` are all known apps.
pub struct Target<'s, 'a> {
    pub app: &'s Subject<'a>,
    pub apps: &'s [Subject<'a>],
    pub sidecar: Running<'a>,
    pub symptom: Symptom<'a>,
}

impl<'s, 'a> Target<'s, 'a> {
    /// The Component that the failing requests use: the one that they name, or else the only one that they can mean.
    /// For actors and workflows that is the actor state store, but only if the Services behind it are down.
    pub fn component(&self) -> Option<&'a Resource> {
        let (peer, mut all) = (self.symptom.peer, self.app.components());
        let is_dead = |one: &&Resource| self.app.evidence.surroundings.outage(one).is_some();
        match peer.kind {
            Kind::Actor if !peer.name.is_empty() && self.no_host().is_some() => None,
            Kind::Actor | Kind::Workflow | Kind::Reminder | Kind::Execution => {
                all.find(|one| one.is_actor_store).filter(is_dead)
            }
            Kind::Lock if peer.name.is_empty() => {
                let mut locks = all.filter(|one| one.has_type("lock."));
                locks.next().filter(|_| locks.next().is_none())
            }
            kind => all.find(|one| kind.has_component() && one.name == peer.name),
        }
    }

    fn callee(&self) -> Option<&'s Subject<'a>> {
        let peer = Some(self.symptom.peer).filter(|peer| peer.kind == Kind::Call)?;
        let wanted = peer.name.split_once('.').unwrap_or((&peer.name, self.app.namespace));
        self.apps.iter().find(|app| (app.id, app.namespace) == wanted)
    }

    pub fn lacks_token(&self) -> bool {
        let counts = self.symptom.counts;
        counts.is_of_api && counts.status() == Some("401") && self.sidecar.daprd.api_token.is_some()
    }

    /// A definite reason why no request to the target can succeed, with its fix. `None` if no such reason is known.
    pub fn obstacle(&self) -> Option<Obstacle> {
        let (peer, counts) = (self.symptom.peer, self.symptom.counts);
        if self.lacks_token() {
            let fix = "let the app send the token of dapr.io/api-token-secret; the SDKs read it from DAPR_API_TOKEN";
            return Some(("the requests lack the sidecar's API token".into(), fix.into()));
        }
        let outage = || Some((self.app.evidence.surroundings.outage(self.component()?)?, START_SERVER.into()));
        match peer.kind {
            Kind::Call => self.of_callee(),
            Kind::Actor => {
                self.cut_off(Role::Placement).or_else(|| self.no_host()).or_else(outage).or_else(|| self.of_host())
            }
            Kind::Workflow => {
                let services = || [Role::Placement, Role::Scheduler].into_iter().find_map(|role| self.cut_off(role));
                store_of(self.app).or_else(services).or_else(|| self.no_worker())
            }
            Kind::Schedule => self.cut_off(Role::Scheduler),
            // daprd's binding metrics also count requests to a binding that it has not loaded. For other Components,
            // such requests appear only in the metrics of its API.
            kind if kind.has_component() && counts.is_of_api || kind == Kind::OutputBinding => {
                self.not_loaded().or_else(outage)
            }
            _ => outage(),
        }
    }

    /// The obstacle if the sidecar cannot use placement or the scheduler.
    fn cut_off(&self, role: Role) -> Option<Obstacle> {
        let (name, is_cut_off) = match role {
            Role::Placement => ("placement", !self.sidecar.reported()?.is_placed()),
            _ => ("the scheduler", self.app.evidence.stopped.contains(&role) || self.sidecar.lacks_address(role)),
        };
        is_cut_off.then(|| (format!("the sidecar is not connected to {name}"), self.sidecar.way_to(self.app, role)))
    }

    fn no_worker(&self) -> Option<Obstacle> {
        let may_have =
            |one: Running<'_>| one.reported().is_none() || one.actor_types().any(|it| it.starts_with(INTERNAL));
        let why = ("the app has no workflow worker".into(), "let the app start its workflow worker".into());
        (!self.app.running().any(may_have)).then_some(why)
    }

    /// Another namespace that has an app or Component with the name that the requests use.
    fn home(&self) -> Option<&'a String> {
        self.app.evidence.surroundings.homes.get(&self.symptom.peer.name)?.iter().find(|it| *it != self.app.namespace)
    }

    /// The obstacle for calls to another app: it has no ready pod, has a fault that keeps calls from it, or does not
    /// exist in this namespace.
    fn of_callee(&self) -> Option<Obstacle> {
        let name = Some(&self.symptom.peer.name).filter(|name| !name.is_empty() && self.app.knows_all(&["pods"]))?;
        if let Some(callee) = self.callee() {
            let fault = || calls::causes(callee, self.apps).into_iter().find(|cause| cause.is_fault);
            return match () {
                () if callee.ready() == 0 => Some(("it has no ready pod".into(), callee.describe())),
                () if callee.lacks_port() => Some(("it has no dapr.io/app-port".into(), callee.describe())),
                () => fault().map(|cause| (cause.message, format!("in {name}, {}", cause.fix))),
            };
        }
        let may_be_endpoint = name.contains(['.', ':'])
            || !self.app.knows_all(&["httpendpoints"])
            || self.app.resources().any(|one| one.kind == "HTTPEndpoint" && one.name == *name);
        (self.symptom.counts.is_of_api && !may_be_endpoint).then(|| match self.home() {
            Some(home) => (format!("{ELSEWHERE} {home}"), format!("if that is meant, call it as {name}.{home}")),
            None => (
                "this namespace has no such app".into(),
                self.correct(self.neighbours().map(|app| app.id), "deploy it"),
            ),
        })
    }

    /// All apps in the namespace of the sidecar's app, including that app.
    pub fn neighbours(&self) -> impl Iterator<Item = &'s Subject<'a>> {
        self.apps.iter().filter(|other| other.namespace == self.app.namespace)
    }

    /// Advice for a name that was not found. It suggests a similar name among `known`, or else the action `otherwise`.
    fn correct(&self, known: impl Iterator<Item = &'a str>, otherwise: &str) -> String {
        let near = nearest(&self.symptom.peer.name, known);
        near.map_or_else(
            || format!("{otherwise}, or correct the name in the app"),
            |near| format!("let the app name {near}"),
        )
    }

    /// The obstacle if the sidecar has not loaded the Component that the requests name. For requests without a name, it
    /// is that the app gets no Component of their kind.
    fn not_loaded(&self) -> Option<Obstacle> {
        let (kind, name) = (self.symptom.peer.kind, &self.symptom.peer.name);
        if name.is_empty() {
            let start = kind.component_type().filter(|_| self.app.knows_all(&["components"]))?;
            let fix = "create one in this namespace, with the app in its scopes";
            let has_one = self.app.components().any(|one| one.has_type(start));
            return (!has_one).then(|| (format!("the app gets no Component of a type {start}*"), fix.into()));
        }
        if self.sidecar.reported()?.has_loaded(name) {
            return None;
        }
        let is_it =
            |one: &&Resource| one.kind == "Component" && one.namespace == self.app.namespace && one.name == *name;
        Some(match (self.app.survey.resources.iter().find(is_it), self.home()) {
            (Some(one), _) if one.allows(self.app.id) => ("the sidecar has not loaded it".into(), self.app.describe()),
            (Some(one), _) => (format!("its scopes are {}", some(&one.scopes)), "add the app to its scopes".into()),
            _ if !self.app.knows_all(&["components"]) => ("the sidecar has not loaded it".into(), self.app.describe()),
            (None, Some(home)) => (format!("{ELSEWHERE} {home}"), "create it in the app's namespace".into()),
            (None, None) => {
                let known = self.app.components().map(|one| one.name.as_str());
                ("the sidecar has no such Component".into(), self.correct(known, "create it"))
            }
        })
    }

    /// Whether a sidecar hosts the called actor type. Calls over gRPC do not record it, so any type may be meant.
    fn hosts(&self, sidecar: Running<'_>) -> bool {
        let name = &self.symptom.peer.name;
        sidecar.actor_types().any(|it| it == name || name.is_empty() && !it.starts_with(INTERNAL))
    }

    /// The obstacle if no running sidecar of the namespace hosts the called actor type. An app without a ready pod may
    /// be its host, so those are named.
    fn no_host(&self) -> Option<Obstacle> {
        let mut sidecars = self.neighbours().flat_map(Subject::running);
        if !self.app.knows_all(&["pods"]) || sidecars.any(|one| one.reported().is_none() || self.hosts(one)) {
            return None;
        }
        let other = self.apps.iter().find(|app| app.running().any(|one| self.hosts(one)));
        let stopped: Vec<_> = self.neighbours().filter(|app| app.ready() == 0).map(|app| app.id).collect();
        let other = other.filter(|_| !self.symptom.peer.name.is_empty());
        let other = other.map(|app| format!(", but {} in {} does", app.id, app.namespace)).unwrap_or_default();
        let stopped =
            if stopped.is_empty() { String::new() } else { format!("; without a ready pod: {}", some(stopped)) };
        let fix = "correct the type's name, or run its host here, because actors cannot be called across namespaces";
        Some((format!("no running app of this namespace hosts it{other}{stopped}"), fix.into()))
    }

    /// The obstacle if the only app that hosts the called actor type has no working actor state store, or is not
    /// connected to placement.
    fn of_host(&self) -> Option<Obstacle> {
        let mut hosts = self.neighbours().filter(|app| app.running().any(|one| self.hosts(one)));
        let host = hosts.next().filter(|_| hosts.next().is_none())?;
        let is_unplaced = host.running().all(|one| one.reported().is_some_and(|it| !it.is_placed()));
        let unplaced = is_unplaced.then(|| (format!("{} is not connected to placement", host.id), host.describe()));
        store_of(host).or(unplaced).map(|(why, fix)| (format!("its host is {}, and {why}", host.id), fix))
    }

    /// Advice that names whatever else is known to affect these requests: open circuit breakers, policies that apply to
    /// them, and a warning of `analyze`. These are only hints, because the policies' rules are not evaluated, and may
    /// well allow the requests.
    pub fn hints(&self) -> Vec<String> {
        let (peer, around) = (self.symptom.peer, &self.app.evidence.surroundings);
        let callee = self.callee().and_then(|app| Some((app, app.serving().next()?)));
        let own: &[_] = match peer.kind {
            kind if kind.is_inbound() => &["appHttpPipeline"],
            Kind::Secret => &["secrets", "api", "httpPipeline"],
            _ => &["api", "httpPipeline"],
        };
        let mut policies = configured(self.app, self.sidecar, own);
        policies
            .extend(callee.iter().flat_map(|(app, one)| configured(app, *one, &["accessControl", "appHttpPipeline"])));
        let is_of_workflows = matches!(peer.kind, Kind::Workflow | Kind::Execution) || peer.name.starts_with(INTERNAL);
        let resources = self.app.survey.resources.iter().filter(|one| match one.kind {
            _ if one.namespace != self.app.namespace => false,
            "Resiliency" => one.allows(self.app.id) && one.governs.contains(&peer.name),
            kind => kind == "WorkflowAccessPolicy" && is_of_workflows,
        });
        policies.extend(resources.map(|one| format!("the {} {}", one.kind, one.name)));
        let network = around.policy(self.sidecar.pod, "Egress").or_else(|| around.policy(callee?.1.pod, "Ingress"));
        policies.extend(network.filter(|_| !peer.kind.is_inbound()).map(|name| format!("the NetworkPolicy {name}")));
        let mut breakers = self.sidecar.reading().into_iter().flat_map(|reading| &reading.open_breakers);
        let breaker = breakers.find(|target| target.split(' ').nth(1) == Some(&peer.name));
        let warning = [self.app].into_iter().chain(self.callee()).find_map(|app| {
            let is_its = |name: &String| *name == peer.name || app.workloads.iter().any(|one| one.name == *name);
            app.findings().find(|it| {
                it.severity == Severity::Warning && it.rule != &rule::PLAIN_SECRET && is_its(&it.object.name)
            })
        });
        let hints = [
            breaker.map(|_| "its circuit breaker is open".into()),
            (!policies.is_empty()).then(|| format!("see whether {} stops them", policies.join(" or "))),
            warning.map(|it| format!("`analyze` warns of {} {}: {}", it.object.kind_name, it.object.name, it.problem)),
        ];
        hints.into_iter().flatten().collect()
    }
}

/// The obstacle if an app has no actor state store, or if the Services behind that store are down.
fn store_of(app: &Subject<'_>) -> Option<Obstacle> {
    if app.lacks_actor_store() {
        return Some((format!("{} gets no actor state store", app.id), rule::NO_ACTOR_STORE.fix.into()));
    }
    Some((app.evidence.surroundings.outage(app.components().find(|one| one.is_actor_store)?)?, START_SERVER.into()))
}

/// Names those of `fields` that the sidecar's Configuration sets, as in "spec.api of the Configuration lean".
fn configured(app: &Subject<'_>, sidecar: Running<'_>, fields: &[&str]) -> Vec<String> {
    let named =
        app.resources().filter(|one| one.kind == "Configuration" && sidecar.daprd.flag("--config") == Some(&one.name));
    let set =
        named.flat_map(|one| one.governs.iter().filter(|it| fields.contains(&it.as_str())).map(move |it| (it, one)));
    set.map(|(field, one)| format!("spec.{field} of the Configuration {}", one.name)).collect()
}
