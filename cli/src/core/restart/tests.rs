use jiff::SignedDuration;
use k8s_openapi::api::core::v1::Pod;
use rules::hazard::Hazard;
use rules::{Inventory, Object};
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::controller::Controller;
use super::plan::{Action, Entry, Facts};
use super::reloads::Reloads;
use super::rollout::{Outcome, Rollout};
use super::sidecar::Sidecar;
use super::target::{Target, preview, template_of};
use crate::core::facts::certificate::Certificate;
use crate::core::facts::seen::Unseen;
use crate::core::health::AppHealth;
use crate::core::sample;

fn typed<T: DeserializeOwned>(json: Value) -> T {
    serde_json::from_value(json).unwrap()
}

fn controller(kind: &str, object: &Value) -> Controller {
    Controller::of(kind, object).unwrap()
}

fn owner(api_version: &str, kind: &str, name: &str) -> Value {
    json!([{"apiVersion": api_version, "kind": kind, "name": name, "uid": name, "controller": true}])
}

/// A pod of the Deployment `cart` that has been ready since midnight.
fn pod(name: &str, change: impl FnOnce(&mut Value)) -> Pod {
    let mut pod = sample::pod(name, "cart");
    pod["metadata"]["uid"] = json!(name);
    pod["metadata"]["labels"] = json!({"dapr.io/sidecar-injected": "true"});
    pod["metadata"]["ownerReferences"] = owner("apps/v1", "ReplicaSet", "cart-1");
    pod["spec"]["containers"][0]["args"] = json!(["/daprd", "--app-id", name, "--log-level", "info", "--enable-mtls"]);
    pod["status"]["conditions"][0]["lastTransitionTime"] = json!("2026-01-01T00:00:00Z");
    change(&mut pod);
    typed(pod)
}

fn trusting(anchors: &str) -> Pod {
    pod("a", |pod| pod["spec"]["containers"][0]["env"] = json!([{"name": "DAPR_TRUST_ANCHORS", "value": anchors}]))
}

fn target(pods: Vec<Pod>) -> Target {
    let set = typed(json!({"uid": "cart-1", "ownerReferences": owner("apps/v1", "Deployment", "cart")}));
    let mut target = Target::all(pods, &[set]).remove(0);
    target.controller = (target.name.kind == "Deployment").then(|| controller("Deployment", &json!({})));
    target
}

fn sidecar(pod: &Pod) -> Sidecar {
    Sidecar::of(pod).unwrap()
}

#[test]
fn image_and_arguments_are_compared_without_order_and_app_id() {
    let with = |field: &str, value: Value| {
        let given = pod("b", |pod| pod["spec"]["containers"][0][field] = value);
        sidecar(&pod("a", |_| {})).differences(&sidecar(&given))
    };
    assert_eq!(with("args", json!(["/daprd", "--enable-mtls", "--log-level=info"])), [""; 0]);
    assert_eq!(
        with("args", json!(["/daprd", "--log-level", "debug", "--new"])),
        ["arguments: --enable-mtls, --log-level, --new"]
    );
    assert_eq!(with("image", json!("daprd:1.19.2")), ["image: daprd:1.18.3 instead of daprd:1.19.2"]);
}

#[test]
fn a_sidecar_is_outdated_by_a_root_that_it_lacks_and_not_by_one_that_was_removed() {
    let (old, new) = (sample::root(10), sample::root(400));
    let both = format!("{new}{old}");
    let differences = |held: &str, given: &str| sidecar(&trusting(held)).differences(&sidecar(&trusting(given)));
    assert_eq!(differences(&old, &both), ["roots: it lacks the new root"]);
    assert_eq!(differences(&old, &new), ["roots: it trusts no root of sentry"]);
    assert_eq!(differences(&both, &new), [""; 0]);
}

#[test]
fn a_workload_is_blocked_unless_the_injector_gives_a_sidecar_with_the_published_roots() {
    let (old, new) = (sample::root(10), sample::root(400));
    let facts = Facts { published: Certificate::from_pem(format!("{new}{old}").as_bytes()), ..Facts::default() };
    for (answer, reason) in [
        (Ok(trusting(&old)), "does not have the current root"),
        (Ok(Pod::default()), "gets no sidecar"),
        (Err(Unseen::Forbidden("create pods".into())), "you may not create pods"),
    ] {
        let given = Sidecar::given(&answer, &facts.published, &facts.retired);
        let entry = Entry::of(&target(vec![trusting(&old)]), &given, &facts).unwrap();
        assert_eq!((entry.action, entry.outdated.len()), (Action::Blocked, 1));
        assert!(entry.reason.unwrap().contains(reason), "{reason}");
    }
}

#[test]
fn a_sidecar_that_trusts_a_retired_root_is_restarted_once_the_injector_has_dropped_it() {
    let (old, new) = (sample::root(10), sample::root(400));
    let both = format!("{new}{old}");
    let retired = sample::retired(&Certificate::from_pem(old.as_bytes())[0]);
    let facts = Facts { published: Certificate::from_pem(new.as_bytes()), retired, ..Facts::default() };
    let action = |held: &str, given: &str| {
        let given = Sidecar::given(&Ok(trusting(given)), &facts.published, &facts.retired);
        Entry::of(&target(vec![trusting(held)]), &given, &facts).map(|entry| entry.action)
    };
    assert_eq!(
        [action(&both, &both), action(&both, &new), action(&new, &new)],
        [Some(Action::Blocked), Some(Action::Restart), None]
    );
}

#[test]
fn strategies_that_stop_all_pods_or_replace_not_all_are_hazards() {
    let deployment = |spec: Value| controller("Deployment", &json!({"spec": spec})).hazard;
    let set = |spec: Value| controller("StatefulSet", &json!({"spec": spec})).hazard;
    let rolling =
        |max: Value| deployment(json!({"replicas": 2, "strategy": {"rollingUpdate": {"maxUnavailable": max}}}));
    let partition = |first: u8| set(json!({"replicas": 2, "updateStrategy": {"rollingUpdate": {"partition": first}}}));
    let on_delete = json!({"replicas": 2, "updateStrategy": {"type": "OnDelete"}});
    let without_surge = |replicas: u8| {
        deployment(
            json!({"replicas": replicas, "strategy": {"rollingUpdate": {"maxSurge": 0, "maxUnavailable": "25%"}}}),
        )
    };
    let daemons = |nodes: u8, update: Value| {
        let (spec, status) =
            (json!({"updateStrategy": {"rollingUpdate": update}}), json!({"desiredNumberScheduled": nodes}));
        controller("DaemonSet", &json!({"spec": spec, "status": status})).hazard
    };
    let spare = json!({"maxSurge": 1, "maxUnavailable": 0});
    assert_eq!([without_surge(2), daemons(2, json!({})), daemons(1, spare)], [None, None, None]);
    let owned = json!({"metadata": {"ownerReferences": owner("example.com/v1", "Shop", "a")}});
    for (found, expected) in [
        (deployment(json!({"paused": true})), Hazard::Paused),
        (deployment(json!({"strategy": {"type": "Recreate"}})), Hazard::Recreate),
        (rolling(json!(2)), Hazard::AllUnavailable),
        (rolling(json!("100%")), Hazard::AllUnavailable),
        (without_surge(1), Hazard::AllUnavailable),
        (daemons(1, json!({})), Hazard::AllUnavailable),
        (daemons(3, json!({"maxUnavailable": "70%"})), Hazard::AllUnavailable),
        (set(json!({})), Hazard::OneReplica),
        (partition(1), Hazard::Partitioned),
        (set(on_delete.clone()), Hazard::OnDelete),
        (set(json!({"replicas": 3, "updateStrategy": {"type": "Recreate"}})), Hazard::Recreate),
        (deployment(json!({"strategy": {"type": "InPlace"}})), Hazard::UnknownStrategy("InPlace".into())),
        (controller("DaemonSet", &json!({"spec": on_delete})).hazard, Hazard::OnDelete),
        (controller("Deployment", &owned).hazard, Hazard::Owned("Shop".into())),
    ] {
        assert_eq!(found, Some(expected));
    }
    assert_eq!(
        [deployment(json!({})), rolling(json!(1)), rolling(json!("25%")), partition(0)],
        [None, None, None, None]
    );
}

#[test]
fn a_workload_is_remembered_for_a_day_if_its_restart_has_left_it_without_pods() {
    let is_down = |by: &str, hours: i64, available: u8| {
        let now = jiff::Timestamp::UNIX_EPOCH + jiff::SignedDuration::from_hours(hours);
        let annotations = json!({by: "1970-01-01T00:00:00Z"});
        let (spec, status) =
            (json!({"template": {"metadata": {"annotations": annotations}}}), json!({"availableReplicas": available}));
        controller("Deployment", &json!({"spec": spec, "status": status})).is_down_since_restart(now)
    };
    let own = "kubectl-dapr/restartedAt";
    assert_eq!([is_down(own, 23, 0), is_down(own, 24, 0), is_down(own, 1, 1)], [true, false, false]);
    assert!(!is_down("kubectl.kubernetes.io/restartedAt", 1, 0));
}

#[test]
fn jobs_bare_pods_and_sidecars_of_others_are_hazards() {
    let with = |field: &str, value: Value| target(vec![pod("a", |pod| pod["metadata"][field] = value)]).hazard();
    assert_eq!(with("ownerReferences", owner("batch/v1", "Job", "a")), Some(Hazard::Job));
    let skip = json!({"restart.dapr.io/skip": "true"});
    let annotated = controller("Deployment", &json!({"metadata": {"annotations": skip}}));
    assert_eq!([annotated.hazard, with("annotations", skip)], [Some(Hazard::OptedOut), Some(Hazard::OptedOut)]);
    assert_eq!(with("ownerReferences", json!([])), Some(Hazard::BarePod));
    let foreign = with("ownerReferences", owner("apps.kruise.io/v1beta1", "StatefulSet", "a"));
    assert_eq!(foreign, Some(Hazard::Owned("StatefulSet.apps.kruise.io".into())));
    assert_eq!([with("labels", json!({})), with("name", json!("b"))], [Some(Hazard::NotInjected), None]);
}

#[test]
fn the_preview_has_the_claims_of_a_stateful_set_and_not_the_sidecar_of_a_bare_pod() {
    let bare: Pod = typed(preview(&template_of(json!(pod("a", |_| {})))));
    assert!(Sidecar::of(&bare).is_none() && bare.metadata.uid.is_none());
    assert_eq!(bare.metadata.annotations.unwrap()["dapr.io/app-id"], "cart");
    let set = controller("StatefulSet", &json!({"spec": {"volumeClaimTemplates": [{"metadata": {"name": "data"}}]}}));
    assert_eq!(preview(&set.template)["spec"]["volumes"][0]["name"], "data");
}

#[test]
fn a_resource_is_missed_by_every_older_workload_that_does_not_reload_it() {
    let old = |name, since: &str| {
        pod(name, |pod| {
            pod["spec"]["containers"][0]["image"] = json!("daprd:1.17.5");
            pod["status"]["conditions"][0]["lastTransitionTime"] = json!(format!("2026-01-01T{since}:00:00Z"));
        })
    };
    let pods = [old("a", "01"), old("b", "02"), old("c", "04"), pod("d", |_| {})];
    let metadata = json!({"name": "retries", "creationTimestamp": "2026-01-01T03:00:00Z"});
    let resiliency = json!({"apiVersion": "dapr.io/v1alpha1", "kind": "Resiliency", "metadata": metadata, "spec": {}});
    let mut inventory = Inventory::default();
    for object in pods.iter().map(|pod| json!(pod)).chain([resiliency]) {
        inventory.add(Object::new(object, "shop").unwrap());
    }
    let reloads = Reloads::of(&inventory);
    let missed = pods.map(|pod| reloads.missed_by(&target(vec![pod])).concat());
    assert_eq!(missed, ["Resiliency retries", "Resiliency retries", "", ""]);
}

/// An app with a fault of this reason in the pod `new`.
fn faulty(reason: &'static str) -> Vec<AppHealth> {
    let mut app = AppHealth::absent("shop", "cart");
    let cause = &mut app.causes[0];
    (cause.reason, cause.is_fault, cause.message, cause.pods) = (reason, true, reason.into(), vec!["new".into()]);
    vec![app]
}

/// The outcomes of looks at these seconds, if the app had the fault `Known` before.
fn outcomes(new: Pod, is_finished: bool, looks: &[(i64, &[AppHealth])]) -> Vec<String> {
    let before = target(vec![pod("old", |_| {})]);
    let given = sidecar(&before.pods[0]);
    let mut rollout = Rollout::new(&before, &faulty("Known"), given, SignedDuration::from_mins(10), sample::now());
    let mut after = target(vec![new]);
    let controller = after.controller.as_mut().unwrap();
    (controller.is_updated, controller.is_available) = (true, is_finished);
    let look = |(second, apps): &(i64, &[AppHealth])| match rollout.look(
        &after,
        apps,
        sample::now() + SignedDuration::from_secs(*second),
    ) {
        Outcome::Waiting => "waits".into(),
        Outcome::Done => "done".into(),
        Outcome::Failed { cause, .. } => cause,
    };
    looks.iter().map(look).collect()
}

#[test]
fn a_restart_fails_by_a_new_fault_that_lasts_and_not_by_one_that_the_app_had() {
    let (ready, new, known) = (|| pod("new", |_| {}), faulty("New"), faulty("Known"));
    assert_eq!(outcomes(ready(), true, &[(0, &new), (29, &new), (30, &new)]), ["waits", "waits", "New"]);
    assert_eq!(outcomes(ready(), false, &[(0, &new), (20, &[]), (40, &new)]), ["waits"; 3]);
    assert_eq!(outcomes(ready(), true, &[(0, &new), (5, &known)]), ["waits", "done"]);
    let unready = pod("new", |pod| pod["status"] = json!({}));
    assert_eq!(outcomes(unready, false, &[(0, &known), (30, &known)]), ["waits", "Known"]);
}

#[test]
fn a_restart_fails_without_progress_and_if_a_new_pod_is_outdated_too() {
    let late = outcomes(pod("new", |_| {}), false, &[(500, &[]), (1099, &[]), (1100, &[])]);
    assert_eq!(late, ["waits", "waits", "no further pod became ready within 10m"]);
    let outdated = pod("new", |pod| pod["spec"]["containers"][0]["image"] = json!("daprd:1.17.5"));
    assert!(outcomes(outdated, true, &[(0, &[])])[0].starts_with("a new pod is outdated too: image"));
}

#[test]
fn only_the_variables_and_sysctls_of_the_injector_are_compared_and_no_value_is_shown() {
    let with = |variables: &[(&str, &str)], sysctls: &[(&str, &str)]| {
        let list =
            |all: &[(&str, &str)]| all.iter().map(|(name, value)| json!({"name": name, "value": value})).collect();
        sidecar(&pod("a", |pod| {
            pod["spec"]["containers"][0]["env"] = list(variables);
            pod["spec"]["securityContext"]["sysctls"] = list(sysctls);
        }))
    };
    let domain = "DAPR_CONTROLPLANE_TRUST_DOMAIN";
    let old = with(&[(domain, "a"), ("PIN", "1"), ("DAPR_ENV_KEYS", "PIN")], &[]);
    let new = [(domain, "b"), ("GOMEMLIMIT", "9"), ("PIN", "2"), ("DAPR_ENV_KEYS", "PIN")];
    assert_eq!(
        old.differences(&with(&new, &[("net.ipv4.tcp_keepalive_time", "10")])),
        [format!("variables: {domain}, GOMEMLIMIT, PIN"), "sysctls: net.ipv4.tcp_keepalive_time".into()]
    );
    let by_default =
        with(&[("GOMEMLIMIT", "1"), ("DAPR_ENV_KEYS", "GOMEMLIMIT"), ("OF_A_MESH", "a")], &[("other", "1")]);
    assert_eq!(by_default.differences(&with(&[("GOMEMLIMIT", "9"), ("OF_A_MESH", "b")], &[])), [""; 0]);
}
