//! The API server knows every field that the chart renders. Server-side apply refuses unknown fields, and otherwise they
//! have no effect.

use std::process::Command;

use k8s_openapi::api::admissionregistration::v1::{
    MutatingWebhookConfiguration, ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding,
    ValidatingWebhookConfiguration,
};
use k8s_openapi::api::apps::v1::{Deployment, StatefulSet};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{ConfigMap, ResourceQuota, Secret, Service, ServiceAccount};
use k8s_openapi::api::networking::v1::NetworkPolicy;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::rbac::v1::{ClusterRole, ClusterRoleBinding, Role, RoleBinding};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::render::{Objects, chart_folder, crate_folder, helm, render};

/// What is left of an object once it was read as this type.
fn read<T: DeserializeOwned + Serialize>(object: &Value) -> Value {
    let typed: T = serde_json::from_value(object.clone()).unwrap_or_else(|error| panic!("{error}: {object}"));
    serde_json::to_value(typed).unwrap()
}

/// The same for the kind that it says; kinds of custom resources stay as they are.
fn known(kind: &str, object: &Value) -> Value {
    let read = match kind {
        "ClusterRole" => read::<ClusterRole>,
        "ClusterRoleBinding" => read::<ClusterRoleBinding>,
        "ConfigMap" => read::<ConfigMap>,
        "CronJob" => read::<CronJob>,
        "Deployment" => read::<Deployment>,
        "Job" => read::<Job>,
        "MutatingWebhookConfiguration" => read::<MutatingWebhookConfiguration>,
        "NetworkPolicy" => read::<NetworkPolicy>,
        "PodDisruptionBudget" => read::<PodDisruptionBudget>,
        "ResourceQuota" => read::<ResourceQuota>,
        "Role" => read::<Role>,
        "RoleBinding" => read::<RoleBinding>,
        "Secret" => read::<Secret>,
        "Service" => read::<Service>,
        "ServiceAccount" => read::<ServiceAccount>,
        "StatefulSet" => read::<StatefulSet>,
        "ValidatingAdmissionPolicy" => read::<ValidatingAdmissionPolicy>,
        "ValidatingAdmissionPolicyBinding" => read::<ValidatingAdmissionPolicyBinding>,
        "ValidatingWebhookConfiguration" => read::<ValidatingWebhookConfiguration>,
        "CiliumNetworkPolicy" | "Configuration" | "PodMonitor" | "PrometheusRule" => return object.clone(),
        other => panic!("no type for {other}"),
    };
    read(object)
}

/// Without keys that have no value: they are not sent.
fn given(value: &Value) -> Value {
    match value {
        Value::Object(map) => {
            map.iter().filter(|(_, below)| !below.is_null()).map(|(key, below)| (key.clone(), given(below))).collect()
        }
        Value::Array(items) => items.iter().map(given).collect(),
        other => other.clone(),
    }
}

pub fn assert_fields_exist(objects: &Objects) {
    for ((kind, _, name), object) in objects {
        assert_eq!(known(kind, object), given(object), "{kind} {name}");
    }
}

#[test]
fn every_field_exists() {
    let more = "global.hardened=true,global.networkPolicy.cilium=true,global.argoRolloutServiceReconciler.enabled=true,\
                dapr_operator.watchInterval=1m,dapr_operator.secretNamespaces={shop},\
                dapr_scheduler.etcdClientPasswordSecret.name=etcd,dapr_scheduler.etcdClientPassword=";
    for case in std::fs::read_dir(crate_folder().join("tests/chart/cases")).unwrap() {
        let file = case.unwrap().path();
        let values = ["--values", file.to_str().unwrap()];
        for objects in [render(&values), render(&[values.as_slice(), &["--set", more]].concat())] {
            for ((kind, _, name), object) in &objects {
                assert_eq!(known(kind, object), given(object), "{}: {kind} {name}", file.display());
            }
        }
    }
}

#[test]
fn every_field_of_the_backups_exists() {
    let more = "global.hardened=true,global.nodeSelector.pool=a,global.imagePullSecrets=b,global.priorityClassName=c";
    assert_fields_exist(&render(&["--set", crate::backup::ON, "--set", more]));
}

#[test]
fn helm_finds_no_fault() {
    let lint = Command::new(helm()).args(["lint", "--strict"]).arg(chart_folder()).output().unwrap();
    assert!(lint.status.success(), "{}", String::from_utf8_lossy(&lint.stdout));
}
