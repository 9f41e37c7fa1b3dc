//! Sizes as Kubernetes quantities.

/// Returns the number of bytes, rounded up. `None` if the text is no quantity, or begins with a sign.
pub fn parse(text: &str) -> Option<u64> {
    let is_size = text.starts_with(|c: char| c.is_ascii_digit() || c == '.');
    let bytes = literals::quantity::parse(text).ok().filter(|_| is_size)?.ceil();
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "it is positive, and saturates")]
    let bytes = bytes as u64;
    Some(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_are_read_as_kubernetes_reads_them() {
        for (text, bytes) in [
            ("0", 0),
            ("1024", 1024),
            ("1.5Ki", 1536),
            ("64Mi", 64 << 20),
            ("2G", 2_000_000_000),
            ("1e3", 1000),
            ("9E", 9_000_000_000_000_000_000),
            ("99E", u64::MAX),
        ] {
            assert_eq!(parse(text), Some(bytes), "{text}");
        }
        for text in ["", "much", "-1", "1KB", "Mi", "inf", "NaN"] {
            assert_eq!(parse(text), None, "{text}");
        }
    }
}
