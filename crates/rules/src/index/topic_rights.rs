//! The scopes of the topics of a pub/sub.

use std::collections::BTreeSet;

use crate::component::setting;
use crate::json::text;
use crate::object::Object;

/// The topics to which a pub/sub lets apps subscribe.
pub struct TopicRights<'a> {
    /// Empty: all.
    pub allowed: BTreeSet<&'a str>,
    /// These need an entry in `by_app`.
    protected: BTreeSet<&'a str>,
    /// Apps with their topics. Each app that has an entry also has the empty topic.
    by_app: BTreeSet<(&'a str, &'a str)>,
}

impl<'a> TopicRights<'a> {
    pub fn of(pubsub: &'a Object) -> Self {
        let value = |key| text(&setting(pubsub, key)["value"]);
        let topics = |list: &'a str| list.split(',').map(str::trim).filter(|topic| !topic.is_empty());
        let mut by_app = BTreeSet::new();
        for (app, list) in value("subscriptionScopes").split(';').filter_map(|entry| entry.split_once('=')) {
            by_app.extend(topics(list).chain([""]).map(|topic| (app.trim(), topic)));
        }
        Self {
            allowed: topics(value("allowedTopics")).collect(),
            protected: topics(value("protectedTopics")).collect(),
            by_app,
        }
    }

    pub fn denies(&self, app: &str, topic: &str) -> bool {
        if self.by_app.contains(&(app, "")) {
            !self.by_app.contains(&(app, topic))
        } else {
            self.protected.contains(topic)
        }
    }
}
