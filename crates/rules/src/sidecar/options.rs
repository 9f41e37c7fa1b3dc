//! The settings of a sidecar as typed values, read from the annotations of its pod.
//!
//! The settings are grouped by purpose. Their order here does not affect the order of the sidecar's flags, variables
//! and mounts, which the injector determines when it builds the container.

use std::collections::BTreeSet;

use super::annotations::{self as key, Annotation};
use super::pod::Pod;
use super::reader::Reader;

#[derive(Debug, Clone)]
pub struct Options<'a> {
    pub app: AppOptions<'a>,
    pub api: ApiOptions<'a>,
    pub signals: SignalOptions<'a>,
    pub lifecycle: LifecycleOptions<'a>,
    /// Addresses of control plane services, and settings for the sidecar's requests to them.
    pub control: ControlOptions<'a>,
    pub container: ContainerOptions<'a>,
    pub components: ComponentOptions<'a>,
}

/// How the sidecar reaches the app.
#[derive(Debug, Clone)]
pub struct AppOptions<'a> {
    pub port: i32,
    pub protocol: &'a str,
    pub ssl: bool,
    pub channel_address: Option<&'a str>,
    pub max_concurrency: Option<i64>,
    pub health_check: Option<HealthCheck<'a>>,
    pub binding_options_timeout: Option<&'a str>,
}

/// How the sidecar checks the health of the app.
#[derive(Debug, Clone)]
pub struct HealthCheck<'a> {
    pub path: &'a str,
    pub interval_seconds: i32,
    pub timeout_milliseconds: i32,
    pub threshold: i32,
}

/// Ports, addresses and size limits of the sidecar's own APIs.
#[derive(Debug, Clone)]
pub struct ApiOptions<'a> {
    pub grpc_port: i32,
    pub internal_grpc_port: i32,
    pub listen_addresses: &'a str,
    pub logging: Option<bool>,
    pub http_max_request_size: Option<i64>,
    pub max_body_size: Option<&'a str>,
    pub http_read_buffer_size: Option<i64>,
    pub read_buffer_size: Option<&'a str>,
    pub socket_path: Option<&'a str>,
    pub disable_init_endpoints: Option<&'a str>,
}

/// Observability of the sidecar: logs, profiling and metrics.
#[derive(Debug, Clone)]
pub struct SignalOptions<'a> {
    pub log_level: &'a str,
    pub log_as_json: bool,
    pub profiling: bool,
    pub metrics: bool,
    pub metrics_port: i32,
}

#[derive(Debug, Clone)]
pub struct LifecycleOptions<'a> {
    pub graceful_shutdown_seconds: i64,
    pub block_shutdown_duration: Option<&'a str>,
    pub liveness: ProbeTimes,
    pub readiness: ProbeTimes,
    /// Seconds that the startup probe gives a native sidecar to start, while the app's containers wait. With 0 there is
    /// no such probe, and they do not wait. The injector also omits the probe with the debugger, or if a pluggable
    /// component starts after the sidecar.
    pub startup_threshold: i32,
}

#[derive(Debug, Clone, Copy)]
pub struct ProbeTimes {
    pub delay_seconds: i32,
    pub timeout_seconds: i32,
    pub period_seconds: i32,
    pub threshold: i32,
}

#[derive(Debug, Clone)]
pub struct ControlOptions<'a> {
    pub config: Option<&'a str>,
    pub placement_address: Option<&'a str>,
    pub scheduler_address: Option<&'a str>,
    pub disseminate_timeout: Option<&'a str>,
    pub placement_startup_timeout: Option<&'a str>,
    pub jwt_audiences: Option<&'a str>,
    pub disable_builtin_secret_store: bool,
}

#[derive(Debug, Clone)]
pub struct ContainerOptions<'a> {
    pub image: Option<&'a str>,
    pub env: &'a str,
    pub env_from_secret: &'a str,
    pub api_token_secret: Option<&'a str>,
    pub app_token_secret: Option<&'a str>,
    pub cpu_request: Option<&'a str>,
    pub cpu_limit: Option<&'a str>,
    pub memory_request: Option<&'a str>,
    pub memory_limit: Option<&'a str>,
    pub seccomp_profile: Option<&'a str>,
    pub mounts: &'a str,
    pub mounts_rw: &'a str,
    pub debug_port: Option<i32>,
    /// Whether to inject a native sidecar. `None` leaves that to the installation.
    pub native: Option<bool>,
}

/// Settings for pluggable components, which run as further containers of the pod.
#[derive(Debug, Clone)]
pub struct ComponentOptions<'a> {
    /// Names of the pod's own containers that are pluggable components.
    pub names: BTreeSet<&'a str>,
    pub sockets_folder: Option<&'a str>,
    /// Whether to add the containers that the Components of the namespace declare.
    pub inject: bool,
}

impl<'a> Options<'a> {
    pub fn of(pod: &'a Pod) -> Self {
        let reader = Reader::new(pod);
        Self {
            app: AppOptions::read(reader),
            api: ApiOptions::read(reader),
            signals: SignalOptions::read(reader),
            lifecycle: LifecycleOptions::read(reader),
            control: ControlOptions::read(reader),
            container: ContainerOptions::read(reader),
            components: ComponentOptions::read(reader),
        }
    }

    /// Value of the environment variable `APP_PROTOCOL` in the app's containers. `None` for an unknown protocol.
    pub fn app_protocol(&self) -> Option<&'static str> {
        let tls = |plain, secure| Some(if self.app.ssl { secure } else { plain });
        match self.app.protocol.to_lowercase().as_str() {
            "grpcs" => Some("grpcs"),
            "https" => Some("https"),
            "h2c" => Some("h2c"),
            "http" => tls("http", "https"),
            "grpc" => tls("grpc", "grpcs"),
            "" => Some("http"),
            _ => None,
        }
    }
}

impl<'a> AppOptions<'a> {
    fn read(reader: Reader<'a>) -> Self {
        Self {
            port: reader.int32(&key::APP_PORT),
            protocol: reader.text(&key::APP_PROTOCOL),
            ssl: reader.flag(&key::APP_SSL),
            channel_address: reader.non_empty(&key::APP_CHANNEL_ADDRESS),
            max_concurrency: reader.opt_integer(&key::APP_MAX_CONCURRENCY),
            health_check: reader.flag(&key::ENABLE_APP_HEALTH_CHECK).then(|| HealthCheck::read(reader)),
            binding_options_timeout: reader.opt_text(&key::APP_BINDING_OPTIONS_TIMEOUT),
        }
    }
}

impl<'a> HealthCheck<'a> {
    fn read(reader: Reader<'a>) -> Self {
        Self {
            path: reader.text(&key::APP_HEALTH_CHECK_PATH),
            interval_seconds: reader.int32(&key::APP_HEALTH_PROBE_INTERVAL),
            timeout_milliseconds: reader.int32(&key::APP_HEALTH_PROBE_TIMEOUT),
            threshold: reader.int32(&key::APP_HEALTH_THRESHOLD),
        }
    }
}

impl<'a> ApiOptions<'a> {
    fn read(reader: Reader<'a>) -> Self {
        Self {
            grpc_port: reader.int32(&key::GRPC_PORT),
            internal_grpc_port: reader.int32(&key::INTERNAL_GRPC_PORT),
            listen_addresses: reader.text(&key::LISTEN_ADDRESSES),
            logging: reader.opt_flag(&key::ENABLE_API_LOGGING),
            http_max_request_size: reader.opt_integer(&key::HTTP_MAX_REQUEST_SIZE),
            max_body_size: reader.non_empty(&key::MAX_BODY_SIZE),
            http_read_buffer_size: reader.opt_integer(&key::HTTP_READ_BUFFER_SIZE),
            read_buffer_size: reader.non_empty(&key::READ_BUFFER_SIZE),
            socket_path: reader.non_empty(&key::SOCKET_PATH),
            disable_init_endpoints: reader.opt_text(&key::DISABLE_INIT_ENDPOINTS),
        }
    }
}

impl<'a> SignalOptions<'a> {
    fn read(reader: Reader<'a>) -> Self {
        Self {
            log_level: reader.text(&key::LOG_LEVEL),
            log_as_json: reader.flag(&key::LOG_AS_JSON),
            profiling: reader.flag(&key::ENABLE_PROFILING),
            metrics: reader.flag(&key::ENABLE_METRICS),
            metrics_port: reader.int32(&key::METRICS_PORT),
        }
    }
}

impl<'a> LifecycleOptions<'a> {
    fn read(reader: Reader<'a>) -> Self {
        let probe = |[delay, timeout, period, threshold]: [&Annotation; 4]| ProbeTimes {
            delay_seconds: reader.int32(delay),
            timeout_seconds: reader.int32(timeout),
            period_seconds: reader.int32(period),
            threshold: reader.int32(threshold),
        };
        Self {
            graceful_shutdown_seconds: reader.integer(&key::GRACEFUL_SHUTDOWN_SECONDS),
            block_shutdown_duration: reader.opt_text(&key::BLOCK_SHUTDOWN_DURATION),
            liveness: probe([
                &key::LIVENESS_DELAY,
                &key::LIVENESS_TIMEOUT,
                &key::LIVENESS_PERIOD,
                &key::LIVENESS_THRESHOLD,
            ]),
            readiness: probe([
                &key::READINESS_DELAY,
                &key::READINESS_TIMEOUT,
                &key::READINESS_PERIOD,
                &key::READINESS_THRESHOLD,
            ]),
            startup_threshold: reader.int32(&key::STARTUP_THRESHOLD),
        }
    }
}

impl<'a> ControlOptions<'a> {
    fn read(reader: Reader<'a>) -> Self {
        Self {
            config: reader.non_empty(&key::CONFIG),
            placement_address: reader.opt_address(&key::PLACEMENT_ADDRESS),
            scheduler_address: reader.opt_address(&key::SCHEDULER_ADDRESS),
            disseminate_timeout: reader.opt_text(&key::DISSEMINATE_TIMEOUT),
            placement_startup_timeout: reader.opt_text(&key::PLACEMENT_STARTUP_TIMEOUT),
            jwt_audiences: reader.non_empty(&key::JWT_AUDIENCES),
            disable_builtin_secret_store: reader.flag(&key::DISABLE_SECRET_STORE),
        }
    }
}

impl<'a> ContainerOptions<'a> {
    fn read(reader: Reader<'a>) -> Self {
        Self {
            image: reader.opt_text(&key::IMAGE),
            env: reader.text(&key::ENV),
            env_from_secret: reader.text(&key::ENV_FROM_SECRET),
            api_token_secret: reader.non_empty(&key::API_TOKEN_SECRET),
            app_token_secret: reader.non_empty(&key::APP_TOKEN_SECRET),
            cpu_request: reader.non_empty(&key::CPU_REQUEST),
            cpu_limit: reader.non_empty(&key::CPU_LIMIT),
            memory_request: reader.non_empty(&key::MEMORY_REQUEST),
            memory_limit: reader.non_empty(&key::MEMORY_LIMIT),
            seccomp_profile: reader.non_empty(&key::SECCOMP_PROFILE),
            mounts: reader.text(&key::VOLUME_MOUNTS),
            mounts_rw: reader.text(&key::VOLUME_MOUNTS_RW),
            debug_port: reader.flag(&key::ENABLE_DEBUG).then(|| reader.int32(&key::DEBUG_PORT)),
            native: reader.opt_flag(&key::NATIVE),
        }
    }
}

impl<'a> ComponentOptions<'a> {
    /// Whether the container `name` is a pluggable component.
    pub fn has(&self, name: &str) -> bool {
        self.names.contains(name)
    }

    fn read(reader: Reader<'a>) -> Self {
        Self {
            names: reader.text(&key::COMPONENTS).split(',').collect(),
            sockets_folder: reader.non_empty(&key::SOCKETS_FOLDER),
            inject: reader.flag(&key::INJECT_COMPONENTS),
        }
    }
}
