//! Tests of the health of apps, mostly of what separates a fault from a note. The log lines are from daprd 1.18.3.
//! `e2e/tests/plugin/compat_broken_apps.rs` causes the faults on a real cluster.

mod requests;
mod secrets;

use jiff::SignedDuration;
use serde_json::{Value, json};

use super::*;
use crate::core::check::{Report, Status};
use crate::core::facts::given_up::GivenUp;
use crate::core::facts::log::Log;
use crate::core::facts::role::Role;
use crate::core::jobs::{Job, Jobs};
use crate::core::sample::{self, now};

const REDIS: &str = "Failed to init component ledger (state.redis/v1): [INIT_COMPONENT_FAILURE]: initialization error \
                     occurred for ledger (state.redis/v1): redis store: error connecting to redis at \
                     redis://:hunter2@cache: dial tcp 127.0.0.1:21998: connect: connection refused";

fn ago(seconds: i64) -> Timestamp {
    now() - SignedDuration::from_secs(seconds)
}

/// The app `cart`, at first with one pod that has been ready for an hour.
struct Shop {
    objects: Vec<Value>,
    evidence: Evidence,
}

impl Shop {
    fn new() -> Self {
        let mut shop = Self { objects: Vec::new(), evidence: sample::evidence() };
        shop.add_pod("cart-0", "cart");
        shop
    }

    fn add_pod(&mut self, name: &str, app_id: &str) {
        let mut pod = sample::pod(name, app_id);
        pod["spec"]["containers"][0]["args"] = json!(["--app-port", "8080"]);
        pod["status"]["conditions"][0]["lastTransitionTime"] = json!(ago(3600));
        self.objects.push(pod);
        let answers = Answers { reported: Ok(default()), log: Ok(default()), former_log: None, counters: None };
        self.evidence.answers.insert(format!("shop/{name}"), answers);
        self.evidence.services.as_mut().unwrap().insert(format!("shop/{app_id}-dapr"), default());
    }

    fn with(mut self, change: impl FnOnce(&mut Self)) -> Self {
        change(&mut self);
        self
    }

    fn answers(&mut self) -> &mut Answers {
        self.evidence.answers.get_mut("shop/cart-0").unwrap()
    }

    fn flags(self, flags: &[&str]) -> Self {
        self.with(|shop| shop.objects[0]["spec"]["containers"][0]["args"] = json!(flags))
    }

    fn reports(self, metadata: Value) -> Self {
        self.with(|shop| shop.answers().reported = Ok(serde_json::from_value(metadata).unwrap()))
    }

    fn logs(self, seconds_ago: i64, messages: &[&str]) -> Self {
        let line = |message: &&str| format!("{} time=\"t\" level=error msg={}\n", ago(seconds_ago), json!(message));
        self.with(|shop| shop.answers().log = Ok(Log::read(&messages.iter().map(line).collect::<String>(), None)))
    }

    /// `status`: that of the container which is not ready.
    fn unready(mut self, seconds: i64, status: Value) -> Self {
        let pod = &mut self.objects[0]["status"];
        pod["conditions"][0] = json!({"type": "Ready", "status": "False", "lastTransitionTime": ago(seconds)});
        pod["containerStatuses"].as_array_mut().unwrap().retain(|other| other["name"] != status["name"]);
        pod["containerStatuses"].as_array_mut().unwrap().push(status);
        self
    }

    fn and(self, object: Value) -> Self {
        self.with(|shop| shop.objects.push(object))
    }

    fn without_pods(self) -> Self {
        self.with(|shop| shop.objects.retain(|object| object["kind"] != "Pod"))
    }

    fn job(mut self, actor: Option<&str>, failed_attempts: u32) -> Self {
        let (namespace, app_id, name) = ("shop".into(), "cart".into(), "wake".into());
        let (actor, due, schedule) = (actor.map(Into::into), Some(ago(600)), None);
        let job = Job {
            namespace,
            app_id,
            actor,
            name,
            schedule,
            due,
            late: true,
            is_backdated: false,
            finished_ticks: 0,
            failed_attempts,
            waits: false,
        };
        let mut jobs = self.evidence.jobs.map(|known| known.jobs).unwrap_or_default();
        jobs.push(job);
        self.evidence.jobs = Ok(Jobs { total: jobs.len(), jobs, ..default() });
        self.reports(json!({"scheduler": {"connected_addresses": ["a"]}}))
    }

    fn judged(&self) -> Apps {
        Apps::judge(&sample::survey(self.objects.clone()), &self.evidence)
    }

    /// `reasons`: those of notes are in brackets. Returns the messages and fixes.
    #[track_caller]
    fn is(&self, health: Health, reasons: &str) -> String {
        let apps = self.judged();
        let app = apps.get("shop", "cart").unwrap();
        let reason = |one: &Cause| if one.is_fault { one.reason.into() } else { format!("({})", one.reason) };
        let found: Vec<String> = app.causes.iter().map(reason).collect();
        assert_eq!((app.health, &*found.join(" ")), (health, reasons), "{app:#?}");
        assert_eq!(Report::default().with_apps(&apps, now()).passes_strictly(), apps.broken().next().is_none());
        app.causes.iter().flat_map(|cause| [&cause.message, "; ", &cause.fix, "\n"]).collect()
    }
}

fn default<T: Default>() -> T {
    T::default()
}

fn running(name: &str) -> Value {
    json!({"name": name, "ready": false, "state": {"running": {"startedAt": ago(20)}}})
}

fn crashing(name: &str, restarts: u8) -> Value {
    let (state, last) = (json!({"waiting": {"reason": "CrashLoopBackOff"}}), json!({"terminated": {"exitCode": 1}}));
    json!({"name": name, "ready": false, "restartCount": restarts, "state": state, "lastState": last})
}

fn deployment(replicas: u8, refusal: Option<&str>) -> Value {
    let mut template = sample::pod("", "cart");
    template["spec"]["containers"][0]["name"] = json!("app");
    let failure = json!({"type": "ReplicaFailure", "status": "True", "reason": "FailedCreate", "message": refusal});
    json!({
        "apiVersion": "apps/v1", "kind": "Deployment", "metadata": {"name": "cart"},
        "spec": {"replicas": replicas, "template": {"metadata": template["metadata"], "spec": template["spec"]}},
        "status": {"conditions": Vec::from_iter(refusal.map(|_| failure))},
    })
}

fn subscription(scopes: &[&str]) -> Value {
    let spec = json!({"pubsubname": "events", "topic": "paid", "routes": {"default": "/"}});
    json!({"apiVersion": "dapr.io/v2alpha1", "kind": "Subscription", "metadata": {"name": "paid"}, "spec": spec, "scopes": scopes})
}

fn subscriber(scopes: &[&str]) -> Shop {
    let subscriptions = json!([{"pubsubname": "events", "topic": "paid", "type": "DECLARATIVE"}]);
    let shop = Shop::new().and(sample::component("events", "pubsub.in-memory", &[])).and(subscription(scopes));
    shop.reports(json!({"components": [{"name": "events"}], "subscriptions": subscriptions}))
}

fn host(version: &str, placement: &str) -> Value {
    let runtime = json!({"runtimeStatus": "RUNNING", "placement": placement, "activeActors": [{"type": "Locker"}]});
    json!({"runtimeVersion": version, "actorRuntime": runtime})
}

fn actor_store() -> Value {
    let mut store = sample::component("store", "state.in-memory", &[]);
    store["spec"]["metadata"] = json!([{"name": "actorStateStore", "value": "true"}]);
    store
}

#[test]
fn an_app_exists_if_a_pod_a_workload_a_job_or_a_workflow_names_it() {
    Shop::new().is(Health::Healthy, "");
    Shop::new().without_pods().and(deployment(0, None)).is(Health::Idle, "");
    Shop::new().without_pods().and(deployment(1, None)).is(Health::Starting, "(NoPod)");
    Shop::new().without_pods().job(None, 9).is(Health::Idle, "(JobsWait)");
    let apps = Shop::new().job(Some("dapr.internal.shop.billing.workflow/1"), 0).judged();
    assert_eq!(apps.get("shop", "billing").unwrap().causes[0].reason, "JobsWait");
}

#[test]
fn an_error_of_an_app_without_replicas_is_only_a_note() {
    let shop = || Shop::new().and(sample::component("typo", "state.reddis", &["cart"]));
    shop().is(Health::Degraded, "DAPR1003");
    shop().without_pods().and(deployment(0, None)).is(Health::Idle, "(DAPR1003)");
}

#[test]
fn refused_pods_are_a_fault_unless_a_serving_app_has_used_up_its_quota() {
    let quota = "pods \"cart-x\" is forbidden: exceeded quota: pods";
    Shop::new().and(deployment(2, Some(quota))).is(Health::Healthy, "(PodsRefused)");
    Shop::new().without_pods().and(deployment(2, Some(quota))).is(Health::Down, "PodsRefused");
    let level = "violates PodSecurity \"restricted:latest\": unrestricted capabilities (container \"daprd\" must set";
    let words = Shop::new().and(deployment(2, Some(level))).is(Health::Degraded, "PodsRefused");
    assert!(words.contains("sidecarDropALLCapabilities=true"), "{words}");
}

#[test]
fn a_slow_start_is_a_fault_only_after_a_minute_and_beside_ready_pods_after_ten() {
    let waiting = |seconds| {
        Shop::new().unready(seconds, running("daprd")).logs(5, &["waiting for application to listen on port 8080"])
    };
    waiting(59).is(Health::Starting, "(AppPortClosed)");
    assert!(waiting(60).is(Health::Down, "AppPortClosed").contains("127.0.0.1:8080"));
    waiting(599).with(|shop| shop.add_pod("cart-1", "cart")).is(Health::Healthy, "(AppPortClosed)");
    waiting(600).with(|shop| shop.add_pod("cart-1", "cart")).is(Health::Degraded, "AppPortClosed");
    let unlogged = waiting(60).logs(0, &[]).reports(json!({"actorRuntime": {"runtimeStatus": "INITIALIZING"}}));
    unlogged.is(Health::Down, "AppPortClosed");
    let harmless = Log::read("t level=info msg=\"Scheduler stream connected\"", None);
    let words = waiting(5).with(|shop| shop.answers().log = Ok(harmless)).is(Health::Starting, "(SidecarNotReady)");
    assert!(!words.contains("stream"), "{words}");
}

#[test]
fn a_pod_has_the_time_that_its_probes_allow_and_ten_minutes_for_its_images() {
    let slow = |seconds| {
        let app = json!({"name": "app", "startupProbe": {"initialDelaySeconds": 20, "failureThreshold": 28}});
        let shop = Shop::new().unready(seconds, running("app"));
        shop.with(|shop| shop.objects[0]["spec"]["containers"].as_array_mut().unwrap().push(app))
    };
    slow(359).is(Health::Starting, "(PodNotReady)");
    slow(360).is(Health::Down, "PodNotReady");
    let pulling = json!({"name": "app", "ready": false, "state": {"waiting": {"reason": "ContainerCreating"}}});
    Shop::new().unready(599, pulling.clone()).is(Health::Starting, "(PodNotReady)");
    Shop::new().unready(600, pulling).is(Health::Down, "PodNotReady");
}

#[test]
fn a_pod_that_stands_by_and_an_app_that_exits_once_at_its_start_are_no_fault() {
    let standby = Shop::new().unready(9000, running("app")).with(|shop| shop.add_pod("cart-1", "cart"));
    standby.is(Health::Healthy, "(PodNotReady)");
    Shop::new().unready(20, crashing("app", 1)).is(Health::Starting, "(AppExited)");
    let words = Shop::new().unready(20, crashing("app", 3)).is(Health::Down, "AppExited");
    assert!(words.contains("kubectl logs --namespace shop cart-0 --container app --previous"), "{words}");
}

#[test]
fn an_app_that_is_ready_between_its_exits_is_broken_until_it_outlasts_its_last_run() {
    let restarted = |restarts: u8, code: u8, seconds| {
        let last =
            json!({"terminated": {"exitCode": code, "startedAt": ago(seconds + 30), "finishedAt": ago(seconds)}});
        let state = json!({"running": {"startedAt": ago(seconds)}});
        let app = json!({"name": "app", "ready": true, "restartCount": restarts, "state": state, "lastState": last});
        Shop::new().with(|shop| shop.objects[0]["status"]["containerStatuses"].as_array_mut().unwrap().push(app))
    };
    assert!(
        restarted(7, 2, 20).is(Health::Degraded, "AppExited").contains("7 restarts, and last exited with 2 after 30s")
    );
    restarted(7, 2, 1).unready(90, running("daprd")).logs(1, &["waiting on port 8080"]).is(Health::Down, "AppExited");
    for working in [restarted(2, 2, 20), restarted(7, 0, 20), restarted(7, 2, 60)] {
        working.is(Health::Healthy, "(AppExited)");
    }
    restarted(7, 2, 300).is(Health::Healthy, "");
}

#[test]
fn a_job_is_said_not_to_end_only_when_all_its_own_containers_have_succeeded() {
    let done = |name| json!({"name": name, "ready": false, "state": {"terminated": {"exitCode": 0}}});
    let job = |upload| {
        let shop = Shop::new().unready(600, done("app")).unready(600, upload);
        shop.with(|shop| shop.objects[0]["metadata"]["ownerReferences"] = json!([{"kind": "Job", "name": "cart"}]))
    };
    job(done("upload")).is(Health::Idle, "(JobNeverEnds)");
    job(running("upload")).is(Health::Starting, "");
}

#[test]
fn a_failing_component_is_named_without_its_password_and_before_the_app_that_exits_with_it() {
    let shop = || Shop::new().unready(5, crashing("app", 5)).unready(5, crashing("daprd", 1));
    let fatal = "Fatal error from runtime: process component ledger error";
    let words = shop().logs(5, &[REDIS, fatal]).is(Health::Down, "ComponentFailed");
    assert!(
        words.contains("ledger fails to start: redis store: error connecting to redis at redis://:***@"),
        "{words}"
    );
    assert!(words.contains("start its server"), "{words}");
    let blind = shop().with(|shop| shop.answers().log = Err(Unseen::Forbidden("get pods/log".into())));
    assert!(blind.is(Health::Down, "SidecarExited").contains("why is not known: you may not get pods/log"));
    let ignored = Shop::new().and(sample::component("ledger", "state.in-memory", &[])).logs(900, &[REDIS]);
    ignored.is(Health::Healthy, "(ComponentFailed)");
}

#[test]
fn a_service_of_the_control_plane_that_is_down_is_blamed() {
    let waiting = Shop::new().unready(90, running("daprd")).logs(80, &["Fetching initial identity"]);
    assert!(waiting.is(Health::Down, "ControlPlaneUnreachable").contains("NetworkPolicy"));
    let shop = Shop::new().unready(90, running("daprd")).logs(1, &["Failed to connect to scheduler host: refused"]);
    assert!(shop.is(Health::Down, "ControlPlaneUnreachable").contains("NetworkPolicy"));
    let shop = shop.with(|shop| shop.evidence.stopped = vec![Role::Scheduler]);
    assert!(shop.is(Health::Down, "ControlPlaneUnreachable").contains("scheduler has no ready replica"));
}

#[test]
fn a_health_check_is_a_fault_while_it_fails_in_all_pods() {
    let flags = ["--app-port=8080", "--enable-app-health-check=true", "--log-level=warn"];
    let shop = |lines: &[&str]| Shop::new().flags(&flags[..2]).logs(90, lines);
    shop(&["App health probes starting"]).is(Health::Degraded, "AppUnhealthy");
    shop(&["App entered un-healthy status", "App entered healthy status"]).is(Health::Healthy, "");
    shop(&["App entered un-healthy status"]).flags(&flags).is(Health::Healthy, "");
    shop(&["App entered un-healthy status"])
        .with(|shop| shop.add_pod("cart-1", "cart"))
        .is(Health::Healthy, "(AppUnhealthy)");
}

#[test]
fn an_unreadable_list_of_subscriptions_is_a_fault_only_if_a_subscription_names_the_app() {
    let page = ["failed to subscribe to topics: error getting topics from app: invalid character '<'"];
    subscriber(&["cart"]).logs(900, &page).is(Health::Degraded, "SubscriptionsUnreadable");
    subscriber(&[]).logs(900, &page).is(Health::Healthy, "(SubscriptionsUnreadable)");
    let login = ["app returned http status code 401 from subscription endpoint"];
    subscriber(&["cart"]).logs(900, &login).is(Health::Healthy, "(SubscriptionsUnreadable)");
    let own =
        json!({"subscriptions": [{"pubsubname": "event", "type": "PROGRAMMATIC"}], "components": [{"name": "events"}]});
    assert!(Shop::new().reports(own).is(Health::Degraded, "NoPubSub").contains("let the app name events"));
}

#[test]
fn jobs_are_a_fault_without_a_port_or_if_they_keep_failing_but_not_if_they_are_only_late() {
    Shop::new().flags(&[]).is(Health::Healthy, "");
    Shop::new().flags(&[]).job(None, 0).is(Health::Degraded, "NoAppPort");
    Shop::new().job(None, 5).is(Health::Degraded, "JobsFail");
    Shop::new().job(None, 0).is(Health::Healthy, "(JobsLate)");
    assert!(Shop::new().job(None, 0).reports(json!({})).is(Health::Degraded, "JobsWait").contains("not connected"));
    assert!(Shop::new().job(Some("Gone/1"), 0).is(Health::Healthy, "(JobsWait)").contains("no host of Gone"));
    Shop::new().job(Some("Gone/1"), 0).job(None, 0).reports(json!({})).is(Health::Degraded, "JobsWait");
}

#[test]
fn a_job_that_waits_for_a_further_attempt_is_a_fault_only_if_it_recurs_and_still_fails() {
    let shop = |schedule: Option<&str>, seconds| {
        Shop::new().job(None, 6).logs(seconds, &["failed to invoke schedule app job: no route"]).with(|shop| {
            let job = &mut shop.evidence.jobs.as_mut().unwrap().jobs[0];
            (job.waits, job.due, job.schedule) = (true, Some(ago(-60)), schedule.map(Into::into));
        })
    };
    assert!(shop(None, 10).is(Health::Healthy, "(JobsFail) (JobsFail)").contains("waits for another attempt"));
    shop(Some("@every 1m"), 10).is(Health::Degraded, "JobsFail (JobsFail)");
    shop(Some("@every 1h"), 600).is(Health::Healthy, "(JobsFail)");
}

#[test]
fn a_job_that_was_given_up_is_a_fault_only_if_its_last_three_ticks_were() {
    let shop = |ticks_in_a_row, finished_ticks, seconds| {
        Shop::new().job(None, 0).logs(seconds, &["failed to invoke schedule app job: no route"]).with(|shop| {
            let (namespace, app_id, name, last_failure) = ("shop".into(), "cart".into(), "wake".into(), ago(seconds));
            let jobs = shop.evidence.jobs.as_mut().unwrap();
            jobs.given_up =
                vec![GivenUp { namespace, app_id, name, last_failure, ticks_in_a_row, finished_ticks: 9, ..default() }];
            (jobs.jobs[0].due, jobs.jobs[0].finished_ticks) = (Some(ago(-60)), finished_ticks);
        })
    };
    let words = shop(3, 9, 7200).is(Health::Degraded, "JobsGivenUp");
    assert!(words.contains("retries are exhausted for 3 ticks of the job wake: no route"), "{words}");
    shop(2, 9, 10).is(Health::Healthy, "(JobsGivenUp)");
    shop(3, 10, 10).is(Health::Healthy, "(JobsGivenUp)");
    shop(3, 10, 3600).is(Health::Healthy, "");
    let silent = Jobs { given_up_not_known: Some("no answer".into()), ..default() };
    shop(3, 9, 10).with(|shop| shop.evidence.jobs = Ok(silent)).is(Health::Unknown, "(JobsFail)");
}

#[test]
fn actors_need_a_store_from_1_18_on_a_type_of_their_own_and_placement() {
    let placed = |version| Shop::new().reports(host(version, "placement: connected"));
    placed("1.18.3").is(Health::Degraded, "NoActorStore");
    placed("1.17.5").is(Health::Healthy, "(NoActorStore)");
    placed("1.18.3").and(actor_store()).is(Health::Healthy, "");
    let shared = placed("1.18.3").and(actor_store()).with(|shop| {
        shop.add_pod("west-0", "west");
        shop.evidence.answers.get_mut("shop/west-0").unwrap().reported = shop.answers().reported.clone();
    });
    assert!(shared.is(Health::Degraded, "ActorTypeShared").contains("also hosted by west"));
    let cut_off = || Shop::new().and(actor_store()).reports(host("1.18.3", "placement: disconnected"));
    cut_off().is(Health::Healthy, "(NotPlaced)");
    cut_off().logs(1, &["Failed to connect to placement service"; 5]).is(Health::Degraded, "NotPlaced");
}

#[test]
fn a_missing_service_is_a_note_and_one_that_selects_no_pod_a_fault() {
    let with = |spec: Option<Value>| {
        Shop::new().with(|shop| {
            shop.evidence.services =
                Ok(spec.map(|spec| ("shop/cart-dapr".into(), sample::typed(&spec))).into_iter().collect());
        })
    };
    with(None).is(Health::Healthy, "(NoService)");
    with(Some(json!({"selector": {"app": "other"}}))).is(Health::Degraded, "ServiceSelectsNoPod");
}

#[test]
fn what_was_not_read_is_not_known_and_fails_no_strict_check() {
    let late = Shop::new().with(|shop| shop.evidence.answers.clear());
    late.is(Health::Unknown, "");
    let forbidden = Shop::new().with(|shop| shop.evidence.events = Err(Unseen::Forbidden("list events".into())));
    for (shop, part) in [(late, "the sidecar's report of cart-0: no answer"), (forbidden, "you may not list events")] {
        let report = Report::default().with_apps(&shop.judged(), now());
        let verdict = &report.checks[0].verdict;
        assert!(verdict.status == Status::Unknown && verdict.message.contains(part), "{verdict:?}");
        assert!(report.passes_strictly());
    }
}

#[test]
fn a_service_that_answers_with_an_error_is_not_called_unreachable() {
    let reason = |error: &str| {
        let line = format!("error from sentry SignCertificate: rpc error: code = Unavailable desc = {error}");
        let waiting = json!({"name": "daprd", "ready": false, "state": {"running": {}}});
        Shop::new().unready(600, waiting).logs(5, &[&line]).judged().apps[0].causes[0].reason
    };
    assert_eq!(reason("token review or pod look-up took too long"), "SidecarRefused");
    assert_eq!(reason("connection error: desc = transport: dial tcp: i/o timeout"), "ControlPlaneUnreachable");
}
