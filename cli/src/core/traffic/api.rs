//! Reads the metrics of the sidecar's own HTTP and gRPC API, which count the app's requests to its sidecar. They add
//! what the counters for Components and called apps miss: locks, actors, workflows, and requests that fail before they
//! reach their target.

use literals::prometheus::label;

use super::counts::{Counts, Flows, Kind, Outcome, Peer};
use crate::core::facts::metrics::Metrics;

/// How to recognize each of Dapr's APIs: by its HTTP path segment after the version, or by a substring of its gRPC
/// method name. Spaces separate alternatives, and the first matching entry wins.
const APIS: [(Kind, &str, &str); 12] = [
    (Kind::Actor, "actors", "Actor"),
    (Kind::Workflow, "workflows", "Workflow StartInstance RaiseEvent"),
    (Kind::Schedule, "jobs", "Job"),
    (Kind::Call, "invoke", "InvokeService"),
    (Kind::Publish, "publish", "Publish"),
    (Kind::OutputBinding, "bindings", "Binding"),
    (Kind::State, "state", "State"),
    (Kind::Secret, "secrets", "Secret"),
    (Kind::Configuration, "configuration", "Configuration"),
    (Kind::Conversation, "conversation", "Converse"),
    (Kind::Crypto, "crypto subtlecrypto", "Encrypt Decrypt Subtle"),
    (Kind::Lock, "lock unlock", "Lock Unlock"),
];

/// Determines the target of an HTTP request from its path. `None` for health probes, metadata and shutdown, which are
/// not the app's own traffic.
fn of_path(path: &str) -> Option<Peer> {
    let mut parts = path.split('/').filter(|part| !["", "bulk", "http:", "https:"].contains(part));
    let (kind, name) = match (parts.next(), parts.next().unwrap_or_default()) {
        (None | Some("_"), _) => (Kind::Api, None),
        (Some(version), "healthz" | "metadata" | "shutdown") if version.starts_with("v1.0") => return None,
        (Some(version), api) if version.starts_with("v1.0") => {
            let known = APIS.iter().find(|(_, paths, _)| paths.split(' ').any(|path| path == api));
            (known.map_or(Kind::Api, |(kind, ..)| *kind), parts.next())
        }
        // Any other path is a service invocation whose target app is named in a header.
        _ => (Kind::Call, None),
    };
    let is_named = kind.has_component() || matches!(kind, Kind::Call | Kind::Actor);
    let name = name.filter(|name| is_named && !name.starts_with('{')).unwrap_or_default();
    Some(Peer::new(kind, name, None))
}

/// Determines the kind of a gRPC request from its method. `None` for requests that do not count: those from other
/// sidecars except actor calls, those from workflow workers and this plugin, those about the sidecar itself, and
/// subscribers' streams, whose messages are counted as deliveries.
fn of_method(method: &str) -> Option<Peer> {
    let kind = match method.trim_start_matches('/').split_once('/')? {
        ("TaskHubSidecarService", name) if !["StartInstance", "RaiseEvent"].contains(&name) => return None,
        ("dapr.proto.runtime.v1.Dapr", "GetMetadata" | "SetMetadata" | "Shutdown") => return None,
        ("dapr.proto.runtime.v1.Dapr", name) if name.starts_with("SubscribeTopicEvents") => return None,
        ("dapr.proto.runtime.v1.Dapr" | "TaskHubSidecarService", name) => APIS
            .iter()
            .find(|(.., parts)| parts.split(' ').any(|part| name.contains(part)))
            .map_or(Kind::Other, |it| it.0),
        ("dapr.proto.internals.v1.ServiceInvocation", "CallActor") => {
            return Some(Peer { kind: Kind::Serve, name: "clients of actors".into(), topic: None });
        }
        (service, _) if service.starts_with("dapr.proto.") => return None,
        _ => Kind::Call,
    };
    Some(Peer { kind, name: String::new(), topic: None })
}

/// Classifies the HTTP or gRPC status of a request. A *refusal* is a negative answer that is part of normal operation,
/// such as a 409. For a Component, a 400 or 404 is an error, because the sidecar answers so if it lacks the Component.
/// For a call to an app it is only a refusal, because the sidecar passes on that app's own answer.
fn outcome(kind: Kind, status: &str) -> Outcome {
    match status {
        _ if status == "OK" || status.starts_with(['1', '2', '3']) => Outcome::Success,
        "409" | "Aborted" | "AlreadyExists" | "Canceled" => Outcome::Refusal,
        // For an unknown building block, `NotFound` may just mean a missing index or file, and not a missing Component.
        "NotFound" if kind == Kind::Other => Outcome::Refusal,
        _ if kind.has_component() || matches!(status, "401" | "403") => kind.failure(),
        "InvalidArgument" | "NotFound" | "ResourceExhausted" | "FailedPrecondition" | "OutOfRange"
        | "Unauthenticated" => Outcome::Refusal,
        _ if status.starts_with('4') => Outcome::Refusal,
        _ => kind.failure(),
    }
}

pub fn read(page: &Metrics) -> Flows {
    let mut flows = Flows::new();
    for (labels, count) in
        page.series("dapr_http_server_request_count").chain(page.series("dapr_grpc_io_server_completed_rpcs"))
    {
        let [path, verb, method] =
            ["path", "method", "grpc_server_method"].map(|it| label(labels, it).unwrap_or_default());
        let peer = if method.is_empty() { of_path(path) } else { of_method(method) };
        let Some((peer, status)) = peer.zip(label(labels, "status").or(label(labels, "grpc_server_status"))) else {
            continue;
        };
        let (outcome, counts) = (outcome(peer.kind, status), flows.entry(peer).or_default());
        counts.count(count, outcome, Some(status));
        if verb == "GET" && path.ends_with("}/state") || method.ends_with("/GetActorState") {
            counts.were_reads(count, outcome);
        }
    }
    flows
}

/// Whether requests that the API metrics attribute to `asked` may be the same that other metrics attribute to `peer`.
/// The API metrics may lack the name or even the kind, and may name a called app as `app.namespace`.
fn may_be(asked: &Peer, peer: &Peer) -> bool {
    let name = if asked.kind == Kind::Call { asked.name.split('.').next().unwrap_or_default() } else { &asked.name };
    asked.kind == Kind::Api && !peer.kind.is_inbound()
        || asked.kind == peer.kind && (name.is_empty() || name == peer.name)
}

fn sum(flows: &Flows, is_wanted: impl Fn(&Peer) -> bool) -> Counts {
    let mut sum = Counts::default();
    flows.iter().filter(|(peer, _)| is_wanted(peer)).for_each(|(_, counts)| sum.add(counts, 1.0));
    sum
}

/// Merges the API's counts into `flows`, the counts for Components and called apps. A request that appears in both is
/// counted only once.
pub fn join(mut flows: Flows, api: &Flows) -> Flows {
    flows.retain(|_, counts| counts.requests > 0.0 || counts.successes + counts.failures() > 0.0);
    for (peer, counts) in &mut flows {
        let answered = sum(api, |asked| may_be(asked, peer));
        // The difference can be negative, because calls that were in flight at the first scrape have been answered
        // since.
        let unanswered = (counts.requests - counts.successes - counts.failures()).max(0.0);
        if answered.errors > 0.0 {
            // The API has returned errors, so calls without an answer count as failed. Without such errors they are
            // assumed to be still in flight, like long polls.
            counts.errors += unanswered;
        } else if answered.refusals > 0.0 && peer.kind.has_component() {
            (counts.refusals, counts.errors, counts.ambiguous) = (counts.errors, 0.0, 0.0);
        }
        if counts.status().is_none() {
            let named = api.get(&Peer { topic: None, ..peer.clone() }).filter(|named| named.status().is_some());
            counts.statuses.clone_from(&named.unwrap_or(&answered).statuses);
        }
    }
    let rest = api.iter().filter(|(_, counts)| counts.requests > 0.0).filter_map(|(asked, counts)| {
        let (known, mut rest) = (sum(&flows, |peer| may_be(asked, peer)), Counts::default());
        // For a target that is already counted, add only the API's surplus of failures. The same goes for requests
        // without a path, where probes look like successes. A surplus of one is ignored, because a scrape may fall
        // between the two counts of one request.
        if known.requests + known.successes + known.failures() > 0.0 || asked.kind == Kind::Api {
            let more = Some(counts.failures() - known.failures()).filter(|more| *more > 1.0)?;
            rest.count(
                more,
                if counts.errors > known.errors { Outcome::Ambiguous } else { Outcome::Refusal },
                counts.status(),
            );
        } else {
            rest.add(counts, 1.0);
            rest.is_of_api = true;
        }
        Some((asked.clone(), rest))
    });
    for (peer, counts) in rest.collect::<Vec<_>>() {
        flows.entry(peer).and_modify(|known| known.add(&counts, 1.0)).or_insert(counts);
    }
    flows
}
