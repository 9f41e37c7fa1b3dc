//! Creates the container `daprd`.

use k8s_openapi::api::core::v1::{
    Capabilities, Container, ContainerPort, EnvVar, HTTPGetAction, Probe, SeccompProfile, SecurityContext,
    TCPSocketAction, Toleration, VolumeMount, WindowsSecurityContextOptions,
};
use k8s_openapi::apimachinery::pkg::util::intstr::IntOrString;
use rules::sidecar::{HTTP_PORT, PUBLIC_PORT};

use super::app_id::SidecarAppId;
use super::context::PodContext;
use super::env::{from_field, from_secret, plain, sockets_folder};
use super::env_list;
use super::flags::{self, CommandLine};
use super::installation::{Installation, Security};
use super::options::{Options, ProbeTimes};
use super::pod::{Os, Pod, SIDECAR_NAME};
use super::resources::{go_mem_limit, resources};

/// The inputs for the sidecar's container that the module `plan` has already worked out.
#[derive(Debug)]
pub struct PlanParts<'a> {
    pub pod: &'a Pod,
    pub app_id: &'a SidecarAppId,
    /// The sidecar's volume mounts, except for `component_mount`.
    pub mounts: Vec<VolumeMount>,
    /// The mount with the sockets of pluggable components, if the pod has any.
    pub component_mount: Option<&'a VolumeMount>,
}

pub fn container(options: &Options<'_>, context: &PodContext<'_>, parts: PlanParts<'_>) -> Container {
    let installation = context.installation;
    let (command, args) = command_and_args(options, context, &parts);
    let mut env = environment(options, context);
    let security = security_context(options, installation, parts.pod.os(), &env);
    let mut mounts = parts.mounts;
    if let Some(mount) = parts.component_mount {
        env.extend(sockets_folder(&mount.mount_path));
        mounts.push(mount.clone());
    }
    env.extend(token(options.container.api_token_secret, "DAPR_API_TOKEN"));
    env.extend(token(options.container.app_token_secret, "APP_API_TOKEN"));
    let resources = resources(&options.container, installation.default_resources.as_ref());
    if installation.go_mem_limit {
        env.extend(go_mem_limit(&resources, &env));
    }
    let image = options.container.image.unwrap_or(&installation.image);
    Container {
        name: SIDECAR_NAME.to_owned(),
        image: (!image.is_empty()).then(|| image.to_owned()),
        image_pull_policy: Some(installation.pull_policy.as_str().to_owned()),
        command,
        args: Some(args),
        ports: Some(ports(options)),
        env: Some(env),
        resources: Some(resources),
        volume_mounts: (!mounts.is_empty()).then_some(mounts),
        liveness_probe: Some(liveness(options.lifecycle.liveness)),
        readiness_probe: Some(readiness(options.lifecycle.readiness)),
        security_context: Some(security),
        ..Container::default()
    }
}

/// Makes `container` a native sidecar, with a startup probe that holds back later containers until the sidecar's API
/// answers. The probe fails after `most_seconds`, and the kubelet then restarts the sidecar. With 0 there is no probe,
/// and later containers do not wait.
pub fn native(container: Container, most_seconds: i32) -> Container {
    let startup = Probe {
        // `/v1.0/healthz` would deadlock: it waits for the app's port, while the app waits for this probe.
        http_get: Some(http_get("/v1.0/healthz/outbound")),
        period_seconds: Some(1),
        failure_threshold: Some(most_seconds),
        ..Probe::default()
    };
    Container {
        restart_policy: Some("Always".to_owned()),
        startup_probe: (most_seconds > 0).then_some(startup),
        ..container
    }
}

fn command_and_args(
    options: &Options<'_>,
    context: &PodContext<'_>,
    parts: &PlanParts<'_>,
) -> (Option<Vec<String>>, Vec<String>) {
    let CommandLine { binary, flags } = flags::command_line(parts.pod, parts.app_id, options, context);
    let binary = binary.to_owned();
    if tolerates_any(&context.installation.entrypoint_tolerations, &parts.pod.spec.tolerations) {
        (Some(vec![binary]), flags)
    } else {
        // The image keeps its own entry point, and gets the binary as the first argument.
        (None, std::iter::once(binary).chain(flags).collect())
    }
}

fn tolerates_any(wanted: &[Toleration], found: &[Toleration]) -> bool {
    wanted.iter().any(|wanted| found.iter().any(|found| tolerates(found, wanted)))
}

/// Whether the pod's `toleration` matches `node`, a configured toleration that describes a node's taint. Effect, key
/// and value must be equal, with these wildcards: an empty effect on either side, an empty key in `toleration`, and for
/// the value the operator `Exists` on either side.
fn tolerates(toleration: &Toleration, node: &Toleration) -> bool {
    let [(effect, taint), (key, node_key), (value, node_value)] =
        [(&toleration.effect, &node.effect), (&toleration.key, &node.key), (&toleration.value, &node.value)]
            .map(|(ours, theirs)| (ours.as_deref().unwrap_or_default(), theirs.as_deref().unwrap_or_default()));
    let any_value = [toleration, node].iter().any(|found| found.operator.as_deref() == Some("Exists"));
    (effect.is_empty() || taint.is_empty() || effect == taint)
        && (key.is_empty() || key == node_key)
        && (any_value || value == node_value)
}

fn ports(options: &Options<'_>) -> Vec<ContainerPort> {
    let port = |name: &str, number| ContainerPort {
        name: Some(name.to_owned()),
        container_port: number,
        ..ContainerPort::default()
    };
    let mut ports = vec![
        port("dapr-http", HTTP_PORT),
        port("dapr-grpc", options.api.grpc_port),
        port("dapr-internal", options.api.internal_grpc_port),
        port("dapr-metrics", options.signals.metrics_port),
    ];
    ports.extend(options.container.debug_port.map(|number| port("dapr-debug", number)));
    ports
}

/// The sidecar's environment variables. A name may occur twice, and Kubernetes then uses the last value.
fn environment(options: &Options<'_>, context: &PodContext<'_>) -> Vec<EnvVar> {
    let installation = context.installation;
    let mut env = vec![
        plain("NAMESPACE", context.namespace),
        plain("DAPR_TRUST_ANCHORS", context.trust_anchors),
        from_field("POD_NAME", "metadata.name"),
        plain("DAPR_CONTROLPLANE_NAMESPACE", &installation.namespace),
        plain("DAPR_CONTROLPLANE_TRUST_DOMAIN", &installation.trust_domain),
    ];
    if installation.downward_apis {
        env.push(from_field("DAPR_HOST_IP", "status.podIP"));
    }
    let plain_entries = env_list::entries(options.container.env);
    let mut secret_entries = env_list::entries(options.container.env_from_secret);
    secret_entries.retain(|entry| !entry.lacks_a_part());
    for entry in &plain_entries {
        env.push(plain(entry.name, entry.value));
    }
    for entry in &secret_entries {
        let source = env_list::secret_source(entry.value);
        env.extend(source.map(|source| from_secret(entry.name, source.secret, source.key)));
    }
    let names: Vec<&str> = plain_entries.iter().chain(&secret_entries).map(|e| e.name).collect();
    if !names.is_empty() {
        env.push(plain("DAPR_ENV_KEYS", &names.join(" ")));
    }
    env
}

fn token(secret: Option<&str>, name: &str) -> Option<EnvVar> {
    secret.map(|secret| from_secret(name, secret, "token"))
}

fn security_context(options: &Options<'_>, installation: &Installation, os: Os, env: &[EnvVar]) -> SecurityContext {
    let brings_certificates = env.iter().any(|variable| variable.name == "SSL_CERT_DIR");
    let context = match os {
        // The API server rejects the fields of `linux_context` other than this one in a Windows pod.
        Os::Windows => SecurityContext {
            run_as_non_root: Some(installation.security.run_as_non_root),
            ..SecurityContext::default()
        },
        Os::Linux | Os::Unknown => linux_context(options, &installation.security),
    };
    if os == Os::Linux || !brings_certificates {
        return context;
    }
    // `SSL_CERT_DIR` is set and the pod may run on Windows, where only an administrator can install certificates.
    let administrator = WindowsSecurityContextOptions {
        run_as_user_name: Some("ContainerAdministrator".to_owned()),
        ..WindowsSecurityContextOptions::default()
    };
    SecurityContext {
        windows_options: Some(administrator),
        run_as_non_root: Some(false),
        read_only_root_filesystem: context.read_only_root_filesystem.map(|_| false),
        run_as_user: None,
        run_as_group: None,
        ..context
    }
}

fn linux_context(options: &Options<'_>, fixed: &Security) -> SecurityContext {
    let profile = options.container.seccomp_profile;
    let drop_all = Capabilities { drop: Some(vec!["ALL".to_owned()]), add: None };
    SecurityContext {
        allow_privilege_escalation: Some(false),
        run_as_non_root: Some(fixed.run_as_non_root),
        read_only_root_filesystem: Some(fixed.read_only_root_filesystem),
        run_as_user: fixed.run_as_user,
        run_as_group: fixed.run_as_group,
        seccomp_profile: profile.map(|kind| SeccompProfile { type_: kind.to_owned(), localhost_profile: None }),
        capabilities: fixed.drop_all_capabilities.then_some(drop_all),
        ..SecurityContext::default()
    }
}

fn liveness(times: ProbeTimes) -> Probe {
    let tcp_socket = TCPSocketAction { port: IntOrString::Int(PUBLIC_PORT), host: None };
    Probe { tcp_socket: Some(tcp_socket), ..probe(times) }
}

fn readiness(times: ProbeTimes) -> Probe {
    Probe { http_get: Some(http_get("/v1.0/healthz")), ..probe(times) }
}

fn http_get(path: &str) -> HTTPGetAction {
    HTTPGetAction { path: Some(path.to_owned()), port: IntOrString::Int(PUBLIC_PORT), ..HTTPGetAction::default() }
}

/// A probe with these timings and no handler yet. Zeros are omitted, so that Kubernetes applies its defaults.
fn probe(times: ProbeTimes) -> Probe {
    let set = |value: i32| (value != 0).then_some(value);
    Probe {
        initial_delay_seconds: set(times.delay_seconds),
        timeout_seconds: set(times.timeout_seconds),
        period_seconds: set(times.period_seconds),
        failure_threshold: set(times.threshold),
        ..Probe::default()
    }
}
