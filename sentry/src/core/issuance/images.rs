//! The list of a pod's container images, which sentry puts into an extension of the pod's certificates
//! (docs/compatibility/sentry.md#images).

use std::sync::Arc;

use serde::Serialize;

/// Max size of the list as JSON, which is enough for about 35 containers. It needs a limit because a tenant controls
/// its size, and it is kept in the pod cache and sent in every handshake.
pub const MAX_BYTES: usize = 8 * 1024;
/// Name of the sidecar's container.
const SIDECAR: &str = "daprd";
/// Characters that Go's JSON encoder escapes although JSON does not require it, each with its escape sequence.
const GO_ESCAPES: [(char, &str); 5] =
    [('<', r"\u003c"), ('>', r"\u003e"), ('&', r"\u0026"), ('\u{2028}', r"\u2028"), ('\u{2029}', r"\u2029")];

/// The container images that a caller's certificate lists.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub enum Images {
    /// The caller is not a pod, or has no containers.
    #[default]
    Unknown,
    Json(Arc<str>),
    /// The list exceeds [`MAX_BYTES`]. The certificate then lists no images, because a truncated list would be mistaken
    /// for a complete one.
    TooLarge,
}

/// A long-running container of a pod: a regular container or a native sidecar.
#[derive(Debug, Clone, Copy)]
pub struct Container<'a> {
    pub name: &'a str,
    pub image: &'a str,
    /// `imageID` from the container's status; empty before the container has started.
    pub image_id: &'a str,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Entry<'a> {
    role: &'static str,
    container_name: &'a str,
    image: &'a str,
    #[serde(skip_serializing_if = "str::is_empty")]
    digest: &'a str,
}

impl Images {
    pub fn of<'a>(containers: impl Iterator<Item = Container<'a>>) -> Self {
        let entries: Vec<_> = containers.map(entry).collect();
        if entries.is_empty() {
            return Self::Unknown;
        }
        let json = serde_json::to_string(&entries).expect("strings can be serialized");
        let json = GO_ESCAPES.iter().fold(json, |json, (character, escape)| json.replace(*character, escape));
        if json.len() > MAX_BYTES { Self::TooLarge } else { Self::Json(json.into()) }
    }

    /// The list as JSON; `None` if the certificate lists no images.
    pub fn json(&self) -> Option<&str> {
        match self {
            Self::Json(json) => Some(json),
            Self::Unknown | Self::TooLarge => None,
        }
    }
}

fn entry(Container { name, image, image_id }: Container<'_>) -> Entry<'_> {
    let digest = match image_id.rsplit_once('@') {
        Some((_, digest)) => digest,
        None if image_id.starts_with("sha256:") => image_id,
        None => "",
    };
    Entry { role: if name == SIDECAR { "daprd" } else { "app" }, container_name: name, image, digest }
}
