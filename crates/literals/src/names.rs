//! Checks whether a string is a valid name for a Kubernetes object.

/// Whether `name` is an RFC 1123 subdomain, which Kubernetes requires for the names of most objects. Such a name can be
/// put into a URL path of the API server without escaping.
pub fn is_subdomain(name: &str) -> bool {
    name.len() <= 253 && name.split('.').all(is_part)
}

/// Whether `name` is an RFC 1123 label, which the name of a Service must be.
pub fn is_label(name: &str) -> bool {
    name.len() <= 63 && is_part(name)
}

/// Like [`is_label`], for a text of any length.
pub fn is_part(text: &str) -> bool {
    let is_alphanumeric = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit();
    let bytes = text.as_bytes();
    bytes.first().copied().is_some_and(is_alphanumeric)
        && bytes.last().copied().is_some_and(is_alphanumeric)
        && bytes.iter().all(|&byte| is_alphanumeric(byte) || byte == b'-')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_is_shorter_and_has_no_dots() {
        assert!(is_label("cart-dapr") && is_label(&"a".repeat(63)));
        assert!(!is_label("a.b") && !is_label(&"a".repeat(64)) && !is_label(""));
    }

    #[test]
    fn a_name_stays_within_its_part_of_a_path() {
        for name in ["web", "web-5d4f8c.1", "0"] {
            assert!(is_subdomain(name), "{name:?}");
        }
        for bad in ["", "..", ".", "-a", "a/b", "a?watch=1", "a%2f", "A", "a b", &"a".repeat(254)] {
            assert!(!is_subdomain(bad), "{bad:?}");
        }
    }
}
