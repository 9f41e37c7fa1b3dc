//! Subscription: a topic and the paths of an app that receive its events. Two versions are served.

use crate::declare::declare;

pub mod v1alpha1;
pub mod v2alpha1;

declare! {
    /// Delivery of several messages at once.
    pub struct BulkSubscribe {
        /// Whether several messages are delivered at once.
        pub enabled: bool = ("enabled", Zero),
        /// Largest number of messages in one delivery.
        pub max_messages_count: Option<i32> = ("maxMessagesCount", OmitZero),
        /// Longest wait for further messages, in milliseconds.
        pub max_await_duration_ms: Option<i32> = ("maxAwaitDurationMs", OmitZero),
    }
}
