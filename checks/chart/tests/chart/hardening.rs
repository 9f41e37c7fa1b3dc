//! Security of the pods, and rights of the services, by default and with `global.hardened`.

use programs::upstream::{V1_11, V1_16, V1_18};
use serde_json::{Value, json};

use crate::render::{Copy, Objects, WORKLOADS, arguments, container, object, pod, render, render_chart, variable};
use crate::upstream_chart::defaults_of;

fn budgets(objects: &Objects) -> Vec<&str> {
    let budgets = objects.keys().filter(|(kind, _, _)| kind == "PodDisruptionBudget");
    budgets.map(|(_, _, name)| name.as_str()).collect()
}

#[test]
fn every_pod_meets_the_restricted_level_and_sees_no_variables_of_services() {
    let objects = render(&[]);
    for workload in WORKLOADS {
        assert_eq!(pod(&objects, workload)["enableServiceLinks"], false, "{workload}");
        let context = &container(&objects, workload)["securityContext"];
        let expected = json!({
            "runAsNonRoot": true, "allowPrivilegeEscalation": false, "readOnlyRootFilesystem": true,
            "capabilities": { "drop": ["ALL"] }, "seccompProfile": { "type": "RuntimeDefault" },
        });
        assert_eq!(*context, expected, "{workload}");
    }
}

#[test]
fn placement_has_no_token_of_the_api_server_unless_something_in_its_pod_may_need_it() {
    let token = |set: &[&str]| pod(&render(set), "dapr-placement-server")["automountServiceAccountToken"].clone();
    assert_eq!(token(&[]), false);
    assert_eq!(token(&["--set", "global.mtls.mountSentryVolume=false"]), Value::Null);
    assert_eq!(token(&["--set-json", r#"global.extraContainers.placement=[{"name":"x"}]"#]), Value::Null);
}

#[test]
fn more_than_one_replica_has_a_budget_and_is_spread() {
    assert_eq!(budgets(&render(&["--set=dapr_placement.replicas=1"])), ["dapr-scheduler-server-disruption-budget"]);
    let objects = render(&["--set", "dapr_sentry.replicas=2"]);
    let expected =
        ["dapr-placement-server-disruption-budget", "dapr-scheduler-server-disruption-budget", "dapr-sentry-budget"];
    assert_eq!(budgets(&objects), expected);
    for name in expected {
        assert_eq!(object(&objects, "PodDisruptionBudget", name)["spec"]["unhealthyPodEvictionPolicy"], "AlwaysAllow");
    }
    for (workload, spread) in [("dapr-sentry", true), ("dapr-placement-server", true), ("dapr-operator", false)] {
        assert_eq!(pod(&objects, workload)["topologySpreadConstraints"].is_array(), spread, "{workload}");
    }
}

#[test]
fn replicas_prefer_different_nodes_and_those_of_the_scheduler_also_without_ha() {
    let (default, ha) = (render(&[]), render(&["--set", "global.ha.enabled=true"]));
    let all = WORKLOADS.map(|workload| (&ha, workload));
    for (objects, workload) in all.into_iter().chain([(&default, "dapr-scheduler-server")]) {
        let expected = json!([{
            "maxSkew": 1, "topologyKey": "kubernetes.io/hostname", "whenUnsatisfiable": "ScheduleAnyway",
            "labelSelector": { "matchLabels": { "app": workload } },
        }]);
        assert_eq!(pod(objects, workload)["topologySpreadConstraints"], expected, "{workload}");
    }
}

/// OpenShift assigns them from a range of the namespace, and refuses others.
#[test]
fn with_null_for_fs_group_no_pod_names_a_user_or_a_group() {
    for prefix in ["", "dapr."] {
        let values = format!("{prefix}dapr_placement.fsGroup=null,{prefix}dapr_scheduler.securityContext.fsGroup=null");
        let objects = render(&["--set", &values]);
        for workload in WORKLOADS {
            let text = pod(&objects, workload).to_string();
            assert!(["fsGroup", "runAsUser", "runAsGroup"].iter().all(|field| !text.contains(field)), "{text}");
        }
    }
}

/// `--reuse-values` replaces the defaults of this chart by the values of the installed one.
#[test]
fn reused_values_keep_a_removed_fs_group_removed_and_get_it_if_their_chart_had_none() {
    for (release, expected) in [(V1_18, Value::Null), (V1_16, Value::Null), (V1_11, json!(65532))] {
        let (version, old) = (release.version, serde_yaml::to_string(&defaults_of(&release)).unwrap());
        let kept: Vec<_> = old.lines().filter(|line| !line.contains("fsGroup:")).collect();
        let chart = Copy::of_the_chart();
        std::fs::write(chart.folder().join("values.yaml"), kept.join("\n")).unwrap();
        let objects = render_chart(&chart.folder(), &[]);
        for workload in ["dapr-placement-server", "dapr-scheduler-server"] {
            assert_eq!(pod(&objects, workload)["securityContext"]["fsGroup"], expected, "{version} {workload}");
        }
    }
}

/// A pod may have further addresses that other nodes cannot reach.
#[test]
fn the_scheduler_announces_the_address_of_its_pod() {
    let objects = render(&[]);
    let variables = container(&objects, "dapr-scheduler-server")["env"].as_array().unwrap();
    let own = json!({ "name": "DAPR_HOST_IP", "valueFrom": { "fieldRef": { "fieldPath": "status.podIP" } } });
    assert!(variables.contains(&own), "{variables:?}");
}

/// With 10m, a pod on a busy node needs seconds to start or to answer, while actors or new pods wait for it.
#[test]
fn services_that_others_wait_for_request_enough_cpu() {
    let objects = render(&[]);
    for name in ["dapr-placement-server", "dapr-scheduler-server", "dapr-sentry", "dapr-sidecar-injector"] {
        assert_eq!(container(&objects, name)["resources"]["requests"]["cpu"], "100m", "{name}");
    }
}

#[test]
fn resources_that_are_given_are_not_mixed_with_defaults() {
    let objects = render(&["--set", "dapr_sentry.resources.limits.memory=20Mi"]);
    assert_eq!(container(&objects, "dapr-sentry")["resources"], json!({ "limits": { "memory": "20Mi" } }));
}

#[test]
fn one_value_turns_on_what_may_need_a_look_at_the_applications_first() {
    let single = "global.networkPolicy.enabled=true,dapr_rbac.secretReader.enabled=false,\
                  dapr_sidecar_injector.sidecarDropALLCapabilities=true,dapr_sidecar_injector.guard=deny,\
                  dapr_sidecar_injector.annotationDefaults.dapr\\.io/sidecar-seccomp-profile-type=RuntimeDefault";
    let mut hardened = render(&["--set", "global.hardened=true"]);
    let mut singly = render(&["--set", single]);
    let role = ("ClusterRole".to_owned(), String::new(), "dapr-operator-admin".to_owned());
    let [narrow, wide] = [&mut hardened, &mut singly].map(|objects| objects.remove(&role).unwrap().to_string());
    assert!(wide.contains("secrets") && !narrow.contains("secrets"), "{narrow}");
    singly.remove(&("ValidatingWebhookConfiguration".to_owned(), String::new(), "dapr-operator".to_owned())).unwrap();
    assert_eq!(hardened, singly);
}

#[test]
fn rights_in_chosen_namespaces_replace_those_in_the_cluster() {
    let objects = render(&["--set", "global.rbac.namespaces={shop,dapr-system}"]);
    let arguments = arguments(container(&objects, "dapr-operator")).join(" ");
    assert!(arguments.contains("--watch-namespace dapr-system,shop"), "{arguments}");
    let injector = container(&objects, "dapr-sidecar-injector");
    assert_eq!(variable(injector, "DAPRCP_INJECTOR_WATCH_NAMESPACE"), Some("shop"));
    let namespaced = render(&["--set", "global.rbac.namespaced=true"]);
    for name in ["dapr-operator", "dapr-sentry", "dapr-injector"] {
        let key = |kind: &str| (kind.to_owned(), "shop".to_owned(), name.to_owned());
        let own = object(&namespaced, "Role", name)["rules"].as_array().unwrap();
        let rules = objects[&key("Role")]["rules"].as_array().unwrap();
        assert!(!rules.is_empty() && rules.iter().all(|rule| own.contains(rule)), "{name}: {rules:?}");
        assert_eq!(objects[&key("RoleBinding")]["subjects"][0]["namespace"], "dapr-system");
    }
    let [ours, expected] = [&objects, &namespaced].map(|all| object(all, "ClusterRole", "dapr-operator-admin"));
    assert_eq!(ours, expected);
}

/// The rights of a role as `group/resource/verb`.
fn rights(objects: &Objects, kind: &str, name: &str) -> Vec<String> {
    let texts = |list: &Value| -> Vec<String> { serde_json::from_value(list.clone()).unwrap() };
    let mut rights = Vec::new();
    for rule in object(objects, kind, name)["rules"].as_array().unwrap() {
        for resource in texts(&rule["resources"]) {
            rights.extend(texts(&rule["verbs"]).iter().map(|verb| format!("{resource}/{verb}")));
        }
    }
    rights
}

#[test]
fn rights_come_and_go_with_the_features_that_need_them() {
    let operator = |set: &str| rights(&render(&["--set", set]), "ClusterRole", "dapr-operator-admin");
    let default = operator("global.ha.enabled=false");
    for (right, set, present) in [
        ("services/delete", "dapr_operator.serviceReconciler.enabled=false", false),
        ("deployments/watch", "dapr_operator.serviceReconciler.enabled=false", false),
        ("secrets/get", "dapr_operator.secretNamespaces={a}", false),
        ("pods/eviction/create", "global.actors.enabled=false", false),
        ("mutatingwebhookconfigurations/get", "global.actors.enabled=false", false),
        ("namespaces/get", "global.actors.enabled=false", false),
        ("pods/patch", "global.operator.watchdogCanPatchPodLabels=true", true),
        ("rollouts/watch", "global.argoRolloutServiceReconciler.enabled=true", true),
    ] {
        assert_eq!(default.contains(&right.to_owned()), !present, "{right}: {default:?}");
        assert_eq!(operator(set).contains(&right.to_owned()), present, "{right}: {set}");
    }
    // The watchdog looks for a ready injector, also without the reconciler.
    let watchdog_alone = operator(
        "dapr_operator.watchInterval=1m,dapr_operator.serviceReconciler.enabled=false,global.actors.enabled=false",
    );
    assert!(watchdog_alone.contains(&"pods/eviction/create".to_owned()), "{watchdog_alone:?}");
    assert!(watchdog_alone.contains(&"deployments/list".to_owned()), "{watchdog_alone:?}");
}

#[test]
fn evictions_before_a_root_ends_need_no_right_to_change_a_workload_or_delete_a_pod() {
    let added = |value: &str| {
        // With actors, the operator may evict pods anyway.
        let off = "--set=global.actors.enabled=false";
        let (default, changed) =
            (render(&[off]), render(&[off, &format!("--set=dapr_operator.evictBeforeRootEnds={value}")]));
        let roles = [("ClusterRole", "dapr-operator-admin"), ("Role", "dapr-operator")];
        let added = roles.into_iter().flat_map(|(kind, name)| {
            let known = rights(&default, kind, name);
            rights(&changed, kind, name).into_iter().filter(move |right| !known.contains(right))
        });
        added.collect::<Vec<_>>().join(" ")
    };
    let needed = "mutatingwebhookconfigurations/get namespaces/get pods/eviction/create replicasets/get daemonsets/get \
                  replicationcontrollers/get";
    assert_eq!([added("1080h"), added("0")], [needed, ""]);
    let objects = render(&["--set", "dapr_operator.evictBeforeRootEnds=1080h"]);
    let reads_roots = |objects| object(objects, "Role", "dapr-operator").to_string().contains("dapr-trust-bundle");
    assert_eq!([&render(&[]), &objects].map(reads_roots), [false, true]);
    assert_eq!(variable(container(&objects, "dapr-operator"), "DAPRCP_OPERATOR_EVICT_BEFORE_ROOT_ENDS"), Some("1080h"));
}

#[test]
fn an_operator_that_may_not_read_all_secrets_cannot_point_a_webhook_at_them() {
    for (set, has_webhook) in [
        ("global.hardened=false", true),
        ("global.hardened=true", false),
        ("dapr_operator.secretNamespaces={shop}", false),
        ("global.rbac.namespaces={shop}", false),
    ] {
        let objects = render(&["--set", set]);
        let may_write = rights(&objects, "ClusterRole", "dapr-operator-admin").iter().any(|right| {
            right
                .strip_prefix("validatingwebhookconfigurations/")
                .is_some_and(|verb| !["get", "list", "watch"].contains(&verb))
        });
        let is_rendered =
            objects.values().any(|it| it["webhooks"].is_array() && it["metadata"]["name"] == "dapr-operator");
        assert_eq!([may_write, is_rendered], [has_webhook; 2], "{set}");
    }
}

#[test]
fn on_request_the_roles_edit_and_admin_may_read_daprs_resources_but_view_may_not() {
    assert!(render(&[]).keys().all(|(_, _, name)| name != "dapr-resource-reader"));
    let objects = render(&["--set", "dapr_rbac.aggregateToEdit=true"]);
    let role = object(&objects, "ClusterRole", "dapr-resource-reader");
    let labels = role["metadata"]["labels"].as_object().unwrap().keys();
    let mut targets: Vec<_> =
        labels.filter_map(|key| key.strip_prefix("rbac.authorization.k8s.io/aggregate-to-")).collect();
    targets.sort_unstable();
    assert_eq!(targets, ["admin", "edit"]);
    assert_eq!(role["rules"][0]["verbs"], json!(["get", "list", "watch"]));
}
