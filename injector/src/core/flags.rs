//! Builds the sidecar's command line, with the flags in the same order as upstream's injector.
//!
//! A flag and its value are normally separate arguments, because the `dapr` CLI searches for a flag and reads the next
//! argument. Optional flags are added only if they are needed, because older sidecars exit on unknown flags.

use literals::pod::image_tag;
use rules::sidecar::{HTTP_PORT, PUBLIC_PORT, SOCKETS_PATH};

use super::annotations::parse_release;
use super::app_id::SidecarAppId;
use super::context::{Mtls, PodContext};
use super::installation::{Actors, Installation};
use super::options::Options;
use super::pod::Pod;

/// daprd's flag for the number of job streams to each scheduler. Each has its own connection, and the default is 3.
const JOB_STREAMS: &str = "--scheduler-job-streams";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CommandLine {
    /// The program to run: `/daprd`, or the debugger `/dlv`.
    pub binary: &'static str,
    pub flags: Vec<String>,
}

pub fn command_line(pod: &Pod, app_id: &SidecarAppId, options: &Options<'_>, context: &PodContext<'_>) -> CommandLine {
    let mut flags = Flags::default();
    let binary = debugger(&mut flags, options);
    basics(&mut flags, app_id, options);
    control_plane(&mut flags, options, context);
    app_health(&mut flags, options);
    switches(&mut flags, options, context);
    sizes(&mut flags, options);
    shutdown_and_scheduler(&mut flags, options, context);
    flags.maybe(JOB_STREAMS, has_one_job_stream(pod, options, context.installation).then_some(1));
    for (key, flag) in &context.installation.annotation_flags {
        // A single argument `flag=value` also works for boolean flags, and keeps the value from being read as another
        // flag.
        flags.0.extend(pod.annotation(key).filter(|value| !value.is_empty()).map(|value| format!("{flag}={value}")));
    }
    CommandLine { binary, flags: flags.0 }
}

/// Whether the sidecar is told to open only one job stream. It must use the installation's scheduler, its image tag
/// must be a release 1.x of at least `one_job_stream_since`, and no annotation of the pod may set `JOB_STREAMS`.
fn has_one_job_stream(pod: &Pod, options: &Options<'_>, installation: &Installation) -> bool {
    let tag = image_tag(options.container.image.unwrap_or(&installation.image));
    // A tag such as `2024.1` is the number of somebody's own build.
    let release = tag.and_then(parse_release).filter(|[major, ..]| *major == 1);
    let is_annotated = |(key, flag): (&String, &String)| flag == JOB_STREAMS && pod.annotation(key).is_some();
    installation.scheduler
        && options.control.scheduler_address.is_none()
        && release.zip(installation.one_job_stream_since).is_some_and(|(release, since)| release >= since)
        && !installation.annotation_flags.iter().any(is_annotated)
}

#[derive(Default)]
struct Flags(Vec<String>);

impl Flags {
    fn word(&mut self, word: impl Into<String>) {
        self.0.push(word.into());
    }

    fn when(&mut self, wanted: bool, flag: &str) {
        if wanted {
            self.word(flag);
        }
    }

    fn pair(&mut self, flag: &str, value: impl std::fmt::Display) {
        self.word(flag);
        self.word(format!("{value}"));
    }

    fn maybe(&mut self, flag: &str, value: Option<impl std::fmt::Display>) {
        if let Some(value) = value {
            self.pair(flag, value);
        }
    }
}

/// If debugging is enabled, adds the arguments that make delve run daprd. Returns the program to start.
fn debugger(flags: &mut Flags, options: &Options<'_>) -> &'static str {
    let Some(port) = options.container.debug_port else {
        return "/daprd";
    };
    flags.pair("--listen", format!(":{port}"));
    for word in ["--accept-multiclient", "--headless=true", "--log", "--api-version=2", "exec", "/daprd", "--"] {
        flags.word(word);
    }
    "/dlv"
}

fn basics(flags: &mut Flags, app_id: &SidecarAppId, options: &Options<'_>) {
    flags.pair("--dapr-http-port", HTTP_PORT);
    flags.pair("--dapr-grpc-port", options.api.grpc_port);
    flags.pair("--dapr-internal-grpc-port", options.api.internal_grpc_port);
    flags.pair("--dapr-listen-addresses", options.api.listen_addresses);
    flags.pair("--dapr-public-port", PUBLIC_PORT);
    flags.pair("--app-id", app_id.as_str());
    flags.pair("--app-protocol", options.app.protocol);
    flags.pair("--log-level", options.signals.log_level);
    flags.pair("--dapr-graceful-shutdown-seconds", options.lifecycle.graceful_shutdown_seconds);
    flags.pair("--mode", "kubernetes");
}

fn control_plane(flags: &mut Flags, options: &Options<'_>, context: &PodContext<'_>) {
    let installation = context.installation;
    flags.pair("--control-plane-address", installation.service("dapr-api", 443));
    flags.pair("--sentry-address", installation.service("dapr-sentry", 443));
    flags.maybe("--app-port", Some(options.app.port).filter(|port| *port > 0));
    if options.signals.metrics {
        flags.word("--enable-metrics");
        flags.pair("--metrics-port", options.signals.metrics_port);
    }
    flags.maybe("--config", options.control.config);
    flags.maybe("--app-channel-address", options.app.channel_address);
    match (options.control.placement_address, &installation.actors) {
        (Some(address), _) if !address.is_empty() => flags.pair("--placement-host-address", address),
        (_, Actors::Other(service)) => flags.pair("--actors-service", service),
        (None, Actors::Placement(address)) => flags.pair("--placement-host-address", address),
        (_, Actors::Off | Actors::Placement(_)) => {}
    }
    flags.maybe("--reminders-service", installation.reminders.as_deref());
    flags.maybe("--sentry-request-jwt-audiences", options.control.jwt_audiences);
    if let Some(logging) = options.api.logging {
        flags.word(format!("--enable-api-logging={logging}"));
    }
    flags.when(options.control.disable_builtin_secret_store, "--disable-builtin-k8s-secret-store");
}

fn app_health(flags: &mut Flags, options: &Options<'_>) {
    let Some(check) = &options.app.health_check else {
        return;
    };
    flags.word("--enable-app-health-check");
    flags.pair("--app-health-check-path", check.path);
    flags.pair("--app-health-probe-interval", check.interval_seconds);
    flags.pair("--app-health-probe-timeout", check.timeout_milliseconds);
    flags.pair("--app-health-threshold", check.threshold);
}

fn switches(flags: &mut Flags, options: &Options<'_>, context: &PodContext<'_>) {
    flags.maybe("--app-binding-options-timeout", options.app.binding_options_timeout);
    flags.when(options.signals.log_as_json, "--log-as-json");
    flags.when(options.signals.profiling, "--enable-profiling");
    flags.when(context.mtls == Mtls::On, "--enable-mtls");
    flags.when(options.app.ssl, "--app-ssl");
}

fn sizes(flags: &mut Flags, options: &Options<'_>) {
    flags.maybe("--app-max-concurrency", options.app.max_concurrency);
    flags.maybe("--dapr-http-max-request-size", options.api.http_max_request_size);
    flags.maybe("--max-body-size", options.api.max_body_size);
    flags.maybe("--dapr-http-read-buffer-size", options.api.http_read_buffer_size);
    flags.maybe("--read-buffer-size", options.api.read_buffer_size);
    if options.api.socket_path.is_some() {
        // The annotation names the sockets folder in the app's containers. In the sidecar, that folder has a fixed
        // path.
        flags.pair("--unix-domain-socket", SOCKETS_PATH);
    }
}

fn shutdown_and_scheduler(flags: &mut Flags, options: &Options<'_>, context: &PodContext<'_>) {
    flags.maybe("--dapr-block-shutdown-duration", options.lifecycle.block_shutdown_duration);
    flags.maybe("--actors-disseminate-timeout", options.control.disseminate_timeout);
    flags.maybe("--actors-placement-startup-timeout", options.control.placement_startup_timeout);
    // The Service with the suffix `-a` has a stable cluster IP. `dapr-scheduler-server` is the headless one.
    let default = || context.installation.service("dapr-scheduler-server-a", 443);
    let scheduler = options.control.scheduler_address.map(str::to_owned);
    flags.maybe("--scheduler-host-address", scheduler.or_else(|| context.installation.scheduler.then(default)));
    flags.maybe("--disable-init-endpoints", options.api.disable_init_endpoints);
}
