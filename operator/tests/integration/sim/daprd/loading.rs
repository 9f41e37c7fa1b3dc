//! The start of a sidecar: loads the answers. Some errors end the process.

use std::collections::BTreeSet;

use operator::core::api_kind::ApiKind;
use tonic::Code;

use super::{
    ATTEMPTS, Answer, Call, Connected, Daprd, Loaded, Object, Release, Stream, WRONG_HOST, may_be_unimplemented,
    secrets,
};

const BUILT_IN: &str = r#"{"metadata":{"name":"kubernetes"},"spec":{"type":"secretstores.kubernetes","version":"v1"}}"#;

const CATEGORIES: [&str; 10] = [
    "bindings",
    "configuration",
    "conversation",
    "crypto",
    "lock",
    "middleware",
    "pubsub",
    "secretstores",
    "state",
    "workflowbackend",
];

impl Daprd {
    pub(super) fn answer_start_up(&mut self, call: &Call, answer: Answer) {
        if self.state.remaining.front() != Some(call) {
            return;
        }
        self.state.attempts += 1;
        if matches!(answer, Answer::Failed(code) if is_retried(code)) && self.state.attempts < ATTEMPTS {
            return;
        }
        self.state.attempts = 0;
        self.state.remaining.pop_front();
        let loaded = match call {
            Call::GetConfiguration(name) => self.load_configuration(name, &answer),
            Call::List(kind) => self.load(*kind, answer),
            Call::Open(_) => Ok(()),
        };
        match (loaded, call) {
            (Err(because), _) => self.exit(because),
            (Ok(()), Call::List(kind)) => self.go_on_after(*kind),
            (Ok(()), _) => {}
        }
    }

    fn load_configuration(&mut self, name: &str, answer: &Answer) -> Result<(), String> {
        let json = match answer {
            Answer::Object(json) if !json.is_empty() => json,
            _ => return Err(format!("Configuration {name}: {answer:?}")),
        };
        let read = match self.release {
            Release::V1_16 => Object::read_configuration_of_1_16,
            _ => |json: &str| Object::read(ApiKind::Configuration, json),
        };
        let object = read(json).map_err(|error| format!("Configuration {name}: {error}"))?;
        let feature = object.list("/spec/features").iter().rfind(|feature| feature["name"] == "HotReload");
        if let Some(feature) = feature {
            self.state.hot_reloads = feature["enabled"] == true;
        }
        self.keep(ApiKind::Configuration, Loaded { received: object.clone(), kept: object });
        Ok(())
    }

    fn load(&mut self, kind: ApiKind, answer: Answer) -> Result<(), String> {
        let listed = match answer {
            Answer::Objects(objects) => Ok(objects),
            Answer::Failed(Code::Unimplemented) if may_be_unimplemented(kind) => Ok(Vec::new()),
            other => Err(format!("{kind:?} list: {other:?}")),
        };
        let objects = match kind {
            // Failures and unreadable objects are ignored.
            ApiKind::Resiliency => {
                listed.unwrap_or_default().iter().filter_map(|json| Object::read(kind, json).ok()).collect()
            }
            // After a failure or with an unreadable object, the sidecar has no HTTPEndpoints.
            ApiKind::HttpEndpoint => listed.and_then(|objects| read_all(kind, &objects)).unwrap_or_default(),
            _ => listed.and_then(|objects| read_all(kind, &objects))?,
        };
        match kind {
            ApiKind::Component => return self.load_components(objects),
            ApiKind::McpServer => {
                for object in objects.into_iter().filter(|object| self.is_authorized(object)).collect::<Vec<_>>() {
                    self.add_mcp_server(object)?;
                }
            }
            _ => self.load_others(kind, objects),
        }
        Ok(())
    }

    fn load_others(&mut self, kind: ApiKind, objects: Vec<Object>) {
        let stores = self.secret_stores();
        for object in objects {
            let is_ours = if kind == ApiKind::HttpEndpoint {
                self.is_authorized(&object)
            } else {
                object.is_scoped_to(&self.app_id)
            };
            if is_ours {
                let mut kept = object.clone();
                // References to a missing store stay unresolved.
                let _missing = secrets::resolve(kind, &mut kept, &stores);
                self.keep(kind, Loaded { received: object, kept });
            }
        }
    }

    fn go_on_after(&mut self, kind: ApiKind) {
        if kind == ApiKind::Resiliency {
            // The main part of the runtime opens its own connection.
            self.connection += 1;
        }
        if kind == self.release.opens_streams_after() && self.state.hot_reloads {
            let stream = Stream { connected: Connected::NotYet, work: [].into() };
            self.state.streams = self.release.streams().iter().map(|kind| (*kind, stream.clone())).collect();
        }
    }

    /// Loads secret stores first, beginning with the built-in one.
    fn load_components(&mut self, objects: Vec<Object>) -> Result<(), String> {
        let ours = objects.into_iter().filter(|object| self.is_authorized(object));
        let (stores, others): (Vec<_>, Vec<_>) = ours.partition(is_secret_store);
        for object in [Object::read(ApiKind::Component, BUILT_IN)?].into_iter().chain(stores).chain(others) {
            self.add_component(Loaded { received: object.clone(), kept: object })?;
        }
        Ok(())
    }

    /// Initialises a component, then the components that waited for it. An error ends the process.
    pub(super) fn add_component(&mut self, component: Loaded) -> Result<(), String> {
        let ignores_errors = component.kept.is_true("/spec/ignoreErrors");
        self.init_with_dependents(component).or_else(|error| if ignores_errors { Ok(()) } else { Err(error) })
    }

    fn init_with_dependents(&mut self, mut component: Loaded) -> Result<(), String> {
        let name = component.received.name.clone();
        if let Some(store) = secrets::resolve(ApiKind::Component, &mut component.kept, &self.secret_stores()) {
            if self.release >= Release::V1_18 {
                self.state.parked.retain(|(waits_for, parked)| *waits_for != store || parked.received.name != name);
            }
            self.state.parked.push((store, component));
            return Ok(());
        }
        let may_be_awaited = is_secret_store(&component.kept);
        self.init(component).map_err(|because| format!("component {name}: {because}"))?;
        let (ready, parked) =
            std::mem::take(&mut self.state.parked).into_iter().partition(|(store, _)| may_be_awaited && *store == name);
        self.state.parked = parked;
        ready.into_iter().try_for_each(|(_, dependent): (_, Loaded)| self.init_with_dependents(dependent))
    }

    fn init(&mut self, component: Loaded) -> Result<(), String> {
        let kept = &component.kept;
        if !has_category(kept) {
            return Err(format!("incorrect type {}", kept.text("/spec/type")));
        }
        if let Some(existing) = self.get(ApiKind::Component, &kept.name) {
            let is_known = self.release >= Release::V1_18 && existing.kept.is_same(kept, ApiKind::Component);
            return if is_known { Ok(()) } else { Err("already exists".to_owned()) };
        }
        if secrets::lacks_secret(ApiKind::Component, &component.received) {
            return Err("a secret has no value".to_owned());
        }
        if kept.list("/spec/metadata").iter().any(|pair| super::object::text(pair, "/value").contains(WRONG_HOST)) {
            return Err(format!("no such host {WRONG_HOST}"));
        }
        if is_actor_store(kept) && self.actor_store().is_some() {
            return Err("duplicate actor state store".to_owned());
        }
        self.keep(ApiKind::Component, component);
        Ok(())
    }

    /// Resolves, keeps and registers a server. An error ends the process.
    pub(super) fn add_mcp_server(&mut self, server: Object) -> Result<(), String> {
        let name = server.name.clone();
        let failed = |because| if server.is_true("/spec/ignoreErrors") { Ok(()) } else { Err(because) };
        if server.has("/spec/endpoint/stdio") {
            return failed(format!("MCP server {name}: stdio is not allowed in Kubernetes"));
        }
        let registered = if secrets::lacks_secret(ApiKind::McpServer, &server) {
            failed(format!("MCP server {name}: a secret has no value"))
        } else {
            Ok(())
        };
        let mut kept = server.clone();
        let _missing = secrets::resolve(ApiKind::McpServer, &mut kept, &self.secret_stores());
        self.keep(ApiKind::McpServer, Loaded { received: server, kept });
        registered
    }

    pub(super) fn secret_stores(&self) -> BTreeSet<String> {
        let components = self.loaded(ApiKind::Component).map(|loaded| &loaded.kept);
        components.filter(|component| is_secret_store(component)).map(|component| component.name.clone()).collect()
    }

    pub(super) fn actor_store(&self) -> Option<&str> {
        let mut components = self.loaded(ApiKind::Component).map(|loaded| &loaded.kept);
        components.find(|component| is_actor_store(component)).map(|component| component.name.as_str())
    }
}

/// Decodes all objects of a list. Fails if one cannot be decoded.
pub fn read_all(kind: ApiKind, objects: &[String]) -> Result<Vec<Object>, String> {
    objects
        .iter()
        .map(|json| Object::read(kind, json))
        .collect::<Result<_, _>>()
        .map_err(|error| format!("{kind:?} list: {error}"))
}

const fn is_retried(code: Code) -> bool {
    matches!(code, Code::Unavailable | Code::ResourceExhausted | Code::DeadlineExceeded | Code::Cancelled)
}

pub fn has_category(component: &Object) -> bool {
    component.text("/spec/type").split_once('.').is_some_and(|(category, _)| CATEGORIES.contains(&category))
}

fn is_secret_store(component: &Object) -> bool {
    component.text("/spec/type").starts_with("secretstores.")
}

/// A state store with the key `actorStateStore`, whatever its value.
pub fn is_marked_actor_store(component: &Object) -> bool {
    actor_store_value(component).is_some()
}

fn is_actor_store(component: &Object) -> bool {
    let value = actor_store_value(component).map(|value| value.trim_matches('"').trim().to_lowercase());
    value.is_some_and(|value| ["y", "yes", "true", "t", "on", "1"].contains(&value.as_str()))
}

fn actor_store_value(component: &Object) -> Option<&str> {
    let is_state_store = component.text("/spec/type").starts_with("state.");
    let mut pairs = component.list("/spec/metadata").iter().filter(|_| is_state_store);
    pairs
        .find(|pair| super::object::text(pair, "/name").eq_ignore_ascii_case("actorStateStore"))
        .map(|pair| super::object::text(pair, "/value"))
}
