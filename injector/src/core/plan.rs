//! Plans an injection: the sidecar's container and its position, and the volumes, variables, labels and sysctls that
//! the pod gets with it. The module `patch` turns the plan into a JSON patch.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Container, EnvVar, Sysctl, Volume, VolumeMount};
use rules::sidecar::installed::{endless_job, hidden_components, late_components, second_volume, unknown_flags};
use rules::sidecar::{COMPONENT_SOCKETS_VOLUME, HTTP_PORT, SOCKETS_PATH, SOCKETS_VOLUME};

use super::app_id::SidecarAppId;
use super::components::{self, Additions};
use super::context::{PodContext, TokenVolume};
use super::env::{plain, sockets_folder};
use super::finding::PodFinding;
use super::installation::{Installation, NativeSidecars};
use super::keepalive;
use super::options::Options;
use super::pod::Pod;
use super::sidecar::{self, PlanParts};
use super::volumes::{self, mount};

/// Everything that is added to one pod.
#[derive(Debug, Clone, PartialEq)]
pub struct Injection {
    /// Value of the label `dapr.io/app-id`.
    pub app_id: SidecarAppId,
    /// Value of the label `dapr.io/metrics-enabled`.
    pub metrics: bool,
    pub container: Container,
    /// Where in the pod the sidecar's container goes.
    pub place: Place,
    /// Volumes that the pod gets unless it has one with that name.
    pub volumes: Vec<Volume>,
    /// Environment variables for all containers of the app. A container that already sets one keeps its own value.
    pub app_env: Vec<EnvVar>,
    /// The mount of the sidecar's Unix sockets for all containers of the app, if the pod asks for sockets.
    pub app_mount: Option<VolumeMount>,
    pub components: Option<Components>,
    pub sysctls: Vec<Sysctl>,
}

/// Where in the pod the sidecar's container goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    /// At the end of `spec.containers`.
    Containers,
    /// Into `spec.initContainers` as a native sidecar: at this index, or with `None` at the end.
    InitContainers(Option<usize>),
}

/// What a pod gets for its pluggable components.
#[derive(Debug, Clone, PartialEq)]
pub struct Components {
    /// The volume in which the components create their Unix sockets.
    pub volume: Volume,
    pub mount: VolumeMount,
    /// Environment variables with the path of the sockets.
    pub env: [EnvVar; 2],
    /// Names of the pod's own containers that are pluggable components.
    pub names: BTreeSet<String>,
    /// The containers that Component resources declare, which are added to the pod.
    pub additions: Additions,
}

/// Plans the injection into `pod`. Problems that depend on the sidecar's image, its position or pluggable components
/// are appended to `findings`.
pub fn plan(
    pod: &Pod,
    app_id: SidecarAppId,
    options: &Options<'_>,
    context: &PodContext<'_>,
    findings: &mut Vec<PodFinding>,
) -> Injection {
    findings.extend(unknown_flags(pod, options.container.image.unwrap_or(&context.installation.image)));
    let place = place(pod, options, context.installation);
    let mut components = plan_components(pod, &app_id, options, context, findings);
    let mut volumes = Vec::new();
    let mut mounts = volumes::annotated_mounts(pod, &options.container);
    if options.api.socket_path.is_some() {
        volumes.push(volumes::sockets_volume());
        mounts.push(mount(SOCKETS_VOLUME, SOCKETS_PATH));
    }
    if context.token_volume == TokenVolume::Project {
        volumes.push(volumes::token_volume(&context.installation.sentry_id));
        mounts.push(volumes::token_mount());
    }
    let of_components = components.iter_mut().flat_map(|it| it.additions.volumes.iter_mut().chain([&mut it.volume]));
    for empty_dir in volumes.iter_mut().chain(of_components).filter_map(|volume| volume.empty_dir.as_mut()) {
        empty_dir.size_limit.clone_from(&context.installation.empty_dir_size_limit);
    }
    let component_mount = components.as_ref().map(|components| &components.mount);
    findings.extend(component_mount.and_then(|mount| second_volume(pod, options, &mount.mount_path)));
    let parts = PlanParts { pod, app_id: &app_id, mounts, component_mount };
    let mut container = sidecar::container(options, context, parts);
    if place == Place::Containers {
        findings.extend(endless_job(pod, options));
    } else {
        let late: Vec<PodFinding> = late_components(pod, options).collect();
        // Omit the startup probe if the sidecar waits for a debugger, or needs components that start after it. The
        // probe would hold back the other containers.
        let is_waited_for = late.is_empty() && options.container.debug_port.is_none();
        container = sidecar::native(container, if is_waited_for { options.lifecycle.startup_threshold } else { 0 });
        findings.extend(late);
    }
    Injection {
        metrics: options.signals.metrics,
        container,
        place,
        volumes,
        app_env: app_environment(options),
        app_mount: options.api.socket_path.map(|path| mount(SOCKETS_VOLUME, path)),
        components,
        sysctls: if context.installation.tcp_keepalive { keepalive::sysctls(pod) } else { Vec::new() },
        app_id,
    }
}

fn place(pod: &Pod, options: &Options<'_>, installation: &Installation) -> Place {
    let by_default = match installation.native_sidecars {
        NativeSidecars::Never => false,
        NativeSidecars::Jobs => pod.is_owned_by("Job"),
        NativeSidecars::Always => true,
    };
    if !options.container.native.unwrap_or(by_default) {
        return Place::Containers;
    }
    if !installation.native_sidecar_first {
        return Place::InitContainers(None);
    }
    let own_component = pod.spec.init_containers.iter().rposition(|container| options.components.has(&container.name));
    Place::InitContainers(Some(own_component.map_or(0, |index| index + 1)))
}

fn app_environment(options: &Options<'_>) -> Vec<EnvVar> {
    let mut env = vec![
        plain("DAPR_HTTP_PORT", &HTTP_PORT.to_string()),
        plain("DAPR_GRPC_PORT", &options.api.grpc_port.to_string()),
    ];
    env.extend(options.app_protocol().map(|protocol| plain("APP_PROTOCOL", protocol)));
    env
}

fn plan_components(
    pod: &Pod,
    app_id: &SidecarAppId,
    options: &Options<'_>,
    context: &PodContext<'_>,
    findings: &mut Vec<PodFinding>,
) -> Option<Components> {
    let names: BTreeSet<String> = options.components.names.iter().map(|name| (*name).to_owned()).collect();
    let is_named = pod.all_containers().any(|container| names.contains(&container.name));
    let injected = components::injectable(app_id, context.components, findings);
    if !is_named && injected.is_empty() {
        return None;
    }
    let folder = options.components.sockets_folder.unwrap_or(&context.installation.sockets_folder);
    findings.extend(hidden_components(pod, options, folder));
    let additions = components::additions(pod, injected, &names, folder);
    Some(Components {
        volume: volumes::empty_dir(COMPONENT_SOCKETS_VOLUME),
        mount: mount(COMPONENT_SOCKETS_VOLUME, folder),
        env: sockets_folder(folder),
        names,
        additions,
    })
}
