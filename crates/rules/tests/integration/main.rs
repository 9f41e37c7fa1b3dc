//! Tests of the rules, by the objects that users write.
#![allow(clippy::unwrap_used, clippy::panic, reason = "helpers of tests")]

mod cost;
mod examples;
mod facts;
mod findings;
mod fixes;
mod robustness;

use rules::{Inventory, Object};
use serde::Deserialize;
use serde_json::Value;

const NAMESPACE: &str = "shop";

fn documents(yaml: &str) -> Vec<Value> {
    serde_yaml::Deserializer::from_str(yaml).map(|document| Value::deserialize(document).expect("YAML")).collect()
}

fn object(json: Value) -> Object {
    Object::new(json, NAMESPACE).expect("a kind with rules")
}

/// A view of a cluster in which nothing is known to be absent.
fn inventory(yaml: &str) -> Inventory {
    let mut inventory = Inventory::default();
    for json in documents(yaml) {
        inventory.add(object(json));
    }
    inventory
}
