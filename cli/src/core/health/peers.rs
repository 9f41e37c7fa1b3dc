//! Explains failing requests by looking at their target: the Component, the called app or the actor type. For example,
//! the called app may have no ready pod, or the Service behind a Component may have no endpoints.

use rules::nearest;

use super::subject::{Running, Subject};
use super::symptom::Symptom;
use crate::core::facts::resource::Resource;
use crate::core::output::words::some;
use crate::core::traffic::Kind;

pub const START_SERVER: &str = "start its server, or correct the address in the Component";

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
    /// For actors and workflows that is the actor state store, but only if its backend is down.
    pub fn component(&self) -> Option<&'a Resource> {
        let (peer, mut all) = (self.symptom.peer, self.app.components());
        let is_dead = |one: &&Resource| self.app.evidence.surroundings.outage(one).is_some();
        match peer.kind {
            Kind::Actor if !peer.name.is_empty() && self.no_host().is_some() => None,
            Kind::Actor | Kind::Workflow | Kind::Reminder => all.find(|one| one.is_actor_store).filter(is_dead),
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

    pub fn obstacle(&self) -> Option<Obstacle> {
        let (peer, counts) = (self.symptom.peer, self.symptom.counts);
        if self.lacks_token() {
            let fix = "let the app send the token of dapr.io/api-token-secret; the SDKs read it from DAPR_API_TOKEN";
            return Some(("the requests lack the sidecar's API token".into(), fix.into()));
        }
        let outage = || Some((self.app.evidence.surroundings.outage(self.component()?)?, START_SERVER.into()));
        match peer.kind {
            _ if peer.name.is_empty() => outage(),
            Kind::Call => self.of_callee(),
            Kind::Actor => self.no_host().or_else(outage),
            // daprd's binding metrics also count requests to a binding that it has not loaded. For other Components,
            // such requests appear only in the metrics of its API.
            kind if kind.has_component() && counts.is_of_api || kind == Kind::OutputBinding => {
                self.not_loaded().or_else(outage)
            }
            _ => outage(),
        }
    }

    /// Another namespace that has an app or Component with the name that the requests use.
    fn home(&self) -> Option<&'a String> {
        self.app.evidence.surroundings.homes.get(&self.symptom.peer.name)?.iter().find(|it| *it != self.app.namespace)
    }

    /// The obstacle for calls to another app: it has no ready pod or no app port, or does not exist in this namespace.
    fn of_callee(&self) -> Option<Obstacle> {
        let name = &self.symptom.peer.name;
        if let Some(callee) = self.callee() {
            let why = match () {
                () if callee.ready() == 0 => "it has no ready pod",
                () if callee.lacks_port() => "it has no dapr.io/app-port",
                () => return None,
            };
            return Some((why.into(), callee.describe()));
        }
        let is_endpoint = name.contains(['.', ':'])
            || self.app.resources().any(|one| one.kind == "HTTPEndpoint" && one.name == *name);
        (self.symptom.counts.is_of_api && !is_endpoint).then(|| match self.home() {
            Some(home) => (format!("it is in the namespace {home}"), format!("call it as {name}.{home}")),
            None => (
                "this namespace has no such app".into(),
                self.correct(self.neighbours().map(|app| app.id), "deploy it"),
            ),
        })
    }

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

    /// The obstacle if the sidecar has not loaded the Component that the requests name.
    fn not_loaded(&self) -> Option<Obstacle> {
        let name = &self.symptom.peer.name;
        if self.sidecar.reported()?.components.iter().any(|one| one.name == *name) {
            return None;
        }
        let is_it =
            |one: &&Resource| one.kind == "Component" && one.namespace == self.app.namespace && one.name == *name;
        Some(match (self.app.survey.resources.iter().find(is_it), self.home()) {
            (Some(one), _) if one.allows(self.app.id) => ("the sidecar has not loaded it".into(), self.app.describe()),
            (Some(one), _) => (format!("its scopes are {}", some(&one.scopes)), "add the app to its scopes".into()),
            (None, Some(home)) => (format!("it is in the namespace {home}"), "create it in the app's namespace".into()),
            (None, None) => {
                let known = self.app.components().map(|one| one.name.as_str());
                ("the sidecar has no such Component".into(), self.correct(known, "create it"))
            }
        })
    }

    /// The obstacle if it is certain that no app of the namespace hosts the called actor type.
    fn no_host(&self) -> Option<Obstacle> {
        let hosts = |sidecar: Running<'_>| sidecar.actor_types().any(|name| name == self.symptom.peer.name);
        if self.neighbours().flat_map(Subject::running).any(|one| one.reported().is_none() || hosts(one)) {
            return None;
        }
        let other = self.apps.iter().find(|app| app.running().any(hosts));
        let other = other.map(|app| format!(", but {} in {} does", app.id, app.namespace)).unwrap_or_default();
        let fix = "run its host in this namespace, because actors cannot be called across namespaces";
        Some((format!("no app of this namespace hosts it{other}"), fix.into()))
    }

    /// Advice that names a NetworkPolicy which restricts the caller's egress or the callee's ingress. It is only a
    /// hint, because the policy's rules are not evaluated, and may well allow the requests.
    pub fn hint(&self) -> Option<String> {
        let around = Some(&self.app.evidence.surroundings).filter(|_| !self.symptom.peer.kind.is_inbound())?;
        let of_callee = || around.policy(self.callee()?.pods.first()?, "Ingress");
        let policy = around.policy(self.sidecar.pod, "Egress").or_else(of_callee)?;
        Some(format!("see whether the NetworkPolicy {policy} allows them"))
    }
}
