//! The Helm values that a backup keeps, so that the control plane can be installed again as it was.

use std::io::Read as _;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde_json::Value;

use super::output::mask::has_credential;
use super::output::words::printable;

const INDEX: &str = include_str!("../../../charts/dapr/files/values-index.json");
/// The keys that are left out whatever they hold. Certificates are useless without their private key, and `restore`
/// brings both back with the CA.
const PRIVATE: [&str; 3] = ["keyPEM", "certPEM", "dapr.io/env"];

/// The values that were given for a release, from the entry `release` of Helm's Secret.
pub fn given(release: &[u8]) -> Option<Value> {
    let (packed, mut json) = (BASE64_STANDARD.decode(release).ok()?, Vec::new());
    flate2::read::GzDecoder::new(&*packed).read_to_end(&mut json).ok()?;
    Some(serde_json::from_slice::<Value>(&json).ok()?["config"].take())
}

/// Builds the text of the values file from this chart's part of the `given` values, and the trust domain. Comments in
/// the file name the values that were left out because they may be credentials.
pub fn file(given: &Value, trust_domain: Option<&str>) -> String {
    let mut known = serde_json::from_str::<Value>(INDEX).expect("the chart's index is JSON")["known"].take();
    // If Dapr is a subchart, its values are below the key `dapr` or below an alias.
    let is_ours = |value: &Value| value.as_object().is_some_and(|all| all.keys().any(|key| key.starts_with("dapr_")));
    let (own, mut left_out) = (known.clone(), Vec::new());
    for (key, _) in given.as_object().into_iter().flatten().filter(|(key, value)| *key == "dapr" || is_ours(value)) {
        known[key] = own.clone();
    }
    let mut values = public(given, &known, "", &mut left_out);
    if let Some(name) = trust_domain {
        values["global"]["mtls"]["controlPlaneTrustDomain"] = name.into();
    }
    let comments = left_out.iter().map(|path| [LEFT_OUT, &printable(path), "\n"].concat());
    comments.chain([serde_yaml::to_string(&values).expect("JSON is YAML")]).collect()
}

/// The beginning of a comment that names a value which is not in the file.
pub const LEFT_OUT: &str = "# left out: ";

/// Whether a value may be a credential. Every entry of `extraEnvVars` may be one, except the services' `DAPRCP_` flags.
fn is_private(path: &str, key: &str, value: &Value) -> bool {
    let is_variable = path.ends_with("extraEnvVars.") && !key.starts_with("DAPRCP_");
    is_variable || PRIVATE.contains(&key) || has_credential(&format!("{key}={value}"))
}

/// Copies the entries of a map that are `known` and hold no credential, and adds the paths of credentials to
/// `left_out`. If `known` is not a map, every key counts as known.
fn public(given: &Value, known: &Value, path: &str, left_out: &mut Vec<String>) -> Value {
    let entries =
        given.as_object().into_iter().flatten().filter(|(key, _)| !known.is_object() || known.get(key).is_some());
    let kept = entries.filter_map(|(key, value)| match value {
        Value::Object(_) => Some((key.clone(), public(value, &known[key], &format!("{path}{key}."), left_out))),
        Value::Null | Value::Bool(_) => Some((key.clone(), value.clone())),
        _ if *value != "" && is_private(path, key, value) => {
            left_out.push(format!("{path}{key}"));
            None
        }
        _ => Some((key.clone(), value.clone())),
    });
    Value::Object(kept.collect())
}

pub fn trust_domain(file: &str) -> Option<String> {
    serde_yaml::from_str::<Value>(file).ok()?["global"]["mtls"]["controlPlaneTrustDomain"].as_str().map(Into::into)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn neither_credentials_nor_the_values_of_other_programs_are_saved() {
        let ours = json!({
            "dapr_sentry": {"tls": {"issuer": {"keyPEM": "Zq1", "certPEM": "Zq2"}}, "replicas": 2},
            "dapr_scheduler": {"etcdClientPassword": 4711, "etcdClientPasswordSecret": {"key": "password"}},
            "dapr_operator": {"extraEnvVars": {"DB_PIN": "Zq3", "DAPRCP_A": "b"}, "resources": null},
            "dapr_sidecar_injector": {"annotationDefaults": {"dapr.io/env": "PIN=Zq4"}},
        });
        let parent =
            json!({"plane": ours, "shop": {"pin": "Zq5"}, "global": {"pin": "Zq6", "imagePullSecrets": "pull"}});
        for given in [&ours, &parent] {
            let saved = file(given, Some("shop.example"));
            assert!(!saved.contains("Zq") && !saved.contains("4711"), "{saved}");
            for kept in
                ["replicas: 2", "key: password", "DAPRCP_A: b", "resources: null", "dapr_sentry.tls.issuer.keyPEM\n"]
            {
                assert!(saved.contains(kept), "{kept}: {saved}");
            }
            assert_eq!((trust_domain(&saved).unwrap(), saved.matches(LEFT_OUT).count()), ("shop.example".into(), 5));
        }
        assert!(file(&parent, None).contains("imagePullSecrets: pull"));
        assert_eq!(trust_domain(&file(&Value::Null, Some("a"))).unwrap(), "a");
    }
}
