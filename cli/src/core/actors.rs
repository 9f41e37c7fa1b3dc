//! The result of the command `actors`: the actor types, and the sidecars that host each. It also computes an actor's
//! owner, the host on which that actor runs or would be activated.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use actor_owner::{Actor, ActorHost};
use literals::prometheus::label;
use rules::nearest;
use serde::Serialize;
use serde_json::Value;

use super::facts::metrics::Metrics;
use super::facts::resource::Resource;
use super::facts::sidecar::Sidecar;
use super::output::view::{Block, Cell};
use super::output::words::{count, items, some, text};

/// The placement leader's gauge of draining hosts, which delay a new actor table until their running calls finish.
const DRAINING_HOSTS: &str = "dapr_placement_draining_hosts";

/// The hash algorithm with which the sidecars of a namespace map an actor to its host.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    Ring { replication_factor: u32 },
    Rendezvous,
}

/// Where the list of hosts comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Source {
    /// Placement's actor tables. Placement serves them only if the Helm value `metadataEnabled` is set.
    Placement,
    /// The metadata API of each sidecar, which lists the sidecar's own actor types.
    Sidecars,
}

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Actors {
    pub source: Source,
    pub types: Vec<ActorType>,
    /// The pods whose sidecar runs, but whose metadata could not be read.
    pub silent_pods: Vec<String>,
    /// The read error of the first pod in `silent_pods`.
    #[serde(skip)]
    silence: String,
    /// The apps that have actor types but no actor state store, each as "namespace/app ID".
    pub apps_without_store: BTreeSet<String>,
    /// The apps with a draining host, whose running actor calls placement is waiting for, each as "namespace/app ID".
    pub draining_apps: BTreeSet<String>,
}

#[derive(Debug, Serialize)]
pub struct ActorType {
    pub namespace: String,
    #[serde(rename = "type")]
    pub name: String,
    pub hosts: Vec<Host>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Host {
    pub address: String,
    pub app_id: String,
    pub pod: Option<String>,
    /// The number of active actors of the type on this host; `None` if its sidecar did not report that.
    pub active: Option<u64>,
}

impl ActorType {
    pub fn active(&self) -> Cell {
        Cell::or_none(self.hosts.iter().map(|host| host.active).sum::<Option<u64>>().map(|sum| sum.to_string()))
    }
}

impl Actors {
    fn new<'a>(
        source: Source,
        hosts: impl Iterator<Item = ((&'a str, &'a str), Host)>,
        sidecars: &[Sidecar],
        components: Option<&[Resource]>,
    ) -> Self {
        let mut types = BTreeMap::<_, Vec<_>>::new();
        for (key, host) in hosts {
            types.entry(key).or_default().push(host);
        }
        let types = types.into_iter();
        let silent = sidecars.iter().filter(|sidecar| sidecar.is_running && sidecar.reported.is_err());
        let lacking = sidecars.iter().filter(|sidecar| components.is_some_and(|all| sidecar.lacks_actor_store(all)));
        Self {
            source,
            types: types
                .map(|((namespace, name), hosts)| ActorType { namespace: namespace.into(), name: name.into(), hosts })
                .collect(),
            silence: silent
                .clone()
                .find_map(|it| it.reported.as_ref().err())
                .map(ToString::to_string)
                .unwrap_or_default(),
            silent_pods: silent.map(|sidecar| sidecar.pod.clone()).collect(),
            apps_without_store: lacking.map(|sidecar| format!("{}/{}", sidecar.namespace, sidecar.app_id)).collect(),
            draining_apps: BTreeSet::new(),
        }
    }

    /// Adds the apps that placement waits for, in one namespace or all. `replicas` has the metrics of the replicas that
    /// place actors.
    #[must_use]
    pub fn with_drains(mut self, replicas: &[Metrics], namespace: Option<&str>) -> Self {
        let draining =
            replicas.iter().flat_map(|metrics| metrics.series(DRAINING_HOSTS)).filter(|(_, hosts)| *hosts > 0.0);
        let apps = draining.filter_map(|(labels, _)| label(labels, "host_namespace").zip(label(labels, "app_id")));
        let wanted = apps.filter(|(of, _)| namespace.is_none_or(|one| one == *of));
        self.draining_apps = wanted.map(|(namespace, app_id)| format!("{namespace}/{app_id}")).collect();
        self
    }

    /// Builds the list from the sidecars' own metadata. `components` are the Components of their namespaces, if they
    /// could be read, and show which apps lack an actor state store.
    pub fn reported_by(sidecars: &[Sidecar], components: Option<&[Resource]>) -> Self {
        let hosts = sidecars.iter().filter(|sidecar| sidecar.is_host(components)).flat_map(|sidecar| {
            sidecar.actor_types().map(|actors| {
                let host = Host {
                    address: sidecar.host.clone().unwrap_or_default(),
                    app_id: sidecar.app_id.clone(),
                    pod: Some(sidecar.pod.clone()),
                    active: Some(actors.count),
                };
                ((sidecar.namespace.as_str(), actors.actor_type.as_str()), host)
            })
        });
        Self::new(Source::Sidecars, hosts, sidecars, components)
    }

    /// Builds the list from placement's tables, for one namespace or all. `tables` is the field of that name in the
    /// answer of `/placement/state`. The sidecars add the names of the pods and the counts of active actors.
    pub fn placed(
        tables: &Value,
        namespace: Option<&str>,
        sidecars: &[Sidecar],
        components: Option<&[Resource]>,
    ) -> Self {
        let by_host: HashMap<_, _> = sidecars.iter().filter_map(|one| Some((one.host.as_deref()?, one))).collect();
        let tables =
            tables.as_object().into_iter().flatten().filter(|(name, _)| namespace.is_none_or(|one| one == *name));
        let mut hosts = Vec::new();
        for (namespace, table) in tables {
            for host in items(&table["hosts"]) {
                let sidecar = by_host.get(text(&host["name"]));
                let reported = sidecar.and_then(|sidecar| sidecar.reported.as_ref().ok());
                for name in items(&host["entities"]).iter().map(text) {
                    let actors = reported
                        .and_then(|one| one.actor_runtime.active_actors.iter().find(|of| of.actor_type == name));
                    let host = Host {
                        address: text(&host["name"]).into(),
                        app_id: text(&host["id"]).into(),
                        pod: sidecar.map(|sidecar| sidecar.pod.clone()),
                        active: actors.map(|actors| actors.count),
                    };
                    hosts.push(((namespace.as_str(), name), host));
                }
            }
        }
        Self::new(Source::Placement, hosts.into_iter(), sidecars, components)
    }

    /// Computes the host on which an actor is or would be activated. `self` must cover a single namespace. Fails if no
    /// host has the type, or if the list of hosts may be incomplete.
    pub fn owner(&self, (actor_type, id): (&str, &str), hash: Hash) -> Result<&Host, String> {
        if self.source == Source::Sidecars && !self.silent_pods.is_empty() {
            return Err(format!(
                "the owner depends on all hosts, and these sidecars do not report: {}; `kubectl dapr sidecars` tells why",
                some(&self.silent_pods)
            ));
        }
        let names = || self.types.iter().map(|one| one.name.as_str());
        let found = self.types.iter().find(|one| one.name == actor_type);
        let hosts = found.map_or(&[][..], |found| &found.hosts);
        let (actor, factor) = match hash {
            Hash::Ring { replication_factor } => (Actor::on_ring(id), replication_factor),
            Hash::Rendezvous => (Actor::Rendezvous(id), 1),
        };
        hosts.iter().min_by_key(|host| ActorHost::new(host.address.as_str().into(), factor).rank(actor)).ok_or_else(
            || {
                let hint = match nearest(actor_type, names()) {
                    Some(near) => format!("did you mean {near}?"),
                    None if !self.apps_without_store.is_empty() => self.lack_of_stores(),
                    None if self.types.is_empty() => "it has no actor types".into(),
                    None => format!("it has {}", some(names())),
                };
                format!("no sidecar of the namespace hosts the actor type {actor_type}; {hint}")
            },
        )
    }

    fn lack_of_stores(&self) -> String {
        format!("these apps have actor types, but no actor state store (DAPR1017): {}", some(&self.apps_without_store))
    }

    pub fn view(&self) -> Vec<Block> {
        let rows = self.types.iter().map(|one| {
            let mut apps: Vec<_> = one.hosts.iter().map(|host| host.app_id.as_str()).collect();
            apps.sort_unstable();
            apps.dedup();
            let apps = if let [app] = apps[..] { Cell::app(&one.namespace, app) } else { some(apps).into() };
            let pods = some(one.hosts.iter().map(|host| host.pod.as_ref().unwrap_or(&host.address))).into();
            vec![
                (&one.namespace).into(),
                (&one.name).into(),
                apps,
                one.hosts.len().to_string().into(),
                one.active(),
                pods,
            ]
        });
        let is_complete = self.source == Source::Placement || self.silent_pods.is_empty();
        let none = if is_complete { "No actor type has a host." } else { "No host is found in what could be read." };
        let mut blocks = vec![Block::table(&["namespace", "type", "app", "hosts", "active", "pods"], rows, none)];
        if !self.silent_pods.is_empty() {
            let silent = count(self.silent_pods.len(), "sidecar");
            blocks.push(Block::warning(format!(
                "Incomplete: no report from {silent} ({}): {}.",
                some(&self.silent_pods),
                self.silence
            )));
        }
        if !self.apps_without_store.is_empty() {
            blocks.push(Block::warning(format!("Not working: {}.", self.lack_of_stores())));
        }
        if !self.draining_apps.is_empty() {
            blocks.push(Block::warning(format!(
                "Waiting: hosts of {} are late for a new table, usually because of long calls. Actors that move wait for \
                 them; see `kubectl dapr explain placement/long-calls`.",
                some(&self.draining_apps)
            )));
        }
        blocks
    }
}

impl Host {
    pub fn view(&self) -> Vec<Block> {
        let row = vec![Cell::or_none(self.pod.as_ref()), (&self.app_id).into(), (&self.address).into()];
        vec![Block::Table { columns: &["pod", "app", "address"], rows: vec![row] }]
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::core::facts::seen::Unseen;
    use crate::core::sample;

    const RING: Hash = Hash::Ring { replication_factor: actor_owner::REPLICATION_FACTOR };

    fn tables() -> Value {
        let host = |last: u8| json!({"name": format!("10.244.0.{last}:50002"), "id": "cart", "entities": ["Cart"]});
        json!({"shop": {"hosts": [host(5), host(6), host(7)]}, "other": {"hosts": [host(8)]}})
    }

    /// The last two IDs lie before the first virtual node and after the last.
    #[test]
    fn the_owner_is_the_one_that_daprd_finds() {
        let actors = Actors::placed(&tables(), Some("shop"), &[], None);
        let owner = |id| actors.owner(("Cart", id), RING).unwrap().address.as_bytes()[9];
        assert_eq!(["1", "5", "17", "abc", "order-42", "low-773", "wrap-83"].map(owner), *b"6575677");
        assert!(actors.owner(("cart", "1"), RING).unwrap_err().ends_with("did you mean Cart?"));
    }

    #[test]
    fn apps_are_named_while_placement_waits_for_their_hosts() {
        let series =
            [("shop", "cart", 2), ("shop", "billing", 0), ("other", "cart", 1)].map(|(namespace, app, hosts)| {
                format!("{DRAINING_HOSTS}{{host_namespace=\"{namespace}\",app_id=\"{app}\"}} {hosts}\n")
            });
        let replicas = [Metrics::default(), Metrics(series.concat())];
        let actors = |namespace| Actors::placed(&tables(), namespace, &[], None).with_drains(&replicas, namespace);
        assert_eq!(Vec::from_iter(actors(None).draining_apps), ["other/cart", "shop/cart"]);
        assert_eq!(Vec::from_iter(actors(Some("shop")).draining_apps), ["shop/cart"]);
        assert_eq!([Some("shop"), Some("empty")].map(|namespace| actors(namespace).view().len()), [2, 1]);
    }

    /// Results of Dapr 1.19's own hash.
    #[test]
    fn sidecars_that_the_scheduler_places_find_other_owners() {
        let hosts = [1, 2, 3].map(|last| json!({"name": format!("10.0.0.{last}:50002"), "entities": ["Cart"]}));
        let actors = Actors::placed(&json!({"shop": {"hosts": hosts}}), None, &[], None);
        let owners = |hash| {
            ["actor-1", "actor-2", "actor-3", "0"]
                .map(|id| actors.owner(("Cart", id), hash).unwrap().address.as_bytes()[7])
        };
        assert_eq!(owners(Hash::Rendezvous), *b"2312");
        assert_ne!(owners(RING), *b"2312");
    }

    #[test]
    fn no_owner_is_guessed_while_a_sidecar_is_silent_unless_placement_tells() {
        let runtime = json!({"placement": "placement: connected", "activeActors": [{"type": "Cart", "count": 2}]});
        let told = sample::sidecar("cart-0", "cart", Ok(json!({"actorRuntime": runtime})));
        let sidecars = [told, sample::sidecar("cart-1", "cart", Err(Unseen::Late))];
        let owner = |actors: Actors| actors.owner(("Cart", "1"), RING).map(|host| host.pod.clone());
        assert_eq!(owner(Actors::reported_by(&sidecars[..1], None)), Ok(Some("cart-0".into())));
        assert!(owner(Actors::reported_by(&sidecars, None)).unwrap_err().contains("do not report: cart-1"));
        assert!(owner(Actors::placed(&tables(), Some("shop"), &sidecars, None)).is_ok());
    }

    #[test]
    fn the_pods_of_a_type_are_named_and_silence_is_not_taken_for_absence() {
        let runtime = json!({"placement": "placement: connected", "activeActors": [{"type": "Cart"}]});
        let shown = |reported| {
            format!("{:?}", Actors::reported_by(&[sample::sidecar("cart-0", "cart", reported)], None).view())
        };
        assert!(shown(Ok(json!({"actorRuntime": runtime}))).contains("cart-0"));
        let blind = shown(Err(Unseen::Forbidden("forward ports".into())));
        assert!(blind.contains("you may not forward ports") && !blind.contains("No actor type has"), "{blind}");
    }

    #[test]
    fn without_a_store_only_a_sidecar_before_1_18_is_a_host() {
        let runtime = json!({"placement": "placement: connected", "activeActors": [{"type": "Cart"}]});
        let sidecars = ["1.17.5", "1.18.3"].map(|version| {
            sample::sidecar(version, "cart", Ok(json!({"runtimeVersion": version, "actorRuntime": runtime})))
        });
        let seen = |scope: &str| {
            let mut store = sample::component("store", "state.in-memory", &[scope]);
            store["spec"]["metadata"] = json!([{"name": "actorStateStore", "value": "true"}]);
            let components = sample::survey([store, sample::component("plain", "state.in-memory", &[])]).resources;
            let actors = Actors::reported_by(&sidecars, Some(&components));
            let hosts: Vec<_> = actors.types[0].hosts.iter().filter_map(|host| host.pod.clone()).collect();
            format!("{hosts:?} {:?}", actors.apps_without_store)
        };
        assert_eq!(seen("cart"), r#"["1.17.5", "1.18.3"] {}"#);
        assert_eq!(seen("billing"), r#"["1.17.5"] {"shop/cart"}"#);
    }
}
