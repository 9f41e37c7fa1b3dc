//! Decides to which topics a pub/sub Component lets an app subscribe, from its keys `allowedTopics`, `protectedTopics`
//! and `subscriptionScopes`.

use std::collections::BTreeSet;

use crate::component::{has_placeholder, setting};
use crate::json::text;
use crate::object::Object;

/// The topics to which a pub/sub lets apps subscribe.
pub struct TopicRights<'a> {
    /// The topics in `allowedTopics`. Empty if that key restricts nothing, or if its value is unknown, for example
    /// because it comes from a Secret.
    pub allowed: BTreeSet<&'a str>,
    /// The topics in `protectedTopics`. An app may subscribe to one only if `subscriptionScopes` lists it for that app.
    protected: BTreeSet<&'a str>,
    /// The pairs of app ID and topic in `subscriptionScopes`. The extra pair `(app, "")` marks each app that has an
    /// entry, even if that entry lists no topic.
    by_app: BTreeSet<(&'a str, &'a str)>,
    /// The topics that `subscriptionScopes` lists for any app. `None` if its value is unknown, for example because it
    /// comes from a Secret, so that it may list any topic.
    scoped: Option<BTreeSet<&'a str>>,
}

/// For each minor version, the last release of daprd that accepts every wildcard topic and `topicsPattern`. All older
/// minor versions accept them too.
const LAST_LENIENT: [[u32; 3]; 3] = [[1, 17, 20], [1, 18, 11], [1, 19, 2]];

/// Whether this release of daprd rejects wildcard topics and patterns that could match a denied topic.
pub fn checks_wildcards(release: [u32; 3]) -> bool {
    LAST_LENIENT.iter().find(|last| last[..2] >= release[..2]).is_none_or(|last| release > *last)
}

impl<'a> TopicRights<'a> {
    pub fn of(pubsub: &'a Object) -> Self {
        // daprd replaces placeholders such as {appID}, so a value with one is as unknown as one in a Secret.
        let known = |key| match setting(pubsub, key) {
            entry if entry["secretKeyRef"].is_object() || entry["envRef"].is_string() => None,
            entry => Some(text(&entry["value"])).filter(|value| !has_placeholder(value)),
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

    /// Whether `subscriptionScopes` or `protectedTopics` forbids the app to subscribe to the topic.
    pub fn denies(&self, app: &str, topic: &str) -> bool {
        if self.by_app.contains(&(app, "")) {
            !self.by_app.contains(&(app, topic))
        } else {
            self.scoped.is_some() && self.protected.contains(topic)
        }
    }

    /// Whether `topic` is a wildcard that daprd rejects, because the pub/sub has protected topics and
    /// `subscriptionScopes` does not list the wildcard for `app`. With `None`, whether it is listed for no app at all.
    pub fn denies_wildcard(&self, app: Option<&str>, topic: &str) -> bool {
        let Some(scoped) = self.scoped.as_ref().filter(|_| !self.protected.is_empty()) else { return false };
        let is_listed = app.map_or_else(|| scoped.contains(topic), |app| self.by_app.contains(&(app, topic)));
        !is_listed && (topic.contains(['*', '#', '+', '>']) || topic.starts_with("$share/"))
    }

    /// Whether any restriction of topics applies to `app`. With `None`, only restrictions that apply to all apps count.
    pub fn restricts(&self, app: Option<&str>) -> bool {
        !self.allowed.is_empty()
            || !self.protected.is_empty()
            || app.is_some_and(|app| self.by_app.contains(&(app, "")))
    }
}
