//! Checks of a pod that depend on how Dapr is installed: on the sidecar's image, on whether it is a native sidecar, and
//! on the folder for the sockets of pluggable components. The pod's annotations can override each of these settings.

use super::annotations::{self, COMPONENTS, NATIVE, SOCKETS_FOLDER};
use super::finding::{Effect, PodFinding, Problem, quoted};
use super::options::Options;
use super::pod::Pod;
use super::{COMPONENT_SOCKETS_VOLUME, SOCKETS_PATH, TOKEN_PATH, env_list};

/// The oldest supported release of daprd. An image tag with a lower number is not treated as a version of daprd.
const OLDEST_RELEASE: [u32; 3] = [1, 16, 0];
/// The folder for the sockets of pluggable components, unless the installation or the pod names another one.
const DEFAULT_FOLDER: &str = "/tmp/dapr-components-sockets";

/// Runs the checks of this module for a caller that does not know the installation. Where the pod's annotations leave a
/// setting open, it assumes the default.
pub fn check_by_default(pod: &Pod, options: &Options<'_>) -> Vec<PodFinding> {
    let mut findings: Vec<_> = unknown_flags(pod, options.container.image.unwrap_or_default()).collect();
    findings.extend(endless_job(pod, options));
    findings.extend(late_components(pod, options).filter(|_| options.container.native == Some(true)));
    let folder = options.components.sockets_folder.unwrap_or(DEFAULT_FOLDER);
    findings.extend(hidden_components(pod, options, folder));
    let has_components = pod.all_containers().any(|container| options.components.has(&container.name));
    findings.extend(second_volume(pod, options, folder).filter(|_| has_components));
    findings
}

/// Reports annotations whose flag the sidecar's release of daprd does not have yet, so that the sidecar would exit.
/// Reports nothing if the tag of `image` is not a version.
pub fn unknown_flags(pod: &Pod, image: &str) -> impl Iterator<Item = PodFinding> {
    let tag = literals::pod::image_tag(image).unwrap_or_default();
    let release = annotations::parse_release(tag).filter(|release| *release >= OLDEST_RELEASE);
    let given = annotations::ALL.iter().filter(move |annotation| pod.annotation(annotation.key).is_some());
    let unknown = given.filter(move |annotation| release.is_some_and(|release| !annotation.is_known_to(release)));
    unknown.map(move |annotation| {
        let what = format!("daprd {} has no flag {}", quoted(tag), annotation.flag);
        PodFinding::new(annotation.key, Problem::Conflict { what }, Effect::Exits)
    })
}

/// Reports the pod of a Job, which an ordinary sidecar container keeps from completing. It is reported only if
/// `dapr.io/enable-native-sidecar` is unset, because a user who has set it to `false` knows the consequence.
pub fn endless_job(pod: &Pod, options: &Options<'_>) -> Option<PodFinding> {
    let what = "a Job waits for its sidecar, unless this is \"true\"".to_owned();
    let is_endless = pod.is_owned_by("Job") && options.container.native.is_none();
    is_endless.then(|| PodFinding::new(NATIVE.key, Problem::Conflict { what }, Effect::Hangs))
}

/// For a pod with a native sidecar, reports pluggable components that are ordinary containers. These start after all
/// init containers, and so after the sidecar, which looks for components only once.
pub fn late_components(pod: &Pod, options: &Options<'_>) -> impl Iterator<Item = PodFinding> {
    let late = pod.spec.containers.iter().filter(|container| options.components.has(&container.name));
    late.map(|container| {
        let what = format!(
            "{} starts after the sidecar, which looks for it only once; an init container with restartPolicy Always \
             starts before it",
            quoted(&container.name)
        );
        PodFinding::new(COMPONENTS.key, Problem::Conflict { what }, Effect::Fails)
    })
}

/// Reports pluggable components that mount a volume of their own at the sockets `folder`. Their sockets end up in that
/// volume, where the sidecar does not see them.
pub fn hidden_components(pod: &Pod, options: &Options<'_>, folder: &str) -> impl Iterator<Item = PodFinding> {
    let own = pod.all_containers().filter(move |container| options.components.has(&container.name));
    let hidden = own.filter(move |container| container.has_other_volume_at(folder, COMPONENT_SOCKETS_VOLUME));
    hidden.map(move |container| {
        let what = format!("{} mounts another volume at {}", quoted(&container.name), quoted(folder));
        PodFinding::new(COMPONENTS.key, Problem::Conflict { what }, Effect::Fails)
    })
}

/// Reports a sockets `folder` at which the sidecar already mounts another volume. Kubernetes rejects a container with
/// two volumes at one path.
pub fn second_volume(pod: &Pod, options: &Options<'_>, folder: &str) -> Option<PodFinding> {
    let annotated = [options.container.mounts, options.container.mounts_rw].into_iter().flat_map(env_list::mounts);
    let paths = annotated.flatten().filter(|(volume, _)| pod.has_volume(volume)).map(|(_, path)| path);
    let mut paths = paths.chain(options.api.socket_path.map(|_| SOCKETS_PATH)).chain([TOKEN_PATH]);
    paths.any(|path| path == folder).then(|| {
        let what = format!("two volumes are mounted at {}", quoted(folder));
        PodFinding::new(SOCKETS_FOLDER.key, Problem::Conflict { what }, Effect::Refused)
    })
}
