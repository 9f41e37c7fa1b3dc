//! `promtool test rules` evaluates the alerts with the series of `alert-cases.yaml`.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::process::Command;

use programs::cache::Cache;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::monitoring::alert_rules;

/// A case that does not fire is evaluated for this number of minutes.
const QUIET_MINUTES: u32 = 30;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Case {
    /// A value for each minute, in the notation of promtool.
    series: BTreeMap<String, String>,
    /// The first minute in which the alert fires. `None` if it does not.
    fires: Option<u32>,
    /// Labels of the alert, besides its severity. An empty one is absent.
    #[serde(default)]
    labels: BTreeMap<String, String>,
    /// How the summary shows `$value`.
    value: Option<String>,
}

fn cases() -> BTreeMap<String, Vec<Case>> {
    serde_yaml::from_str(include_str!("alert-cases.yaml")).unwrap()
}

impl Case {
    /// The case as a test of promtool.
    fn test(&self, rule: &Value) -> Value {
        let name = &rule["alert"];
        let quiet = 0..self.fires.unwrap_or(QUIET_MINUTES);
        let quiet = quiet.map(|minute| json!({ "alertname": name, "eval_time": format!("{minute}m") }));
        let firing = self.fires.map(
            |minute| json!({ "alertname": name, "eval_time": format!("{minute}m"), "exp_alerts": [self.alert(rule)] }),
        );
        let series = self.series.iter().map(|(series, values)| json!({ "series": series, "values": values }));
        json!({
            "interval": "1m",
            "input_series": series.collect::<Vec<_>>(),
            "alert_rule_test": quiet.chain(firing).collect::<Vec<_>>(),
        })
    }

    /// The expected alert. Its summary keeps a placeholder for which the case has nothing, and so differs from the
    /// real one.
    fn alert(&self, rule: &Value) -> Value {
        let mut alert = json!({ "exp_labels": rule["labels"], "exp_annotations": rule["annotations"] });
        let mut summary = rule["annotations"]["summary"].as_str().unwrap().to_owned();
        for (label, value) in &self.labels {
            if !value.is_empty() {
                alert["exp_labels"][label] = json!(value);
            }
            summary = summary.replace(&format!("{{{{ $labels.{label} }}}}"), value);
        }
        if let Some(value) = &self.value {
            let (before, rest) = summary.split_once("{{ $value").unwrap();
            summary = format!("{before}{value}{}", rest.split_once("}}").unwrap().1);
        }
        alert["exp_annotations"]["summary"] = json!(summary);
        alert
    }
}

#[test]
fn every_alert_has_a_case_that_fires_it_and_one_that_does_not() {
    let (rules, cases) = (alert_rules(), cases());
    let alerts: BTreeSet<&str> = rules.iter().map(|rule| rule["alert"].as_str().unwrap()).collect();
    assert_eq!(alerts, cases.keys().map(String::as_str).collect());
    for (alert, cases) in &cases {
        assert!(cases.iter().any(|case| case.fires.is_some()), "no case fires {alert}");
        assert!(cases.iter().any(|case| case.fires.is_none()), "every case fires {alert}");
    }
}

#[test]
fn alerts_fire_when_their_cases_say_so() {
    let (folder, cases) = (tempfile::tempdir().unwrap(), cases());
    let mut promtool = Command::new(programs::debian::promtool(&Cache::of_user().unwrap()).unwrap());
    promtool.args(["test", "rules"]).current_dir(folder.path());
    // promtool evaluates all rules of a file in each case, so each alert has its own.
    for rule in alert_rules() {
        let name = rule["alert"].as_str().unwrap();
        let (rules, file) = (format!("{name}.rules"), format!("{name}.cases"));
        let tests: Vec<Value> = cases[name].iter().map(|case| case.test(&rule)).collect();
        let write = |file: &str, content: Value| fs::write(folder.path().join(file), content.to_string()).unwrap();
        write(&rules, json!({ "groups": [{ "name": name, "rules": [rule] }] }));
        write(&file, json!({ "rule_files": [rules], "evaluation_interval": "1m", "tests": tests }));
        promtool.arg(file);
    }
    let output = promtool.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&[output.stdout, output.stderr].concat()));
}
