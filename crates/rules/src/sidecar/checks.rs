//! Checks a pod that asks for a sidecar: the value of each `dapr.io/*` annotation, and conflicts between annotations
//! and the pod's spec, such as a port that is used twice.

use std::collections::BTreeSet;
use std::path::Path;

use literals::quantity;

use super::annotations::{self as key, Annotation};
use super::env_list;
use super::finding::{Effect, MAX_FINDINGS, PodFinding, Problem, quoted, shortened};
use super::options::Options;
use super::pod::{Pod, SIDECAR_NAME};
use super::reader::Reader;
use super::{HTTP_PORT, PUBLIC_PORT, SOCKETS_PATH, SOCKETS_VOLUME, TOKEN_PATH};

const PROFILING_PORT: i32 = 7777;
/// daprd's default metrics port. It stays open even with `dapr.io/enable-metrics: "false"`, because the injector then
/// only omits the metrics flags, and daprd serves metrics by default.
const DEFAULT_METRICS_PORT: i32 = 9090;
/// The interval of app health checks that daprd uses if the configured one is not positive.
const DEFAULT_INTERVAL_SECONDS: i32 = 5;
/// The `place` of the finding about a pod that does not mount its service account token.
pub const AUTOMOUNT: &str = "spec.automountServiceAccountToken";
/// Where Kubernetes clients look for the service account token.
const API_TOKEN_PATH: &str = "/var/run/secrets/kubernetes.io/serviceaccount";
/// The annotations that limit a size, each with the smallest plausible value in bytes, and with its usual unit.
static SIZES: [(&Annotation, f64, &str); 3] =
    [(&key::MAX_BODY_SIZE, 1000.0, "Mi"), (&key::READ_BUFFER_SIZE, 1000.0, "Ki"), (&key::MEMORY_LIMIT, 1e6, "Mi")];

/// Returns the problems in the pod's annotations and spec, up to `MAX_FINDINGS`.
pub fn check_pod(pod: &Pod, options: &Options<'_>) -> Vec<PodFinding> {
    let annotations = &pod.metadata.annotations;
    let each = annotations.iter().filter_map(|(key, value)| check_annotation(pod, key, value));
    let together = ports(options)
        .chain(health_check(options))
        .chain(mounts(pod, options))
        .chain(sockets(pod, options))
        .chain(component_names(pod, options))
        .chain(limits(options))
        .chain(host_network(pod))
        .chain(dns_of_node(pod))
        .chain(declared_metrics_port(pod, options))
        .chain(service_account_token(pod, options));
    each.chain(together).take(MAX_FINDINGS).collect()
}

fn check_annotation(pod: &Pod, key: &str, value: &str) -> Option<PodFinding> {
    key.strip_prefix("dapr.io/")?;
    let Some(annotation) = key::find(key) else {
        return Some(unknown(key));
    };
    if let Some(switch) = annotation.switch.filter(|switch| !Reader::new(pod).flag(switch)) {
        // Report only a missing switch. A user who has set it to false knows that the annotation has no effect.
        let is_forgotten = pod.annotation(switch.key).is_none();
        return is_forgotten.then(|| PodFinding::new(key, Problem::Unused { switch: switch.key }, Effect::Ignored));
    }
    let (problem, effect) = annotation.value_type.check(value).or_else(|| too_small(key, value))?;
    Some(PodFinding::new(key, problem, effect))
}

/// Reports a size that no sidecar can work with. It is usually a number of MiB or KiB that lacks its unit.
fn too_small(key: &str, value: &str) -> Option<(Problem, Effect)> {
    let (_, least, unit) = SIZES.iter().find(|(annotation, ..)| annotation.key == key)?;
    let bytes = quantity::parse(value).ok().filter(|bytes| *bytes > 0.0 && bytes < least)?;
    let meant = value.trim_end_matches('m').parse::<u32>().ok().map(|number| format!("{number}{unit}"));
    Some((Problem::TooSmall { found: quoted(value), bytes: bytes.to_string(), meant }, Effect::Fails))
}

fn unknown(key: &str) -> PodFinding {
    let problem = match key::RETIRED.iter().find(|(retired, _)| *retired == key) {
        Some((_, successor)) => Problem::Retired { successor: successor.map(|successor| successor.key) },
        None => Problem::Unknown { nearest: key::nearest(key).map(|nearest| nearest.key) },
    };
    PodFinding::new(shortened(key), problem, Effect::Ignored)
}

fn conflict(annotation: &Annotation, what: String, effect: Effect) -> PodFinding {
    PodFinding::new(annotation.key, Problem::Conflict { what }, effect)
}

/// Reports ports that two listeners share, so that one of them cannot start. If the app's port equals the sidecar's
/// HTTP or gRPC port, daprd exits, even if it serves those APIs on Unix sockets instead.
fn ports(options: &Options<'_>) -> impl Iterator<Item = PodFinding> {
    let (app_port, apis) = (options.app.port, [HTTP_PORT, options.api.grpc_port]);
    let counts = |port| options.api.socket_path.is_none() || port == app_port;
    let listeners = [
        counts(HTTP_PORT).then_some((HTTP_PORT, "the sidecar's HTTP port")),
        Some((PUBLIC_PORT, "the sidecar's public port")),
        options.signals.profiling.then_some((PROFILING_PORT, "the sidecar's profiling port")),
        counts(options.api.grpc_port).then_some((options.api.grpc_port, key::GRPC_PORT.key)),
        Some((options.api.internal_grpc_port, key::INTERNAL_GRPC_PORT.key)),
        Some(if options.signals.metrics {
            (options.signals.metrics_port, key::METRICS_PORT.key)
        } else {
            (DEFAULT_METRICS_PORT, "the sidecar's metrics port, which no annotation closes")
        }),
        options.container.debug_port.map(|port| (port, key::DEBUG_PORT.key)),
        Some((app_port, key::APP_PORT.key)),
    ];
    let listeners: Vec<(i32, &str)> = listeners.into_iter().flatten().filter(|(port, _)| *port > 0).collect();
    (0..listeners.len()).filter_map(move |at| {
        let (port, name) = listeners[at];
        let (_, other) = listeners[..at].iter().find(|(taken, _)| *taken == port)?;
        let exits = name == key::APP_PORT.key && apis.contains(&port);
        let effect = if exits { Effect::Exits } else { Effect::Fails };
        Some(PodFinding::new(name, Problem::Conflict { what: format!("{port} is also {other}") }, effect))
    })
}

/// Reports an app health check whose timeout is longer than its interval, which makes daprd exit.
fn health_check(options: &Options<'_>) -> Option<PodFinding> {
    let check = options.app.health_check.as_ref()?;
    let seconds = if check.interval_seconds > 0 { check.interval_seconds } else { DEFAULT_INTERVAL_SECONDS };
    let (timeout, interval) = (i64::from(check.timeout_milliseconds), i64::from(seconds) * 1000);
    let what = || format!("{timeout} ms are longer than the {interval} ms of {}", key::APP_HEALTH_PROBE_INTERVAL.key);
    (timeout > interval).then(|| conflict(&key::APP_HEALTH_PROBE_TIMEOUT, what(), Effect::Exits))
}

fn mounts(pod: &Pod, options: &Options<'_>) -> impl Iterator<Item = PodFinding> {
    let both = [(&key::VOLUME_MOUNTS, options.container.mounts), (&key::VOLUME_MOUNTS_RW, options.container.mounts_rw)];
    let mounts = both.into_iter().flat_map(|(annotation, list)| {
        env_list::mounts(list).flatten().map(move |(volume, path)| (annotation, volume, path))
    });
    let mut paths = BTreeSet::from([TOKEN_PATH]);
    paths.extend(options.api.socket_path.map(|_| SOCKETS_PATH));
    mounts.filter_map(move |(annotation, volume, path)| {
        if !pod.has_volume(volume) {
            let what = format!("volume {} in the pod", quoted(volume));
            return Some(PodFinding::new(annotation.key, Problem::Missing { what }, Effect::Ignored));
        }
        // Kubernetes rejects an empty mount path, and treats a leading space as part of the path.
        if path.is_empty() || path.starts_with(char::is_whitespace) {
            let effect = if path.is_empty() { Effect::Refused } else { Effect::Fails };
            let problem = Problem::malformed(&format!("{volume}:{path}"), "volume:/path");
            return Some(PodFinding::new(annotation.key, problem, effect));
        }
        let is_taken = !paths.insert(path);
        let what = || format!("two volumes are mounted at {}", quoted(path));
        is_taken.then(|| conflict(annotation, what(), Effect::Refused))
    })
}

/// Reports app containers that already mount another volume at `dapr.io/unix-domain-socket-path`. Such a container
/// cannot reach the sidecar: it does not get the sockets, and the sidecar's APIs then have no TCP ports.
fn sockets(pod: &Pod, options: &Options<'_>) -> impl Iterator<Item = PodFinding> {
    let path = options.api.socket_path;
    let apps = pod.spec.containers.iter().filter(move |container| !options.components.has(&container.name));
    let without =
        apps.filter(move |container| path.is_some_and(|path| container.has_other_volume_at(path, SOCKETS_VOLUME)));
    without.map(|container| {
        let what = format!("container {} mounts another volume there", quoted(&container.name));
        conflict(&key::SOCKET_PATH, what, Effect::Fails)
    })
}

fn component_names(pod: &Pod, options: &Options<'_>) -> impl Iterator<Item = PodFinding> {
    let present: BTreeSet<&str> = pod.all_containers().map(|container| container.name.as_str()).collect();
    let names = options.components.names.iter().filter(|name| !name.is_empty());
    let missing = names.filter(move |name| !present.contains(**name));
    missing.map(|name| {
        let what = format!("container {} in the pod", quoted(name));
        PodFinding::new(key::COMPONENTS.key, Problem::Missing { what }, Effect::Ignored)
    })
}

/// Reports a CPU or memory request of the sidecar that exceeds its limit. Nothing is reported if one of the four
/// quantities is invalid, because all four are then ignored, and the invalid one has its own finding.
fn limits(options: &Options<'_>) -> impl Iterator<Item = PodFinding> {
    let container = &options.container;
    let pairs = [
        (&key::CPU_REQUEST, container.cpu_request, &key::CPU_LIMIT, container.cpu_limit),
        (&key::MEMORY_REQUEST, container.memory_request, &key::MEMORY_LIMIT, container.memory_limit),
    ];
    let mut given = pairs.iter().flat_map(|(_, request, _, limit)| [request, limit]).copied().flatten();
    let is_effective = given.all(|text| quantity::parse(text).is_ok());
    pairs.into_iter().filter(move |_| is_effective).filter_map(|(annotation, request, limit_annotation, limit)| {
        let (request, limit) = (request?, limit?);
        let is_more = quantity::parse(request).ok()? > quantity::parse(limit).ok()?;
        let what = || format!("{request} is more than {limit}, the value of {}", limit_annotation.key);
        is_more.then(|| conflict(annotation, what(), Effect::Refused))
    })
}

/// Reports `hostNetwork`, with which two sidecars on one node compete for the same ports. Pods of a DaemonSet are
/// exempt, because they run on different nodes.
fn host_network(pod: &Pod) -> Option<PodFinding> {
    let what = "only one such pod can run on a node, because the sidecar uses the node's ports".to_owned();
    let is_risky = pod.spec.host_network && !pod.is_owned_by("DaemonSet");
    is_risky.then(|| PodFinding::new("spec.hostNetwork", Problem::Conflict { what }, Effect::Fails))
}

/// Reports a `hostNetwork` pod that uses the node's DNS, where the names of the control plane's Services are usually
/// unknown. The effect is only `MayFail`, because some nodes do resolve them.
fn dns_of_node(pod: &Pod) -> Option<PodFinding> {
    let policy = pod.spec.dns_policy.as_ref().map(|policy| policy.get().trim_matches('"'));
    (pod.spec.host_network && !matches!(policy, Some("ClusterFirstWithHostNet" | "None"))).then(|| {
        let what =
            "the sidecar asks the node's DNS for the control plane; set dnsPolicy: ClusterFirstWithHostNet".into();
        PodFinding::new("spec.hostNetwork", Problem::Conflict { what }, Effect::MayFail)
    })
}

/// Reports an app container that declares the sidecar's metrics port, whose default of 9090 many programs share. A port
/// with `dapr` in its name is skipped, because a container may declare it on behalf of the sidecar.
fn declared_metrics_port(pod: &Pod, options: &Options<'_>) -> Option<PodFinding> {
    let port =
        Some(options.signals.metrics_port).filter(|port| options.signals.metrics && *port != options.app.port)?;
    let other = pod.spec.containers.iter().filter(|container| container.name != SIDECAR_NAME).find(|container| {
        container
            .ports()
            .iter()
            .any(|it| it.container_port == port && !it.name.as_ref().is_some_and(|name| name.contains("dapr")))
    })?;
    let what = format!(
        "container {} declares the port {port} too; set {} to another one",
        quoted(&other.name),
        key::METRICS_PORT.key
    );
    Some(conflict(&key::METRICS_PORT, what, Effect::MayFail))
}

/// Reports a pod without a service account token whose sidecar needs one for the built-in Kubernetes secret store.
/// Nothing is reported if annotations give the sidecar its own credentials, by a volume mount or `KUBECONFIG`.
fn service_account_token(pod: &Pod, options: &Options<'_>) -> Option<PodFinding> {
    let container = &options.container;
    let mut mounts = [container.mounts, container.mounts_rw].into_iter().flat_map(env_list::mounts).flatten();
    let has_own = mounts.any(|(_, path)| covers_token(path))
        || env_list::entries(container.env).iter().any(|variable| variable.name == "KUBECONFIG");
    let is_needed = !options.control.disable_builtin_secret_store && !has_own;
    missing_token(pod).filter(|_| is_needed)
}

/// Reports an already injected sidecar that needs the service account token for its built-in secret store, but does not
/// get it. A later webhook may have turned off `automountServiceAccountToken` after the injection.
pub fn token_of_sidecar(pod: &Pod) -> Option<PodFinding> {
    let sidecar = pod.all_containers().find(|container| container.name == super::pod::SIDECAR_NAME)?;
    let has_own = sidecar.volume_mounts.iter().any(|it| covers_token(&it.mount_path))
        || sidecar.env.iter().any(|variable| variable.name == "KUBECONFIG");
    let is_injected = sidecar.volume_mounts.iter().any(|mount| mount.mount_path == super::TOKEN_PATH);
    missing_token(pod).filter(|_| is_injected && !has_own && !sidecar.mentions("disable-builtin-k8s-secret-store"))
}

/// Whether a volume that is mounted at `path` has the folder of the service account token.
fn covers_token(path: &str) -> bool {
    !path.is_empty() && Path::new(API_TOKEN_PATH).starts_with(path)
}

fn missing_token(pod: &Pod) -> Option<PodFinding> {
    (pod.spec.automount_service_account_token == Some(false)).then(|| {
        let what = format!("is false, but {} is not \"true\"", key::DISABLE_SECRET_STORE.key);
        PodFinding::new(AUTOMOUNT, Problem::Conflict { what }, Effect::Exits)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn found(annotations: &Value, spec: &Value) -> Vec<String> {
        let pod: Pod = serde_json::from_value(json!({"metadata": {"annotations": annotations}, "spec": spec})).unwrap();
        check_pod(&pod, &Options::of(&pod)).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn contradicting_annotations_are_reported() {
        for (annotations, wanted) in [
            (json!({"dapr.io/app-port": "3500"}), "3500 is also the sidecar's HTTP port: the sidecar exits"),
            (
                json!({"dapr.io/app-port": "50001", "dapr.io/unix-domain-socket-path": "/s"}),
                "50001 is also dapr.io/grpc-port: the sidecar exits",
            ),
            (json!({"dapr.io/metrics-port": "3500"}), "3500 is also the sidecar's HTTP port: this does not work"),
            (json!({"dapr.io/app-port": "7777", "dapr.io/enable-profiling": "true"}), "profiling port"),
            (json!({"dapr.io/app-port": "9090", "dapr.io/enable-metrics": "false"}), "which no annotation closes"),
            (json!({"dapr.io/app-port": "40000", "dapr.io/enable-debug": "true"}), "dapr.io/debug-port"),
            (
                json!({"dapr.io/enable-app-health-check": "true", "dapr.io/app-health-probe-timeout": "6000"}),
                "6000 ms are longer than the 5000 ms",
            ),
            (json!({"dapr.io/volume-mounts": "a:/x", "dapr.io/volume-mounts-rw": "b:/x"}), "two volumes are mounted"),
            (json!({"dapr.io/volume-mounts": "a:/var/run/secrets/dapr.io/sentrytoken"}), "two volumes are mounted"),
            (json!({"dapr.io/volume-mounts": "missing:/x"}), "there is no volume \"missing\""),
            (json!({"dapr.io/volume-mounts": "a:"}), "\"a:\" is not volume:/path: the API server refuses"),
            (json!({"dapr.io/volume-mounts": "a: /x"}), "\"a: /x\" is not volume:/path: this does not work"),
            (json!({"dapr.io/pluggable-components": "app, comp"}), "there is no container \" comp\""),
            (json!({"dapr.io/sidecar-cpu-request": "1", "dapr.io/sidecar-cpu-limit": "500m"}), "1 is more than 500m"),
            (json!({"dapr.io/max-body-size": "200"}), "means only 200 bytes (did you mean 200Mi?): this does not work"),
            (json!({"dapr.io/read-buffer-size": "16"}), "did you mean 16Ki?"),
            (json!({"dapr.io/sidecar-memory-limit": "512m"}), "means only 0.512 bytes (did you mean 512Mi?)"),
            (json!({"dapr.io/sidecar-memory-limit": "512Ki"}), "means only 524288 bytes: "),
            (json!({"dapr.io/sidecar-image": ""}), "is not an image"),
            (json!({"dapr.io/unix-domain-socket-path": "/a"}), "container \"app\" mounts another volume there"),
        ] {
            let app = json!({"name": "app", "volumeMounts": [{"name": "a", "mountPath": "/a"}]});
            let spec = json!({"containers": [app], "volumes": [{"name": "a"}, {"name": "b"}]});
            let found = found(&annotations, &spec);
            assert!(found.len() == 1 && found[0].contains(wanted), "{annotations}: {found:?}");
        }
    }

    #[test]
    fn valid_annotations_cause_no_finding() {
        for annotations in [
            json!({"dapr.io/app-port": "40000", "dapr.io/grpc-port": "50001", "other/key": "x"}),
            json!({"dapr.io/metrics-port": "3500", "dapr.io/unix-domain-socket-path": "/s"}),
            json!({"dapr.io/enable-debug": "false", "dapr.io/debug-port": "x"}),
            json!({"dapr.io/max-body-size": "0", "dapr.io/read-buffer-size": "1k", "dapr.io/sidecar-memory-request": "1"}),
            json!({"dapr.io/app-protocol": "", "dapr.io/config": ""}),
        ] {
            assert_eq!(found(&annotations, &json!({})), Vec::<String>::new(), "{annotations}");
        }
    }

    #[test]
    fn an_invalid_quantity_hides_the_limit_that_it_makes_ineffective() {
        let (request, limit) = ("dapr.io/sidecar-cpu-request", "dapr.io/sidecar-cpu-limit");
        let found = found(&json!({request: "1", limit: "500m", "dapr.io/sidecar-memory-limit": "many"}), &json!({}));
        assert!(found.len() == 1 && found[0].starts_with("dapr.io/sidecar-memory-limit: "), "{found:?}");
    }

    #[test]
    fn unknown_annotations_are_reported_with_the_intended_one() {
        assert_eq!(
            found(&json!({"dapr.io/id": "a", "dapr.io/app_port": "80", "dapr.io/my-own": ""}), &json!({})),
            [
                "dapr.io/app_port: is not an annotation of Dapr (did you mean dapr.io/app-port?): it is ignored",
                "dapr.io/id: is no longer an annotation of Dapr (did you mean dapr.io/app-id?): it is ignored",
                "dapr.io/my-own: is not an annotation of Dapr: it is ignored",
            ]
        );
        assert_eq!(
            found(&json!({"dapr.io/debug-port": "1"}), &json!({})),
            ["dapr.io/debug-port: has an effect only if dapr.io/enable-debug is \"true\": it is ignored"]
        );
    }

    #[test]
    fn host_network_is_reported_except_for_a_daemon_set() {
        assert_eq!(found(&json!({}), &json!({"hostNetwork": true, "dnsPolicy": "ClusterFirstWithHostNet"})).len(), 1);
        let mut pod = Pod::default();
        pod.spec.host_network = true;
        pod.metadata.owner_references =
            vec![super::super::pod::Owner { kind: "DaemonSet".to_owned(), ..Default::default() }];
        assert_eq!(host_network(&pod), None);
    }

    #[test]
    fn a_pod_without_its_token_is_reported_unless_the_sidecar_needs_none() {
        let spec = json!({"automountServiceAccountToken": false, "volumes": [{"name": "own"}]});
        assert_eq!(
            found(&json!({}), &spec),
            ["spec.automountServiceAccountToken: is false, but dapr.io/disable-builtin-k8s-secret-store is not \
              \"true\": the sidecar exits at its start"]
        );
        for annotations in [
            json!({"dapr.io/disable-builtin-k8s-secret-store": "true"}),
            json!({"dapr.io/volume-mounts": "own:/var/run/secrets/kubernetes.io/serviceaccount/"}),
            json!({"dapr.io/volume-mounts": "own:/own", "dapr.io/env": "KUBECONFIG=/own/config"}),
        ] {
            assert_eq!(found(&annotations, &spec), Vec::<String>::new(), "{annotations}");
        }
        assert_eq!(found(&json!({"dapr.io/volume-mounts": "own:/var/run/secret"}), &spec).len(), 1);
    }

    #[test]
    fn the_number_of_findings_is_limited() {
        let many: serde_json::Map<_, _> = (0..1000).map(|n| (format!("dapr.io/x-{n}"), json!(""))).collect();
        assert_eq!(found(&Value::Object(many), &json!({})).len(), MAX_FINDINGS);
    }
}
