//! Infers a sidecar's release of daprd. Sidecars do not send it, so it is derived from the tag of the image, and from
//! the version of grpc-go in the user agent (docs/compatibility/operator.md#versions-of-sidecars).

/// The groups of daprd releases that need different variants (*forms*) of an object.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SidecarVersion {
    /// daprd 1.16, which exits if a Configuration has `otel.headers` as a list or `otel.timeout` as a string.
    V1_16,
    /// daprd 1.17 and 1.18. The latter ignores the condition `requires` of a WorkflowAccessPolicy.
    V1_18,
    /// daprd 1.19, which skips a whole WorkflowAccessPolicy if it exceeds the limits of that release's CRD.
    V1_19,
    Later,
    Unknown,
}

/// Major and minor version of grpc-go in daprd 1.17.0. An older grpc-go proves 1.16. A newer one proves nothing,
/// because patch releases of 1.16 have raised it too.
const GRPC_OF_1_17: (u32, u32) = (1, 78);
/// Major and minor version of grpc-go in daprd 1.19.0. An older grpc-go proves an earlier release. This one proves
/// nothing, because patch releases of 1.18 may have it too.
const GRPC_OF_1_19: (u32, u32) = (1, 83);

impl SidecarVersion {
    /// Classifies the image tag of a sidecar that requests WorkflowAccessPolicies. No release before 1.18 requests
    /// them, so all tags up to 1.18 give `V1_18`.
    pub fn of_tag(tag: Option<&str>) -> Self {
        match tag.and_then(numbers) {
            Some((1, ..=18)) => Self::V1_18,
            Some((1, 19)) => Self::V1_19,
            Some((1, _)) => Self::Later,
            _ => Self::Unknown,
        }
    }

    /// Combines two candidates for a sidecar's version into one whose forms of objects are safe for both.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        match (self, other) {
            _ if self == other => self,
            (Self::V1_19 | Self::Later, Self::V1_19 | Self::Later) => Self::V1_19,
            _ => Self::Unknown,
        }
    }
}

/// Whether the sidecar is daprd 1.16 or older. The image tag decides if it is a version, or else the user agent.
/// Returns `None` if neither is conclusive.
pub fn is_1_16(tag: Option<&str>, user_agent: &str) -> Option<bool> {
    match tag.and_then(numbers) {
        Some((1, minor)) => Some(minor <= 16),
        _ => grpc(user_agent).is_some_and(|version| version < GRPC_OF_1_17).then_some(true),
    }
}

/// Whether the version of grpc-go in the user agent proves a release before 1.19, whatever the image tag says.
pub fn is_before_1_19(user_agent: &str) -> bool {
    grpc(user_agent).is_some_and(|version| version < GRPC_OF_1_19)
}

/// Major and minor version of grpc-go in a user agent.
fn grpc(user_agent: &str) -> Option<(u32, u32)> {
    user_agent.split_whitespace().find_map(|word| word.strip_prefix("grpc-go/")).and_then(numbers)
}

/// Parses major and minor version from a text such as `1.16.19-mariner` or `v1.17`.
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
            assert_eq!(is_1_16(literals::pod::image_tag(image), agent), expected, "{image} {agent}");
        }
        assert_eq!(is_1_16(None, "grpc-go/1.78.0"), None);
    }

    #[test]
    fn an_old_grpc_library_proves_a_release_before_1_19_and_a_new_one_nothing() {
        assert_eq!(["grpc-go/1.82.1", "grpc-go/1.83.2", ""].map(is_before_1_19), [true, false, false]);
    }
}
