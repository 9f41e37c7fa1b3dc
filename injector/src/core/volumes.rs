//! Volumes and mounts of the sidecar.

use k8s_openapi::api::core::v1::{
    EmptyDirVolumeSource, ProjectedVolumeSource, ServiceAccountTokenProjection, Volume, VolumeMount, VolumeProjection,
};
use rules::sidecar::{SOCKETS_VOLUME, TOKEN_PATH};

use super::env_list;
use super::options::ContainerOptions;
use super::pod::Pod;

/// Name of the volume with the token by which the sidecar authenticates to sentry.
pub const TOKEN_VOLUME: &str = "dapr-identity-token";

const TOKEN_SECONDS: i64 = 7200;
const TOKEN_MODE: i32 = 0o644;

/// A volume with a projected service account token whose audience is sentry's SPIFFE ID.
pub fn token_volume(sentry_id: &str) -> Volume {
    let token = ServiceAccountTokenProjection {
        audience: Some(sentry_id.to_owned()),
        expiration_seconds: Some(TOKEN_SECONDS),
        path: "token".to_owned(),
    };
    let source = VolumeProjection { service_account_token: Some(token), ..VolumeProjection::default() };
    Volume {
        name: TOKEN_VOLUME.to_owned(),
        projected: Some(ProjectedVolumeSource { default_mode: Some(TOKEN_MODE), sources: Some(vec![source]) }),
        ..Volume::default()
    }
}

pub fn token_mount() -> VolumeMount {
    VolumeMount { read_only: Some(true), ..mount(TOKEN_VOLUME, TOKEN_PATH) }
}

/// The volume for the sidecar's own Unix sockets, an `emptyDir` in memory.
pub fn sockets_volume() -> Volume {
    let memory = EmptyDirVolumeSource { medium: Some("Memory".to_owned()), size_limit: None };
    Volume { empty_dir: Some(memory), ..empty_dir(SOCKETS_VOLUME) }
}

pub fn empty_dir(name: &str) -> Volume {
    Volume { name: name.to_owned(), empty_dir: Some(EmptyDirVolumeSource::default()), ..Volume::default() }
}

pub fn mount(volume: &str, path: &str) -> VolumeMount {
    VolumeMount { name: volume.to_owned(), mount_path: path.to_owned(), ..VolumeMount::default() }
}

/// The mounts that annotations request. Skips volumes that the pod lacks.
pub fn annotated_mounts(pod: &Pod, options: &ContainerOptions<'_>) -> Vec<VolumeMount> {
    let read_only = env_list::mounts(options.mounts).flatten().map(|pair| (pair, Some(true)));
    let writable = env_list::mounts(options.mounts_rw).flatten().map(|pair| (pair, None));
    let existing = read_only.chain(writable).filter(|((volume, _), _)| pod.has_volume(volume));
    existing.map(|((volume, path), read_only)| VolumeMount { read_only, ..mount(volume, path) }).collect()
}
