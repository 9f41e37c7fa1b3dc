//! Tells the release of a sidecar, which sends none, from the tag of its image and from its user agent
//! (docs/compatibility/operator.md#versions-of-sidecars).

/// The releases that need different forms of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SidecarVersion {
    /// Exits on OTel headers as a list and on a textual OTel timeout.
    V1_16,
    /// Also 1.17. Ignores `requires` of a WorkflowAccessPolicy.
    V1_18,
    /// Skips a WorkflowAccessPolicy that exceeds the limits of its CRD.
    V1_19,
    Later,
    Unknown,
}

/// grpc-go of 1.17.0. Later patch releases of 1.16 have newer versions too.
const GRPC_OF_1_17: (u32, u32) = (1, 78);
/// grpc-go of 1.19.0. Later patch releases of 1.18 may have it too.
const GRPC_OF_1_19: (u32, u32) = (1, 83);

impl SidecarVersion {
    /// For a sidecar that requests policies, as none before 1.18 does.
    pub fn of_tag(tag: Option<&str>) -> Self {
        match tag.and_then(numbers) {
            Some((1, ..=18)) => Self::V1_18,
            Some((1, 19)) => Self::V1_19,
            Some((1, _)) => Self::Later,
            _ => Self::Unknown,
        }
    }

    /// A version whose forms are safe for sidecars of both.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        match (self, other) {
            _ if self == other => self,
            (Self::V1_19 | Self::Later, Self::V1_19 | Self::Later) => Self::V1_19,
            _ => Self::Unknown,
        }
    }
}

/// `None` if neither the tag of its image nor its user agent tells.
pub fn is_1_16(tag: Option<&str>, user_agent: &str) -> Option<bool> {
    match tag.and_then(numbers) {
        Some((1, minor)) => Some(minor <= 16),
        _ => grpc(user_agent).is_some_and(|version| version < GRPC_OF_1_17).then_some(true),
    }
}

/// Whether the user agent proves it, whatever the tag says.
pub fn is_before_1_19(user_agent: &str) -> bool {
    grpc(user_agent).is_some_and(|version| version < GRPC_OF_1_19)
}

fn grpc(user_agent: &str) -> Option<(u32, u32)> {
    user_agent.split_whitespace().find_map(|word| word.strip_prefix("grpc-go/")).and_then(numbers)
}

pub fn tag(image: &str) -> Option<&str> {
    let name = image.split_once('@').map_or(image, |(name, _)| name);
    let last = name.rsplit('/').next()?;
    last.split_once(':').map(|(_, tag)| tag)
}

/// Major and minor version of `1.16.19-mariner` or `v1.17`.
fn numbers(version: &str) -> Option<(u32, u32)> {
    let mut numbers = version.strip_prefix('v').unwrap_or(version).split(['.', '-']).map(str::parse::<u32>);
    match (numbers.next(), numbers.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => Some((major, minor)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_tag_of_the_sidecars_image_tells_before_its_grpc_library() {
        for (image, agent, expected) in [
            ("ghcr.io/dapr/daprd:1.16.19", "grpc-go/1.82.1", Some(true)),
            ("localhost:5000/daprd:1.17.5-mariner", "grpc-go/1.73.0", Some(false)),
            ("daprd:v1.16@sha256:abc", "grpc-go/1.79.3", Some(true)),
            ("daprd:edge", "dapr grpc-go/1.73.0", Some(true)),
            ("localhost:5000/daprd", "grpc-go/1.73.0", Some(true)),
            ("daprd@sha256:abc", "grpc-go/1.79.3", None),
            ("daprd:latest", "", None),
        ] {
            assert_eq!(is_1_16(tag(image), agent), expected, "{image} {agent}");
        }
        assert_eq!(is_1_16(None, "grpc-go/1.78.0"), None);
    }

    #[test]
    fn an_old_grpc_library_proves_a_release_before_1_19_and_a_new_one_nothing() {
        assert_eq!(["grpc-go/1.82.1", "grpc-go/1.83.2", ""].map(is_before_1_19), [true, false, false]);
    }
}
