//! What Helm prints after an install.

use std::fs;

use crate::cluster::Cluster;
use crate::render::{Copy, WORKLOADS, chart_folder, container, object, render, render_chart, variable};
use crate::upstream_chart::render_upstream;

const PATCHES: &str = "files/safe-sidecars.yaml";
/// A list whose newest patch of 1.18 closes no vulnerability.
const OF_MARCH: &str = "date: '2027-03-01'\nadvisories: https://advisories.example\n\
                        newest: [1.17.5, 1.18.7, 1.19.2]\nsecurityFixes: [1.17.5, 1.18.6, 1.19.2]\n";

/// The notes, rendered as an object of a copy of the chart.
fn notes(arguments: &[&str]) -> String {
    notes_on("2027-01-01", &Copy::of_the_chart(), arguments)
}

pub fn notes_on(day: &str, copy: &Copy, arguments: &[&str]) -> String {
    let templates = copy.folder().join("templates");
    let notes = fs::read_to_string(templates.join("NOTES.txt")).unwrap();
    let notes = notes.replace(" now ", &format!(" (toDate \"2006-01-02\" \"{day}\") "));
    let probe = "apiVersion: v1\nkind: Probe\nmetadata: {name: notes}\ntext: {{ include \"probe\" . | toJson }}\n";
    fs::write(templates.join("probe.yaml"), ["{{ define \"probe\" }}", &notes, "{{ end }}\n", probe].concat()).unwrap();
    let objects = render_chart(&copy.folder(), arguments);
    object(&objects, "Probe", "notes")["text"].as_str().unwrap().to_owned()
}

fn with_patches(list: &str) -> Copy {
    let copy = Copy::of_the_chart();
    fs::write(copy.folder().join(PATCHES), list).unwrap();
    copy
}

#[test]
fn the_notes_date_their_patches_and_expect_newer_ones_after_a_month() {
    let (copy, pinned) = (with_patches(OF_MARCH), "dapr_sidecar_injector.image.name=mirror.example/daprd:1.19.2");
    for (day, set, key) in [
        ("2027-03-31", "global.tag=1.19.2", None),
        ("2027-04-02", "global.tag=1.19.2", Some("global.tag")),
        ("2027-04-02", pinned, Some("dapr_sidecar_injector.image.name")),
        ("2027-03-01", "dapr_sidecar_injector.enabled=false", None),
    ] {
        let text = notes_on(day, &copy, &["--set", set, "--set", "global.controlPlane.registry=mine.example"]);
        for part in ["On 2027-03-01", "1.17.5, 1.18.7, 1.19.2", "https://advisories.example"] {
            assert!(text.contains(part) && !text.contains("Warning"), "{text}");
        }
        let advice = text.split_once("newer patches are likely").map(|(_, advice)| advice);
        assert_eq!(advice.is_some(), key.is_some(), "{text}");
        assert!(advice.zip(key).is_none_or(|(advice, key)| advice.contains(key)), "{text}");
    }
}

#[test]
fn the_notes_warn_of_a_sidecar_with_published_vulnerabilities() {
    let copy = with_patches(OF_MARCH);
    for (tag, advice) in [
        ("1.15.9", Some("No patch of 1.15 is known to be safe")),
        ("1.16.99", Some("No patch of 1.16 is known to be safe")),
        ("1.18.5-mariner", Some("Name 1.18.6 or a later patch")),
        ("1.18.6", None),
        ("1.19.10", None),
        ("edge", None),
    ] {
        let text = notes_on("2027-03-01", &copy, &["--set", &format!("global.tag={tag}")]);
        assert_eq!(text.contains("has published vulnerabilities"), advice.is_some(), "{text}");
        assert!(advice.is_none_or(|advice| text.contains(advice)), "{text}");
    }
}

#[test]
fn the_default_sidecar_is_the_newest_known_patch() {
    let list = fs::read_to_string(chart_folder().join(PATCHES)).unwrap();
    let list: serde_json::Value = serde_yaml::from_str(&list).unwrap();
    assert_eq!(list["newest"].as_array().unwrap().last().unwrap(), env!("CARGO_PKG_VERSION"));
}

#[test]
fn the_manifests_do_not_depend_on_the_age_of_the_patches() {
    let [old, young] =
        ["2000", "2200"].map(|year| render_chart(&with_patches(&OF_MARCH.replace("2027", year)).folder(), &[]));
    assert_eq!(old, young);
}

#[test]
fn the_tag_of_a_newer_patch_changes_the_sidecar_and_no_other_image() {
    let objects = render(&["--set", "global.tag=1.19.99"]);
    let injector = container(&objects, "dapr-sidecar-injector");
    assert_eq!(variable(injector, "SIDECAR_IMAGE"), Some("ghcr.io/dapr/daprd:1.19.99"));
    for workload in WORKLOADS {
        assert_eq!(container(&objects, workload)["image"], container(&render(&[]), workload)["image"]);
    }
}

#[test]
fn the_notes_list_unknown_keys_and_only_these() {
    // Helm adds `enabled` (a parent chart's condition), and `global` to the values of subcharts.
    let helms = "dapr.enabled=true,enabled=true,dapr_operator.global.tag=x,dapr.dapr_sentry.global.tag=x";
    let mine = "global.reminders.skipMigration=true,mine.x=1,dapr.theirs=1,dapr_sentry.replicas=2";
    let text = notes(&["--set", helms, "--set", mine]);
    let listed: Vec<&str> = text.lines().filter(|line| line.starts_with("    ")).map(str::trim).collect();
    assert_eq!(listed, ["global.reminders.skipMigration", "mine", "dapr.theirs"]);
    let fine = notes(&["--set", "global.controlPlane.registry=mine.example/dapr"]);
    assert!(!fine.contains("Warning"), "{fine}");
}

#[test]
fn the_notes_say_which_images_run_and_who_chose_them() {
    let text = notes(&["--set", versioned!("dapr_operator.image.name=ghcr.io/dapr/operator:")]);
    for line in [
        versioned!("operator   ghcr.io/dapr/operator:", " (from dapr_operator.image.name)"),
        versioned!("sentry     localhost/dapr/sentry:", "\n"),
        versioned!("daprd      ghcr.io/dapr/daprd:", "\n"),
    ] {
        assert!(text.contains(line), "{line}: {text}");
    }
}

#[test]
fn the_notes_say_why_the_scheduler_is_upstreams() {
    let reason = "names an external etcd";
    assert!(notes(&["--set", "dapr_scheduler.etcdEmbed=false"]).contains(reason));
    assert!(!notes(&[]).contains(reason));
}

#[test]
fn the_notes_say_how_to_see_that_upstreams_jobs_were_taken_over() {
    let cases = [
        (render_upstream("default.yaml"), true),
        // Its jobs are in memory.
        (render_upstream("namespaced.yaml"), false),
        (render(&[]), false),
    ];
    for (installed, is_told) in cases {
        let cluster = Cluster::with([object(&installed, "StatefulSet", "dapr-scheduler-server")]);
        assert_eq!(notes(&cluster.flags()).contains("takes over the jobs of upstream's"), is_told);
    }
}

#[test]
fn the_notes_warn_of_values_with_unwanted_effects() {
    for (set, warning) in [
        ("dapr_scheduler.cluster.storageSize=1Gi", "1Gi of storage"),
        ("dapr_placement.replicas=2", "dapr_placement.replicas is 2"),
        (
            "dapr_sentry.tls.root.certPEM=r,dapr_sentry.tls.issuer.certPEM=i,dapr_sentry.tls.issuer.keyPEM=k",
            "the key of the certificate authority",
        ),
        ("global.allowDisruptiveUpgrade=true", "may cut running"),
        ("global.daprControlPlaneOs=windows", "no\n> images for Windows"),
        ("global.registry=mirror.example/dapr", "set global.controlPlane.registry"),
    ] {
        let text = notes(&["--set", set]);
        assert!(text.contains(warning), "{set}: {text}");
    }
}

#[test]
fn the_notes_name_the_value_of_a_sidecar_that_is_not_supported_or_older_than_the_installed_one() {
    let cluster = Cluster::with([object(&render_upstream("default.yaml"), "Deployment", "dapr-sidecar-injector")]);
    let pinned = "dapr_sidecar_injector.image.name";
    for (key, value, is_unsupported, is_older) in [
        ("global.tag", "1.12.0", true, true),
        ("global.tag", "1.20.0-rc.1", true, false),
        ("global.tag", "1.16.0-mariner", false, true),
        ("global.tag", "1.19.0-mariner", false, false),
        ("global.tag", "1.19.2", false, false),
        ("global.tag", "edge", false, false),
        (pinned, "mirror.example:5000/daprd:1.18.9@sha256:00", false, true),
    ] {
        let text = notes(&[&cluster.flags()[..], &["--set", &format!("{key}={value}")]].concat());
        let warnings: Vec<_> = text.split("> Warning: ").filter(|warning| warning.starts_with(key)).collect();
        let says = |part| warnings.iter().any(|warning| warning.contains(part));
        assert_eq!((says("only 1.16 to 1.19"), says("older than 1.19.0")), (is_unsupported, is_older), "{text}");
    }
}

#[test]
fn the_notes_name_values_that_may_pin_upstreams_images_and_list_no_image_that_is_off() {
    let pinned = "dapr_operator.image.name=mirror.example/operator@sha256:00,\
                  dapr_sentry.image.name=localhost/dapr/sentry@sha256:00,\
                  dapr_placement.image.name=mirror.example/placement@sha256:00,\
                  dapr_sidecar_injector.image.name=mirror.example/daprd@sha256:00";
    let text = notes(&["--set", pinned, "--set", "global.actors.enabled=false"]);
    let listed: Vec<&str> = text.lines().filter(|line| line.starts_with("    ")).map(str::trim).collect();
    assert_eq!(listed, ["dapr_operator.image.name"]);
    assert!(!text.contains("placement"), "{text}");
    let local =
        versioned!("global.controlPlane.registry=mine.example,dapr_placement.image.name=localhost/dapr/placement:");
    assert!(!notes(&["--set", local, "--set", "global.actors.enabled=false"]).contains("Warning"));
}
