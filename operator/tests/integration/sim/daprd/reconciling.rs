//! A running sidecar: handles events, and compares lists with the loaded objects.

use std::collections::BTreeMap;

use operator::core::api_kind::ApiKind;
use tonic::Code;

use super::loading::{has_category, is_marked_actor_store, read_all};
use super::{
    Answer, Because, Change, Daprd, Harm, Loaded, Object, Release, Work, is_built_in, may_be_unimplemented,
    restarts_runtime, secrets,
};

impl Daprd {
    /// Handles the queue of a kind up to the first list, which must be requested.
    pub(super) fn work_off(&mut self, kind: ApiKind) {
        while let Some(stream) = self.state.streams.get_mut(&kind) {
            let Some(Work::Event(change, object)) = stream.work.pop_front_if(|work| matches!(work, Work::Event(..)))
            else {
                return;
            };
            self.handle(kind, change, object);
        }
    }

    /// A failed list is retried whatever the code is. A list that cannot be decoded is dropped.
    pub(super) fn answer_poll(&mut self, kind: ApiKind, answer: Answer) {
        let Some(stream) = self.state.streams.get_mut(&kind) else { return };
        let objects = match answer {
            Answer::Objects(objects) => objects,
            Answer::Failed(Code::Unimplemented) if may_be_unimplemented(kind) => Vec::new(),
            _ => return,
        };
        if stream.work.pop_front_if(|work| matches!(work, Work::List)).is_some() {
            if let Ok(remote) = read_all(kind, &objects) {
                self.reconcile(kind, remote);
            }
            self.work_off(kind);
        }
    }

    /// Handles removed objects first, then changed ones, then new ones.
    fn reconcile(&mut self, kind: ApiKind, remote: Vec<Object>) {
        let local: Vec<Object> = self.loaded(kind).map(|loaded| loaded.kept.clone()).collect();
        let is_in = |object: &Object, others: &[Object]| others.iter().any(|other| object.is_same(other, kind));
        let unlisted: BTreeMap<String, Object> = local
            .iter()
            .filter(|object| !is_built_in(object) && !is_in(object, &remote))
            .map(|object| (object.name.clone(), object.clone()))
            .collect();
        let missing: BTreeMap<String, Object> = remote
            .into_iter()
            .filter(|object| !is_in(object, &local))
            .map(|object| (object.name.clone(), object))
            .collect();
        let gone = unlisted.iter().filter(|(name, _)| !missing.contains_key(*name)).map(|(_, object)| object);
        for object in gone {
            self.settle(kind, None, object.clone(), Because::Unlisted);
        }
        let (updated, created): (Vec<_>, Vec<_>) =
            missing.into_values().partition(|object| unlisted.contains_key(&object.name));
        for object in updated.into_iter().chain(created) {
            self.settle(kind, Some(Change::Updated), object, Because::Unlisted);
        }
    }

    fn handle(&mut self, kind: ApiKind, change: Change, mut object: Object) {
        if !restarts_runtime(kind) {
            let change = Some(change).filter(|change| *change != Change::Deleted);
            return self.settle(kind, change, object, Because::Deleted);
        }
        if self.release >= Release::V1_19 && kind == ApiKind::HttpEndpoint {
            let _missing = secrets::resolve(kind, &mut object, &self.secret_stores());
        }
        let because = match (change, self.get(kind, &object.name)) {
            (Change::Deleted, None) => return,
            (Change::Deleted, Some(_)) => Because::Deleted,
            (_, None) => Because::Unknown,
            (_, Some(known)) if known.kept.is_same(&object, kind) => return,
            (_, Some(_)) => Because::Differs,
        };
        self.harms.push(Harm::Reload { kind, name: object.name, because });
        self.begin();
    }

    /// Updates an object, or removes it if `change` is `None`.
    fn settle(&mut self, kind: ApiKind, change: Option<Change>, object: Object, gone: Because) {
        if self.has_exited() {
            return;
        }
        let settled = match (kind, change) {
            (ApiKind::Component, Some(_)) => self.update_component(object),
            (ApiKind::Component, None) => self.delete_component(&object, gone),
            (ApiKind::McpServer, Some(_)) => self.update_mcp_server(object),
            (ApiKind::Subscription, Some(_)) => {
                self.update_subscription(object);
                Ok(())
            }
            (_, Some(_)) => {
                self.keep(kind, Loaded { received: object.clone(), kept: object });
                Ok(())
            }
            (_, None) => {
                self.close(kind, &object.name, gone);
                Ok(())
            }
        };
        if let Err(because) = settled {
            self.exit(because);
        }
    }

    fn close(&mut self, kind: ApiKind, name: &str, because: Because) {
        if !self.forget(kind, name) {
            return;
        }
        let name = name.to_owned();
        self.harms.extend(match kind {
            ApiKind::Component => Some(Harm::Component { name, because }),
            ApiKind::McpServer => Some(Harm::McpServer { name, because }),
            ApiKind::Subscription => Some(Harm::Subscription { name, because }),
            _ => None,
        });
    }

    fn update_component(&mut self, component: Object) -> Result<(), String> {
        let name = component.name.clone();
        if self.refuses(&component) {
            return Ok(());
        }
        let is_second = self.actor_store().is_some_and(|store| store != name) && is_marked_actor_store(&component);
        if self.release >= Release::V1_18 && is_second {
            self.state.skipped = Some(component);
            return Ok(());
        }
        self.state.skipped = self.state.skipped.take().filter(|skipped| skipped.name != name);

        let mut resolved = component.clone();
        // If the secret store is missing, the component differs from the running one and has to wait.
        let _missing = secrets::resolve(ApiKind::Component, &mut resolved, &self.secret_stores());
        if self.is_known(ApiKind::Component, &component, &resolved) || self.is_stale(ApiKind::Component, &component) {
            return Ok(());
        }
        let because = self.difference(ApiKind::Component, &component);
        self.close(ApiKind::Component, &name, because);
        if !self.is_authorized(&component) {
            return Ok(());
        }
        self.add_component(Loaded { received: component, kept: resolved })?;
        self.replay_skipped()
    }

    fn delete_component(&mut self, component: &Object, because: Because) -> Result<(), String> {
        if self.refuses(component) {
            return Ok(());
        }
        self.state.skipped = self.state.skipped.take().filter(|skipped| skipped.name != component.name);
        if has_category(component) {
            self.close(ApiKind::Component, &component.name, because);
        }
        self.replay_skipped()
    }

    fn replay_skipped(&mut self) -> Result<(), String> {
        if self.actor_store().is_some() {
            return Ok(());
        }
        self.state.skipped.take().map_or(Ok(()), |skipped| self.update_component(skipped))
    }

    /// Up to 1.18.1, daprd neither changes nor removes an actor state store, and no other component becomes one.
    fn refuses(&self, component: &Object) -> bool {
        let known = self.get(ApiKind::Component, &component.name).map(|loaded| &loaded.kept);
        self.release < Release::V1_18 && known.into_iter().chain([component]).any(is_marked_actor_store)
    }

    /// Whether the received object equals the kept one. If so, it replaces the last received one.
    fn is_known(&mut self, kind: ApiKind, received: &Object, compared: &Object) -> bool {
        let known = self.state.loaded.get_mut(&kind).and_then(|loaded| loaded.get_mut(&received.name));
        let same = known.filter(|known| known.kept.is_same(compared, kind));
        same.map(|known| known.received = received.clone()).is_some()
    }

    /// Since 1.19, daprd ignores an object with a lower generation than the kept one, whatever its uid.
    fn is_stale(&self, kind: ApiKind, object: &Object) -> bool {
        let kept = self.get(kind, &object.name).map_or(0, |known| known.kept.generation);
        self.release >= Release::V1_19 && (1..kept).contains(&object.generation)
    }

    fn update_mcp_server(&mut self, server: Object) -> Result<(), String> {
        if !self.is_authorized(&server) {
            return Ok(());
        }
        let mut compared = server.clone();
        if self.release >= Release::V1_18 {
            let _missing = secrets::resolve(ApiKind::McpServer, &mut compared, &self.secret_stores());
        }
        if self.is_known(ApiKind::McpServer, &server, &compared) || self.is_stale(ApiKind::McpServer, &server) {
            return Ok(());
        }
        let because = self.difference(ApiKind::McpServer, &server);
        self.close(ApiKind::McpServer, &server.name, because);
        self.add_mcp_server(server)
    }

    fn update_subscription(&mut self, subscription: Object) {
        let kind = ApiKind::Subscription;
        if self.release >= Release::V1_18_0 && self.is_known(kind, &subscription, &subscription) {
            return;
        }
        if self.is_stale(kind, &subscription) {
            return;
        }
        let because = self.difference(kind, &subscription);
        self.close(kind, &subscription.name, because);
        if subscription.is_scoped_to(&self.app_id) {
            self.keep(kind, Loaded { received: subscription.clone(), kept: subscription });
        }
    }

    /// Whether the same object was received before.
    fn difference(&self, kind: ApiKind, object: &Object) -> Because {
        let is_same = self.get(kind, &object.name).is_some_and(|known| known.received.is_same(object, kind));
        if is_same { Because::Same } else { Because::Differs }
    }
}
