use serde_json::json;

use super::SidecarVersion::{Unknown, V1_18, V1_19};
use super::*;

fn event() -> Value {
    json!({ "eventType": "activity.completed", "name": "Check", "appID": "fraud" })
}

fn rule(key: &str, entries: &[Value]) -> Value {
    json!({ "callers": [{ "appID": "shop" }], key: entries })
}

fn restricted(rules: &[Value], version: SidecarVersion) -> (Value, String) {
    let mut spec = json!({ "rules": rules });
    let reason = restrict(&mut spec, version).unwrap_or_default();
    (spec["rules"].take(), reason)
}

#[test]
fn only_sidecars_that_know_requires_get_its_entry() {
    let (free, gated) = (json!({ "name": "Quote", "requires": [] }), json!({ "name": "Pay", "requires": [event()] }));
    let workflow = json!({ "name": "Ship", "operations": ["schedule"], "requires": [event()] });
    let rules = [rule("activities", &[free.clone(), gated]), rule("workflows", &[workflow])];
    assert_eq!(restricted(&rules, V1_19), (json!(rules), String::new()));
    for version in [V1_18, Unknown] {
        let reason = "spec.rules[0].activities[1] has requires, which daprd ignores before 1.19".to_owned();
        assert_eq!(restricted(&rules, version), (json!([rule("activities", std::slice::from_ref(&free))]), reason));
    }
}

#[test]
fn lists_are_cut_to_the_limits_except_for_sidecars_that_have_none() {
    let names = |key: &str, count: usize| (0..count).map(|number| json!({ key: format!("n{number}") })).collect();
    let rules = |count: usize| {
        let (callers, activities): (Vec<_>, Vec<_>) = (names("appID", count), names("name", count));
        vec![json!({ "callers": callers, "activities": activities }); count]
    };
    assert_eq!(restricted(&rules(101), V1_18), (json!(rules(101)), String::new()));
    for version in [V1_19, Unknown] {
        assert_eq!(restricted(&rules(100), version).1, "");
        let reason = "spec.rules[0].callers has 101 entries where 100 are allowed".to_owned();
        assert_eq!(restricted(&rules(101), version), (json!(rules(100)), reason));
    }
}

#[test]
fn an_entry_that_a_sidecar_would_refuse_is_removed_with_all_its_conditions() {
    let good = json!({ "name": "ä".repeat(256), "operations": ["schedule"], "requires": vec![event(); 20] });
    let odd = |key: &str, value: &str| {
        let mut odd = event();
        odd[key] = json!(value);
        json!([event(), odd])
    };
    for (key, value, expected) in [
        ("name", json!("a".repeat(257)), ".name has 257 characters where 1 to 256 are allowed"),
        ("requires", json!(vec![event(); 21]), ".requires has 21 entries where 20 are allowed"),
        ("requires", odd("eventType", "timer.fired"), ".requires[1].eventType is \"timer.fired\" where one of "),
        ("requires", odd("appID", ""), ".requires[1].appID has 0 characters"),
        ("operations", json!(["schedule", "get"]), " has requires, which is allowed only with the one operation"),
    ] {
        let mut bad = good.clone();
        bad[key] = value;
        let (rules, reason) = restricted(&[rule("workflows", &[bad, good.clone()])], V1_19);
        assert_eq!(rules, json!([rule("workflows", std::slice::from_ref(&good))]), "{expected}");
        assert!(reason.starts_with(&format!("spec.rules[0].workflows[0]{expected}")), "{reason}");
    }
}

#[test]
fn an_operation_of_a_later_release_is_removed_and_the_others_stay() {
    let workflow = |operations: &[&str]| json!({ "name": "Ship", "operations": operations });
    let rules = [rule("workflows", &[workflow(&["get", "fork"]), workflow(&["fork"])])];
    for version in RESTRICTED {
        assert_eq!(restricted(&rules, version).0, json!([rule("workflows", &[workflow(&["get"])])]));
    }
}

#[test]
fn a_grant_with_a_field_of_a_newer_crd_is_valid_and_withheld_only_from_sidecars_known_to_lack_it() {
    let (plain, gated) = (json!({ "name": "Pay" }), json!({ "name": "Pay", "requires": [event()] }));
    for (grant, place) in
        [(&plain, ""), (&plain, "/callers/0"), (&plain, "/activities/0"), (&gated, "/activities/0/requires/0")]
    {
        let with = |value: Value| {
            let mut rule = rule("activities", std::slice::from_ref(grant));
            rule.pointer_mut(place).unwrap()["during"] = value;
            [rule]
        };
        let (left, reason) = restricted(&with(json!("day")), V1_19);
        assert!(left == json!([]) && reason.contains("has \"during\""), "{place}: {left} {reason}");
        assert_eq!(restricted(&with(json!([])), V1_19).1, "");
        assert!(!restricted(&with(json!("day")), Unknown).1.contains("during"));
        assert_eq!(invalid(json!({ "rules": with(json!("day")) })), None);
    }
}
