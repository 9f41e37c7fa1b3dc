//! The data for the map of a namespace in the web UI. It shows what the resources declare: which app may use which
//! Component, and subscribes to which topic. It also shows which of these links have had traffic, and which apps have
//! called each other, according to the sidecars' counters.

use std::collections::{BTreeMap, BTreeSet};

use rules::Severity;

use super::facts::resource::{Resource, Survey};
use super::health::{AppHealth, Health};
use super::traffic::Kind;

#[derive(Debug, Default)]
pub struct Graph {
    pub components: Vec<Node>,
    pub apps: Vec<(String, Health)>,
    /// The calls between apps, keyed by the indexes of caller and callee in `apps`. The value is the number of
    /// requests, the number of errors, and whether the calls fail now.
    pub calls: BTreeMap<(usize, usize), (f64, f64, bool)>,
    pub topics: Vec<Node>,
    /// The number of apps that are left out because of the limit.
    pub more_apps: usize,
}

/// A Component or a topic on the map.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Node {
    pub name: String,
    /// The type of a Component, or the pub/sub of a topic.
    pub detail: String,
    pub has_error: bool,
    /// Whether the node comes from a resource without scopes, which applies to all apps.
    pub is_for_all: bool,
    /// The apps that get this Component or topic, as indexes into [`Graph::apps`].
    pub apps: BTreeSet<usize>,
    /// The apps that have actually used it, by the same indexes, each with whether its requests fail now.
    pub users: BTreeMap<usize, bool>,
}

impl Graph {
    /// Builds the graph for the first `most` apps of `wanted`. A Component or topic that none of them gets is included
    /// only if all apps of the namespace that have pods are drawn.
    pub fn new(survey: &Survey, namespace: &str, wanted: &[&AppHealth], most: usize) -> Self {
        let drawn = &wanted[..wanted.len().min(most)];
        let mut apps: Vec<_> = drawn.iter().map(|app| (app.app_id.clone(), app.health)).collect();
        apps.sort();
        let is_drawn = |app_id: &&str| apps.iter().any(|(other, _)| other == app_id);
        let is_part = survey.apps().keys().any(|(of, app_id)| *of == namespace && !is_drawn(app_id));
        let failed: BTreeSet<_> =
            drawn.iter().flat_map(|app| &app.causes).filter_map(|cause| cause.component.as_ref()).collect();
        let errors: Vec<_> = survey.findings.iter().filter(|finding| finding.severity == Severity::Error).collect();
        let (mut components, mut topics) = (BTreeMap::new(), BTreeMap::new());
        for resource in survey.resources.iter().filter(|resource| resource.namespace == namespace) {
            let (nodes, key) = match resource {
                Resource { component_type: Some(detail), name, .. } => (&mut components, (name, detail)),
                Resource { topic: Some(topic), .. } => (&mut topics, (&topic.topic, &topic.pubsub)),
                _ => continue,
            };
            let users: Vec<_> = (0..apps.len()).filter(|at| resource.allows(&apps[*at].0)).collect();
            if users.is_empty() && is_part {
                continue;
            }
            let node: &mut Node = nodes.entry(key).or_default();
            (node.name, node.detail) = (key.0.clone(), key.1.clone());
            node.has_error |= errors.iter().any(|finding| resource.is_subject_of(finding));
            node.has_error |= resource.component_type.is_some() && failed.contains(&resource.name);
            node.is_for_all |= resource.scopes.is_empty();
            node.apps.extend(users);
        }
        // Sort the nodes by the average position of their apps, so that fewer lines cross.
        let [components, topics] = [components, topics].map(|nodes| {
            let mut nodes: Vec<Node> = nodes.into_values().collect();
            nodes.sort_by_key(|node| {
                (2 * node.apps.iter().sum::<usize>()).checked_div(node.apps.len()).unwrap_or(usize::MAX)
            });
            nodes
        });
        let mut graph = Self { components, more_apps: wanted.len() - apps.len(), apps, topics, calls: BTreeMap::new() };
        for app in drawn {
            graph.add_traffic(app);
        }
        graph
    }

    fn position(&self, app_id: &str) -> Option<usize> {
        self.apps.iter().position(|(other, _)| other == app_id)
    }

    fn add_traffic(&mut self, app: &AppHealth) {
        let Some(at) = self.position(&app.app_id) else { return };
        for (peer, counts) in app.flows.iter().flatten() {
            let fails = app.causes.iter().any(|cause| cause.peers.contains(peer));
            let is_topic = |node: &&mut Node| peer.kind == Kind::Consume && peer.topic.as_ref() == Some(&node.name);
            for node in
                self.topics.iter_mut().filter(is_topic).filter(|it| peer.name.is_empty() || it.detail == peer.name)
            {
                *node.users.entry(at).or_default() |= fails;
            }
            for node in self.components.iter_mut().filter(|node| peer.kind.has_component() && node.name == peer.name) {
                *node.users.entry(at).or_default() |= fails && peer.kind != Kind::Consume;
            }
            if let Some(callee) = self.position(&peer.name).filter(|callee| peer.kind == Kind::Call && *callee != at) {
                self.calls.insert((at, callee), (counts.requests, counts.errors, fails));
            }
        }
        for name in app.causes.iter().filter(|cause| cause.failing.is_some()).flat_map(|cause| &cause.component) {
            self.components
                .iter_mut()
                .filter(|node| node.name == *name)
                .for_each(|node| _ = node.users.insert(at, true));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::facts::metrics::Metrics;
    use crate::core::sample;
    use crate::core::traffic::Scrape;

    fn edges(nodes: &[Node]) -> Vec<String> {
        nodes
            .iter()
            .map(|node| format!("{}{} {:?}", node.name, if node.has_error { "!" } else { "" }, node.apps))
            .collect()
    }

    #[test]
    fn scopes_are_the_edges_and_a_part_shows_only_what_it_uses() {
        let apps = sample::apps(&sample::shop());
        let [billing, mut cart] = ["billing", "cart"].map(|app_id| apps.get("shop", app_id).unwrap().clone());
        let page = "dapr_runtime_service_invocation_req_sent_total{dst_app_id=\"billing\"} 4\n\
                    dapr_component_state_count{component=\"carts\"} 1\n";
        let flows = cart.flows.insert(Scrape::read(&Metrics(page.into())).flows());
        cart.causes[0].peers.extend(flows.keys().filter(|peer| peer.kind == Kind::State).cloned());
        let apps = [&billing, &cart];
        let whole = Graph::new(&sample::shop(), "shop", &apps, 10);
        assert_eq!(whole.apps, [("billing".into(), Health::Unknown), ("cart".into(), Health::Degraded)]);
        assert_eq!(
            (&whole.calls, &whole.components[2].users),
            (&[((1, 0), (4.0, 0.0, false))].into(), &[(1, true)].into())
        );
        assert_eq!(edges(&whole.components), ["orders {0}", "events {0, 1}", "carts {1}", "typo! {1}", "near {}"]);
        assert_eq!(edges(&whole.topics), ["paid {0}"]);
        let part = Graph::new(&sample::shop(), "shop", &apps, 1);
        assert_eq!((edges(&part.components), part.more_apps), (vec!["events {0}".into(), "orders {0}".into()], 1));
    }
}
