//! Finds out why calls do not reach an app whose pods are ready: a failing app health check, a wrong protocol, a
//! missing app port, a missing or wrong Service, or a sidecar API that listens only on loopback.

use rules::Kind;

use super::cause::Cause;
use super::subject::{GRACE, Running, Subject};
use super::symptom::Extent;
use crate::core::facts::pod::Pod;
use crate::core::facts::role::Role;
use crate::core::output::mask::quote;
use crate::core::traffic;

pub fn causes(app: &Subject<'_>, apps: &[Subject<'_>]) -> Vec<Cause> {
    let of = |sidecar: Running<'_>, cause: Option<Cause>| Some(cause?.of(sidecar.pod));
    let unhealthy: Vec<_> = app.serving().filter_map(|one| of(one, failing_health_check(app, one))).collect();
    // An app may fail the health check on purpose to take some pods out of service, so it is a fault only if all ready
    // pods fail it.
    let are_all = unhealthy.len() == app.ready();
    let unhealthy = unhealthy.into_iter().map(|cause| cause.only_if(are_all));
    unhealthy
        .chain(app.serving().filter_map(|one| of(one, wrong_protocol(one))))
        .chain([service(app), no_port(app, apps), closed_api(app)].into_iter().flatten())
        .collect()
}

/// The cause if other apps of its namespace call this app although it has no `dapr.io/app-port`. Only the callers'
/// sidecars count such calls, so their metrics are searched. It is a fault only if all recent calls of some sidecar
/// fail.
fn no_port(app: &Subject<'_>, apps: &[Subject<'_>]) -> Option<Cause> {
    app.lacks_port().then_some(())?;
    let neighbours = apps.iter().filter(|other| other.namespace == app.namespace);
    let calls = neighbours.flat_map(|other| other.serving().flat_map(Running::symptoms).map(|it| (other.id, it)));
    let calls = calls.filter(|(_, it)| it.peer.kind == traffic::Kind::Call && it.peer.name == app.id);
    let (caller, symptom) = calls.max_by_key(|(_, it)| it.extent == Extent::All)?;
    let message = format!("the calls of {caller} fail, because it has no dapr.io/app-port");
    Some(
        Cause::fault("NoAppPort", message, "add dapr.io/app-port to the app's pods")
            .only_if(symptom.extent == Extent::All),
    )
}

/// A note if an Ingress routes to the sidecar's API, while that listens only on loopback. It is no fault, because a
/// proxy in the pod may pass the requests on.
fn closed_api(app: &Subject<'_>) -> Option<Cause> {
    let ingress = app.evidence.surroundings.ingress(app.namespace, &format!("{}-dapr", app.id))?;
    let mut addresses = app.serving().next()?.daprd.flag("--dapr-listen-addresses")?.split(',');
    let message = format!("the Ingress {ingress} leads to the sidecar's API, which listens only on loopback");
    let fix = "set dapr.io/sidecar-listen-addresses: 0.0.0.0, and protect the API with dapr.io/api-token-secret";
    addresses
        .all(|it| ["127.0.0.1", "[::1]", "localhost"].contains(&it))
        .then(|| Cause::note("ApiOnLoopback", message, fix))
}

/// The cause if the app fails the sidecar's app health check. daprd logs no failure for a check that has never
/// succeeded. So it also counts as failing if the probes have started without a success, or if a ready sidecar still
/// waits for its app. It is only a note during the first minute.
pub fn failing_health_check(app: &Subject<'_>, sidecar: Running<'_>) -> Option<Cause> {
    let daprd = Some(sidecar.daprd).filter(|daprd| daprd.has_switch("--enable-app-health-check"))?;
    let line = sidecar.standing(&["App entered un-healthy", "App health probes starting"], &["App entered healthy"]);
    if line.is_none() && !(daprd.is_ready && sidecar.reported()?.awaits_app()) {
        return None;
    }
    let since = line.and_then(|line| line.time).or(daprd.started);
    let check = match daprd.flag("--app-protocol") {
        Some("grpc" | "grpcs") => "the gRPC method HealthCheck".into(),
        _ => format!("GET {}", daprd.flag("--app-health-check-path").unwrap_or("/healthz")),
    };
    let told =
        line.filter(|line| line.has("status: ")).map(|line| format!(" ({})", line.quote_after("healthy status: ")));
    let message = format!(
        "the app fails the sidecar's health check, {check}{}, so it gets no calls, messages or jobs",
        told.unwrap_or_default()
    );
    let fix = "let the app answer it with success, or correct dapr.io/app-health-check-path";
    Some(Cause::fault("AppUnhealthy", message, fix).since(since).only_if(app.has_lasted(since, GRACE)))
}

/// The cause if the app does not speak the protocol of `dapr.io/app-protocol`. That shows in the log when daprd asks
/// the app for its subscriptions, which it does only if it has a pub/sub Component.
pub fn wrong_protocol(sidecar: Running<'_>) -> Option<Cause> {
    let line = sidecar.logged(&["error getting topic list from app", "failed to subscribe to topics"])?;
    let (used, spoken) = match () {
        () if line.has("frame too large") => ("gRPC", "http"),
        () if line.has("malformed HTTP response") => ("HTTP/1", "grpc"),
        () => return None,
    };
    let message = format!("daprd speaks {used} to the app, which answers in another protocol");
    Some(Cause::fault("WrongProtocol", message, format!("set dapr.io/app-protocol: {spoken}")).since(line.time))
}

/// The cause if the Service `<app ID>-dapr`, through which other sidecars find the app, is missing or selects none of
/// its pods. The app must have a pod with an app port that has been ready for a minute. A missing Service is a fault
/// only if the operator has reported a problem with it in an Event, or is down and would have to create it. Otherwise
/// it is a note, because even an app with a port may have no callers.
fn service(app: &Subject<'_>) -> Option<Cause> {
    let called = |sidecar: &Running<'_>| sidecar.daprd.app_port().is_some() && app.has_lasted(sidecar.pod.since, GRACE);
    let pods: Vec<&Pod> = app.serving().filter(called).map(|sidecar| sidecar.pod).collect();
    let services = app.evidence.services.as_ref().ok().filter(|_| !pods.is_empty())?;
    let name = format!("{}-dapr", app.id);
    let refusal =
        app.workloads.iter().find_map(|one| app.event(&one.name, |event| event.reason.starts_with("DaprService")));
    if let Some(spec) = services.get(&format!("{}/{name}", app.namespace)) {
        let selector = spec.selector.as_ref()?;
        let selects = |pod: &&Pod| selector.iter().all(|(label, value)| pod.labels.get(label) == Some(value));
        let message = format!("other apps cannot call it, because the Service {name} selects none of its pods");
        let fix = "correct the Service's selector, or delete the Service, so that the operator creates it anew";
        return (!app.pods.iter().any(selects)).then(|| Cause::fault("ServiceSelectsNoPod", message, fix));
    }
    let message = format!("other apps cannot call it by Kubernetes' DNS, because there is no Service {name}");
    let is_served = app.workloads.iter().any(|one| matches!(one.kind, Kind::Deployment | Kind::StatefulSet));
    Some(match refusal {
        Some(event) => Cause::fault(
            "NoService",
            format!("{message}: {}", quote(&event.message)),
            "correct what the operator's message names",
        ),
        None if is_served && app.evidence.stopped.contains(&Role::Operator) => {
            Cause::fault("NoService", message, app.way_to(Role::Operator))
        }
        None => {
            let fix = "if it is to be called, create a headless Service with that name and the port 50002; the operator \
                       does so only for Deployments and StatefulSets";
            Cause::note("NoService", message, fix)
        }
    })
}
