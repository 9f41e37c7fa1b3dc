//! The Configuration resource: the settings of an app's sidecars. The one named `daprsystem` configures the control
//! plane's mTLS.
//!
//! The kind is kept in one long file, because nearly all of it is the list of settings.

use std::collections::BTreeMap;

use crate::declare::{declare, resource, texts};
use crate::name_value_pair::NameValuePair;
use crate::values::{Duration, DynamicValue};

resource! {
    kind = "Configuration", version = "v1alpha1", plural = "configurations";

    /// Settings of sidecars.
    pub struct Configuration {
        /// Settings by subject.
        pub spec: Option<ConfigurationSpec> = ("spec", Zero),
    }
}

declare! {
    /// Settings by subject.
    pub struct ConfigurationSpec {
        /// Middleware of calls to the app.
        pub app_http_pipeline: Option<Pipeline> = ("appHttpPipeline", Omit),
        /// Middleware of calls to the sidecar.
        pub http_pipeline: Option<Pipeline> = ("httpPipeline", Omit),
        /// Distributed tracing.
        pub tracing: Option<Tracing> = ("tracing", Omit),
        /// Metrics; what `metrics` sets wins.
        #[schemars(extend("x-crdgen-default" = {"enabled": true}))]
        pub metric: Option<Metric> = ("metric", Omit),
        /// Metrics. To switch them off, set `enabled: false` here: the default of this field would win
        /// over `metric`.
        #[schemars(extend("x-crdgen-default" = {"enabled": true}))]
        pub metrics: Option<Metric> = ("metrics", Omit),
        /// Mutual TLS; read from the control plane's Configuration only.
        pub mtls: Option<Mtls> = ("mtls", Omit),
        /// Which secrets the app may read.
        pub secrets: Option<Secrets> = ("secrets", Omit),
        /// Which apps may invoke the app.
        pub access_control: Option<AccessControl> = ("accessControl", Omit),
        /// How app IDs become addresses.
        pub name_resolution: Option<NameResolution> = ("nameResolution", Omit),
        /// Preview features.
        pub features: Option<Vec<Feature>> = ("features", OmitZero),
        /// Which APIs the sidecar offers.
        pub api: Option<Api> = ("api", Omit),
        /// Which components may be loaded.
        pub components: Option<Components> = ("components", Omit),
        /// What the sidecar logs.
        pub logging: Option<Logging> = ("logging", Omit),
        /// Security of WebAssembly components.
        pub wasm: Option<Wasm> = ("wasm", Omit),
        /// Limits of workflows.
        pub workflow: Option<Workflow> = ("workflow", Omit),
    }

    /// A chain of middleware.
    pub struct Pipeline {
        /// Middleware, in the order in which calls pass it.
        pub handlers: Vec<Handler> = ("handlers", Null),
    }

    /// One middleware of a chain.
    pub struct Handler {
        /// Name of the component.
        pub name: String = ("name", Zero),
        /// Type of the component.
        pub type_name: String = ("type", Zero),
        /// Targets that the middleware applies to.
        pub selector: Option<Selector> = ("selector", Omit),
    }

    /// Targets that a middleware applies to.
    pub struct Selector {
        /// Fields that must match.
        pub fields: Vec<SelectorField> = ("fields", Null),
    }

    /// A field and its value.
    pub struct SelectorField {
        /// Name of the field.
        pub field: String = ("field", Zero),
        /// Value that the field must have.
        pub value: String = ("value", Zero),
    }

    /// Distributed tracing.
    pub struct Tracing {
        /// Share of traces that are kept, `0` to `1`.
        pub sampling_rate: String = ("samplingRate", Zero),
        /// Whether traces are printed.
        pub stdout: Option<bool> = ("stdout", Omit),
        /// Zipkin collector.
        pub zipkin: Option<Zipkin> = ("zipkin", Omit),
        /// OpenTelemetry collector.
        pub otel: Option<Otel> = ("otel", Omit),
    }

    /// Zipkin collector.
    pub struct Zipkin {
        /// URL of the collector.
        pub endpoint_address: String = ("endpointAddress", Zero),
    }

    /// OpenTelemetry collector.
    pub struct Otel {
        /// `http` or `grpc`.
        pub protocol: String = ("protocol", Zero),
        /// Host and port of the collector.
        pub endpoint_address: String = ("endpointAddress", Zero),
        /// Whether the connection uses TLS.
        pub is_secure: bool = ("isSecure", Null),
        /// Headers of every export. Sidecars before 1.17 do not start with it.
        pub headers: Option<Vec<NameValuePair>> = ("headers", OmitZero),
        /// How long an export may take (a Go duration). Sidecars before 1.17 do not start with it.
        pub timeout: Option<Duration> = ("timeout", Omit),
    }

    /// Metrics of sidecars.
    pub struct Metric {
        /// Whether sidecars serve metrics.
        pub enabled: bool = ("enabled", Null),
        /// Whether error codes are counted.
        pub record_error_codes: Option<bool> = ("recordErrorCodes", Omit),
        /// Metrics of the HTTP server.
        pub http: Option<MetricHttp> = ("http", Omit),
        /// Rewrites of labels.
        pub rules: Option<Vec<MetricRule>> = ("rules", OmitZero),
        /// Bounds of latency histograms, in milliseconds.
        pub latency_distribution_buckets: Option<Vec<i64>> = ("latencyDistributionBuckets", Omit),
        /// Metrics of workflows and activities. Sidecars before 1.19 ignore it.
        pub workflow: Option<WorkflowMetrics> = ("workflow", Omit),
    }

    /// Metrics of workflows and activities.
    pub struct WorkflowMetrics {
        /// Bounds of the histograms of their latency. If there are none, those of all other histograms apply.
        pub latency_distribution_buckets: Option<Vec<i64>> = ("latencyDistributionBuckets", Omit),
        /// Unit of these bounds (a Go duration; 1ms when unset).
        pub latency_distribution_units: Option<Duration> = ("latencyDistributionUnits", Omit),
    }

    /// Metrics of the HTTP server.
    pub struct MetricHttp {
        /// Whether paths are labels.
        pub increased_cardinality: Option<bool> = ("increasedCardinality", Omit),
        /// Path patterns that become labels.
        pub path_matching: Option<Vec<String>> = ("pathMatching", OmitZero),
        /// Whether verbs are left out of labels.
        pub exclude_verbs: Option<bool> = ("excludeVerbs", Omit),
    }

    /// Rewrites of one metric's labels.
    pub struct MetricRule {
        /// Name of the metric.
        pub name: String = ("name", Zero),
        /// Labels to rewrite.
        pub labels: Vec<MetricLabel> = ("labels", Null),
    }

    /// Rewrites of one label.
    pub struct MetricLabel {
        /// Name of the label.
        pub name: String = ("name", Zero),
        /// Regular expressions, by the text that replaces what they match.
        pub regex: BTreeMap<String, String> = ("regex", Null),
    }

    /// Mutual TLS of the installation.
    pub struct Mtls {
        /// Whether sidecars use mutual TLS among each other.
        pub enabled: bool = ("enabled", Null),
        /// Lifetime of a certificate (a Go duration).
        pub workload_cert_ttl: Option<String> = ("workloadCertTTL", Omit),
        /// How far clocks may differ (a Go duration).
        pub allowed_clock_skew: Option<String> = ("allowedClockSkew", Omit),
        /// Host and port of sentry.
        pub sentry_address: String = ("sentryAddress", Zero),
        /// Trust domain of the control plane.
        pub control_plane_trust_domain: String = ("controlPlaneTrustDomain", Zero),
        /// Further kinds of tokens that sentry accepts.
        pub token_validators: Option<Vec<TokenValidator>> = ("tokenValidators", OmitZero),
    }

    /// A kind of token that sentry accepts.
    pub struct TokenValidator {
        /// Kind of the token.
        pub name: TokenValidatorName = ("name", Zero),
        /// Settings of the validator.
        #[schemars(extend("type" = "object"))]
        pub options: Option<DynamicValue> = ("options", Omit),
    }

    /// Which secrets the app may read.
    pub struct Secrets {
        /// Rules by secret store.
        pub scopes: Vec<SecretsScope> = ("scopes", Null),
    }

    /// Which secrets of a store the app may read.
    pub struct SecretsScope {
        /// Name of the secret store.
        pub store_name: String = ("storeName", Zero),
        /// `allow` (the default) or `deny`.
        pub default_access: Option<String> = ("defaultAccess", OmitZero),
        /// If set, the app may read only these secrets.
        pub allowed_secrets: Option<Vec<String>> = ("allowedSecrets", OmitZero),
        /// Secrets that the app may not read.
        pub denied_secrets: Option<Vec<String>> = ("deniedSecrets", OmitZero),
    }

    /// Which apps may invoke the app.
    pub struct AccessControl {
        /// `allow` or `deny` where no policy applies.
        pub default_action: Option<String> = ("defaultAction", OmitZero),
        /// Trust domain of the apps with this Configuration.
        pub trust_domain: Option<String> = ("trustDomain", OmitZero),
        /// Rules by calling app.
        pub policies: Option<Vec<AppPolicy>> = ("policies", OmitZero),
    }

    /// What a calling app may invoke. Sidecars do not start without `trustDomain` and `namespace`.
    pub struct AppPolicy {
        /// App ID of the caller.
        pub app_id: String = ("appId", Zero),
        /// `allow` or `deny` where no operation applies.
        pub default_action: Option<String> = ("defaultAction", OmitZero),
        /// Trust domain of the caller.
        pub trust_domain: Option<String> = ("trustDomain", OmitZero),
        /// Namespace of the caller.
        pub namespace: Option<String> = ("namespace", OmitZero),
        /// Rules by path.
        pub operations: Option<Vec<AppOperation>> = ("operations", OmitZero),
    }

    /// Whether a path may be called.
    pub struct AppOperation {
        /// Path, with wildcards.
        pub name: String = ("name", Zero),
        /// `allow` or `deny`.
        pub action: String = ("action", Zero),
        /// Verbs in upper case, or `*`.
        pub http_verb: Option<Vec<String>> = ("httpVerb", OmitZero),
    }

    /// How app IDs become addresses.
    pub struct NameResolution {
        /// Name of the resolver.
        pub component: String = ("component", Zero),
        /// Version of the resolver.
        pub version: String = ("version", Zero),
        /// Settings of the resolver.
        #[schemars(extend("type" = "object"))]
        pub configuration: DynamicValue = ("configuration", Null),
    }

    /// A preview feature.
    pub struct Feature {
        /// Name of the feature.
        pub name: String = ("name", Zero),
        /// Whether the feature is enabled.
        pub enabled: bool = ("enabled", Null),
    }

    /// Which APIs the sidecar offers.
    pub struct Api {
        /// APIs that the sidecar offers. If there are none of a protocol, it offers all of that protocol.
        pub allowed: Option<Vec<ApiRule>> = ("allowed", OmitZero),
        /// APIs that the sidecar does not offer.
        pub denied: Option<Vec<ApiRule>> = ("denied", OmitZero),
    }

    /// An API of the sidecar.
    pub struct ApiRule {
        /// Name of the API.
        pub name: String = ("name", Zero),
        /// Version of the API.
        pub version: String = ("version", Zero),
        /// `http` or `grpc`.
        pub protocol: Option<String> = ("protocol", OmitZero),
    }

    /// Which components may be loaded.
    pub struct Components {
        /// Component types that may not be loaded, with or without a version.
        pub deny: Option<Vec<String>> = ("deny", OmitZero),
    }

    /// What the sidecar logs.
    pub struct Logging {
        /// Logging of API calls.
        pub api_logging: Option<ApiLogging> = ("apiLogging", Omit),
    }

    /// Logging of API calls.
    pub struct ApiLogging {
        /// Whether calls are logged.
        pub enabled: Option<bool> = ("enabled", Omit),
        /// Whether routes are logged in place of paths.
        pub obfuscate_urls: Option<bool> = ("obfuscateURLs", Omit),
        /// Whether health checks are left out.
        pub omit_health_checks: Option<bool> = ("omitHealthChecks", Omit),
    }

    /// Security of WebAssembly components.
    pub struct Wasm {
        /// Whether all WebAssembly components run in the strict sandbox.
        pub strict_sandbox: Option<bool> = ("strictSandbox", OmitZero),
    }

    /// Limits of workflows; zero and below mean none.
    pub struct Workflow {
        /// Largest number of workflows that run at once in a sidecar.
        pub max_concurrent_workflow_invocations: Option<i32> = ("maxConcurrentWorkflowInvocations", OmitZero),
        /// Largest number of activities that run at once in a sidecar.
        pub max_concurrent_activity_invocations: Option<i32> = ("maxConcurrentActivityInvocations", OmitZero),
        /// Largest number of workflows that run at once in all replicas.
        pub global_max_concurrent_workflow_invocations: Option<i32> = ("globalMaxConcurrentWorkflowInvocations", Omit),
        /// Largest number of activities that run at once in all replicas.
        pub global_max_concurrent_activity_invocations: Option<i32> = ("globalMaxConcurrentActivityInvocations", Omit),
        /// Limits for all replicas together, by name of the workflow.
        pub workflow_concurrency_limits: Option<Vec<NamedConcurrencyLimit>> = ("workflowConcurrencyLimits", OmitZero),
        /// Limits for all replicas together, by name of the activity.
        pub activity_concurrency_limits: Option<Vec<NamedConcurrencyLimit>> = ("activityConcurrencyLimits", OmitZero),
        /// How long the state of ended workflows is kept.
        pub state_retention_policy: Option<StateRetentionPolicy> = ("stateRetentionPolicy", Omit),
    }

    /// A limit of one workflow or activity.
    pub struct NamedConcurrencyLimit {
        /// Name of the workflow or activity.
        pub name: Option<String> = ("name", Omit),
        /// Largest number that runs at once.
        pub max_concurrent: Option<i32> = ("maxConcurrent", Omit),
    }

    /// How long the state of ended workflows is kept (Go durations; `0s` is not at all).
    pub struct StateRetentionPolicy {
        /// For workflows that ended in any way.
        pub any_terminal: Option<Duration> = ("anyTerminal", Omit),
        /// For workflows that completed.
        pub completed: Option<Duration> = ("completed", Omit),
        /// For workflows that failed.
        pub failed: Option<Duration> = ("failed", Omit),
        /// For workflows that were terminated.
        pub terminated: Option<Duration> = ("terminated", Omit),
    }
}

texts! {
    /// Validators that can be configured.
    TokenValidatorName {
        /// Tokens signed by keys of a JSON Web Key Set.
        Jwks = "jwks",
    }
}
