//! Checks the values in a Component's `spec.metadata`: their types, the allowed choices, credentials in plain text, and
//! loopback addresses.

use literals::duration::GoDuration;
use serde_json::Value;

use crate::catalog::Key;
use crate::component::{has_loopback_address, is_address, type_of};
use crate::json::{scalar, text};
use crate::nearest::nearest;
use crate::object::Object;
use crate::placeholder::is_placeholder;
use crate::report::Draft;
use crate::rule::{BAD_VALUE, EXITS, LOOPBACK_ADDRESS, MISSING_KEY, PLAIN_SECRET, VALUE_NOT_ALLOWED};
use crate::severity::Severity;
use crate::sidecar::finding::quoted;
use crate::sidecar::value_type::ValueType;
use crate::usage::Usage;

/// What a component does with a value that is not among the choices for its key.
#[derive(Clone, Copy)]
enum Other {
    /// The component fails to start. The choices are case-sensitive.
    Refused,
    /// The component fails to start. The choices are case-insensitive.
    RefusedInAnyCase,
    /// The component silently falls back to this value. The choices are case-sensitive.
    Means(&'static str),
    /// The effect is unknown: the component's documentation lists the choices, but its code is not known to enforce
    /// them.
    UnknownEffect,
}

/// Keys with a fixed set of values. Each row has a substring of the component type, the key, its values separated by
/// spaces, and the effect of any other value.
///
/// `allowedValues` in the metadata of components-contrib omits values that work, so a row says `Refused` only where the
/// component's code rejects other values.
const CHOICES: [(&str, &str, &str, Other); 26] = [
    (".kafka", "authType", "none password mtls certificate oidc oidc_private_key_jwt awsiam", Other::RefusedInAnyCase),
    (".kafka", "initialOffset", "newest oldest", Other::RefusedInAnyCase),
    (".kafka", "saslMechanism", "SHA-256 SHA-512 PLAINTEXT PLAIN", Other::Means("PLAINTEXT")),
    (".kafka", "consumerGroupRebalanceStrategy", "range sticky roundrobin", Other::UnknownEffect),
    ("", "queryExecMode", "cache_statement cache_describe describe_exec exec simple_protocol", Other::Refused),
    (".jetstream", "deliverPolicy", "all last new sequence time", Other::Refused),
    (".jetstream", "ackPolicy", "explicit all none", Other::Means("explicit")),
    (".sqlserver", "keyType", "string uuid integer", Other::Refused),
    (".cassandra", "consistency", "Any One Two Three Quorum All LocalQuorum EachQuorum LocalOne", Other::Refused),
    (".mongodb", "readConcern", "available local linearizable majority snapshot", Other::Refused),
    (".redis", "redisType", "node cluster sentinel", Other::Means("node")),
    (".rabbitmq", "exchangeKind", "fanout topic direct headers", Other::UnknownEffect),
    (".rabbitmq", "concurrency", "parallel single", Other::UnknownEffect),
    (".kinesis", "mode", "shared extended", Other::UnknownEffect),
    (".blobstorage", "publicAccessLevel", "none blob container", Other::UnknownEffect),
    (
        ".http",
        "MTLSRenegotiation",
        "RenegotiateNever RenegotiateOnceAsClient RenegotiateFreelyAsClient",
        Other::UnknownEffect,
    ),
    (".anthropic", "apiType", "anthropic foundry", Other::UnknownEffect),
    (".openai", "apiType", "open_ai azure", Other::UnknownEffect),
    (".oauth2clientcredentials", "authStyle", "0 1 2", Other::UnknownEffect),
    (".mqtt", "qos", "0 1 2", Other::UnknownEffect),
    (".pulsar", "compressionType", "none lz4 zlib zstd", Other::UnknownEffect),
    (".pulsar", "compressionLevel", "default faster better", Other::UnknownEffect),
    (".pulsar", "processMode", "sync async", Other::UnknownEffect),
    (".rocketmq", "accessProto", "tcp tcp-cgo http", Other::UnknownEffect),
    (".rocketmq", "producerQueueSelector", "hash random manual roundRobin dapr", Other::UnknownEffect),
    (
        ".rocketmq",
        "fromWhere",
        "ConsumeFromLastOffset ConsumeFromFirstOffset ConsumeFromTimestamp",
        Other::UnknownEffect,
    ),
];

pub fn is_duration(text: &str) -> bool {
    text.parse::<GoDuration>().is_ok()
}

/// Returns the first mistake in an entry of `spec.metadata`. `keys` has the catalog's declarations of the entry's key,
/// of which there can be several. Values from a Secret are not checked. Nor are values in a file that are still to be
/// filled in, such as `${HOST}`.
pub fn check<'v>(component: &Object, entry: &'v Value, keys: &[Key]) -> Option<Draft<'v>> {
    let (name, at, value) = (text(&entry["name"]), &entry["value"], scalar(&entry["value"]));
    if !entry["secretKeyRef"].is_null() || component.origin().is_some() && is_placeholder(&value) {
        return None;
    }
    if value.is_empty() {
        return empty(component, entry)
            .filter(|_| keys.iter().any(|key| key.is_required) || name == "connectionString");
    }
    if value.contains("{env:") {
        let draft = BAD_VALUE
            .at(at, format!("{name} has {{env:…}}, which daprd does not expand"))
            .effect("the text itself is the value");
        let is_needed = is_address(name) || keys.iter().any(|key| key.is_sensitive || !key.value_type.is_empty());
        let draft = draft.severity(if is_needed { severity_of_failure(component) } else { Severity::Info });
        return Some(draft.fix("name the variable in envRef instead of value, or use secretKeyRef"));
    }
    if name.eq_ignore_ascii_case("redisHost") && value.contains("://") {
        let draft = BAD_VALUE.at(at, format!("{name} is a URL")).severity(severity_of_failure(component));
        return Some(draft.effect(failure(component)).fix("write only host:port, and set enableTLS for TLS"));
    }
    let value_type = keys.iter().map(|key| key.value_type).max().unwrap_or_default();
    if value_type.is_empty() && keys.iter().any(|key| key.is_sensitive) && is_credential(name, &value) {
        return Some(PLAIN_SECRET.at(at, format!("{name} is in plain text")));
    }
    let wanted = match value_type {
        "bool" if ValueType::Flag.check(&value).is_some() => "\"true\" or \"false\"",
        "number" if value.parse::<f64>().is_err() && !value.starts_with("0x") => "a number",
        "duration" if !is_duration(&value) && value.parse::<i64>().is_err() => "a duration such as 5s or 1m30s",
        _ if is_address(name) && is_credential(name, &value) => {
            return Some(
                PLAIN_SECRET.at(at, format!("{name} has a credential in plain text")).severity(Severity::Info),
            );
        }
        _ if has_loopback_address(component, entry) => {
            return Some(LOOPBACK_ADDRESS.at(at, format!("{name} is a loopback address, which is the pod itself")));
        }
        _ => return choice(component, name, at),
    };
    // The value is not repeated, because it may be a credential that belongs to another key.
    Some(BAD_VALUE.at(at, format!("{name} has an invalid value")).fix(format!("write {wanted}")))
}

/// The severity of a mistake that keeps the component from starting: `Warning`, or only `Info` if `ignoreErrors` says
/// that the sidecar is meant to run without the component.
pub fn severity_of_failure(component: &Object) -> Severity {
    if component.spec()["ignoreErrors"] == true { Severity::Info } else { Severity::Warning }
}

/// Reports an entry whose value is empty. An entry with fields besides `name` and `value` is skipped: it gets its value
/// from elsewhere, or has a misspelt field.
fn empty<'v>(component: &Object, entry: &'v Value) -> Option<Draft<'v>> {
    let (name, at) = (text(&entry["name"]), entry.get("value").unwrap_or(entry));
    let is_bare = entry.as_object()?.keys().all(|field| field == "name" || field == "value");
    // An empty value counts as a failure only for an address other than `connectionString`, and only in a cluster. Some
    // clients then try localhost, which can work when self-hosted, and other keys may have a default.
    let is_fatal = is_address(name) && name != "connectionString" && component.usage() != Usage::SelfHosted;
    let severity = if is_fatal { severity_of_failure(component) } else { Severity::Info };
    let draft = MISSING_KEY.at(at, format!("{name} is empty")).severity(severity).fix("give the key a value");
    (is_bare && (entry["value"].is_null() || entry["value"] == "")).then_some(draft)
}

/// Reports a value that is not among those that `CHOICES` lists for its key.
fn choice<'v>(component: &Object, name: &str, at: &'v Value) -> Option<Draft<'v>> {
    let is_it = |part: &str, key: &str| key.eq_ignore_ascii_case(name) && type_of(component).contains(part);
    let (_, _, allowed, other) = CHOICES.iter().find(|(part, key, ..)| is_it(part, key))?;
    let (value, words) = (scalar(at), allowed.split(' '));
    let ignores_case = matches!(other, Other::RefusedInAnyCase | Other::UnknownEffect);
    let is_default = matches!(other, Other::Means(default) if default.eq_ignore_ascii_case(&value));
    if is_default || words.clone().any(|word| word == value || ignores_case && word.eq_ignore_ascii_case(&value)) {
        return None;
    }
    let problem = format!("{name} is {}, which is not one of {}", quoted(&value), allowed.replace(' ', ", "));
    let meant = nearest(&value, words.clone()).or_else(|| words.clone().find(|word| value.ends_with(word)));
    let draft = VALUE_NOT_ALLOWED.at(at, problem).nearest(meant);
    Some(match other {
        Other::Refused | Other::RefusedInAnyCase => {
            draft.severity(severity_of_failure(component)).effect(failure(component))
        }
        Other::Means(default) => draft.severity(Severity::Info).effect(format!("it silently means {default}")),
        Other::UnknownEffect => draft.severity(Severity::Info).effect("the component may refuse or ignore it"),
    })
}

/// Guesses from the key's name and the value whether the value is or contains a credential. The catalog's flag
/// `sensitive` is not enough, because it also marks addresses, user names and paths.
fn is_credential(name: &str, value: &str) -> bool {
    let (name, value) = (name.to_ascii_lowercase(), value.to_ascii_lowercase());
    let ends = ["password", "passphrase", "secret", "token", "key", "seed", "jwt"];
    let has_user_and_password =
        value.split_once('@').is_some_and(|(user, _)| user.rsplit('/').next().is_some_and(|user| user.contains(':')));
    ends.iter().any(|end| name.ends_with(end)) && !value.starts_with('/')
        || has_user_and_password
        || ["password=", "pwd=", "key=", "secret="].iter().any(|part| value.contains(part))
}

/// The text for a finding's effect if the component cannot start. It depends on `ignoreErrors`.
pub fn failure(component: &Object) -> &'static str {
    if component.spec()["ignoreErrors"] == true { "sidecars start without the component" } else { EXITS }
}
