//! Parses the injector's settings for sidecars that have a syntax of their own: the cluster's DNS domain, tolerations,
//! default resources, default annotations, and further daprd flags.

use std::collections::BTreeMap;
use std::io;

use k8s_openapi::api::core::v1::{ResourceRequirements, Toleration};
use k8s_openapi::apimachinery::pkg::api::resource::Quantity;
use literals::quantity::{self, NotAQuantity};
use runtime::resolv_conf;
use serde_json::{Map, Value};

use crate::core::annotations;
use crate::core::defaults::default_problem;
use crate::core::finding::Problem;
use crate::core::parse::canonical_names;

const TOLERATION: [&str; 5] = ["key", "operator", "value", "effect", "tolerationSeconds"];
const DEFAULT_DOMAIN: &str = "cluster.local";

/// The cluster's DNS domain: the configured one, or else one from the search list in `/etc/resolv.conf`, or else
/// `cluster.local`.
pub fn cluster_domain(
    configured: Option<String>,
    read_resolv_conf: &dyn Fn() -> io::Result<String>,
    warnings: &mut Vec<String>,
) -> String {
    if let Some(domain) = configured.filter(|domain| !domain.is_empty()) {
        return domain;
    }
    match read_resolv_conf() {
        Ok(text) => {
            // If no entry looks like a Kubernetes domain, use the alphabetically first one, as upstream does.
            let searched = resolv_conf::cluster_domain(&text).or_else(|| resolv_conf::search_list(&text).min());
            searched.unwrap_or(DEFAULT_DOMAIN).to_owned()
        }
        Err(error) => {
            warnings.push(format!("/etc/resolv.conf: {error}; the cluster domain is assumed to be {DEFAULT_DOMAIN}"));
            DEFAULT_DOMAIN.to_owned()
        }
    }
}

/// Parses a Kubernetes quantity such as `1Gi`. Returns `None` for empty text.
pub fn parse_size(text: &str) -> Result<Option<Quantity>, NotAQuantity> {
    (!text.is_empty()).then(|| quantity::parse(text).map(|_| Quantity(text.to_owned()))).transpose()
}

/// Parses a JSON list of tolerations. Invalid text is ignored with a warning.
///
/// The default in the chart's documentation has backslashes before its quotes, which are accepted too.
pub fn parse_tolerations(json: &str, warnings: &mut Vec<String>) -> Vec<Toleration> {
    if json.is_empty() {
        return Vec::new();
    }
    match tolerations(json).or_else(|error| tolerations(&json.replace("\\\"", "\"")).map_err(|_| error)) {
        Ok(tolerations) => tolerations,
        Err(error) => {
            warnings.push(format!(
                "IGNORE_ENTRYPOINT_TOLERATIONS is ignored: {json:?} is not a list of tolerations: {error}"
            ));
            Vec::new()
        }
    }
}

fn tolerations(json: &str) -> Result<Vec<Toleration>, serde_json::Error> {
    let list: Vec<Map<String, Value>> = serde_json::from_str(json)?;
    list.into_iter().map(|fields| serde_json::from_value(Value::Object(canonical_names(fields, &TOLERATION)))).collect()
}

#[derive(Debug, thiserror::Error)]
pub enum ResourcesError {
    #[error("{found:?} is not a JSON object such as {{\"requests\":{{\"cpu\":\"100m\"}},\"limits\":{{}}}}")]
    NotResources { found: String, source: serde_json::Error },
    #[error("{place}: {found:?} is not {source}")]
    Quantity {
        /// The field with the invalid quantity, such as `requests.cpu`.
        place: String,
        found: String,
        source: NotAQuantity,
    },
}

#[derive(Debug, thiserror::Error)]
pub enum AnnotationsError {
    #[error("{found:?} is not a JSON object such as {{\"dapr.io/log-level\":\"debug\"}}")]
    NotAnObject { found: String, source: serde_json::Error },
    /// There is no such annotation, or the value is invalid.
    #[error("{key}: {problem}")]
    Invalid { key: String, problem: Problem },
}

/// Parses and validates `--annotation-defaults`, a JSON object of annotations and their values. Numbers and booleans
/// become strings. Annotations that are keys of `flags`, from `--annotation-flags`, may have any value.
pub fn parse_annotations(
    json: &str,
    flags: &BTreeMap<String, String>,
) -> Result<BTreeMap<String, String>, AnnotationsError> {
    if json.trim().is_empty() {
        return Ok(BTreeMap::new());
    }
    let not_an_object = |source| AnnotationsError::NotAnObject { found: json.to_owned(), source };
    let given: BTreeMap<String, Value> = serde_json::from_str(json).map_err(not_an_object)?;
    given.into_iter().map(|(key, value)| annotation_default(key, value, flags)).collect()
}

fn annotation_default(
    key: String,
    value: Value,
    flags: &BTreeMap<String, String>,
) -> Result<(String, String), AnnotationsError> {
    let text = if let Value::String(text) = value { text } else { value.to_string() };
    match default_problem(&key, &text).filter(|_| !flags.contains_key(&key)) {
        Some(problem) => Err(AnnotationsError::Invalid { key, problem }),
        None => Ok((key, text)),
    }
}

#[derive(Debug, thiserror::Error)]
pub enum FlagsError {
    #[error("{found:?} is not a JSON object such as {{\"dapr.io/job-streams\":\"--scheduler-job-streams\"}}")]
    NotAnObject { found: String, source: serde_json::Error },
    #[error("{key}: {found:?} is not a flag without a value, such as \"--scheduler-job-streams\"")]
    NotAFlag { key: String, found: String },
}

/// Parses `--annotation-flags`, a JSON object that maps annotations to daprd flags. An annotation that the injector
/// already knows is dropped with a warning, so that the same Helm values still work after an upgrade that adds it.
pub fn parse_flags(json: &str, warnings: &mut Vec<String>) -> Result<BTreeMap<String, String>, FlagsError> {
    let given = serde_json::from_str(if json.trim().is_empty() { "{}" } else { json });
    let mut flags: BTreeMap<String, String> =
        given.map_err(|source| FlagsError::NotAnObject { found: json.to_owned(), source })?;
    let is_name = |name: &str| !name.is_empty() && name.chars().all(|it| it.is_ascii_alphanumeric() || it == '-');
    if let Some((key, found)) = flags.iter().find(|(_, flag)| !flag.strip_prefix("--").is_some_and(is_name)) {
        return Err(FlagsError::NotAFlag { key: key.clone(), found: found.clone() });
    }
    let known = flags.extract_if(.., |key, _| annotations::find(key).is_some());
    warnings.extend(known.map(|(key, _)| format!("--annotation-flags: {key} is built in; remove its entry")));
    Ok(flags)
}

#[derive(serde::Deserialize)]
#[serde(deny_unknown_fields)]
struct GivenResources {
    requests: Option<BTreeMap<String, Value>>,
    limits: Option<BTreeMap<String, Value>>,
}

/// Parses `--sidecar-resources`, which has the form of a container's `resources`. Returns `None` if it sets nothing.
pub fn parse_resources(json: &str) -> Result<Option<ResourceRequirements>, ResourcesError> {
    if json.trim().is_empty() {
        return Ok(None);
    }
    let not_resources = |source| ResourcesError::NotResources { found: json.to_owned(), source };
    let Some(given) = serde_json::from_str::<Option<GivenResources>>(json).map_err(not_resources)? else {
        return Ok(None);
    };
    let requirements = ResourceRequirements {
        requests: quantities("requests", given.requests)?,
        limits: quantities("limits", given.limits)?,
        ..ResourceRequirements::default()
    };
    Ok((requirements != ResourceRequirements::default()).then_some(requirements))
}

type Quantities = Option<BTreeMap<String, Quantity>>;

fn quantities(half: &str, given: Option<BTreeMap<String, Value>>) -> Result<Quantities, ResourcesError> {
    let mut found = BTreeMap::new();
    for (resource, value) in given.unwrap_or_default() {
        // Helm renders `cpu: 1` as a number.
        let text = value.as_str().map_or_else(|| value.to_string(), str::to_owned);
        if let Err(source) = quantity::parse(&text) {
            return Err(ResourcesError::Quantity { place: format!("{half}.{resource}"), found: text, source });
        }
        found.insert(resource, Quantity(text));
    }
    Ok((!found.is_empty()).then_some(found))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_domain_is_configured_or_from_the_search_list_or_the_default() {
        let domain = |configured: Option<&str>, text: io::Result<&str>| {
            let text = text.map(str::to_owned).map_err(|error| error.kind());
            let read = || text.clone().map_err(io::Error::from);
            cluster_domain(configured.map(Into::into), &read, &mut Vec::new())
        };
        let searched = "search z.example # c\nsearch svc.cluster.example cluster.example\nnameserver 1.1.1.1";
        assert_eq!(domain(Some("my.domain"), Ok(searched)), "my.domain");
        assert_eq!(domain(Some(""), Ok(searched)), "cluster.example");
        assert_eq!(domain(None, Ok("search dapr-system.svc.k8s.corp svc.k8s.corp k8s.corp a.node")), "k8s.corp");
        assert_eq!(domain(None, Ok("search b.example a.example")), "a.example");
        assert_eq!(domain(None, Ok("nameserver 1.1.1.1")), "cluster.local");
        assert_eq!(domain(None, Ok("#search a.b")), "cluster.local");
        assert_eq!(domain(None, Err(io::ErrorKind::NotFound.into())), "cluster.local");
    }

    #[test]
    fn tolerations_are_read_with_and_without_backslashes_and_else_ignored() {
        let mut warnings = Vec::new();
        let plain = parse_tolerations(r#"[{"effect":"NoSchedule","Key":"aws"}]"#, &mut warnings);
        let escaped = parse_tolerations(r#"[{\"effect\":\"NoSchedule\",\"key\":\"aws\"}]"#, &mut warnings);
        assert_eq!(plain, escaped);
        assert_eq!(plain[0].key.as_deref(), Some("aws"));
        assert!(warnings.is_empty(), "{warnings:?}");
        for bad in ["{}", "nonsense", "[1]"] {
            assert_eq!(parse_tolerations(bad, &mut warnings), [], "{bad}");
        }
        assert_eq!(warnings.len(), 3);
    }

    #[test]
    fn default_resources_are_kept_as_written_and_invalid_ones_are_reported() {
        let found = parse_resources(r#"{"requests":{"cpu":0.5,"memory":"1024Mi"}}"#).unwrap().unwrap();
        assert_eq!(found.requests.unwrap()["cpu"], Quantity("0.5".to_owned()));
        assert_eq!(parse_resources("").unwrap(), None);
        assert_eq!(parse_resources("null").unwrap(), None);
        assert_eq!(parse_resources("{}").unwrap(), None);
        let error = parse_resources(r#"{"limits":{"memory":"lots"}}"#).unwrap_err().to_string();
        assert!(error.contains("limits.memory") && error.contains("lots"), "{error}");
        assert!(parse_resources(r#"{"request":{}}"#).is_err());
    }
}
