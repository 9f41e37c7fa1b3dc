//! The scopes of the topics of a pub/sub.

use std::collections::BTreeSet;

use crate::component::setting;
use crate::json::text;
use crate::object::Object;

const PLACEHOLDERS: [&str; 4] = ["{appID}", "{namespace}", "{podName}", "{uuid}"];

/// The topics to which a pub/sub lets apps subscribe.
pub struct TopicRights<'a> {
    /// Empty: all.
    pub allowed: BTreeSet<&'a str>,
    /// These need an entry in `by_app`.
    protected: BTreeSet<&'a str>,
    /// Apps with their topics. Each app that has an entry also has the empty topic.
    by_app: BTreeSet<(&'a str, &'a str)>,
    /// The topics in any entry. `None` if the entries are unknown, and so may have every topic.
    scoped: Option<BTreeSet<&'a str>>,
}

/// The last patches of daprd that accept every wildcard and `topicsPattern`, as do all older minor versions.
const LAST_LENIENT: [[u32; 3]; 3] = [[1, 17, 20], [1, 18, 11], [1, 19, 2]];

/// Whether this daprd refuses the wildcards and patterns that could reach a denied topic.
pub fn checks_wildcards(release: [u32; 3]) -> bool {
    LAST_LENIENT.iter().find(|last| last[..2] >= release[..2]).is_none_or(|last| release > *last)
}

impl<'a> TopicRights<'a> {
    pub fn of(pubsub: &'a Object) -> Self {
        // daprd replaces placeholders such as {appID}, so a value with one is as unknown as one in a Secret.
        let known = |key| match setting(pubsub, key) {
            entry if entry["secretKeyRef"].is_object() || entry["envRef"].is_string() => None,
            entry => Some(text(&entry["value"])).filter(|value| !PLACEHOLDERS.iter().any(|it| value.contains(it))),
        };
        let value = |key| known(key).unwrap_or_default();
        let topics = |list: &'a str| list.split(',').map(str::trim).filter(|topic| !topic.is_empty());
        let mut by_app = BTreeSet::new();
        for (app, list) in value("subscriptionScopes").split(';').filter_map(|entry| entry.split_once('=')) {
            by_app.extend(topics(list).chain([""]).map(|topic| (app.trim(), topic)));
        }
        Self {
            allowed: topics(value("allowedTopics")).collect(),
            protected: topics(value("protectedTopics")).collect(),
            scoped: known("subscriptionScopes").map(|_| by_app.iter().map(|(_, topic)| *topic).collect()),
            by_app,
        }
    }

    pub fn denies(&self, app: &str, topic: &str) -> bool {
        if self.by_app.contains(&(app, "")) {
            !self.by_app.contains(&(app, topic))
        } else {
            self.scoped.is_some() && self.protected.contains(topic)
        }
    }

    /// Whether the topic is a wildcard that needs an entry, and lacks it for the app, or with `None` for every app.
    pub fn denies_wildcard(&self, app: Option<&str>, topic: &str) -> bool {
        let Some(scoped) = self.scoped.as_ref().filter(|_| !self.protected.is_empty()) else { return false };
        let is_listed = app.map_or_else(|| scoped.contains(topic), |app| self.by_app.contains(&(app, topic)));
        !is_listed && (topic.contains(['*', '#', '+', '>']) || topic.starts_with("$share/"))
    }

    /// Whether a restriction of topics applies to the app, or with `None` to every app.
    pub fn restricts(&self, app: Option<&str>) -> bool {
        !self.allowed.is_empty()
            || !self.protected.is_empty()
            || app.is_some_and(|app| self.by_app.contains(&(app, "")))
    }
}
