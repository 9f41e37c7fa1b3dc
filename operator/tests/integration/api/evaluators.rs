//! What upstream's own code decides with the policies that the operator sends: the types, the validation and the
//! evaluator of daprd 1.18.3 and 1.19.0.

use std::path::PathBuf;
use std::process::Command;

use operator::core::api_kind::ApiKind;
use programs::cache::Cache;
use programs::command::output_with_input;
use programs::upstream::{Part, Release, V1_18_POLICY, V1_19};
use proto::operator::v1 as pb;
use serde_json::{Value, json};

use crate::support::Rig;

struct Evaluator(PathBuf);

impl Evaluator {
    fn of(release: &Release) -> Self {
        Self(release.build(&Cache::of_user().unwrap(), Part::Policy).unwrap().join("policy"))
    }

    /// The names of the calls that a sidecar with this one policy allows.
    fn allowed(&self, policy: &Value, calls: &[(&'static str, Value)]) -> Vec<&'static str> {
        let allows = |call: &Value| {
            let question = json!({ "policies": [policy], "request": call }).to_string();
            let verdict = output_with_input(&mut Command::new(&self.0), &question).unwrap();
            serde_json::from_str::<Value>(&verdict).unwrap()["allowed"].as_bool().unwrap()
        };
        calls.iter().filter(|(_, call)| allows(call)).map(|(name, _)| *name).collect()
    }
}

fn policy(rules: &Value) -> Value {
    json!({ "metadata": { "name": "pay", "namespace": "fuse" }, "spec": { "rules": rules } })
}

/// The policy as a sidecar gets it whose image has this tag.
async fn sent(policy: &Value, tag: &str) -> Value {
    let rig = Rig::synced().await;
    rig.unwatched_pod("caller", tag, "127.0.0.1");
    rig.apply(ApiKind::WorkflowAccessPolicy, &policy.to_string());
    let request = pb::ListWorkflowAccessPolicyRequest { namespace: "fuse".into() };
    let reply = rig.sidecar("app").list_workflow_access_policy(request).await.unwrap().into_inner();
    serde_json::from_slice(&reply.policies[0]).unwrap()
}

fn checked() -> Value {
    json!([{ "eventType": "activity.completed", "name": "Check", "appID": "fraud" }])
}

fn call(caller: &str, kind: &str, name: &str, history: &Value) -> Value {
    json!({ "caller": caller, "type": kind, "operation": "schedule", "name": name, "history": history, "signing": true })
}

#[tokio::test]
#[ignore = "builds upstream's evaluators: run `make test-compat`"]
async fn no_release_grants_a_call_without_its_condition() {
    let (old, new) = (Evaluator::of(&V1_18_POLICY), Evaluator::of(&V1_19));
    let calls = [
        ("quote", call("shop", "activity", "Quote", &json!([]))),
        ("pay", call("shop", "activity", "Pay", &json!([]))),
        ("pay when checked", call("shop", "activity", "Pay", &checked())),
        ("ship", call("shop", "workflow", "Ship", &json!([]))),
        ("ship when checked", call("shop", "workflow", "Ship", &checked())),
        ("stranger", call("stranger", "activity", "Quote", &checked())),
    ];
    let (callers, pay) = (json!([{ "appID": "shop" }]), json!({ "name": "Pay", "requires": checked() }));
    let ship = json!({ "name": "Ship", "operations": ["schedule"], "requires": checked() });
    let mixed = policy(&json!([{ "callers": callers, "activities": [{ "name": "Quote" }, pay], "workflows": [ship] }]));
    assert!(old.allowed(&mixed, &calls).contains(&"pay"), "as it is stored, 1.18 grants too much");
    assert_eq!(new.allowed(&sent(&mixed, "1.19.0").await, &calls), ["quote", "pay when checked", "ship when checked"]);
    let only_conditions = policy(&json!([{ "callers": callers, "activities": [pay] }]));
    for (evaluator, tag) in [(&old, "1.18.3"), (&old, "latest"), (&new, "latest")] {
        assert_eq!(evaluator.allowed(&sent(&mixed, tag).await, &calls), ["quote"], "{tag}");
        assert_eq!(evaluator.allowed(&sent(&only_conditions, tag).await, &calls), [""; 0], "{tag}");
    }
}

#[tokio::test]
#[ignore = "builds upstream's evaluators: run `make test-compat`"]
async fn no_release_skips_a_policy() {
    let (old, new) = (Evaluator::of(&V1_18_POLICY), Evaluator::of(&V1_19));
    let calls = [("first", "app0"), ("last", "app100"), ("stranger", "stranger")];
    let calls = calls.map(|(name, caller)| (name, call(caller, "workflow", "Ship", &json!([]))));
    let callers: Vec<Value> = (0..=100).map(|number| json!({ "appID": format!("app{number}") })).collect();
    let rule = |callers: &[Value], name: &str, operations: &[&str]| {
        let workflow = json!({ "name": name, "operations": operations });
        json!({ "callers": callers, "workflows": [workflow] })
    };
    let ships = |callers| rule(callers, "Ship", &["schedule"]);
    let (both, first) = (&["first", "last"][..], &["first"][..]);
    for (rules, by_old) in [
        (json!([ships(&callers)]), both),
        (callers.chunks(1).map(ships).collect(), both),
        (json!([ships(&callers[..1]), rule(&callers[..1], &"n".repeat(257), &["get"])]), first),
        (json!([rule(&callers[..1], "Ship", &["schedule", "fork"])]), first),
    ] {
        let stored = policy(&rules);
        assert!(new.allowed(&stored, &calls).contains(&"stranger"), "as it is stored, 1.19 skips it");
        assert_eq!(old.allowed(&sent(&stored, "1.18.3").await, &calls), by_old);
        for (evaluator, tag) in [(&new, "1.19.0"), (&new, "latest"), (&old, "latest")] {
            assert_eq!(evaluator.allowed(&sent(&stored, tag).await, &calls), first, "{tag}");
        }
    }
}
