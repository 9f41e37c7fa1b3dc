//! Decides everything that a pod gets together with its sidecar.

use std::collections::BTreeSet;

use k8s_openapi::api::core::v1::{Container, EnvVar, Sysctl, Volume, VolumeMount};
use rules::sidecar::{HTTP_PORT, SOCKETS_PATH, SOCKETS_VOLUME};

use super::annotations::{self, COMPONENTS, NATIVE, SOCKETS_FOLDER};
use super::app_id::SidecarAppId;
use super::components::{self, Additions};
use super::context::{PodContext, TokenVolume};
use super::env::{plain, sockets_folder};
use super::finding::{Effect, Finding, Problem, quoted};
use super::installation::{Installation, NativeSidecars};
use super::keepalive;
use super::options::Options;
use super::pod::Pod;
use super::sidecar::{self, PlanParts};
use super::volumes::{self, COMPONENT_SOCKETS_VOLUME, mount};

/// The oldest supported release of daprd. A tag with a lower number does not name a release.
const OLDEST_RELEASE: [u32; 3] = [1, 16, 0];

#[derive(Debug, Clone, PartialEq)]
pub struct Injection {
    /// Value of the label `dapr.io/app-id`.
    pub app_id: SidecarAppId,
    /// Value of the label `dapr.io/metrics-enabled`.
    pub metrics: bool,
    pub container: Container,
    /// List and position of the sidecar's container.
    pub place: Place,
    /// Volumes that the pod gets unless it has one with that name.
    pub volumes: Vec<Volume>,
    /// Environment variables for all containers of the app.
    pub app_env: Vec<EnvVar>,
    /// Mount for all containers of the app.
    pub app_mount: Option<VolumeMount>,
    pub components: Option<Components>,
    pub sysctls: Vec<Sysctl>,
}

/// List and position of the sidecar's container.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Place {
    Containers,
    /// `spec.initContainers`, at this index or at the end.
    InitContainers(Option<usize>),
}

#[derive(Debug, Clone, PartialEq)]
pub struct Components {
    /// Volume with their sockets.
    pub volume: Volume,
    pub mount: VolumeMount,
    /// Environment variables with the path of the sockets.
    pub env: [EnvVar; 2],
    /// The pod's own containers that are components.
    pub names: BTreeSet<String>,
    /// Containers that are added for Component resources.
    pub additions: Additions,
}

/// Adds the problems to `findings` that depend on the image, the place of the sidecar, or components.
pub fn plan(
    pod: &Pod,
    app_id: SidecarAppId,
    options: &Options<'_>,
    context: &PodContext<'_>,
    findings: &mut Vec<Finding>,
) -> Injection {
    findings.extend(unknown_flags(pod, options.container.image.unwrap_or(&context.installation.image)));
    let place = place(pod, options, context.installation);
    let components = plan_components(pod, &app_id, options, context, findings);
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
    let component_mount = components.as_ref().map(|components| &components.mount);
    findings.extend(component_mount.and_then(|mount| second_volume(&mounts, mount)));
    let parts = PlanParts { pod, app_id: &app_id, mounts, component_mount };
    let mut container = sidecar::container(options, context, parts);
    if place == Place::Containers {
        findings.extend(endless_job(pod, options));
    } else {
        let late: Vec<Finding> = late_components(pod, options).collect();
        // The app must not wait for a sidecar that waits for a debugger, or for containers that start later.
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

/// Annotations whose flag the sidecar does not know, because its release is too old. Without a release in the tag of
/// `image`, nothing is reported.
fn unknown_flags(pod: &Pod, image: &str) -> impl Iterator<Item = Finding> {
    let name = image.split_once('@').map_or(image, |(name, _digest)| name);
    let tag = name.rsplit(':').next().unwrap_or_default();
    let release = annotations::parse_release(tag).filter(|release| *release >= OLDEST_RELEASE);
    let given = annotations::ALL.iter().filter(move |annotation| pod.annotation(annotation.key).is_some());
    let unknown = given.filter(move |annotation| release.is_some_and(|release| !annotation.is_known_to(release)));
    unknown.map(move |annotation| {
        let what = format!("daprd {} has no flag {}", quoted(tag), annotation.flag);
        Finding::new(annotation.key, Problem::Conflict { what }, Effect::Exits)
    })
}

/// If the annotation is `false`, the user knows the consequence.
fn endless_job(pod: &Pod, options: &Options<'_>) -> Option<Finding> {
    let what = "a Job waits for its sidecar, unless this is \"true\"".to_owned();
    let is_endless = pod.is_owned_by("Job") && options.container.native.is_none();
    is_endless.then(|| Finding::new(NATIVE.key, Problem::Conflict { what }, Effect::Hangs))
}

/// Ordinary containers start after all init containers, and so after a native sidecar.
fn late_components(pod: &Pod, options: &Options<'_>) -> impl Iterator<Item = Finding> {
    let late = pod.spec.containers.iter().filter(|container| options.components.has(&container.name));
    late.map(|container| {
        let what = format!(
            "{} starts after the sidecar, which looks for it only once; an init container with restartPolicy Always \
             starts before it",
            quoted(&container.name)
        );
        Finding::new(COMPONENTS.key, Problem::Conflict { what }, Effect::Fails)
    })
}

/// Components whose sockets are in another volume than the one that the sidecar searches.
fn hidden_components(pod: &Pod, options: &Options<'_>, folder: &str) -> impl Iterator<Item = Finding> {
    let own = pod.all_containers().filter(move |container| options.components.has(&container.name));
    let hidden = own.filter(move |container| container.has_other_volume_at(folder, COMPONENT_SOCKETS_VOLUME));
    hidden.map(move |container| {
        let what = format!("{} mounts another volume at {}", quoted(&container.name), quoted(folder));
        Finding::new(COMPONENTS.key, Problem::Conflict { what }, Effect::Fails)
    })
}

/// Kubernetes refuses a container with two volumes at one path.
fn second_volume(mounts: &[VolumeMount], sockets: &VolumeMount) -> Option<Finding> {
    let is_taken = mounts.iter().any(|mount| mount.mount_path == sockets.mount_path);
    is_taken.then(|| {
        let what = format!("two volumes are mounted at {}", quoted(&sockets.mount_path));
        Finding::new(SOCKETS_FOLDER.key, Problem::Conflict { what }, Effect::Refused)
    })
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
    findings: &mut Vec<Finding>,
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
