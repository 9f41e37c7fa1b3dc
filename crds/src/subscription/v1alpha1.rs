//! Subscription v1alpha1: one path for every event of a topic.

use std::collections::BTreeMap;

use super::BulkSubscribe;
use crate::declare::{declare, resource};

resource! {
    kind = "Subscription", version = "v1alpha1", plural = "subscriptions";

    /// A topic and the path that receives its events.
    pub struct Subscription {
        /// Topic and path.
        pub spec: Option<SubscriptionSpec> = ("spec", Zero),
        /// App IDs that subscribe; empty means every app of the namespace.
        pub scopes: Option<Vec<String>> = ("scopes", OmitZero),
    }
}

declare! {
    /// Topic and path.
    pub struct SubscriptionSpec {
        /// Name of the topic.
        pub topic: String = ("topic", Zero),
        /// Name of the pub/sub component.
        pub pubsubname: String = ("pubsubname", Zero),
        /// Settings of the subscription.
        pub metadata: Option<BTreeMap<String, String>> = ("metadata", OmitZero),
        /// Path of the app.
        pub route: String = ("route", Zero),
        /// Delivery of several messages at once.
        pub bulk_subscribe: Option<BulkSubscribe> = ("bulkSubscribe", Zero),
        /// Topic for events that cannot be delivered.
        pub dead_letter_topic: Option<String> = ("deadLetterTopic", OmitZero),
    }
}
