//! Decodes jobs and reminders from the records that both upstream's scheduler and this project's expose through the
//! etcd API, and computes whether each is late. A *tick* is one time at which a job is due. The jobs' payloads are
//! dropped.

use std::collections::HashMap;

use jiff::{SignedDuration, Timestamp};
use prost::Message as _;
use proto::etcd::KeyValue;
use proto::jobs::v1::Inspection;
use proto::scheduler::v1::job_target_metadata::Type as Target;
use proto::scheduler::v1::stored_job::Begin;
use proto::scheduler::v1::{JobMetadata, StoredCounter, StoredJob};
use schedule::Schedule;
use serde::Serialize;

use super::facts::given_up::{self, GivenUp};
use super::output::view::{Block, Cell, Tone};
use super::output::words::{count, span, when};

/// The etcd key prefix of job records.
pub const JOBS: &str = "dapr/jobs/";
/// The etcd key prefix of the records that count a job's ticks and failed attempts.
pub const COUNTERS: &str = "dapr/counters/";
/// The prefix of daprd's internal actor types for workflows. A full type is, for example,
/// `dapr.internal.NAMESPACE.APP.workflow`.
pub const INTERNAL: &str = "dapr.internal.";
/// The name of a recurring reminder that each unfinished workflow has if the feature `WorkflowsFastPath` is on. It is
/// harmless if its ticks are dropped.
pub const JANITOR: &str = "new-event-janitor";
/// How long a job may be due before it counts as late. The margin is needed because a tick stays due while its call
/// runs, and because clocks differ.
const LATE: SignedDuration = SignedDuration::from_secs(5);

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Job {
    pub namespace: String,
    pub app_id: String,
    /// For a reminder, its actor as "TYPE/ID". `None` for a job of an app.
    pub actor: Option<String>,
    pub name: String,
    pub schedule: Option<String>,
    /// The time of the next unfinished tick, or of the retry that the job waits for. `None` if the schedule cannot be
    /// parsed, or has no further tick.
    pub due: Option<Timestamp>,
    pub late: bool,
    /// Whether `due` is too early to judge lateness by. daprd dates the steps of a workflow back to the workflow's
    /// start, and this is set if the scheduler does not report when the step was really stored.
    pub is_backdated: bool,
    pub finished_ticks: u32,
    pub failed_attempts: u32,
    /// Whether the job has no failure policy, has failed four times, and waits for a retry at `due`.
    pub waits: bool,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::struct_field_names, reason = "the name in JSON")]
pub struct Jobs {
    /// The number of matching jobs in the scheduler, including those that were not read because of a limit.
    pub total: usize,
    /// The jobs that were read, sorted by due time.
    pub jobs: Vec<Job>,
    /// The jobs with a tick whose delivery retries were exhausted, latest failure first.
    pub given_up: Vec<GivenUp>,
    /// Why `given_up` may be incomplete, for example because a replica did not answer.
    pub given_up_not_known: Option<String>,
}

/// The scheduler's raw records for the jobs with one key prefix.
pub struct Records {
    pub jobs: Vec<KeyValue>,
    pub counters: Vec<KeyValue>,
    /// The number of jobs with the prefix. `jobs` has fewer if the read was limited.
    pub total: usize,
    /// The time just before the counters were read, against which lateness is measured.
    pub now: Timestamp,
}

/// The key prefixes that select all jobs and all reminders of one namespace, or of all namespaces for `None`.
pub fn in_namespace(namespace: Option<&str>) -> Vec<String> {
    let rest = namespace.map(|namespace| format!("{namespace}||")).unwrap_or_default();
    vec![format!("app||{rest}"), format!("actorreminder||{rest}")]
}

/// The key prefixes that select an app's jobs, the reminders of its workflows, and the reminders of the actor types
/// that it hosts.
pub fn of_app<'a>(namespace: &str, app_id: &str, actor_types: impl Iterator<Item = &'a str>) -> Vec<String> {
    let own = actor_types.filter(|name| !name.starts_with(INTERNAL));
    let reminders = own.map(|name| format!("actorreminder||{namespace}||{name}||"));
    [format!("app||{namespace}||{app_id}||"), format!("actorreminder||{namespace}||{INTERNAL}{namespace}.{app_id}.")]
        .into_iter()
        .chain(reminders)
        .collect()
}

pub fn title(name: &str, actor: Option<&str>) -> String {
    match actor {
        Some(actor) => format!("the reminder {name} of {actor}"),
        None => format!("the job {name}"),
    }
}

fn time(time: prost_types::Timestamp) -> Timestamp {
    Timestamp::new(time.seconds, time.nanos).unwrap_or(Timestamp::MAX)
}

/// The earliest time at which a replica knows that the job with this version (its `partition_id`) was already stored.
/// It is `now` if the job is newer than all that the replicas have noted, and `None` if no replica has answered.
fn arrival(version: u64, inspections: &[Inspection], now: Timestamp) -> Option<Timestamp> {
    let of_replica = |replica: &Inspection| {
        let noted = replica.arrivals.get(replica.arrivals.partition_point(|arrival| arrival.version < version));
        noted.and_then(|arrival| arrival.time).map_or(now, time).min(now)
    };
    inspections.iter().map(of_replica).min()
}

impl Job {
    fn read(
        key: &str,
        record: &[u8],
        counter: Option<&[u8]>,
        inspections: &[Inspection],
        now: Timestamp,
    ) -> Option<Self> {
        let stored = StoredJob::decode(record).ok()?;
        let request = stored.job?;
        let metadata = JobMetadata::decode(request.metadata?.value.as_slice()).ok()?;
        let (actor, prefix) = match metadata.target?.r#type? {
            Target::Actor(actor) => (
                Some(format!("{}/{}", actor.r#type, actor.id)),
                format!("actorreminder||{}||{}||{}||", metadata.namespace, actor.r#type, actor.id),
            ),
            Target::Job(_) => (None, format!("app||{}||{}||", metadata.namespace, metadata.app_id)),
        };
        let counter = counter.and_then(|counter| StoredCounter::decode(counter).ok());
        let counter = counter.filter(|counter| counter.job_partition_id == stored.partition_id).unwrap_or_default();
        let after = |last| Schedule::parse(request.schedule.as_ref()?).ok()?.next(last);
        let due = match (counter.last_trigger, stored.begin?) {
            (Some(last), _) | (None, Begin::Start(last)) => after(time(last)),
            (None, Begin::DueTime(first)) => Some(time(first)),
        };
        let due = counter.next_attempt.map(time).or(due);
        let name = key.strip_prefix(&prefix).unwrap_or(key);
        let is_step = actor.as_ref().is_some_and(|actor| actor.starts_with(INTERNAL))
            && (name == "run-activity" || name.starts_with("new-event"));
        let arrived = is_step.then(|| arrival(stored.partition_id, inspections, now)).flatten();
        let (due, is_backdated) = (due.max(arrived), is_step && arrived.is_none());
        Some(Self {
            namespace: metadata.namespace,
            app_id: metadata.app_id,
            actor,
            name: name.into(),
            schedule: request.schedule,
            due,
            late: !is_backdated && due.is_some_and(|due| now.duration_since(due) > LATE),
            is_backdated,
            finished_ticks: counter.count,
            failed_attempts: counter.attempts,
            waits: counter.next_attempt.is_some(),
        })
    }

    pub fn actor_type(&self) -> Option<&str> {
        Some(self.actor.as_ref()?.split_once('/')?.0)
    }

    /// For a reminder of a workflow, the ID of the app that runs it. That may differ from `app_id`, the app that
    /// scheduled it.
    pub fn workflow_app(&self) -> Option<&str> {
        self.actor_type()?.strip_prefix(INTERNAL)?.split('.').nth(1)
    }

    /// The due time, unless it is backdated and so does not tell how long the job has really waited.
    pub fn due_since(&self) -> Option<Timestamp> {
        self.due.filter(|_| !self.is_backdated)
    }

    pub fn title(&self) -> String {
        title(&self.name, self.actor.as_deref())
    }

    fn cells(&self, now: Timestamp) -> Vec<Cell> {
        let due = match self.due {
            None => Cell::toned("never", Tone::Warning),
            Some(_) if self.is_backdated => "due".into(),
            Some(due) if self.late => Cell::toned(format!("{} late", span(now.duration_since(due))), Tone::Bad),
            Some(due) if due <= now => "now".into(),
            Some(due) if self.waits => Cell::toned(format!("retry {}", when(due, now)), Tone::Warning),
            Some(due) => when(due, now).into(),
        };
        let failed = self.failed_attempts;
        vec![
            (&self.namespace).into(),
            Cell::app(&self.namespace, &self.app_id),
            Cell::or_none(self.actor.as_ref()),
            (&self.name).into(),
            self.schedule.as_deref().unwrap_or("once").into(),
            due,
            self.finished_ticks.to_string().into(),
            Cell::toned(failed.to_string(), if failed > 0 { Tone::Warning } else { Tone::Plain }),
        ]
    }
}

impl Jobs {
    /// Decodes the records. `inspections` are the replicas' answers about given-up jobs and the times at which jobs
    /// were stored. It is empty for a scheduler without that API, such as upstream's.
    pub fn new(records: &[Records], inspections: &[Inspection]) -> Self {
        let mut all = Self { given_up: GivenUp::all(inspections), ..Self::default() };
        for Records { jobs, counters, total, now } in records {
            let counters =
                counters.iter().filter_map(|one| Some((one.key.strip_prefix(COUNTERS.as_bytes())?, &one.value[..])));
            let counters: HashMap<&[u8], &[u8]> = counters.collect();
            all.jobs.extend(jobs.iter().filter_map(|record| {
                let key = record.key.strip_prefix(JOBS.as_bytes())?;
                Job::read(&String::from_utf8_lossy(key), &record.value, counters.get(key).copied(), inspections, *now)
            }));
            all.total += total;
        }
        all.jobs.sort_by_key(|job| job.due);
        all
    }

    pub fn view(&self, max: usize, now: Timestamp) -> Vec<Block> {
        let rows = self.jobs.iter().take(max).map(|job| job.cells(now));
        let columns = &["namespace", "app", "actor", "name", "schedule", "due", "ticks", "failed attempts"];
        let mut blocks = vec![Block::table(columns, rows, "No jobs.")];
        let (read, late) = (self.jobs.len(), self.jobs.iter().filter(|job| job.late).count());
        if read > max {
            blocks.push(Block::note(format!("These {max} of {} are due first; {late} are late.", count(read, "job"))));
        }
        if read < self.total {
            let total = count(self.total, "job");
            blocks
                .push(Block::warning(format!("Incomplete: {read} of {total} were read, in the order of their names.")));
        }
        blocks.extend(given_up::view(&self.given_up, max, now));
        let not_known = self.given_up_not_known.as_ref();
        blocks.extend(
            not_known.map(|why| Block::note(format!("Not known: the jobs whose retries are exhausted; {why}."))),
        );
        blocks
    }
}

#[cfg(test)]
mod tests {
    use proto::jobs::v1::Arrival;
    use proto::scheduler::v1::{JobTargetMetadata, StoredRequest, TargetActorReminder};

    use super::*;
    use crate::core::sample::now;

    fn ago(seconds: i64) -> prost_types::Timestamp {
        prost_types::Timestamp { seconds: now().as_second() - seconds, nanos: 0 }
    }

    fn read(schedule: Option<&str>, begin: Begin, counter: Option<(u64, i64)>) -> Job {
        read_reminder(("Cart", "c||d"), schedule, begin, counter, &[])
    }

    fn read_reminder(
        (actor_type, name): (&str, &str),
        schedule: Option<&str>,
        begin: Begin,
        counter: Option<(u64, i64)>,
        inspections: &[Inspection],
    ) -> Job {
        let record = |folder: &str, value: Vec<u8>| {
            let key = format!("{folder}actorreminder||shop||{actor_type}||a||b||{name}").into();
            KeyValue { key, value, ..KeyValue::default() }
        };
        let actor = Target::Actor(TargetActorReminder { id: "a||b".into(), r#type: actor_type.into() });
        let target = Some(JobTargetMetadata { r#type: Some(actor) });
        let metadata =
            JobMetadata { app_id: "cart".into(), namespace: "shop".into(), target, ..JobMetadata::default() };
        let metadata = Some(prost_types::Any { type_url: String::new(), value: metadata.encode_to_vec() });
        let job = Some(StoredRequest { schedule: schedule.map(Into::into), metadata, ..StoredRequest::default() });
        let job = StoredJob { partition_id: 7, begin: Some(begin), expiration: None, job };
        let counter = counter.map(|(job_partition_id, last)| {
            let next_attempt = (name == "waiting").then(|| ago(-300));
            let counter =
                StoredCounter { job_partition_id, count: 3, last_trigger: Some(ago(last)), attempts: 0, next_attempt };
            record(COUNTERS, counter.encode_to_vec())
        });
        let (jobs, counters) = (vec![record(JOBS, job.encode_to_vec())], Vec::from_iter(counter));
        Jobs::new(&[Records { jobs, counters, total: 1, now: now() }], inspections).jobs.remove(0)
    }

    fn due(schedule: Option<&str>, begin: Begin, counter: Option<(u64, i64)>) -> String {
        read(schedule, begin, counter).cells(now())[5].text.clone()
    }

    #[test]
    fn lateness_counts_from_the_first_tick_that_is_not_finished() {
        assert_eq!(due(None, Begin::DueTime(ago(-600)), None), "in 10m");
        assert_eq!(due(None, Begin::DueTime(ago(5)), None), "now");
        assert_eq!(due(None, Begin::DueTime(ago(6)), None), "6s late");
        assert_eq!(due(Some("@every 1s"), Begin::Start(ago(9_000)), Some((7, 601))), "10m late");
        assert_eq!(due(Some("0 30 * * * *"), Begin::Start(ago(60)), None), "in 30m");
        assert_eq!(due(Some("nonsense"), Begin::Start(ago(60)), None), "never");
    }

    #[test]
    fn a_step_of_an_old_workflow_is_late_only_since_it_was_stored_but_its_timer_since_it_was_due() {
        let replica = |notes: &[(u64, i64)]| {
            let arrivals = notes.iter().map(|&(version, seconds)| Arrival { version, time: Some(ago(seconds)) });
            Inspection { arrivals: arrivals.collect(), ..Inspection::default() }
        };
        let due = |name, inspections: &[Inspection]| {
            let reminder = ("dapr.internal.shop.cart.workflow", name);
            read_reminder(reminder, None, Begin::DueTime(ago(1800)), None, inspections).cells(now())[5].text.clone()
        };
        let (running, restarted) = (replica(&[(6, 900), (7, 600), (9, 30)]), replica(&[(9, 10)]));
        assert_eq!(due("new-event-x", &[restarted.clone(), running]), "10m late");
        assert_eq!(due("run-activity", &[replica(&[(6, 900)])]), "now");
        assert_eq!(due("run-activity", &[]), "due");
        assert_eq!(due("timer-1", &[restarted]), "30m late");
    }

    #[test]
    fn a_job_that_waits_for_a_further_attempt_is_not_late() {
        let job =
            read_reminder(("Cart", "waiting"), Some("@every 1h"), Begin::Start(ago(9_000)), Some((7, 4_000)), &[]);
        assert_eq!((job.late, job.cells(now())[5].text.as_str()), (false, "retry in 5m"));
    }

    #[test]
    fn the_counter_of_a_replaced_job_is_ignored() {
        assert_eq!(due(Some("@every 1h"), Begin::Start(ago(0)), Some((6, 9_000))), "in 60m");
    }

    #[test]
    fn names_and_actor_ids_may_contain_the_separator() {
        let job = read(None, Begin::DueTime(ago(0)), None);
        assert_eq!((job.actor.as_deref(), job.name.as_str()), (Some("Cart/a||b"), "c||d"));
    }
}
