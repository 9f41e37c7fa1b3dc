//! The data for the map of a namespace in the web UI. It shows what the resources declare: which app may use which
//! Component, and subscribes to which topic. It adds what the sidecars have counted: the traffic on these links, the
//! calls between apps, and the peers that no resource of the namespace declares, such as actor types. A *peer* is the
//! other end of an app's requests.

use std::collections::{BTreeMap, BTreeSet};

use rules::Severity;

use super::facts::resource::Resource;
use super::health::AppHealth;
use super::history::History;
use super::traffic::{Kind, Peer};
use super::trend::Point;

/// Max number of nodes in `Graph::peers`. Peers with errors may exceed it, up to twice this number.
const PEERS: usize = 40;

#[derive(Debug, Default)]
pub struct Graph<'a> {
    pub components: Vec<Node>,
    pub apps: Vec<&'a AppHealth>,
    /// The calls between apps, keyed by the indexes of caller and callee in `apps`.
    pub calls: BTreeMap<(usize, usize), Line>,
    /// The topics, followed by actor types, apps that are not in `apps`, and whatever else fails.
    pub peers: Vec<Node>,
    /// The number of apps that are left out because of the limit.
    pub more_apps: usize,
}

/// A link that has had traffic.
#[derive(Clone, Copy, Debug, Default)]
pub struct Line {
    /// Whether requests on the link fail so that the app counts as broken.
    pub fails: bool,
    /// Whether the app's health has any cause, a fault or a note, about this link.
    pub has_errors: bool,
    /// The traffic of the latest reading, if it is known.
    pub present: Option<Point>,
}

/// A Component, a topic or another peer of the apps on the map.
#[derive(Debug, Default)]
pub struct Node {
    pub name: String,
    /// The type of a Component, the pub/sub of a topic, or the kind of another peer.
    pub detail: String,
    /// The path segments of its web page; empty if it has none.
    pub link: Vec<String>,
    pub has_error: bool,
    /// Whether the node comes from a resource without scopes, which applies to all apps.
    pub is_for_all: bool,
    /// The apps that get this Component or topic, as indexes into [`Graph::apps`].
    pub apps: BTreeSet<usize>,
    /// The apps that have actually used it, by the same indexes.
    pub users: BTreeMap<usize, Line>,
}

impl Line {
    fn add(&mut self, other: Self) {
        (self.fails, self.has_errors) = (self.fails || other.fails, self.has_errors || other.has_errors);
        self.present = self.present.into_iter().chain(other.present).reduce(Point::with);
    }
}

impl Node {
    /// The node for a peer of an app in `namespace` that no resource declares.
    fn undeclared(history: &History, namespace: &str, peer: &Peer) -> Self {
        let (name, detail) = match (peer.kind, &peer.topic) {
            (Kind::Consume, Some(topic)) => (topic, &*peer.name),
            (Kind::Actor, _) => (&peer.name, "actor type"),
            (kind @ (Kind::Call | Kind::Serve), _) => (&peer.name, if kind == Kind::Call { "app" } else { "caller" }),
            (kind, _) => (&peer.name, kind.word()),
        };
        // The call metrics name an app without its namespace. So an app in another namespace is matched only if its ID
        // is unique.
        let (id, home) = name.split_once('.').unwrap_or((name, namespace));
        let namesakes: Vec<_> = history.apps.apps.iter().filter(|app| app.app_id == id).collect();
        let app = history.apps.get(home, id).or(namesakes.first().copied().filter(|_| namesakes.len() == 1));
        let (detail, link) = match app.filter(|_| matches!(peer.kind, Kind::Call | Kind::Serve)) {
            Some(app) => (format!("app in {}", app.namespace), vec!["apps".into(), app.namespace.clone(), id.into()]),
            None if matches!(peer.kind, Kind::Actor | Kind::Reminder) => (detail.into(), vec!["actors".into()]),
            None if matches!(peer.kind, Kind::Workflow | Kind::Execution | Kind::Activity) => {
                (detail.into(), vec!["workflows".into()])
            }
            None => (detail.into(), Vec::new()),
        };
        let name = if name.is_empty() { "(not recorded)" } else { name }.into();
        Self { name, detail, link, ..Self::default() }
    }
}

impl<'a> Graph<'a> {
    /// Builds the graph for the first `max` apps of `wanted`. A Component or topic that none of them gets is included
    /// only if all apps of the namespace that have pods are drawn.
    pub fn new(history: &History, namespace: &str, wanted: &[&'a AppHealth], max: usize) -> Self {
        let (survey, mut apps) = (&history.survey, wanted[..wanted.len().min(max)].to_vec());
        apps.sort_by_key(|app| &app.app_id);
        let is_drawn = |app_id: &&str| apps.iter().any(|app| app.app_id == *app_id);
        let is_part = survey.apps().keys().any(|(of, app_id)| *of == namespace && !is_drawn(app_id));
        let failed: BTreeSet<_> = apps
            .iter()
            .flat_map(|app| &app.causes)
            .filter(|it| it.is_fault || it.failing.is_none())
            .filter_map(|cause| cause.component.as_ref())
            .collect();
        let errors: Vec<_> = survey.findings.iter().filter(|finding| finding.severity == Severity::Error).collect();
        let (mut components, mut topics) = (BTreeMap::new(), BTreeMap::new());
        for resource in survey.resources.iter().filter(|resource| resource.namespace == namespace) {
            let (nodes, key, component) = match resource {
                Resource { component_type: Some(detail), name, .. } => (&mut components, (name, detail), name),
                Resource { topic: Some(topic), .. } => (&mut topics, (&topic.topic, &topic.pubsub), &topic.pubsub),
                _ => continue,
            };
            let users: Vec<_> = (0..apps.len()).filter(|at| resource.allows(&apps[*at].app_id)).collect();
            if users.is_empty() && is_part {
                continue;
            }
            let node: &mut Node = nodes.entry(key).or_default();
            (node.name, node.detail) = (key.0.clone(), key.1.clone());
            node.link = ["resources", namespace, "Component", component].map(Into::into).into();
            node.has_error |= errors.iter().any(|finding| resource.is_subject_of(finding));
            node.has_error |= resource.component_type.is_some() && failed.contains(&resource.name);
            node.is_for_all |= resource.scopes.is_empty();
            node.apps.extend(users);
        }
        // Sort the nodes by the average position of their apps, so that fewer lines cross.
        let [components, peers] = [components, topics].map(|nodes| {
            let mut nodes: Vec<Node> = nodes.into_values().collect();
            nodes.sort_by_key(|node| {
                (2 * node.apps.iter().sum::<usize>()).checked_div(node.apps.len()).unwrap_or(usize::MAX)
            });
            nodes
        });
        let mut graph = Self { components, more_apps: wanted.len() - apps.len(), apps, peers, calls: BTreeMap::new() };
        for at in 0..graph.apps.len() {
            graph.add_traffic(history, at);
        }
        graph
    }

    pub fn position(&self, app_id: &str) -> Option<usize> {
        self.apps.iter().position(|app| app.app_id == app_id)
    }

    fn add_traffic(&mut self, history: &History, at: usize) {
        let (app, traffic) = (self.apps[at], &history.traffic);
        for peer in app.flows.iter().flat_map(BTreeMap::keys) {
            let cause = app.causes.iter().find(|cause| cause.peers.contains(peer));
            let (fails, has_errors) = (cause.is_some_and(|cause| cause.is_fault), cause.is_some());
            let line =
                Line { fails, has_errors, present: traffic.get(app, peer).and_then(|trend| trend.at(traffic.time)) };
            let component = self.components.iter_mut().find(|node| peer.kind.has_component() && node.name == peer.name);
            // A delivery fails in the app, so the line to its topic shows that, and not the one to the pub/sub.
            let used = if peer.kind == Kind::Consume { Line::default() } else { line };
            let has_node = component.map(|node| node.users.entry(at).or_default().add(used)).is_some();
            let is_named = matches!(peer.kind, Kind::Call | Kind::Serve | Kind::Actor) && !peer.name.is_empty();
            let is_peer = is_named || peer.kind == Kind::Consume || has_errors && !has_node;
            match (peer.kind, self.position(&peer.name)) {
                (Kind::Call, Some(callee)) if callee != at => self.calls.entry((at, callee)).or_default().add(line),
                (Kind::Serve, Some(_)) => {}
                _ if is_peer => self.add(history, at, peer, line),
                _ => {}
            }
        }
        for name in app
            .causes
            .iter()
            .filter(|cause| cause.is_fault && cause.failing.is_some())
            .flat_map(|cause| &cause.component)
        {
            for node in self.components.iter_mut().filter(|node| node.name == *name) {
                node.users.entry(at).or_default().fails = true;
            }
        }
    }

    fn add(&mut self, history: &History, at: usize, peer: &Peer, line: Line) {
        let new = Node::undeclared(history, &self.apps[at].namespace, peer);
        // A bulk subscription does not record its pub/sub, so an empty `detail` matches any node of that name.
        let is_it = |node: &Node| node.name == new.name && (node.detail == new.detail || new.detail.is_empty());
        let index = self.peers.iter().position(is_it).unwrap_or(self.peers.len());
        if index == self.peers.len() && index < PEERS << usize::from(line.has_errors) {
            self.peers.push(new);
        }
        if let Some(node) = self.peers.get_mut(index) {
            node.has_error |= line.fails && !peer.kind.is_inbound();
            node.apps.insert(at);
            node.users.entry(at).or_default().add(line);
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
        let history = History::new(None, sample::shop(), sample::evidence(), Vec::new());
        let [billing, mut cart] = ["billing", "cart"].map(|app_id| history.apps.get("shop", app_id).unwrap().clone());
        let page = "dapr_runtime_service_invocation_req_sent_total{dst_app_id=\"billing\"} 4\n\
                    dapr_http_server_request_count{path=\"/v1.0/actors/Order/1/method/a\",status=\"500\"} 3\n\
                    dapr_component_state_count{component=\"carts\"} 1\n";
        let flows = cart.flows.insert(Scrape::read(&Metrics(page.into())).flows());
        cart.causes[0].peers.extend(flows.keys().filter(|peer| peer.kind != Kind::Call).cloned());
        let apps = [&billing, &cart];
        let whole = Graph::new(&history, "shop", &apps, 10);
        assert_eq!([whole.calls[&(1, 0)], whole.components[2].users[&1]].map(|line| line.fails), [false, true]);
        assert_eq!(edges(&whole.components), ["orders {0}", "events {0, 1}", "carts {1}", "typo! {1}", "near {}"]);
        assert_eq!(edges(&whole.peers), ["paid {0}", "Order! {1}"]);
        let part = Graph::new(&history, "shop", &apps, 1);
        assert_eq!((edges(&part.components), part.more_apps), (vec!["events {0}".into(), "orders {0}".into()], 1));
    }
}
