//! Resiliency: named policies and the targets that use them.
//!
//! Durations are whole milliseconds or a Go duration; the CRD does not validate them.

use std::collections::BTreeMap;

use crate::declare::{declare, resource};

resource! {
    kind = "Resiliency", version = "v1alpha1", plural = "resiliencies";

    /// Policies for calls that fail, and the targets that use them.
    pub struct Resiliency {
        /// Policies and targets.
        pub spec: Option<ResiliencySpec> = ("spec", Zero),
        /// App IDs that load it; empty means every app of the namespace.
        pub scopes: Option<Vec<String>> = ("scopes", OmitZero),
    }
}

declare! {
    /// Policies and targets.
    pub struct ResiliencySpec {
        /// Policies by kind and name.
        pub policies: Policies = ("policies", Zero),
        /// What the policies apply to.
        pub targets: Targets = ("targets", Zero),
    }

    /// Policies by kind and name.
    pub struct Policies {
        /// How long one attempt may take.
        pub timeouts: Option<BTreeMap<String, String>> = ("timeouts", OmitZero),
        /// When and how often to try again.
        pub retries: Option<BTreeMap<String, Retry>> = ("retries", OmitZero),
        /// When to stop calling for a while.
        pub circuit_breakers: Option<BTreeMap<String, CircuitBreaker>> = ("circuitBreakers", OmitZero),
    }

    /// When and how often to try again.
    pub struct Retry {
        /// `constant` or `exponential`.
        pub policy: Option<String> = ("policy", OmitZero),
        /// Delay of the constant policy.
        pub duration: Option<String> = ("duration", OmitZero),
        /// Longest delay of the exponential policy.
        pub max_interval: Option<String> = ("maxInterval", OmitZero),
        /// Attempts after the first; negative means no limit.
        pub max_retries: Option<i64> = ("maxRetries", Omit),
        /// Status codes that are tried again; all when unset.
        pub matching: Option<RetryMatching> = ("matching", Omit),
    }

    /// Status codes that are tried again.
    pub struct RetryMatching {
        /// HTTP codes and ranges, separated by commas.
        pub http_status_codes: Option<String> = ("httpStatusCodes", OmitZero),
        /// gRPC codes and ranges, separated by commas.
        pub grpc_status_codes: Option<String> = ("gRPCStatusCodes", OmitZero),
    }

    /// When to stop calling for a while.
    pub struct CircuitBreaker {
        /// Calls that a half-open breaker allows.
        pub max_requests: Option<i64> = ("maxRequests", OmitZero),
        /// Period after which a closed breaker resets its counts.
        pub interval: Option<String> = ("interval", OmitZero),
        /// How long the breaker stays open.
        pub timeout: Option<String> = ("timeout", OmitZero),
        /// CEL expression over the counts that opens the breaker.
        pub trip: Option<String> = ("trip", OmitZero),
    }

    /// What the policies apply to.
    pub struct Targets {
        /// Policies of calls to apps, by app ID.
        pub apps: Option<BTreeMap<String, AppTarget>> = ("apps", OmitZero),
        /// Policies of calls to actors, by actor type.
        pub actors: Option<BTreeMap<String, ActorTarget>> = ("actors", OmitZero),
        /// Policies of components, by name.
        pub components: Option<BTreeMap<String, ComponentTarget>> = ("components", OmitZero),
    }

    /// Policies of calls to an app.
    pub struct AppTarget {
        /// Name of a timeout.
        pub timeout: Option<String> = ("timeout", OmitZero),
        /// Name of a retry policy.
        pub retry: Option<String> = ("retry", OmitZero),
        /// Name of a circuit breaker.
        pub circuit_breaker: Option<String> = ("circuitBreaker", OmitZero),
        /// Largest number of endpoints whose breakers are kept.
        pub circuit_breaker_cache_size: Option<i64> = ("circuitBreakerCacheSize", OmitZero),
    }

    /// Policies of calls to actors of a type.
    pub struct ActorTarget {
        /// Name of a timeout.
        pub timeout: Option<String> = ("timeout", OmitZero),
        /// Name of a retry policy.
        pub retry: Option<String> = ("retry", OmitZero),
        /// Name of a circuit breaker.
        pub circuit_breaker: Option<String> = ("circuitBreaker", OmitZero),
        /// What shares a breaker: `type`, `id` or `both`.
        pub circuit_breaker_scope: Option<String> = ("circuitBreakerScope", OmitZero),
        /// Largest number of breakers that are kept.
        pub circuit_breaker_cache_size: Option<i64> = ("circuitBreakerCacheSize", OmitZero),
    }

    /// Policies of a component, by direction.
    #[schemars(extend("x-kubernetes-validations" = [{
        "rule": "has(self.inbound) || has(self.outbound)",
        "message": "inbound or outbound is required: timeout, retry and circuitBreaker stand below one of them",
    }]))]
    pub struct ComponentTarget {
        /// Policies of calls from the component to the app.
        pub inbound: Option<PolicyNames> = ("inbound", Zero),
        /// Policies of calls from the sidecar to the component.
        pub outbound: Option<PolicyNames> = ("outbound", Zero),
    }

    /// Names of one policy of each kind.
    pub struct PolicyNames {
        /// Name of a timeout.
        pub timeout: Option<String> = ("timeout", OmitZero),
        /// Name of a retry policy.
        pub retry: Option<String> = ("retry", OmitZero),
        /// Name of a circuit breaker.
        pub circuit_breaker: Option<String> = ("circuitBreaker", OmitZero),
    }
}
