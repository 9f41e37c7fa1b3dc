//! The table of all `dapr.io/*` annotations of pods, with their types, defaults and daprd flags. Parsing, the checks,
//! the table in `docs/injector.md` and the property tests are all driven by it.

use super::value_type::ValueType::{
    self, Addresses, Count, Duration, Flag, Host, Image, Int32, Integer, Mounts, Names, Port, PositiveDuration,
    Profile, Resource, Secret, SecretVariables, SidecarPort, Size, Text, Variables, Word, Words,
};

#[derive(Debug, PartialEq, Eq)]
pub struct Annotation {
    /// The whole key, including `dapr.io/`.
    pub key: &'static str,
    pub value_type: ValueType,
    /// Default value; empty if there is none.
    pub default: &'static str,
    /// The daprd flag to which the value is passed; empty if there is none.
    pub flag: &'static str,
    /// The first releases of daprd that have the flag, such as `1.18`, or `1.16.18, 1.17.12, 1.18.3` if it was
    /// backported. Empty if 1.16.0 already has it.
    pub since: &'static str,
    /// Another annotation that must be true for this one to have an effect.
    pub switch: Option<&'static Annotation>,
    /// Text for the documentation.
    pub doc: &'static str,
}

macro_rules! annotations {
    ($($name:ident $key:literal $value_type:expr, $default:literal, $flag:literal, $since:literal, $doc:literal
        $(, only with $switch:ident)?;)*) => {
        $(
            #[doc = $doc]
            pub static $name: Annotation = Annotation {
                key: concat!("dapr.io/", $key),
                value_type: $value_type,
                default: $default,
                flag: $flag,
                since: $since,
                switch: annotations!(@switch $($switch)?),
                doc: $doc,
            };
        )*

        /// All annotations, in the order of the documentation.
        pub static ALL: &[&Annotation] = &[$(&$name),*];
    };
    (@switch) => { None };
    (@switch $switch:ident) => { Some(&$switch) };
}

const PROTOCOLS: &[&str] = &["http", "grpc", "https", "grpcs", "h2c", ""];
const ENDPOINTS: &[&str] = &["config", "subscribe"];
const LOG_LEVELS: &[&str] = &["debug", "info", "warn", "error", "fatal"];

annotations! {
    ENABLED "enabled" Flag, "false", "", "", "`true` adds the sidecar; no other value does";
    APP_ID "app-id" Text, "", "--app-id", "", "name of the app; by default the pod's name";
    CONFIG "config" Text, "", "--config", "", "name of the Configuration that the sidecar loads";

    APP_PORT "app-port" Port, "0", "--app-port", "", "port of the app; 0: the app has none";
    APP_PROTOCOL "app-protocol" Word(PROTOCOLS), "http", "--app-protocol", "", "protocol of the app";
    APP_SSL "app-ssl" Flag, "false", "--app-ssl", "", "deprecated: the app uses TLS; set the protocol to `https` or `grpcs` instead";
    APP_CHANNEL_ADDRESS "app-channel-address" Host, "", "--app-channel-address", "", "address of the app, without a port; by default 127.0.0.1";
    APP_MAX_CONCURRENCY "app-max-concurrency" Integer, "", "--app-max-concurrency", "", "largest number of concurrent calls to the app";
    APP_TOKEN_SECRET "app-token-secret" Secret, "", "", "", "Secret with the key `token`, which the sidecar sends to the app";
    APP_BINDING_OPTIONS_TIMEOUT "app-binding-options-timeout" Duration, "", "--app-binding-options-timeout",
        "1.16.18, 1.17.12, 1.18.3", "time limit for the app to return its input bindings";
    ENABLE_APP_HEALTH_CHECK "enable-app-health-check" Flag, "false", "--enable-app-health-check", "",
        "the sidecar checks the health of the app";
    APP_HEALTH_CHECK_PATH "app-health-check-path" Text, "/healthz", "--app-health-check-path", "", "path of the health check",
        only with ENABLE_APP_HEALTH_CHECK;
    APP_HEALTH_PROBE_INTERVAL "app-health-probe-interval" Int32, "5", "--app-health-probe-interval", "", "seconds between two health checks",
        only with ENABLE_APP_HEALTH_CHECK;
    APP_HEALTH_PROBE_TIMEOUT "app-health-probe-timeout" Int32, "500", "--app-health-probe-timeout", "", "time limit of a health check in milliseconds",
        only with ENABLE_APP_HEALTH_CHECK;
    APP_HEALTH_THRESHOLD "app-health-threshold" Int32, "3", "--app-health-threshold", "", "failed health checks after which the app is unhealthy",
        only with ENABLE_APP_HEALTH_CHECK;

    GRPC_PORT "grpc-port" SidecarPort, "50001", "--dapr-grpc-port", "", "port of the sidecar's gRPC API";
    INTERNAL_GRPC_PORT "internal-grpc-port" SidecarPort, "50002", "--dapr-internal-grpc-port", "", "port for calls between sidecars";
    LISTEN_ADDRESSES "sidecar-listen-addresses" Addresses, "[::1],127.0.0.1", "--dapr-listen-addresses", "",
        "IP addresses of the sidecar's APIs, without ports; empty: all addresses";
    API_TOKEN_SECRET "api-token-secret" Secret, "", "", "", "Secret with the key `token`, which clients must send to the sidecar";
    ENABLE_API_LOGGING "enable-api-logging" Flag, "", "--enable-api-logging", "", "log the calls to the sidecar's APIs; by default the Configuration decides";
    MAX_BODY_SIZE "max-body-size" Size, "", "--max-body-size", "", "largest size of a request";
    HTTP_MAX_REQUEST_SIZE "http-max-request-size" Integer, "", "--dapr-http-max-request-size", "", "deprecated: largest size of a request in MiB";
    READ_BUFFER_SIZE "read-buffer-size" Size, "", "--read-buffer-size", "", "largest size of the HTTP headers";
    HTTP_READ_BUFFER_SIZE "http-read-buffer-size" Integer, "", "--dapr-http-read-buffer-size", "", "deprecated: largest size of the HTTP headers in KiB";
    SOCKET_PATH "unix-domain-socket-path" Text, "", "--unix-domain-socket", "", "folder in the app's containers with the sidecar's Unix sockets, which replace its ports";
    DISABLE_INIT_ENDPOINTS "disable-init-endpoints" Words(ENDPOINTS), "", "--disable-init-endpoints", "1.17", "requests that the sidecar does not send to the app at its start: `config`, `subscribe`";

    LOG_LEVEL "log-level" Word(LOG_LEVELS), "info", "--log-level", "", "lowest severity that is logged";
    LOG_AS_JSON "log-as-json" Flag, "false", "--log-as-json", "", "log JSON objects";
    ENABLE_METRICS "enable-metrics" Flag, "true", "--enable-metrics", "", "serve Prometheus metrics";
    METRICS_PORT "metrics-port" SidecarPort, "9090", "--metrics-port", "", "port of the metrics";
    ENABLE_PROFILING "enable-profiling" Flag, "false", "--enable-profiling", "", "serve Go profiles on port 7777";
    ENABLE_DEBUG "enable-debug" Flag, "false", "", "", "run the sidecar in the debugger delve, which the image must contain";
    DEBUG_PORT "debug-port" SidecarPort, "40000", "", "", "port of delve", only with ENABLE_DEBUG;

    GRACEFUL_SHUTDOWN_SECONDS "graceful-shutdown-seconds" Integer, "-1", "--dapr-graceful-shutdown-seconds", "", "seconds for running calls to finish during shutdown; a negative value means 5";
    BLOCK_SHUTDOWN_DURATION "block-shutdown-duration" Duration, "", "--dapr-block-shutdown-duration", "", "how long the sidecar delays its shutdown while the app is healthy";
    LIVENESS_DELAY "sidecar-liveness-probe-delay-seconds" Count, "180", "", "", "liveness probe: `initialDelaySeconds`";
    LIVENESS_TIMEOUT "sidecar-liveness-probe-timeout-seconds" Count, "3", "", "", "`timeoutSeconds`";
    LIVENESS_PERIOD "sidecar-liveness-probe-period-seconds" Count, "10", "", "", "`periodSeconds`";
    LIVENESS_THRESHOLD "sidecar-liveness-probe-threshold" Count, "5", "", "", "`failureThreshold`";
    READINESS_DELAY "sidecar-readiness-probe-delay-seconds" Count, "1", "", "", "readiness probe: `initialDelaySeconds`";
    READINESS_TIMEOUT "sidecar-readiness-probe-timeout-seconds" Count, "1", "", "", "`timeoutSeconds`";
    READINESS_PERIOD "sidecar-readiness-probe-period-seconds" Count, "1", "", "", "`periodSeconds`";
    READINESS_THRESHOLD "sidecar-readiness-probe-threshold" Count, "5", "", "", "`failureThreshold`";
    STARTUP_THRESHOLD "sidecar-startup-probe-threshold" Int32, "600", "", "", "**new**: how many seconds the app waits for a native sidecar to start; 0: the app does not wait";

    PLACEMENT_ADDRESS "placement-host-address" Text, "", "--placement-host-address", "", "address of placement; by default that of the installation; empty: no actors";
    SCHEDULER_ADDRESS "scheduler-host-address" Text, "", "--scheduler-host-address", "", "address of the scheduler; by default that of the installation; empty: no jobs, reminders and workflows";
    DISSEMINATE_TIMEOUT "actors-disseminate-timeout" PositiveDuration, "", "--actors-disseminate-timeout", "1.18", "time limit for installing a new table of actor hosts, and duration of the lease, which the chart limits to 30s";
    PLACEMENT_STARTUP_TIMEOUT "actors-placement-startup-timeout" PositiveDuration, "", "--actors-placement-startup-timeout", "1.19", "how long a starting sidecar waits for the schedulers to say who serves placement; by default 30s";
    JWT_AUDIENCES "sentry-request-jwt-audiences" Text, "", "--sentry-request-jwt-audiences", "", "audiences of the sidecar's JWT, separated by commas";
    DISABLE_SECRET_STORE "disable-builtin-k8s-secret-store" Flag, "false", "--disable-builtin-k8s-secret-store", "", "do not provide the secret store `kubernetes`";

    IMAGE "sidecar-image" Image, "", "", "", "image of the sidecar; by default that of the installation";
    NATIVE "enable-native-sidecar" Flag, "", "", "", "run the sidecar as a [native sidecar](#native-sidecars); by default the installation decides";
    CPU_REQUEST "sidecar-cpu-request" Resource, "", "", "", "`requests.cpu`; if one of the four values is invalid, all are ignored";
    CPU_LIMIT "sidecar-cpu-limit" Resource, "", "", "", "`limits.cpu`";
    MEMORY_REQUEST "sidecar-memory-request" Resource, "", "", "", "`requests.memory`";
    MEMORY_LIMIT "sidecar-memory-limit" Resource, "", "", "", "`limits.memory`";
    SECCOMP_PROFILE "sidecar-seccomp-profile-type" Profile, "", "", "", "`seccompProfile.type`";
    ENV "env" Variables, "", "", "", "environment variables of the sidecar: `A=1,B=x,y`";
    ENV_FROM_SECRET "env-from-secret" SecretVariables, "", "", "", "environment variables from Secrets: `A=secret:key`";
    VOLUME_MOUNTS "volume-mounts" Mounts, "", "", "", "volumes of the pod that the sidecar mounts read-only: `volume:/path,…`";
    VOLUME_MOUNTS_RW "volume-mounts-rw" Mounts, "", "", "", "volumes of the pod that the sidecar mounts writable";

    COMPONENTS "pluggable-components" Names, "", "", "", "containers of the pod that are pluggable components";
    SOCKETS_FOLDER "pluggable-components-sockets-folder" Text, "", "", "", "folder with the sockets of pluggable components; by default that of the installation";
    INJECT_COMPONENTS "inject-pluggable-components" Flag, "false", "", "", "add the containers that Components of the namespace declare";
    SERVICE_ANNOTATIONS "sidecar-svc-annotations" Text, "", "", "", "annotations that the operator adds to the app's Service";
}

impl Annotation {
    /// Whether this release of daprd has the flag.
    pub fn is_known_to(&self, release: [u32; 3]) -> bool {
        let first: Vec<[u32; 3]> = self.since.split(", ").filter_map(parse_release).collect();
        let of_minor = first.iter().find(|first| first[..2] == release[..2]);
        of_minor.or(first.last()).is_none_or(|first| release >= *first)
    }
}

/// Parses `1.17`, `1.17.5` or `1.17.5-mariner`.
pub fn parse_release(text: &str) -> Option<[u32; 3]> {
    let mut numbers = text.split(['.', '-']).map(|part| part.parse().ok());
    Some([numbers.next()??, numbers.next()??, numbers.next().flatten().unwrap_or_default()])
}

/// Whether a sidecar with this image tag may hang when its actor lease expires. From 1.18.5 on, daprd reconnects. True
/// if the tag is missing or not a version.
pub fn may_hang_after_lease(tag: Option<&str>) -> bool {
    tag.and_then(parse_release).is_none_or(|release| release < [1, 18, 5])
}

/// The annotation in which a pluggable Component declares the container that serves it, as JSON.
pub const COMPONENT_CONTAINER: &str = "dapr.io/component-container";

/// The annotation that the injector puts on a pod that asked for a sidecar but got none. Its value is the reason.
pub const SKIPPED: &str = "sidecar-injector.dapr.io/skipped";

/// Annotations that only old releases of Dapr had, each with its successor if there is one.
pub static RETIRED: [(&str, Option<&Annotation>); 6] = [
    ("dapr.io/id", Some(&APP_ID)),
    ("dapr.io/port", Some(&APP_PORT)),
    ("dapr.io/protocol", Some(&APP_PROTOCOL)),
    ("dapr.io/max-concurrency", Some(&APP_MAX_CONCURRENCY)),
    ("dapr.io/profiling", Some(&ENABLE_PROFILING)),
    ("dapr.io/http-stream-request-body", None),
];

/// Max edit distance at which an unknown key counts as a misspelling of an annotation.
const MAX_TYPOS: usize = 3;

pub fn find(key: &str) -> Option<&'static Annotation> {
    ALL.iter().copied().find(|annotation| annotation.key == key)
}

/// The annotation that the unknown `key` is probably a misspelling of, if any is similar enough.
pub fn nearest(key: &str) -> Option<&'static Annotation> {
    let is_as_long = |annotation: &&&Annotation| annotation.key.len().abs_diff(key.len()) <= MAX_TYPOS;
    let near = ALL.iter().filter(is_as_long).map(|annotation| (strsim::osa_distance(annotation.key, key), *annotation));
    near.filter(|(typos, _)| *typos <= MAX_TYPOS).min_by_key(|(typos, _)| *typos).map(|(_, annotation)| annotation)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn annotations_are_unique_and_have_valid_defaults() {
        for (at, annotation) in ALL.iter().enumerate() {
            assert!(ALL[..at].iter().all(|before| before.key != annotation.key), "{}", annotation.key);
            if !annotation.default.is_empty() {
                assert_eq!(annotation.value_type.check(annotation.default), None, "{}", annotation.key);
            }
        }
        assert!(RETIRED.iter().all(|(key, _)| find(key).is_none()));
    }

    #[test]
    fn a_flag_is_known_from_its_first_release_of_each_minor_version() {
        let known = |annotation: &Annotation, release| annotation.is_known_to(parse_release(release).unwrap());
        for release in ["1.16.18", "1.17.12-mariner", "1.18.3", "1.19.0"] {
            assert!(known(&APP_BINDING_OPTIONS_TIMEOUT, release), "{release}");
        }
        for release in ["1.15.9", "1.16.17", "1.17.5", "1.18.0"] {
            assert!(!known(&APP_BINDING_OPTIONS_TIMEOUT, release), "{release}");
        }
        assert!(known(&APP_PORT, "1.16.0"));
        assert_eq!(["latest", "1", "5000/daprd", ""].map(parse_release), [None; 4]);
    }

    #[test]
    fn a_misspelt_name_finds_the_intended_one() {
        let meant = |key| nearest(key).map(|annotation| annotation.key);
        assert_eq!(meant("dapr.io/app_port"), Some("dapr.io/app-port"));
        assert_eq!(meant("dapr.io/aap-id"), Some("dapr.io/app-id"));
        assert_eq!(meant("dapr.io/sidecar-memory-limits"), Some("dapr.io/sidecar-memory-limit"));
        assert_eq!(meant("dapr.io/owner-of-this"), None);
    }
}
