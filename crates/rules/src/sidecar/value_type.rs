//! The types of annotation values, and the validation of a value against its type.
//!
//! Validation only produces findings, and corrects nothing. Like upstream's, the injector still ignores an invalid
//! value, reads it as another one, or passes it on to daprd or into the sidecar's container spec.

use std::ops::RangeInclusive;

use literals::duration::GoDuration;
use literals::names::is_subdomain;
use literals::{is_truthy, quantity};

use super::env_list;
use super::finding::{Effect, Problem, quoted};
use super::parse::parse_int;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ValueType {
    Text,
    /// A boolean.
    Flag,
    Integer,
    /// An integer of which upstream uses the low 32 bits.
    Int32,
    /// Like `Int32`, but must not be negative, because it goes into a field of the sidecar's probes.
    Count,
    /// A port of the app, where 0 means that it has none.
    Port,
    /// A port that the sidecar's container declares, so Kubernetes requires 1 to 65535.
    SidecarPort,
    /// One of these words, ignoring case.
    Word(&'static [&'static str]),
    /// A comma-separated list of these words, ignoring case.
    Words(&'static [&'static str]),
    /// A Go duration, which is passed to daprd unchanged.
    Duration,
    /// A Go duration above 0.
    PositiveDuration,
    /// A number of bytes, which is passed to daprd unchanged.
    Size,
    /// A quantity of CPU or memory.
    Resource,
    /// Name or IP address of a host, without a port.
    Host,
    /// IP addresses, separated by commas.
    Addresses,
    /// Environment variables, such as `A=1,B=2`.
    Variables,
    /// Environment variables from Secrets, such as `A=secret:key`.
    SecretVariables,
    /// Volumes and their mount paths.
    Mounts,
    /// Names of containers, separated by commas.
    Names,
    /// Name of a Secret.
    Secret,
    Image,
    /// A type of seccomp profile that needs no further fields: `RuntimeDefault` or `Unconfined`.
    Profile,
}

const PORT: &str = "a port (1 to 65535)";
const PROFILES: [&str; 2] = ["RuntimeDefault", "Unconfined"];
/// The values that are taken to mean false on purpose. Any other value that is not true gets a warning.
const NO: [&str; 7] = ["", "n", "no", "false", "f", "off", "0"];

impl ValueType {
    /// How the table of annotations in docs/injector.md describes this type.
    pub fn name(self) -> String {
        match self {
            Self::Text | Self::Secret | Self::Host => "text".to_owned(),
            Self::Image => "image".to_owned(),
            Self::Profile => PROFILES.join(", "),
            Self::Flag => "yes/no".to_owned(),
            Self::Integer | Self::Int32 | Self::Count => "integer".to_owned(),
            Self::Port | Self::SidecarPort => "port".to_owned(),
            Self::Word(words) => words.iter().filter(|word| !word.is_empty()).copied().collect::<Vec<_>>().join(", "),
            Self::Duration | Self::PositiveDuration => "duration, `5s`".to_owned(),
            Self::Size => "size, `4Mi`".to_owned(),
            Self::Resource => "quantity".to_owned(),
            Self::Words(_) | Self::Addresses | Self::Variables | Self::SecretVariables | Self::Mounts | Self::Names => {
                "list".to_owned()
            }
        }
    }

    /// Returns the problem with `value` and its consequence, if there is one.
    pub fn check(self, value: &str) -> Option<(Problem, Effect)> {
        match self {
            Self::Text | Self::Names => None,
            Self::Secret => (!value.is_empty() && !is_subdomain(value))
                .then(|| (Problem::malformed(value, "the name of a Secret"), Effect::Refused)),
            Self::Image => (value.is_empty() || value != value.trim())
                .then(|| (Problem::malformed(value, "an image"), Effect::Refused)),
            Self::Profile => (!value.is_empty() && !PROFILES.contains(&value))
                .then(|| (Problem::malformed(value, format!("one of {}", PROFILES.join(", "))), Effect::Refused)),
            Self::Flag => flag(value),
            Self::Integer => integer(value).err(),
            Self::Int32 => int32(value).err(),
            Self::Count => number(value, &(0..=i32::MAX), "a number of at least 0", Effect::Refused),
            Self::Port => number(value, &(0..=65535), PORT, Effect::Fails),
            Self::SidecarPort => number(value, &(1..=65535), PORT, Effect::Refused),
            Self::Word(words) => word(value, words),
            Self::Words(words) => {
                value.split(',').map(str::trim).filter(|found| !found.is_empty()).find_map(|found| word(found, words))
            }
            Self::Duration => duration(value),
            Self::PositiveDuration => duration(value).or_else(|| positive(value)),
            Self::Size => size(value),
            Self::Resource => resource(value),
            Self::Host => (!is_host(value))
                .then(|| (Problem::malformed(value, "an address without a port, such as 127.0.0.1"), Effect::Fails)),
            Self::Addresses => addresses(value),
            Self::Variables => variables(value),
            Self::SecretVariables => variables(value).or_else(|| secrets(value)),
            Self::Mounts => env_list::mounts(value)
                .find_map(Result::err)
                .map(|entry| (Problem::malformed(entry, "volume:/path"), Effect::Ignored)),
        }
    }
}

fn flag(value: &str) -> Option<(Problem, Effect)> {
    let is_known = is_truthy(value) || NO.contains(&value.trim().to_lowercase().as_str());
    (!is_known).then(|| (Problem::malformed(value, "\"true\" or \"false\""), Effect::ReadAs("false".to_owned())))
}

fn integer(value: &str) -> Result<i64, (Problem, Effect)> {
    parse_int(value).ok_or_else(|| (Problem::malformed(value, "an integer"), Effect::Ignored))
}

fn int32(value: &str) -> Result<i32, (Problem, Effect)> {
    let wide = integer(value)?;
    i32::try_from(wide).map_err(|_| {
        (Problem::malformed(value, "a number of 32 bits"), Effect::ReadAs(super::parse::low_bits(wide).to_string()))
    })
}

/// Checks that `value` is an integer within `range`. `wanted` describes the range for the message, and `effect` is the
/// consequence of a number outside of it.
fn number(value: &str, range: &RangeInclusive<i32>, wanted: &str, effect: Effect) -> Option<(Problem, Effect)> {
    match int32(value) {
        Ok(number) => (!range.contains(&number)).then(|| (Problem::malformed(value, wanted), effect)),
        Err(invalid) => Some(invalid),
    }
}

fn word(value: &str, words: &[&str]) -> Option<(Problem, Effect)> {
    let is_known = words.iter().any(|word| word.eq_ignore_ascii_case(value));
    let allowed = || words.iter().filter(|word| !word.is_empty()).copied().collect::<Vec<_>>().join(", ");
    (!is_known).then(|| (Problem::malformed(value, format!("one of {}", allowed())), Effect::Exits))
}

fn duration(value: &str) -> Option<(Problem, Effect)> {
    let wanted = || Problem::malformed(value, "a duration such as 5s or 1m30s");
    value.parse::<GoDuration>().is_err().then(|| (wanted(), Effect::Exits))
}

fn positive(value: &str) -> Option<(Problem, Effect)> {
    let time = value.parse::<GoDuration>().ok().and_then(GoDuration::to_std).filter(|time| !time.is_zero());
    time.is_none().then(|| (Problem::malformed(value, "a duration above 0"), Effect::Exits))
}

/// Checks a size in bytes. daprd accepts only whole numbers of bytes, and a decimal point only with a decimal unit:
/// `1.5M`, but not `1.5Mi` or `1.0`.
fn size(value: &str) -> Option<(Problem, Effect)> {
    let is_whole = !value.contains('.') || value.ends_with(['k', 'M', 'G', 'T', 'P', 'E']);
    let is_size = value.is_empty() || is_whole && quantity::parse(value).is_ok_and(|bytes| bytes.fract() == 0.0);
    (!is_size).then(|| (Problem::malformed(value, "a size such as 4Mi"), Effect::Exits))
}

fn resource(value: &str) -> Option<(Problem, Effect)> {
    if value.is_empty() {
        return None;
    }
    match quantity::parse(value) {
        Err(wanted) => Some((
            Problem::malformed(value, format!("{wanted}, which invalidates all resource annotations")),
            Effect::Ignored,
        )),
        Ok(amount) if amount < 0.0 => Some((Problem::malformed(value, "an amount of 0 or more"), Effect::Refused)),
        Ok(_) => None,
    }
}

/// Whether `address` is still valid when daprd has appended `:port`.
fn is_host(address: &str) -> bool {
    let is_in_brackets = address.starts_with('[') && address.ends_with(']');
    is_in_brackets || !address.contains(|c: char| c == ':' || c.is_whitespace())
}

/// Checks a list of listen addresses. daprd skips those that it cannot listen on, and exits if none is left.
fn addresses(list: &str) -> Option<(Problem, Effect)> {
    let (usable, unusable): (Vec<&str>, Vec<&str>) = list.split(',').partition(|address| is_host(address));
    let effect = if usable.is_empty() { Effect::Exits } else { Effect::Fails };
    let wanted = "an address without a port, such as 127.0.0.1 or [::1]";
    unusable.first().map(|address| (Problem::malformed(address, wanted), effect))
}

/// Checks a list of variables. The problem repeats nothing of the list, which may hold credentials. Only the first
/// entry can be malformed, because any further one begins at a valid `NAME=`.
fn variables(list: &str) -> Option<(Problem, Effect)> {
    let is_name = |name: &str| {
        let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '_' | '-' | '.');
        !name.is_empty() && !name.starts_with(|c: char| c.is_ascii_digit()) && name.chars().all(legal)
    };
    let (found, wanted, effect) = match env_list::parts(list).find(|part| !part.is_empty())?.split_once('=') {
        Some((name, _)) if is_name(name) => return None,
        Some(_) => ("its first name", "a name of letters, digits, \"_\", \"-\" and \".\"", Effect::Fails),
        None => ("its first entry", "NAME=value", Effect::Ignored),
    };
    Some((Problem::Malformed { found: found.into(), wanted: wanted.into() }, effect))
}

fn secrets(list: &str) -> Option<(Problem, Effect)> {
    env_list::entries(list).into_iter().find_map(|entry| {
        let effect = match env_list::secret_source(entry.value) {
            None => Effect::Ignored,
            Some(_) if entry.lacks_a_part() => Effect::Ignored,
            Some(source) if !is_subdomain(source.secret) => Effect::Refused,
            Some(_) => return None,
        };
        Some((Problem::malformed(entry.value, format!("secret:key, the value of {}", quoted(entry.name))), effect))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Metric label of the consequence; empty if there is no problem.
    fn effect(value_type: ValueType, value: &str) -> String {
        value_type.check(value).map(|(_, effect)| effect.name().to_owned()).unwrap_or_default()
    }

    #[test]
    fn valid_values_cause_no_finding() {
        for (value_type, values) in [
            (ValueType::Flag, &["true", " YES ", "0", "", "off"][..]),
            (ValueType::Integer, &["-1", "8"]),
            (ValueType::Count, &["0", "7"]),
            (ValueType::Port, &["0", "8080"]),
            (ValueType::SidecarPort, &["1", "65535"]),
            (ValueType::Word(&["http", ""]), &["HTTP", ""]),
            (ValueType::Words(&["config", "subscribe"]), &["", "config, Subscribe"]),
            (ValueType::Duration, &["5s", "1m30s", "0"]),
            (ValueType::PositiveDuration, &["5s"]),
            (ValueType::Size, &["4Mi", "", "100k", "1.5M"]),
            (ValueType::Resource, &["100m", ""]),
            (ValueType::Host, &["", "10.0.0.1", "[::1]", "app.shop"]),
            (ValueType::Addresses, &["", "[::1],127.0.0.1", "localhost"]),
            (ValueType::Variables, &["", "A=1,B=x,y", "R=a.b=c,d.e=f"]),
            (ValueType::SecretVariables, &["A=s:k,B=s"]),
            (ValueType::Mounts, &["", "certs:/certs, data:/d"]),
            (ValueType::Secret, &["", "tokens.shop"]),
            (ValueType::Profile, &["", "RuntimeDefault"]),
        ] {
            for value in values {
                assert_eq!(value_type.check(value), None, "{value_type:?} {value:?}");
            }
        }
    }

    #[test]
    fn each_invalid_value_is_reported_with_its_consequence() {
        for (value_type, value, wanted) in [
            (ValueType::Flag, "enabled", "read_as"),
            (ValueType::Integer, "", "ignored"),
            (ValueType::Int32, "4294967297", "read_as"),
            (ValueType::Count, "-1", "refused"),
            (ValueType::Port, "70000", "fails"),
            (ValueType::SidecarPort, "0", "refused"),
            (ValueType::SidecarPort, "70000", "refused"),
            (ValueType::SidecarPort, "eighty", "ignored"),
            (ValueType::Port, "eighty", "ignored"),
            (ValueType::Word(&["http"]), "tcp", "exits"),
            (ValueType::Words(&["config", "subscribe"]), "config,subscriptions", "exits"),
            (ValueType::Duration, "", "exits"),
            (ValueType::Duration, "10", "exits"),
            (ValueType::PositiveDuration, "", "exits"),
            (ValueType::PositiveDuration, "0s", "exits"),
            (ValueType::PositiveDuration, "-5s", "exits"),
            (ValueType::Size, "4 MB", "exits"),
            (ValueType::Size, "1.5Mi", "exits"),
            (ValueType::Size, "100m", "exits"),
            (ValueType::Resource, "lots", "ignored"),
            (ValueType::Resource, "-1", "refused"),
            (ValueType::Host, "127.0.0.1:8080", "fails"),
            (ValueType::Host, "http://127.0.0.1", "fails"),
            (ValueType::Addresses, "0.0.0.0:3500,0.0.0.0:3501", "exits"),
            (ValueType::Addresses, "[::1]:3500", "exits"),
            (ValueType::Addresses, "::1", "exits"),
            (ValueType::Addresses, "[::1], 127.0.0.1", "fails"),
            (ValueType::Variables, "nothing", "ignored"),
            (ValueType::Variables, "A = b", "fails"),
            (ValueType::SecretVariables, "X=a:b:c", "ignored"),
            (ValueType::SecretVariables, "X=", "ignored"),
            (ValueType::SecretVariables, "X=a:", "ignored"),
            (ValueType::SecretVariables, "X=My_Secret:k", "refused"),
            (ValueType::Secret, "My_Secret", "refused"),
            (ValueType::Mounts, "slips:/tmp/slips:rw", "ignored"),
            (ValueType::Profile, "Localhost", "refused"),
            (ValueType::Image, "", "refused"),
            (ValueType::Image, "daprd:1 ", "refused"),
        ] {
            assert_eq!(effect(value_type, value), wanted, "{value_type:?} {value:?}");
        }
    }
}
