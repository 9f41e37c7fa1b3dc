//! Finds out why a sidecar has exited or is not ready, mostly by searching its log for known messages. Those messages
//! are the ones of daprd 1.16 to 1.19.

use rules::{Severity, rule};

use super::calls;
use super::cause::Cause;
use super::peers::START_SERVER;
use super::subject::{Running, Subject};
use crate::core::facts::log::{Line, Log, has_phrase};
use crate::core::facts::pod::{Exit, Pod, SIDECAR};
use crate::core::facts::resource::Resource;
use crate::core::facts::role::Role;
use crate::core::facts::sidecar::Metadata;
use crate::core::output::words::some;

pub const COMPONENT_FAILED: &str = "Failed to init component ";
/// Substrings that show which control plane service an error message is about.
const SERVICES: [(Role, &[&str]); 4] = [
    (Role::Sentry, &["sentry", "identity certificate"]),
    (Role::Operator, &["operator", "dapr-api"]),
    (Role::Scheduler, &["scheduler", "Scheduler"]),
    (Role::Placement, &["placement"]),
];
/// Substrings of errors which mean that a server cannot be reached.
pub const UNREACHABLE: [&str; 9] = [
    "connection refused",
    // With Cilium, a connection to a Service without endpoints fails with one of the next two errors.
    "connect: operation not permitted",
    "no route to host",
    "no such host",
    "i/o timeout",
    "deadline exceeded",
    "init timeout",
    "available brokers",
    "produced zero addresses",
];
/// Words that mark an error as coming from the gRPC client itself, rather than from the server.
const CLIENT: [&str; 5] = ["connection", "context", "transport", "resolver", "eof"];
const ABSENT: [&str; 4] = ["not found", "does not exist", "not assigned", "failed to get"];
/// The words of authentication and authorization errors.
const UNAUTHORIZED: [&str; 8] =
    ["wrongpass", "noauth", "authentication", "unauthenticated", "unauthorized", "denied", "forbidden", "credentials"];

/// The fault if the pod's sidecar expects another CA, trust domain or namespace than the control plane has.
pub fn cut_off(app: &Subject<'_>, pod: &Pod) -> Option<Cause> {
    let message = format!("the sidecar is cut off, because it expects {}", app.evidence.identity.mismatch(pod)?);
    Some(Cause::fault("CutOff", message, format!("`{}`", pod.restart_command())).of(pod))
}

/// Explains why a sidecar has exited.
pub fn exit(app: &Subject<'_>, pod: &Pod, exit: &Exit) -> Cause {
    let daprd = pod.container.as_ref();
    if exit.is_out_of_memory {
        let limit = daprd.and_then(|daprd| daprd.memory_limit.as_deref()).unwrap_or("the node's memory");
        let fix = "raise dapr.io/sidecar-memory-limit; if the memory grows with the number of paths, set \
                   spec.metrics.http.increasedCardinality: false in the app's Configuration";
        return Cause::fault("SidecarOutOfMemory", format!("daprd ran out of memory at its limit of {limit}"), fix);
    }
    if let Some(error) = &exit.start_error {
        let fix = "use an image of daprd that fits the node, in dapr.io/sidecar-image or the Helm values";
        return Cause::fault("SidecarNotStarted", format!("daprd cannot be started: {error}"), fix);
    }
    let is_running = pod.running().is_some();
    let log =
        app.answers(pod).and_then(|answers| if is_running { answers.former_log.as_ref() } else { Some(&answers.log) });
    let previous = if daprd.is_some_and(|daprd| daprd.restarts > 0) { " --previous" } else { "" };
    let read = format!("its log tells more: {}{previous}", app.logs(pod, SIDECAR));
    let exited = format!("daprd exited with {}", exit.code);
    let log = match log {
        Some(Ok(log)) => log,
        Some(Err(reason)) => {
            return Cause::fault("SidecarExited", format!("{exited}; why is not known: {reason}"), read);
        }
        None => return Cause::fault("SidecarExited", exited, read),
    };
    if log.last(&["Shutdown requested via API"]).is_some() {
        return Cause::fault("SidecarExited", "daprd was told to shut down", "call /v1.0/shutdown only at a Job's end");
    }
    let is_killed = app.event(&pod.name, |event| event.message.starts_with("Liveness probe failed")).is_some();
    let fatal = log.last(&["Fatal error from runtime: process component ", "daprd will exit gracefully"]);
    if let Some(line) = fatal.and(log.last(&[COMPONENT_FAILED])) {
        let cause = component(app, line);
        return Cause { message: format!("daprd exits because {}", cause.message), since: None, ..cause };
    }
    if is_killed && exit.code != 1 {
        let fix = "find out what delays it, or raise dapr.io/sidecar-liveness-probe-delay-seconds or the CPU limit";
        let killed = || Cause::fault("SidecarKilled", "daprd is restarted because its liveness probe fails", fix);
        return loading(app, log).unwrap_or_else(killed);
    }
    let Some(line) = log.last_words() else { return Cause::fault("SidecarExited", exited, read) };
    let (reason, fix) = known(app, line).unwrap_or(("SidecarExited", read));
    Cause::fault(reason, format!("{exited}: {}", line.quote_after("Fatal error from runtime: ")), fix)
}

/// Recognizes a known startup error in a log line, and returns its reason code and its fix.
fn known(app: &Subject<'_>, line: &Line) -> Option<(&'static str, String)> {
    let (reason, fix) = if line.has("address already in use") {
        let fix = "move the app off this port, or the sidecar with dapr.io/metrics-port, dapr.io/grpc-port or \
                   dapr.io/internal-grpc-port; with hostNetwork, all pods of a node share their ports";
        ("PortInUse", fix)
    } else if line.has("unknown flag: --listen") {
        ("UnknownFlag", "remove dapr.io/enable-debug, which needs an image with a debugger")
    } else if line.has_any(&["unknown flag", "flag provided but not defined"]) {
        ("UnknownFlag", "remove the annotation that sets this flag, or use a newer sidecar")
    } else if line.has("unknown authority") {
        ("ForeignRoot", "restart the workload, so that its sidecars get the current trust anchors")
    } else if has_phrase(&line.message, &["configuration", "configurations"]) && line.has_any(&ABSENT) {
        ("NoConfiguration", "create the Configuration in the pod's namespace, or correct dapr.io/config")
    } else if line.has("rpc error") && !line.has_any(&UNREACHABLE) && !has_phrase(&line.message, &CLIENT) {
        ("SidecarRefused", "that is the answer of a service of the control plane, whose log tells why")
    } else {
        let (role, _) = SERVICES.iter().find(|(_, names)| line.has_any(names))?;
        return Some(("ControlPlaneUnreachable", app.way_to(*role)));
    };
    Some((reason, fix.into()))
}

/// Extracts the Component's name from a line `Failed to init component NAME (TYPE/VERSION): …`.
pub fn failed_component(line: &Line) -> &str {
    line.message.trim_start_matches(COMPONENT_FAILED).split(' ').next().unwrap_or_default()
}

/// The cause for a Component that failed to initialize. `line` must be a log line with [`COMPONENT_FAILED`].
pub fn component(app: &Subject<'_>, line: &Line) -> Cause {
    let name = failed_component(line);
    let error = line.quote_after(&format!("initialization error occurred for {name} ("));
    let error = error.split_once("): ").map_or(&*error, |(_, error)| error);
    let explains = |it: &&rules::Finding| it.severity == Severity::Error || it.rule == &rule::SECRET_NEWLINE;
    let fix = if let Some(finding) = app.findings().filter(explains).find(|it| it.object.name == name) {
        &if finding.severity == Severity::Error { finding.fix.clone() } else { finding.summary() }
    } else if name == "kubernetes" {
        rule::NO_TOKEN.fix
    } else if line.has_any(&["couldn't find", "has not been registered"]) {
        "correct its type and version, or use a sidecar that has this component"
    } else if line.has_any(&["i/o timeout", "deadline exceeded", "init timeout"]) {
        &format!("{START_SERVER}; a network policy may also drop the connection")
    } else if line.has_any(&UNREACHABLE) {
        START_SERVER
    } else if has_phrase(&line.message, &UNAUTHORIZED) {
        "correct the credentials in the Component or its Secret"
    } else {
        "correct the Component"
    };
    let (change, more) = app.components().find(|one| one.name == name).map(Resource::on_failure).unwrap_or_default();
    let message = format!("the Component {name} fails to start: {error}{change}");
    Cause { component: Some(name.into()), ..Cause::fault("ComponentFailed", message, format!("{fix}{more}")) }
}

/// The cause if daprd hangs while it loads Components. It loads them one by one, and logs each name only afterwards, so
/// any Component that is not logged yet may be the one that hangs.
fn loading(app: &Subject<'_>, log: &Log) -> Option<Cause> {
    log.standing(&["Loading components"], &["All outstanding components processed"])?;
    let is_loaded = |name: &&String| log.last(&[&format!("Component loaded: {name} (")]).is_some();
    let components = app.resources().filter(|one| one.kind == "Component").map(|one| &one.name);
    let missing: Vec<_> = components.filter(|name| !is_loaded(name)).collect();
    let message = format!("daprd hangs while it loads its Components; not loaded yet: {}", some(&missing));
    let fix = "let the pod reach the server of that Component, or correct its address";
    (!missing.is_empty()).then(|| Cause::fault("ComponentHangs", message, fix))
}

/// Explains what a sidecar that runs but is not ready is waiting for.
pub fn wait(app: &Subject<'_>, sidecar: Running<'_>) -> Cause {
    let failure = sidecar.log().and_then(Log::failure).filter(|line| app.is_recent(line));
    let failing = || {
        let (reason, fix) = known(app, failure?)?;
        Some(Cause::fault(reason, format!("daprd is not ready: {}", failure?.quote()), fix))
    };
    let uncertified = || {
        let line = sidecar.standing(&["Fetching initial identity"], &["Security is initialized"])?;
        let cause =
            Cause::fault("ControlPlaneUnreachable", "daprd waits for its certificate", app.way_to(Role::Sentry));
        Some(cause.since(line.time))
    };
    let found = calls::failing_health_check(app, sidecar)
        .or_else(|| closed_port(sidecar))
        .or_else(|| loading(app, sidecar.log()?))
        .or_else(failing)
        .or_else(uncertified);
    found.unwrap_or_else(|| {
        let words = match sidecar.answers.map(|answers| &answers.log) {
            Some(Ok(_)) => failure.map(|line| format!(": {}", line.quote())).unwrap_or_default(),
            Some(Err(reason)) => format!("; why is not known: {reason}"),
            None => String::new(),
        };
        let fix = format!("its log tells more: {}", app.logs(sidecar.pod, SIDECAR));
        Cause::fault("SidecarNotReady", format!("daprd runs, but is not ready{words}"), fix)
    })
}

/// The cause if daprd waits for the app to listen on `dapr.io/app-port`. That shows in the log, and also in the
/// metadata, where the actor runtime stays `INITIALIZING` until the app answers.
fn closed_port(sidecar: Running<'_>) -> Option<Cause> {
    let port = sidecar.daprd.app_port()?;
    let logged =
        sidecar.standing(&["waiting on port", "waiting for application to listen"], &["application discovered"]);
    let is_initializing = sidecar.reported().is_some_and(Metadata::awaits_app);
    if logged.is_none() && (!is_initializing || sidecar.logged(&["application discovered"]).is_some()) {
        return None;
    }
    let address = sidecar.daprd.flag("--app-channel-address").unwrap_or("127.0.0.1");
    let (with, or) = match sidecar.daprd.flag("--app-protocol") {
        Some("https" | "grpcs") => (" with TLS", "; if the app has no TLS, correct dapr.io/app-protocol"),
        _ => ("", "; if the app has no server, remove it"),
    };
    let message = format!("daprd waits for the app, but nothing listens{with} on {address}:{port}");
    let fix = format!("set dapr.io/app-port to the port on which the app listens in its container{or}");
    Some(Cause::fault("AppPortClosed", message, fix))
}
