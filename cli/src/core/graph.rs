//! Which app of a namespace may use which Component, and subscribes to which topic, as the resources declare it.

use std::collections::{BTreeMap, BTreeSet};

use rules::Severity;

use super::resource::{Resource, Survey};

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Graph {
    pub components: Vec<Node>,
    pub apps: Vec<String>,
    pub topics: Vec<Node>,
    /// Apps that are left out.
    pub more_apps: usize,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Node {
    pub name: String,
    /// The type of a Component, or the pub/sub of a topic.
    pub detail: String,
    pub has_error: bool,
    /// Whether a resource without scopes gives it to all apps.
    pub is_for_all: bool,
    /// Positions in [`Graph::apps`].
    pub apps: BTreeSet<usize>,
}

impl Graph {
    /// Of the first `most` apps that are wanted. What none of them uses is shown only if no app is left out.
    pub fn new(survey: &Survey, namespace: &str, is_wanted: impl Fn(&str) -> bool, most: usize) -> Self {
        let all: Vec<_> = survey.apps().into_keys().filter(|(of, _)| *of == namespace).map(|(_, app)| app).collect();
        let wanted: Vec<_> = all.iter().filter(|app| is_wanted(app)).collect();
        let apps: Vec<String> = wanted.iter().take(most).map(ToString::to_string).collect();
        let errors: Vec<_> = survey.findings.iter().filter(|finding| finding.severity == Severity::Error).collect();
        let (mut components, mut topics) = (BTreeMap::new(), BTreeMap::new());
        for resource in survey.resources.iter().filter(|resource| resource.namespace == namespace) {
            let (nodes, key) = match resource {
                Resource { component_type: Some(detail), name, .. } => (&mut components, (name, detail)),
                Resource { topic: Some(topic), .. } => (&mut topics, (&topic.topic, &topic.pubsub)),
                _ => continue,
            };
            let users: Vec<_> = (0..apps.len()).filter(|at| resource.allows(&apps[*at])).collect();
            if users.is_empty() && apps.len() < all.len() {
                continue;
            }
            let node: &mut Node = nodes.entry(key).or_default();
            (node.name, node.detail) = (key.0.clone(), key.1.clone());
            node.has_error |= errors.iter().any(|finding| resource.is_subject_of(finding));
            node.is_for_all |= resource.scopes.is_empty();
            node.apps.extend(users);
        }
        // In the order of their apps, fewer lines cross.
        let [components, topics] = [components, topics].map(|nodes| {
            let mut nodes: Vec<Node> = nodes.into_values().collect();
            nodes.sort_by_key(|node| {
                (2 * node.apps.iter().sum::<usize>()).checked_div(node.apps.len()).unwrap_or(usize::MAX)
            });
            nodes
        });
        Self { components, more_apps: wanted.len() - apps.len(), apps, topics }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::sample;

    fn edges(nodes: &[Node]) -> Vec<String> {
        nodes
            .iter()
            .map(|node| format!("{}{} {:?}", node.name, if node.has_error { "!" } else { "" }, node.apps))
            .collect()
    }

    #[test]
    fn scopes_are_the_edges_and_a_part_shows_only_what_it_uses() {
        let whole = Graph::new(&sample::shop(), "shop", |_| true, 10);
        assert_eq!(whole.apps, ["billing", "cart"]);
        assert_eq!(edges(&whole.components), ["orders {0}", "events {0, 1}", "carts {1}", "typo! {1}", "near {}"]);
        assert_eq!(edges(&whole.topics), ["paid {0}"]);
        let part = Graph::new(&sample::shop(), "shop", |_| true, 1);
        assert_eq!((edges(&part.components), part.more_apps), (vec!["events {0}".into(), "orders {0}".into()], 1));
    }
}
