//! What users of upstream's chart rely on, one test for each promise.

use serde_json::{Value, json};

use crate::render::{NAMESPACE, Objects, arguments, container, object, pod, refusal, render, variable};

/// Each workload with the key that `global.initContainers` and `global.extraContainers` have for it.
const COMPONENT_KEYS: [(&str, &str); 5] = [
    ("dapr-operator", "operator"),
    ("dapr-sentry", "sentry"),
    ("dapr-sidecar-injector", "injector"),
    ("dapr-placement-server", "placement"),
    ("dapr-scheduler-server", "scheduler"),
];
/// A value that the chart has by default, for tests that need no other.
const DEFAULT: &str = "global.ha.enabled=false";
const UPSTREAMS_SCHEDULER: &str = "dapr_scheduler.implementation=upstream";
const SCHEDULER: &str = "dapr-scheduler-server";
const PLACEMENT: &str = "dapr-placement-server";

fn arguments_of(set: &str, workload: &str) -> Vec<String> {
    arguments(container(&render(&["--set", set]), workload))
}

/// Whether a flag is followed by this value as an element of its own.
fn has_pair(arguments: &[String], flag: &str, value: &str) -> bool {
    arguments.windows(2).any(|pair| pair == [flag, value])
}

#[test]
fn each_workload_has_exactly_one_container_and_no_init_container() {
    let objects = render(&[]);
    for (workload, _) in COMPONENT_KEYS {
        let pod = pod(&objects, workload);
        assert_eq!(pod["containers"].as_array().unwrap().len(), 1, "{workload}");
        assert_eq!(pod["initContainers"], Value::Null, "{workload}");
    }
}

#[test]
fn init_containers_and_extra_containers_add_exactly_the_given_ones_separately_or_together() {
    let given = json!([{ "name": "mine", "image": "a/b:1", "command": ["/x"], "ports": [{ "containerPort": 12 }] }]);
    for keys in [["initContainers"].as_slice(), &["extraContainers"], &["initContainers", "extraContainers"]] {
        let set: Vec<String> = keys
            .iter()
            .flat_map(|key| COMPONENT_KEYS.map(|(_, component)| format!("global.{key}.{component}={given}")))
            .flat_map(|value| ["--set-json".to_owned(), value])
            .collect();
        let objects = render(&set.iter().map(String::as_str).collect::<Vec<_>>());
        for (workload, _) in COMPONENT_KEYS {
            let pod = pod(&objects, workload);
            let init = if keys.contains(&"initContainers") { given.clone() } else { Value::Null };
            assert_eq!(pod["initContainers"], init, "{workload} {keys:?}");
            let extra = &pod["containers"].as_array().unwrap()[1..];
            let expected = if keys.contains(&"extraContainers") { given.as_array().unwrap().as_slice() } else { &[] };
            assert_eq!(extra, expected, "{workload} {keys:?}");
        }
    }
}

#[test]
fn the_scheduler_has_three_replicas_and_anti_affinity_with_or_without_ha() {
    for ha in ["false", "true"] {
        let objects = render(&["--set", &format!("global.ha.enabled={ha}")]);
        assert_eq!(object(&objects, "StatefulSet", SCHEDULER)["spec"]["replicas"], 3);
        assert!(pod(&objects, SCHEDULER)["affinity"]["podAntiAffinity"].is_object(), "{ha}");
    }
}

#[test]
fn there_is_no_scheduler_when_it_is_off() {
    let objects = render(&["--set", "global.scheduler.enabled=false"]);
    let found: Vec<_> = objects.keys().filter(|(_, _, name)| name.contains("scheduler")).collect();
    assert!(found.is_empty(), "{found:?}");
}

#[test]
fn the_etcd_cluster_lists_all_three_peers_with_the_release_namespace() {
    let arguments = arguments_of(DEFAULT, SCHEDULER);
    let peers: Vec<String> = (0..3)
        .map(|n| format!("{SCHEDULER}-{n}=https://{SCHEDULER}-{n}.{SCHEDULER}.{NAMESPACE}.svc.cluster.local:2380"))
        .collect();
    assert!(has_pair(&arguments, "--etcd-initial-cluster", &peers.join(",")), "{arguments:?}");
    assert!(has_pair(&arguments, "--etcd-client-port", "2379"), "{arguments:?}");
}

#[test]
fn one_value_puts_upstreams_scheduler_in_the_place_of_ours() {
    let (theirs, ours) = (render(&["--set", UPSTREAMS_SCHEDULER]), render(&[]));
    let changed = ours.iter().filter(|(key, object)| theirs.get(key) != Some(object));
    let kinds: Vec<_> = changed.map(|((kind, _, _), _)| kind.as_str()).collect();
    // The Deployment is that of the injector, which leaves the sidecars their three job streams.
    assert_eq!(kinds, ["Deployment", "Role", "Role", "RoleBinding", "Service", "Service", "StatefulSet"]);
    let [ours, theirs] = [&ours, &theirs].map(|objects| container(objects, SCHEDULER));
    assert_eq!(ours["image"], versioned!("localhost/dapr/scheduler:"));
    assert_eq!(theirs["image"], versioned!("ghcr.io/dapr/scheduler:"));
    assert_eq!(arguments(ours), arguments(theirs));
}

#[test]
fn an_external_etcd_keeps_upstreams_scheduler() {
    for external in [
        "dapr_scheduler.etcdEmbed=false,dapr_scheduler.etcdClientEndpoints={a:1,b:2}",
        "dapr.dapr_scheduler.etcdEmbed=false",
        "dapr_scheduler.etcdClientPasswordSecret.name=etcd",
    ] {
        let objects = render(&["--set", external]);
        assert_eq!(container(&objects, SCHEDULER)["image"], versioned!("ghcr.io/dapr/scheduler:"), "{external}");
    }
}

#[test]
fn our_scheduler_has_one_three_or_five_replicas_that_know_each_other() {
    for count in [1, 3, 5] {
        let objects = render(&["--set", &format!("dapr_scheduler.replicas={count}")]);
        assert_eq!(object(&objects, "StatefulSet", SCHEDULER)["spec"]["replicas"], count);
        let arguments = arguments(container(&objects, SCHEDULER));
        let peers = arguments.iter().find(|text| text.contains("=https://")).expect("the list of replicas");
        assert_eq!(peers.split(',').count(), count, "{peers}");
        let has_budget =
            objects.keys().any(|(kind, _, name)| kind == "PodDisruptionBudget" && name.contains(SCHEDULER));
        assert_eq!(has_budget, count > 1);
    }
}

#[test]
fn etcd_is_embedded_by_default_and_client_arguments_come_only_with_an_external_one() {
    let embedded = arguments_of(DEFAULT, SCHEDULER);
    assert!(embedded.contains(&"--etcd-embed=true".to_owned()));
    assert!(!embedded.iter().any(|text| text.starts_with("--etcd-client-") && text != "--etcd-client-port"));
    let external = arguments_of(
        "dapr_scheduler.etcdEmbed=false,dapr_scheduler.etcdClientEndpoints={a:1,b:2},\
         dapr_scheduler.etcdClientUsername=u,dapr_scheduler.etcdClientPassword=p",
        SCHEDULER,
    );
    assert!(external.contains(&"--etcd-embed=false".to_owned()));
    for (flag, value) in [("endpoints", "a:1,b:2"), ("username", "u"), ("password", "p")] {
        assert!(has_pair(&external, &format!("--etcd-client-{flag}"), value), "{flag}: {external:?}");
    }
}

#[test]
fn the_password_of_an_external_etcd_may_stay_in_a_secret() {
    let secret = "dapr_scheduler.etcdClientPasswordSecret.name=etcd";
    let objects = render(&["--set", secret]);
    let scheduler = container(&objects, SCHEDULER);
    assert!(has_pair(&arguments(scheduler), "--etcd-client-password", "$(ETCD_CLIENT_PASSWORD)"));
    let variables = scheduler["env"].as_array().unwrap();
    let variable = variables.iter().find(|variable| variable["name"] == "ETCD_CLIENT_PASSWORD").unwrap();
    assert_eq!(variable["valueFrom"]["secretKeyRef"], json!({ "name": "etcd", "key": "password" }));
    let message = refusal(&["--set", secret, "--set", "dapr_scheduler.etcdClientPassword=p"]);
    assert!(message.contains("etcdClientPasswordSecret mean the same"), "{message}");
}

#[test]
fn workers_tick_advance_and_broadcast_address_follow_their_values() {
    for (set, present) in [
        (DEFAULT, "--workers=2048"),
        ("dapr_scheduler.workers=7", "--workers=7"),
        ("dapr_scheduler.etcdMaxTxnOps=7", "--etcd-max-txn-ops=7"),
        (DEFAULT, "--etcd-initial-election-tick-advance=false"),
        ("dapr_scheduler.etcdInitialElectionTickAdvance=true", "--etcd-initial-election-tick-advance=true"),
        ("dapr_scheduler.overrideBroadcastHostPort=h:1", "--override-broadcast-host-port=h:1"),
        ("dapr_scheduler.appSpaceQuota=64Mi", "--app-space-quota=64Mi"),
        ("dapr_scheduler.maxJobSize=1Gi", "--max-job-size=1Gi"),
    ] {
        assert!(arguments_of(set, SCHEDULER).contains(&present.to_owned()), "{set}: {present}");
    }
    let default = arguments_of(DEFAULT, SCHEDULER);
    assert!(!default.iter().any(|text| text.starts_with("--override-broadcast")), "{default:?}");
}

#[test]
fn repair_and_namespace_quota_are_flags_only_if_changed_and_only_for_our_scheduler() {
    let changed = "dapr_scheduler.autoRepair=false,dapr_scheduler.serveBacklog=true";
    let cases: [(&str, &[&str]); 6] = [
        (DEFAULT, &[]),
        ("dapr_scheduler.autoRepair=null,dapr_scheduler.namespaceSpaceQuota=null", &[]),
        (changed, &["--auto-repair=false", "--serve-backlog=true"]),
        ("dapr_scheduler.namespaceSpaceQuota=256Mi", &["--namespace-space-quota=256Mi"]),
        ("dapr_scheduler.oneReplicaPerSidecar=true", &["--one-replica-per-sidecar=true"]),
        (&format!("{UPSTREAMS_SCHEDULER},{changed},dapr_scheduler.oneReplicaPerSidecar=true"), &[]),
    ];
    let flags = ["--auto-repair", "--serve-backlog", "--namespace-space-quota", "--one-replica"];
    for (set, expected) in cases {
        let mut found = arguments_of(set, SCHEDULER);
        found.retain(|text| flags.iter().any(|flag| text.starts_with(flag)));
        assert_eq!(found, expected, "{set}");
    }
}

#[test]
fn one_value_limits_drains_wherever_actors_are_placed() {
    let limit = |set: &str, workload| arguments_of(set, workload).into_iter().find(|text| text.contains("drain-limit"));
    let (value, in_scheduler) = ("global.actors.drainLimit=2m", "global.scheduler.placement.enabled=true");
    assert_eq!(
        [limit(DEFAULT, PLACEMENT), limit(in_scheduler, SCHEDULER), limit(value, SCHEDULER)],
        [None, None, None]
    );
    assert_eq!(limit(value, PLACEMENT).unwrap(), "--disseminate-drain-limit=2m");
    assert_eq!(limit("global.actors.drainLimit=0", PLACEMENT).unwrap(), "--disseminate-drain-limit=0");
    assert_eq!(limit(&format!("{value},{in_scheduler}"), SCHEDULER).unwrap(), "--placement-disseminate-drain-limit=2m");
    assert!(refusal(&["--set", "global.actors.drainLimit=90"]).contains("drainLimit"), "it has no unit");
}

#[test]
fn an_older_scheduler_gets_only_flags_that_it_knows() {
    let cases: [(&str, &[&str]); 6] = [
        ("global.tag=1.18.0-rc.1", &["--workers=2048", "--etcd-max-txn-ops=10000"]),
        ("global.tag=1.17.5", &["--workers=2048"]),
        ("global.tag=1.16.5,dapr_scheduler.workers=7", &[]),
        ("dapr_scheduler.image.name=10.0.0.1:5000/scheduler:v1.17.0", &["--workers=2048"]),
        ("global.tag=edge", &[]),
        ("global.tag=edge,dapr_scheduler.workers=7", &["--workers=7"]),
    ];
    for (set, expected) in cases {
        let mut newer = arguments_of(&format!("{UPSTREAMS_SCHEDULER},{set}"), SCHEDULER);
        newer.retain(|text| text.starts_with("--workers") || text.starts_with("--etcd-max-txn-ops"));
        assert_eq!(newer, expected, "{set}");
    }
}

#[test]
fn anti_affinity_is_preferred_by_default_required_when_asked_and_honours_the_topology_key() {
    let required = "requiredDuringSchedulingIgnoredDuringExecution";
    let preferred = "preferredDuringSchedulingIgnoredDuringExecution";
    let key = "global.ha.topologyKey=rack";
    for ha in ["global.ha.enabled=true", "dapr_placement.ha=true"] {
        let soft = render(&["--set", ha, "--set", key]);
        let hard =
            render(&["--set", ha, "--set", key, "--set", &format!("global.ha.podAntiAffinityPolicy={required}")]);
        for workload in [PLACEMENT, SCHEDULER] {
            let rule = &pod(&soft, workload)["affinity"]["podAntiAffinity"];
            assert_eq!(rule[required], Value::Null, "{ha} {workload}");
            assert_eq!(rule[preferred][0]["weight"], 100, "{ha} {workload}");
            let term = rule[preferred][0]["podAffinityTerm"].clone();
            assert_eq!(term["topologyKey"], "rack");
            assert_eq!(term["labelSelector"]["matchExpressions"][0]["key"], "app");
            let rule = &pod(&hard, workload)["affinity"]["podAntiAffinity"];
            assert_eq!(*rule, json!({ required: [term] }), "{ha} {workload}");
        }
    }
    assert_eq!(
        pod(&render(&["--set=dapr_placement.replicas=1"]), PLACEMENT)["affinity"]["podAntiAffinity"],
        Value::Null
    );
}

#[test]
fn sentry_has_one_replica_node_affinity_and_its_container_first() {
    let objects = render(&[]);
    assert_eq!(object(&objects, "Deployment", "dapr-sentry")["spec"]["replicas"], 1);
    let pod = pod(&objects, "dapr-sentry");
    assert!(pod["affinity"]["nodeAffinity"].is_object());
    assert_eq!(pod["containers"][0]["name"], "dapr-sentry");
}

#[test]
fn every_jwt_and_oidc_value_of_sentry_is_its_documented_flag_and_the_port_oidc_exists() {
    let set = "dapr_sentry.jwt.enabled=true,dapr_sentry.jwt.keyFilename=k,dapr_sentry.jwt.jwksFilename=j,\
               dapr_sentry.jwt.issuer=i,dapr_sentry.jwt.signingAlgorithm=ES256,dapr_sentry.jwt.keyID=id,\
               dapr_sentry.oidc.enabled=true,dapr_sentry.oidc.jwksURI=u,dapr_sentry.oidc.pathPrefix=/p,\
               dapr_sentry.oidc.allowedHosts={a,b},dapr_sentry.oidc.tls.certFile=c,dapr_sentry.oidc.tls.keyFile=f";
    let objects = render(&["--set", set]);
    let sentry = container(&objects, "dapr-sentry");
    let arguments = arguments(sentry);
    for flag in [
        "--jwt-enabled=true",
        "--jwt-key-filename=k",
        "--jwks-filename=j",
        "--jwt-issuer=i",
        "--jwt-signing-algorithm=ES256",
        "--jwt-key-id=id",
        "--oidc-enabled=true",
        "--oidc-server-listen-address=0.0.0.0",
        "--oidc-jwks-uri=u",
        "--oidc-path-prefix=/p",
        "--oidc-allowed-hosts=a,b",
        "--oidc-server-tls-cert-file=c",
        "--oidc-server-tls-key-file=f",
        "--oidc-server-tls-enabled=true",
    ] {
        assert!(arguments.contains(&flag.to_owned()), "{flag}: {arguments:?}");
    }
    assert!(sentry["ports"].as_array().unwrap().iter().any(|port| port["name"] == "oidc"));
}

#[test]
fn sidecars_reach_ready_pods_of_placement_at_an_address_that_outlives_a_rollback() {
    let objects = render(&[]);
    let named = |kind: &str, name: &str| &objects[&(kind.into(), "dapr-system".into(), name.into())];
    let variables = &named("Deployment", "dapr-sidecar-injector")["spec"]["template"]["spec"]["containers"][0]["env"];
    let address = variables.as_array().unwrap().iter().find(|one| one["name"] == "ACTORS_SERVICE_ADDRESS").unwrap();
    let service = named("Service", address["value"].as_str().unwrap().strip_suffix(":50005").unwrap());
    assert!(service["spec"]["clusterIP"].is_null() && service["spec"]["publishNotReadyAddresses"].is_null());
    assert_eq!(service["metadata"]["annotations"]["helm.sh/resource-policy"], "keep");
}

/// With `publishNotReadyAddresses`, a Service also leads to pods that are being deleted.
#[test]
fn sidecars_reach_only_ready_schedulers_and_replicas_reach_all() {
    let objects = render(&[]);
    let peers = variable(container(&objects, "dapr-scheduler-server"), "DAPRCP_SCHEDULER_PEER_SERVICE").unwrap();
    let has_all = |name| &object(&objects, "Service", name)["spec"]["publishNotReadyAddresses"] == true;
    assert!(!has_all("dapr-scheduler-server-a") && has_all(peers.split('.').next().unwrap()));
}

fn services(objects: &Objects) -> Vec<(&str, &Value)> {
    let services = objects.iter().filter(|((kind, _, _), _)| kind == "Service");
    services.map(|((_, _, name), service)| (name.as_str(), &service["metadata"]["annotations"])).collect()
}

#[test]
fn services_have_prometheus_annotations_except_those_of_webhooks_and_peers() {
    let objects = render(&[]);
    let services = services(&objects);
    assert_eq!(services.len(), 10);
    for (name, annotations) in services {
        let is_scraped = !["dapr-webhook", "dapr-placement-server-api"].contains(&name) && !name.ends_with("-peers");
        assert_eq!(annotations["prometheus.io/scrape"] == "true", is_scraped, "{name}");
    }
}

#[test]
fn custom_annotations_of_services_merge_and_stay_alone_without_prometheus() {
    let mine = "dapr_operator.apiService.annotations.mine=x,dapr_scheduler.service.annotations.mine=x";
    let objects = render(&["--set", mine]);
    let annotations = &object(&objects, "Service", "dapr-api")["metadata"]["annotations"];
    assert_eq!((&annotations["mine"], &annotations["prometheus.io/port"]), (&json!("x"), &json!("9090")));
    let objects = render(&["--set", mine, "--set", "global.prometheus.enabled=false"]);
    // That one has an annotation for Helm.
    for (name, annotations) in services(&objects).into_iter().filter(|(name, _)| *name != "dapr-placement-server-api") {
        let custom = name == "dapr-api" || (name.starts_with(SCHEDULER) && !name.ends_with("-peers"));
        assert_eq!(*annotations, if custom { json!({ "mine": "x" }) } else { Value::Null }, "{name}");
    }
}

#[test]
fn the_injector_has_no_otel_variable_and_extra_variables_appear_verbatim() {
    let objects = render(&[]);
    let variables = container(&objects, "dapr-sidecar-injector")["env"].as_array().unwrap().clone();
    assert!(!variables.iter().any(|variable| variable["name"].as_str().unwrap().contains("OTEL")));
    let objects = render(&["--set", r"dapr_sidecar_injector.extraEnvVars.OTEL_HEADERS=a=b\,c=d"]);
    assert_eq!(variable(container(&objects, "dapr-sidecar-injector"), "OTEL_HEADERS"), Some("a=b,c=d"));
}

#[test]
fn advice_covers_the_same_namespaces_as_injection_and_can_be_switched_off() {
    let selectors = "dapr_sidecar_injector.namespaceSelector.matchLabels.a=b,\
                     dapr_sidecar_injector.objectSelector.matchLabels.c=d";
    let objects = render(&["--set", selectors]);
    let [advice, pods] = ["ValidatingWebhookConfiguration", "MutatingWebhookConfiguration"]
        .map(|kind| object(&objects, kind, "dapr-sidecar-injector")["webhooks"][0].clone());
    for selector in ["namespaceSelector", "objectSelector"] {
        assert!(advice[selector].is_object() && advice[selector] == pods[selector], "{advice}");
    }
    assert_eq!((&advice["failurePolicy"], &advice["timeoutSeconds"]), (&"Ignore".into(), &3.into()));
    assert_eq!(variable(container(&objects, "dapr-sidecar-injector"), "DAPRCP_INJECTOR_ADVICE"), Some("warn"));

    let off = render(&["--set", "dapr_sidecar_injector.advice=none"]);
    assert!(!off.keys().any(|(kind, ..)| kind == "ValidatingWebhookConfiguration"));
    let role = object(&off, "ClusterRole", "dapr-injector").to_string();
    assert!(!role.contains("validatingwebhookconfigurations"), "{role}");
}

#[test]
fn two_values_give_the_webhook_upstreams_form() {
    let webhook = |set: &str| {
        let objects = render(&["--set", set]);
        object(&objects, "MutatingWebhookConfiguration", "dapr-sidecar-injector")["webhooks"][0].clone()
    };
    let ours = webhook("dapr_sidecar_injector.enabled=true");
    assert_eq!((&ours["timeoutSeconds"], ours["matchConditions"].is_array()), (&5.into(), true));
    let theirs =
        webhook("dapr_sidecar_injector.webhookTimeoutSeconds=10,dapr_sidecar_injector.webhookOnlyAnnotatedPods=false");
    assert_eq!((&theirs["timeoutSeconds"], &theirs["matchConditions"]), (&10.into(), &Value::Null));
}

#[test]
fn the_guard_checks_the_same_pods_as_the_webhooks() {
    let off = render(&["--set", "dapr_sidecar_injector.guard=deny,dapr_sidecar_injector.enabled=false"]);
    assert!(!off.keys().any(|(kind, ..)| kind.starts_with("ValidatingAdmission")));
    let selectors = "dapr_sidecar_injector.namespaceSelector.matchLabels.a=b,\
                     dapr_sidecar_injector.objectSelector.matchLabels.c=d";
    let objects = render(&["--set", selectors]);
    let of = |kind: &str| object(&objects, kind, "dapr-sidecar-injector");
    let binding = &of("ValidatingAdmissionPolicyBinding")["spec"];
    assert_eq!(*binding, json!({ "policyName": "dapr-sidecar-injector", "validationActions": ["Deny"] }));
    let matched = &of("ValidatingAdmissionPolicy")["spec"]["matchConstraints"];
    let last = variable(container(&objects, "dapr-sidecar-injector"), "DAPRCP_INJECTOR_LAST_WEBHOOK").unwrap();
    for name in ["dapr-sidecar-injector", last] {
        let webhook = &object(&objects, "MutatingWebhookConfiguration", name)["webhooks"][0];
        assert_eq!(matched["resourceRules"], webhook["rules"]);
        for selector in ["namespaceSelector", "objectSelector"] {
            assert!(matched[selector].is_object() && matched[selector] == webhook[selector], "{matched}");
        }
    }
}

#[test]
fn native_sidecar_and_scheduler_enabled_reach_the_injector() {
    for (native, scheduler) in [("false", "true"), ("true", "false"), ("jobs", "true")] {
        let native_sidecar = format!("dapr_sidecar_injector.nativeSidecar={native}");
        let objects = render(&["--set", &native_sidecar, "--set", &format!("global.scheduler.enabled={scheduler}")]);
        let injector = container(&objects, "dapr-sidecar-injector");
        assert_eq!(variable(injector, "NATIVE_SIDECAR_ENABLED"), Some(native));
        assert!(arguments(injector).contains(&format!("--scheduler-enabled={scheduler}")));
    }
    let [first, last] = [render(&["--set", "dapr_sidecar_injector.nativeSidecarFirst=true"]), render(&[])];
    let injector = container(&last, "dapr-sidecar-injector");
    assert_eq!(variable(injector, "NATIVE_SIDECAR_ENABLED"), Some("false"));
    let place = "DAPRCP_INJECTOR_NATIVE_SIDECAR_FIRST";
    assert_eq!(variable(injector, place), None);
    assert_eq!(variable(container(&first, "dapr-sidecar-injector"), place), Some("true"));
}

#[test]
fn sidecars_get_one_job_stream_for_our_scheduler_but_older_ones_never_one_in_all() {
    for (value, expected) in [
        ("replicas=3", Some("1.16.5")),
        ("replicas=1", Some("1.19.3")),
        ("oneReplicaPerSidecar=true", Some("1.19.3")),
        ("implementation=upstream", None),
    ] {
        let objects = render(&["--set", &format!("dapr_scheduler.{value}")]);
        let since = variable(container(&objects, "dapr-sidecar-injector"), "DAPRCP_INJECTOR_ONE_JOB_STREAM_SINCE");
        assert_eq!(since, expected, "{value}");
    }
}

#[test]
fn short_keepalives_and_the_memory_limit_of_go_are_off_unless_they_are_asked_for() {
    let both = ["--set", "dapr_sidecar_injector.tcpKeepalive=true,dapr_sidecar_injector.sidecarGoMemLimit=true"];
    for (flags, expected) in [(&[][..], None), (&both, Some("true"))] {
        let objects = render(flags);
        for name in ["DAPRCP_INJECTOR_TCP_KEEPALIVE", "DAPRCP_INJECTOR_GO_MEM_LIMIT"] {
            assert_eq!(variable(container(&objects, "dapr-sidecar-injector"), name), expected, "{name}");
        }
    }
}
