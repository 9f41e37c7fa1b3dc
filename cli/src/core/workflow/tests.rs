//! Tests of the explanations for waiting and stuck workflows, with made-up instances of the app `cart`.
//! `e2e/tests/plugin/compat_stuck_workflows.rs` tests them with real histories.

use serde_json::{Value, json};

use super::steering::Action;
use super::wire::{Call, Child, Completed, Event, Failed, Failure, Fired, Raised, Router, State, Timer, What};
use super::*;
use crate::core::facts::log::Log;
use crate::core::facts::sidecar::{Metadata, Sidecar};
use crate::core::jobs::Job;
use crate::core::sample::{self, now};

fn at(seconds: i64) -> prost_types::Timestamp {
    prost_types::Timestamp { seconds: now().as_second() + seconds, nanos: 0 }
}

fn activity(name: &str) -> What {
    What::ActivityScheduled(Call { name: name.into(), input: Some("private".into()) })
}

fn failure(of: i32) -> What {
    let failure = Failure { kind: "IOError".into(), message: "no bank at https://a:hunter2@bank".into() };
    What::ActivityFailed(Failed { of, failure: Some(failure) })
}

fn timer(event: Option<&str>) -> What {
    What::TimerCreated(Timer { fires: Some(at(600)), event: event.map(raised), ..Timer::default() })
}

fn named_timer(name: &str, seconds: i64) -> What {
    What::TimerCreated(Timer { fires: Some(at(seconds)), name: Some(name.into()), ..Timer::default() })
}

fn raised(name: &str) -> Raised {
    Raised { name: name.into(), input: None }
}

fn reminder(actor: &str, failed_attempts: u32) -> Job {
    let (namespace, app_id, name) = ("shop".into(), "cart".into(), "new-event".into());
    let (actor, due, schedule) =
        (Some(format!("dapr.internal.shop.cart.{actor}")), Some(now() - SignedDuration::from_mins(1)), None);
    Job {
        namespace,
        app_id,
        actor,
        name,
        schedule,
        due,
        late: false,
        is_backdated: false,
        finished_ticks: 0,
        failed_attempts,
        waits: false,
    }
}

#[derive(Default)]
struct Case {
    /// The ID of each is its position.
    events: Vec<What>,
    target_app: Option<&'static str>,
    jobs: Vec<Job>,
    limits: Value,
    log: &'static str,
    lacks_worker: bool,
    is_cut_off: bool,
    /// Whether `jobs` are all that the scheduler has.
    are_all: bool,
    /// Seconds between two events. The first was five minutes ago.
    pace: i64,
    status: i32,
}

impl Case {
    fn of(events: impl Into<Vec<What>>) -> Self {
        Self { events: events.into(), ..Self::default() }
    }

    fn explained(self) -> Instance {
        let types = Vec::from_iter((!self.lacks_worker).then(|| json!({"type": "dapr.internal.shop.cart.workflow"})));
        let runtime = json!({"activeActors": types, "placement": "placement: connected"});
        let scheduler = json!({"connected_addresses": Vec::from_iter((!self.is_cut_off).then_some("a"))});
        let mut sidecar =
            sample::sidecar("cart-0", "cart", Ok(json!({"actorRuntime": runtime, "scheduler": scheduler})));
        sidecar.configuration = Some("limits".into());
        let configuration =
            json!({"metadata": {"namespace": "shop", "name": "limits"}, "spec": {"workflow": self.limits}});
        let mut hosts = Hosts::new(&[sidecar], self.jobs, &[configuration]);
        hosts.all_read_at = self.are_all.then(now);
        let mut instance = Instance::new(
            hosts.get("shop", "cart").unwrap(),
            "o::1",
            Some(State { status: self.status, updated: Some(at(-60)), ..State::default() }),
        );
        let router = Some(Router { target_app: self.target_app.map(Into::into) });
        let event = |(id, what)| Event {
            id,
            time: Some(at(-300 + self.pace * i64::from(id))),
            router: router.clone(),
            what: Some(what),
        };
        instance.history = Some(history::steps((0..).zip(self.events).map(event).collect()));
        instance.explain(&hosts, &[Log::read(self.log, None)], now());
        instance.drop_payloads();
        assert!(!["private", "hunter2"].iter().any(|secret| json!(instance).to_string().contains(secret)));
        instance
    }

    /// Returns the message and the fix.
    #[track_caller]
    fn is(self, reason: &str, is_stuck: bool) -> String {
        let standstill = self.explained().standstill.unwrap();
        assert_eq!((standstill.reason, standstill.is_stuck), (reason, is_stuck), "{standstill:?}");
        format!("{}; {}", standstill.message, standstill.fix.unwrap_or_default())
    }
}

#[test]
fn waiting_for_an_event_a_timer_a_child_or_an_activity_is_not_being_stuck() {
    let words = Case::of([timer(Some("paid in full"))]).is("Event", false);
    assert!(words.ends_with("dapr workflow raise-event -k -n shop -a cart 'o::1/paid in full'"), "{words}");
    Case::of([timer(Some("paid")), What::Raised(raised("PAID")), timer(None)]).is("Timer", false);
    assert!(
        Case::of([timer(None), What::TimerFired(Fired { of: 0 })]).is("Event", false).contains("only its code knows")
    );
    let child = What::ChildCreated(Child { instance: "o-2".into(), name: "ship".into(), input: None });
    assert!(Case::of([child]).is("Child", false).contains("describe workflow o-2"));
    assert!(Case::of([activity("charge")]).is("Activity", false).contains("charge has been running for 5m"));
}

/// daprd saves a new workflow before it schedules its start, which may then fail.
#[test]
fn a_workflow_that_has_not_started_waits_for_no_event() {
    let words = Case { status: Status::Pending as i32, ..Case::default() }.is("NotKnown", false);
    assert_eq!(words, "it has not started; if that lasts, the request that created it has failed; ");
}

/// The `dapr` CLI refuses an argument with a second slash.
#[test]
fn an_event_with_a_slash_is_raised_over_http() {
    let words = Case::of([timer(Some("paid/it's $all"))]).is("Event", false);
    let call = concat!(
        r#"sh -c 'echo $$; exec "$@"' - kubectl port-forward -n shop cart-0 :3500 | "#,
        r#"(read -r pid; trap 'kill "$pid"' EXIT; read -r _ _ address _ && curl -sS --fail-with-body -X POST "#,
        r#""$address/v1.0/workflows/dapr/o%3A%3A1/raiseEvent/paid%2Fit%27s%20%24all")"#,
    );
    assert!(words.ends_with(call), "{words}");
}

#[test]
fn a_sidecar_that_the_cli_cannot_use_is_called_over_http() {
    let command = |is_native, token: Option<&str>, action| {
        let mut pod = sample::pod("cart-0", "cart");
        let from = token.map(|secret| json!({"secretKeyRef": {"name": secret, "key": "token"}}));
        let mut daprd = json!({"name": "daprd", "env": [{"name": "DAPR_API_TOKEN", "valueFrom": from}]});
        pod["spec"] = if is_native {
            daprd["restartPolicy"] = "Always".into();
            json!({"containers": [], "initContainers": [daprd]})
        } else {
            json!({"containers": [daprd]})
        };
        let sidecar = Sidecar::new(&sample::read_pod(&pod), Ok(Metadata::default()), &[]);
        Instance::new(Hosts::new(&[sidecar], Vec::new(), &[]).entry("shop", "cart"), "o::1", None).command(action)
    };
    assert_eq!(command(false, None, Action::Suspend).unwrap(), "dapr workflow suspend -k -n shop -a cart o::1");
    let native = command(true, None, Action::Suspend).unwrap();
    assert!(native.ends_with(r#"POST "$address/v1.0/workflows/dapr/o%3A%3A1/pause")"#), "{native}");
    assert_eq!(command(true, None, Action::Rerun), None);
    let header = r#"-H "dapr-api-token: $(kubectl get secret -n shop api -o 'go-template={{index .data "token" | base64decode}}')" "$address"#;
    assert!(command(false, Some("api"), Action::Purge).unwrap().contains(header));
}

#[test]
fn no_command_is_printed_for_an_app_without_a_sidecar() {
    let mut hosts = Hosts::default();
    let state = State { status: 7, ..State::default() };
    let mut instance = Instance::new(hosts.entry("shop", "cart"), "o::1", Some(state));
    instance.explain(&hosts, &[], now());
    let shown = format!("{instance:?} {:?}", instance.view(now()));
    assert!(shown.contains("Suspended") && !shown.contains("dapr workflow"), "{shown}");
}

#[test]
fn an_activity_that_has_failed_three_times_is_stuck_unless_the_workflow_has_gone_on() {
    let failures =
        |times: i32| -> Vec<What> { (0..times).flat_map(|at| [activity("charge"), failure(2 * at)]).collect() };
    let words = Case::of([failures(3), vec![named_timer("charge-retry", 600)]].concat()).is("ActivityFails", true);
    assert!(
        words.contains("charge has failed 3 times: IOError: no bank at https://a:***@bank; the next attempt is in 10m"),
        "{words}"
    );
    Case::of([failures(2), vec![activity("charge")]].concat()).is("ActivityFails", false);
    Case::of([failures(3), vec![timer(Some("decision"))]].concat()).is("Event", false);
    let words =
        Case { pace: 5, ..Case::of([failures(3), vec![named_timer("new-card", 86_400)]].concat()) }.is("Timer", false);
    assert!(
        words.contains("event new-card; whether the scheduler has that timer is not known; before that, the activity charge has failed 3") && !words.contains("terminate"),
        "{words}"
    );
    let done = What::ActivityCompleted(Completed { of: 6, output: Some("private".into()) });
    Case::of([failures(3), vec![activity("charge"), done, timer(None)]].concat()).is("Timer", false);
}

#[test]
fn a_missing_worker_is_named_also_if_it_is_that_of_another_app() {
    assert!(Case { lacks_worker: true, ..Case::of([timer(None)]) }.is("NoWorker", true).contains("no workflow worker"));
    let words = Case { target_app: Some("bank"), ..Case::of([activity("charge")]) }.is("AppUnreachable", true);
    assert!(words.contains("charge needs the app bank, which has no running sidecar"), "{words}");
    let log = "Workflow actor 'o::1': execution failed with a recoverable error and will be retried later: \
               'did not find address for actor 'dapr.internal.shop.bank.activity/o::1::0::1''";
    Case { jobs: vec![reminder("workflow/o::1", 1)], log, ..Case::default() }.is("AppUnreachable", true);
    Case { jobs: vec![reminder("workflow/o::1", 3)], ..Case::default() }.is("TurnFails", true);
}

#[test]
fn a_limit_is_named_only_if_more_activities_are_due_than_it_allows() {
    let case = |limit: u8| Case {
        jobs: vec![reminder("activity/o::1::0::1", 0), reminder("activity/other::0::1", 0)],
        limits: json!({"maxConcurrentActivityInvocations": limit}),
        ..Case::of([activity("charge")])
    };
    assert!(case(1).is("Limit", false).contains("raise spec.workflow.maxConcurrentActivityInvocations"));
    case(2).is("Activity", false);
}

#[test]
fn a_loop_is_stuck_although_other_steps_follow_its_failures() {
    let done = |of| What::ActivityCompleted(Completed { of, output: None });
    let round = |at| [activity("charge"), failure(4 * at), activity("log"), done(4 * at + 2)];
    let events: Vec<_> = (0..5).flat_map(round).chain([named_timer("", 20)]).collect();
    assert!(Case { pace: 15, ..Case::of(events) }.is("ActivityFails", true).contains("charge has failed 5 times"));
}

#[test]
fn each_open_step_is_compared_with_its_reminder() {
    let case = |step, jobs: &[Job]| Case { jobs: jobs.into(), are_all: true, ..Case::of([step]) };
    let wake = Job { name: "timer-0".into(), ..reminder("workflow/o::1", 0) };
    let run = |failed_attempts| [reminder("activity/o::1::0::1", failed_attempts)];
    assert!(case(timer(None), &[]).is("WorkLost", true).contains("no reminder for the timer"));
    assert!(case(activity("charge"), &[]).is("WorkLost", true).contains("no reminder for the activity charge"));
    Case { are_all: false, ..case(timer(None), &[]) }.is("Timer", false);
    case(timer(None), std::slice::from_ref(&wake)).is("Timer", false);
    assert!(Case { is_cut_off: true, ..case(timer(None), &[wake]) }.is("NotConnected", true).contains("the scheduler"));
    case(activity("charge"), &run(0)).is("Activity", false);
    case(activity("charge"), &[reminder("workflow/o::1", 0)]).is("Activity", false);
    let log = "o::1::0::1: execution failed with an error: too large";
    assert!(Case { log, ..case(activity("charge"), &run(3)) }.is("TurnFails", true).contains("too large"));
    let misspelt = Case::of([timer(Some("approved")), What::Raised(raised("aproved"))]).is("Event", false);
    assert!(misspelt.contains("an event aproved has arrived instead"), "{misspelt}");
}

#[test]
fn a_parent_shows_a_child_that_is_suspended_has_ended_or_is_missing() {
    let parent = |child: Option<Status>| {
        let created = What::ChildCreated(Child { instance: "o::1".into(), name: "ship".into(), input: None });
        let parent = Instance { id: "parent".into(), ..Case::of([created]).explained() };
        let mut all = Workflows { instances: vec![parent], read_at: now(), ..Workflows::default() };
        let missing = if child.is_none() { all.unread_children() } else { Vec::new() };
        all.instances.extend(child.map(|status| Case { status: status as i32, ..Case::default() }.explained()));
        all.blame_children(&missing);
        all.instances.remove(0).standstill.map(|it| (it.reason, it.is_stuck, it.message.contains("suspended"))).unwrap()
    };
    assert_eq!(parent(Some(Status::Running)), ("Child", false, false));
    assert_eq!(parent(Some(Status::Suspended)), ("Child", false, true));
    assert_eq!([parent(Some(Status::Completed)), parent(None)], [("WorkLost", true, false); 2]);
}

#[test]
fn quick_retries_and_the_janitor_are_no_cause() {
    Case { jobs: vec![Job { due: Some(now()), ..reminder("workflow/o::1", 3) }], ..Case::default() }.is("Turn", false);
    let janitor = Job { name: "new-event-janitor".into(), ..reminder("workflow/o::1", 0) };
    Case { jobs: vec![janitor], ..Case::default() }.is("Event", false);
}

#[test]
fn a_child_that_cannot_tell_its_parent_makes_both_stuck() {
    let jobs = vec![Job { name: "parent-notify".into(), ..reminder("workflow/o::1", 9) }];
    let created = What::ChildCreated(Child { instance: "o::1".into(), name: "ship".into(), input: None });
    let parent = Instance { id: "parent".into(), ..Case::of([created]).explained() };
    let mut all = Workflows { instances: vec![parent], ..Workflows::default() };
    assert_eq!(all.unread_children(), [["shop", "cart", "o::1"]]);
    all.instances.push(Case { jobs, status: 1, ..Case::default() }.explained());
    all.blame_children(&[]);
    assert!(
        json!(all.instances[0]).to_string().contains("its child o::1 is stuck: it has ended, but has failed 9 times")
    );
    assert!(format!("{:?}", all.counts_view()).contains("1 completed, stuck; 1 running, stuck"));
}

#[test]
fn an_end_that_is_stored_before_its_beginning_still_ends_its_step() {
    let paid = What::ActivityCompleted(Completed { of: 3, output: Some("paid".into()) });
    let all = [paid, failure(4), What::TimerFired(Fired { of: 5 }), activity("pay"), activity("mail"), timer(None)];
    let events =
        (0..).zip(all).map(|(id, what)| Event { id, time: Some(at(id.into())), what: Some(what), ..Event::default() });
    let steps = history::steps(events.collect());
    assert!(steps.len() == 3 && steps.iter().all(|step| step.ended == step.began), "{steps:?}");
    assert_eq!((steps[0].output.as_deref(), steps[1].error.is_some()), (Some("paid"), true));
}
