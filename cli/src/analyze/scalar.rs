//! Decides whether an unquoted YAML scalar is null, a boolean, a number or a string. The rules are modelled on kubectl,
//! which reads YAML 1.1: `yes` and `off` are booleans, and `010` is octal for 8.

use serde_json::{Number, Value};

pub fn resolve(text: &str) -> Value {
    match text {
        "" | "~" | "null" | "Null" | "NULL" => Value::Null,
        "true" | "True" | "TRUE" | "y" | "Y" | "yes" | "Yes" | "YES" | "on" | "On" | "ON" => true.into(),
        "false" | "False" | "FALSE" | "n" | "N" | "no" | "No" | "NO" | "off" | "Off" | "OFF" => false.into(),
        _ => number(text).map_or_else(|| text.into(), Value::Number),
    }
}

fn number(text: &str) -> Option<Number> {
    if !text.starts_with(|c: char| c.is_ascii_digit() || matches!(c, '-' | '+' | '.')) {
        return None;
    }
    let text = text.replace('_', "");
    let unsigned = text.strip_prefix(['-', '+']).unwrap_or(&text);
    let (radix, digits) = match unsigned.split_at_checked(2) {
        Some(("0x" | "0X", digits)) => (16, digits),
        Some(("0o" | "0O", digits)) => (8, digits),
        Some(("0b" | "0B", digits)) => (2, digits),
        _ if unsigned.starts_with('0') => (8, unsigned),
        _ => (10, unsigned),
    };
    match i64::from_str_radix(digits, radix).ok().filter(|_| !digits.starts_with(['-', '+'])) {
        Some(integer) => Some(if text.starts_with('-') { -integer } else { integer }.into()),
        None => Number::from_f64(text.parse().ok()?),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn scalars_have_the_types_that_kubectl_gives_them() {
        let read: Value =
            "off ~ 010 -0x1f 1_000 1.50 1e3 5s 1.2.3 -inf 2026-01-02 - --1".split(' ').map(resolve).collect();
        assert_eq!(
            read,
            json!([false, null, 8, -31, 1000, 1.5, 1000.0, "5s", "1.2.3", "-inf", "2026-01-02", "-", "--1"])
        );
    }
}
