//! The syntax of SPIFFE IDs. The checks report the same errors as go-spiffe, in the same order.

use crate::NameError;
use crate::segment::is_segment_byte;

pub(crate) const SCHEME: &str = "spiffe://";

/// Returns the trust domain and the path of a valid SPIFFE ID.
pub(crate) fn split(text: &str) -> Result<(&str, &str), NameError> {
    if text.is_empty() {
        return Err(NameError::Empty);
    }
    let rest = text.strip_prefix(SCHEME).ok_or(NameError::Scheme)?;
    let (domain, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    check_trust_domain(domain)?;
    check_path(path)?;
    Ok((domain, path))
}

pub(crate) fn check_trust_domain(text: &str) -> Result<(), NameError> {
    if !text.bytes().all(is_trust_domain_byte) {
        return Err(NameError::TrustDomainChar);
    }
    if text.is_empty() {
        return Err(NameError::MissingTrustDomain);
    }
    Ok(())
}

/// Validates the path of a SPIFFE ID, and returns the first error in it. An empty path is valid.
fn check_path(path: &str) -> Result<(), NameError> {
    let Some(path) = path.strip_prefix('/') else {
        return Ok(());
    };
    let mut segments = path.split('/').peekable();
    while let Some(segment) = segments.next() {
        if !segment.bytes().all(is_segment_byte) {
            return Err(NameError::SegmentChar);
        }
        match segment {
            "" if segments.peek().is_none() => return Err(NameError::TrailingSlash),
            "" => return Err(NameError::EmptySegment),
            "." | ".." => return Err(NameError::DotSegment),
            _ => {}
        }
    }
    Ok(())
}

fn is_trust_domain_byte(byte: u8) -> bool {
    matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'.' | b'-' | b'_')
}
