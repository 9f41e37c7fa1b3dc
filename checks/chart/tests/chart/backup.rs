//! Backups of the scheduler on a schedule.

use serde_json::{Value, json};

use crate::render::{Objects, arguments, container, object, pod, refusal, render, template_of, variable};

pub const ON: &str = "dapr_scheduler.backup.schedule=@daily,dapr_scheduler.backup.existingClaim=backups";
const NAME: &str = "dapr-scheduler-backup";
const SCHEDULER: &str = "dapr-scheduler-server";

fn template(objects: &Objects) -> &Value {
    &object(objects, "CronJob", NAME)["spec"]["jobTemplate"]["spec"]["template"]
}

#[test]
fn a_schedule_adds_a_cron_job_and_changes_no_replica() {
    let mut objects = render(&["--set", ON, "--set", "dapr_scheduler.backup.keep=3"]);
    assert_eq!(object(&objects, "CronJob", NAME)["spec"]["schedule"], "@daily");
    let pod = &template(&objects)["spec"];
    assert_eq!(pod["volumes"][0]["persistentVolumeClaim"]["claimName"], "backups");
    assert_eq!(variable(&pod["containers"][0], "DAPRCP_BACKUP_KEEP"), Some("3"));
    let address = "--address=dapr-scheduler-server-a.dapr-system.svc.cluster.local:2380";
    assert_eq!(arguments(&pod["containers"][0])[..3], ["backup", "/backups", address]);
    objects.retain(|(_, _, name), _| name != NAME);
    assert_eq!(objects, render(&[]));
    let off = render(&["--set", ON, "--set", "global.scheduler.enabled=false"]);
    assert!(off.keys().all(|(_, _, name)| name != NAME));
}

#[test]
fn its_pod_has_the_identity_and_the_restrictions_of_a_replica_but_is_none() {
    let objects = render(&["--set", ON]);
    let (backup, replica) = (template(&objects), template_of(&objects, SCHEDULER));
    assert_eq!(backup["metadata"]["annotations"], json!({ "dapr.io/control-plane": "scheduler" }));
    // Services and the disruption budget select by this label.
    assert_eq!(
        (&backup["metadata"]["labels"]["app"], &replica["metadata"]["labels"]["app"]),
        (&json!(NAME), &json!(SCHEDULER))
    );
    assert_eq!(backup["spec"]["automountServiceAccountToken"], false);
    for field in ["serviceAccountName", "securityContext", "enableServiceLinks"] {
        assert_eq!(backup["spec"][field], pod(&objects, SCHEDULER)[field], "{field}");
    }
    let (own, replicas) = (&backup["spec"]["containers"][0], container(&objects, SCHEDULER));
    for field in ["image", "securityContext"] {
        assert_eq!(own[field], replicas[field], "{field}");
    }
    assert!(arguments(replicas).ends_with(&arguments(own)[3..]), "{own}");
}

#[test]
fn network_policies_let_it_reach_only_sentry_and_the_port_for_replicas() {
    let objects = render(&["--set", ON, "--set", "global.networkPolicy.enabled=true"]);
    let flow = |port: u16, side: &str, app: &str| {
        json!({
            "ports": [{ "protocol": "TCP", "port": port }],
            side: [{ "podSelector": { "matchLabels": { "app": app } } }],
        })
    };
    let own = &object(&objects, "NetworkPolicy", NAME)["spec"];
    assert_eq!((&own["podSelector"]["matchLabels"]["app"], &own["ingress"]), (&json!(NAME), &Value::Null));
    // The first rule is for DNS.
    assert_eq!(own["egress"].as_array().unwrap()[1..], [flow(50001, "to", "dapr-sentry"), flow(2380, "to", SCHEDULER)]);
    let ingress = object(&objects, "NetworkPolicy", SCHEDULER)["spec"]["ingress"].as_array().unwrap();
    assert!(ingress.contains(&flow(2380, "from", NAME)), "{ingress:?}");
}

#[test]
fn values_with_which_no_backup_would_be_made_are_refused() {
    for (set, named) in [
        ("dapr_scheduler.backup.existingClaim=", "set dapr_scheduler.backup.existingClaim"),
        ("dapr_scheduler.implementation=upstream", "upstream's scheduler has no backups"),
        ("dapr_scheduler.backup.keep=0", "/dapr_scheduler/backup/keep"),
    ] {
        let message = refusal(&["--set", ON, "--set", set]);
        assert!(message.contains(named), "{set}: {message}");
    }
}
