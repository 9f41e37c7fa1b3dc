//! Parses Kubernetes resource quantities, such as `100m`, `0.5` or `64Mi`.

/// The text is not a valid quantity. The message describes the expected format, to follow the words "is not".
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("a number with an optional suffix (n, u, m, k, M, G, T, P, E, Ki, Mi, Gi, Ti, Pi, Ei)")]
pub struct NotAQuantity;

const SUFFIXES: [(&str, f64); 16] = [
    ("", 1.0),
    ("n", 1e-9),
    ("u", 1e-6),
    ("m", 1e-3),
    ("k", 1e3),
    ("M", 1e6),
    ("G", 1e9),
    ("T", 1e12),
    ("P", 1e15),
    ("E", 1e18),
    ("Ki", 1024.0),
    ("Mi", 1_048_576.0),
    ("Gi", 1_073_741_824.0),
    ("Ti", 1_099_511_627_776.0),
    ("Pi", 1_125_899_906_842_624.0),
    ("Ei", 1_152_921_504_606_846_976.0),
];

/// Parses a quantity into a floating-point number, which may be inexact. As in Kubernetes, a sign or a suffix without a
/// number means 0.
pub fn parse(text: &str) -> Result<f64, NotAQuantity> {
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
    let end = unsigned.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(unsigned.len());
    let (digits, suffix) = unsigned.split_at(end);
    let number = match digits {
        "" if text.is_empty() => return Err(NotAQuantity),
        "" => 0.0,
        digits => digits.parse().map_err(|_| NotAQuantity)?,
    };
    let power = || suffix.strip_prefix(['e', 'E'])?.parse().ok().map(|exponent| 10f64.powi(exponent));
    let factor = SUFFIXES.iter().find(|(known, _)| *known == suffix).map(|(_, factor)| *factor).or_else(power);
    let amount = number * factor.ok_or(NotAQuantity)?;
    Ok(if text.starts_with('-') { -amount } else { amount })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn amounts_can_be_compared_across_suffixes() {
        for (less, more) in
            [("100m", "0.5"), ("0.5", "1"), ("1k", "1Ki"), ("1023Mi", "1Gi"), ("-1", "0"), ("1e2", "1E3")]
        {
            assert!(parse(less).unwrap() < parse(more).unwrap(), "{less} {more}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_answered_without_a_panic(text in "[+-]?[0-9]{0,22}\\.?\\PC{0,12}") {
            let _ = parse(&text);
        }
    }
}
