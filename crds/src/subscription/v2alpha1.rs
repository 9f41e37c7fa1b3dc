//! Subscription v2alpha1, in which routing rules choose the app's path for each event.
//!
//! In addition to upstream's fields, it accepts two short forms: `spec.route` for `spec.routes.default`, and
//! `spec.scopes` for the top-level `scopes`. The operator sends only the long forms to sidecars. The CRD rejects a
//! Subscription whose short and long forms differ, and one that has neither `route` nor `routes`.

use std::collections::BTreeMap;

use super::BulkSubscribe;
use crate::declare::{declare, resource};

resource! {
    kind = "Subscription", version = "v2alpha1", plural = "subscriptions";

    /// A topic and the paths that receive its events.
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "!has(self.spec) || !has(self.spec.scopes) || !has(self.scopes) || self.spec.scopes == self.scopes",
        "message": "spec.scopes and scopes differ: they mean the same, so set one of them",
    }]))]
    pub struct Subscription {
        /// Topic and paths.
        pub spec: Option<SubscriptionSpec> = ("spec", Zero),
        /// App IDs that subscribe; empty means every app of the namespace.
        pub scopes: Option<Vec<String>> = ("scopes", OmitZero),
    }
}

declare! {
    /// Topic and paths.
    #[schemars(extend("x-kubernetes-validations" = [
        {
            "rule": "has(self.routes) || has(self.route)",
            "message": "routes is required (or its short form route)",
        },
        {
            "rule": "!has(self.route) || !has(self.routes) || !has(self.routes.default) || self.route == self.routes.default",
            "message": "route and routes.default differ: they mean the same, so set one of them",
        },
    ]))]
    pub struct SubscriptionSpec {
        /// Name of the pub/sub component.
        pub pubsubname: String = ("pubsubname", Zero),
        /// Name of the topic.
        pub topic: String = ("topic", Zero),
        /// Settings of the subscription.
        pub metadata: Option<BTreeMap<String, String>> = ("metadata", OmitZero),
        /// Paths of the app.
        pub routes: Option<Routes> = ("routes", Zero),
        /// Topic for events that cannot be delivered.
        pub dead_letter_topic: Option<String> = ("deadLetterTopic", OmitZero),
        /// Delivery of several messages at once.
        pub bulk_subscribe: Option<BulkSubscribe> = ("bulkSubscribe", Zero),
        /// Short form of `routes.default`.
        pub route: Option<String> = ("route", OmitZero),
        /// Short form of the top-level `scopes`.
        pub scopes: Option<Vec<String>> = ("scopes", OmitZero),
    }

    /// Paths chosen by rules.
    pub struct Routes {
        /// Rules, tried in this order.
        pub rules: Option<Vec<Rule>> = ("rules", OmitZero),
        /// Path for events that match no rule.
        pub default_path: Option<String> = ("default", OmitZero),
    }

    /// A condition, and the path for events that meet it.
    pub struct Rule {
        /// CEL expression over `event`; empty always matches.
        pub condition: String = ("match", Zero),
        /// Path of the app.
        pub path: String = ("path", Zero),
    }
}
