//! The error of parsing a SPIFFE ID or one of its parts.

/// Why a text is not a valid SPIFFE ID, trust domain or path segment. Except for `Shape`, the messages are those of
/// go-spiffe.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum NameError {
    /// The text is empty.
    #[error("cannot be empty")]
    Empty,
    /// The text does not begin with `spiffe://`.
    #[error("scheme is missing or invalid")]
    Scheme,
    /// The trust domain is empty.
    #[error("trust domain is missing")]
    MissingTrustDomain,
    /// A character is not allowed in trust domains.
    #[error("trust domain characters are limited to lowercase letters, numbers, dots, dashes, and underscores")]
    TrustDomainChar,
    /// A character is not allowed in path segments.
    #[error("path segment characters are limited to letters, numbers, dots, dashes, and underscores")]
    SegmentChar,
    /// A path segment is empty.
    #[error("path cannot contain empty segments")]
    EmptySegment,
    /// A path segment is `.` or `..`.
    #[error("path cannot contain dot segments")]
    DotSegment,
    /// The path ends in a slash.
    #[error("path cannot have a trailing slash")]
    TrailingSlash,
    /// The path does not have Dapr's form, `/ns/<namespace>/<app id>`.
    #[error("path must be /ns/<namespace>/<app id>")]
    Shape,
}
