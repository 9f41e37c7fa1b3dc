//! Jobs and their lateness, from the records that both schedulers show through etcd's API. Their data is dropped.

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

pub const JOBS: &str = "dapr/jobs/";
pub const COUNTERS: &str = "dapr/counters/";
/// The beginning of the actor types for workflows, which go on with `NAMESPACE.APP.` and their purpose.
pub const INTERNAL: &str = "dapr.internal.";
/// With `WorkflowsFastPath`, each unfinished workflow has this recurring reminder. Its ticks may be dropped.
pub const JANITOR: &str = "new-event-janitor";
/// A tick stays due while its call runs, and clocks differ.
const LATE: SignedDuration = SignedDuration::from_secs(5);

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Job {
    pub namespace: String,
    pub app_id: String,
    /// "TYPE/ID" of a reminder's actor.
    pub actor: Option<String>,
    pub name: String,
    pub schedule: Option<String>,
    /// The first tick that is not finished. `None` if the schedule cannot be read.
    pub due: Option<Timestamp>,
    pub late: bool,
    /// daprd has dated `due` back to the start of a workflow, and the scheduler does not tell when it was stored.
    pub is_backdated: bool,
    pub finished_ticks: u32,
    pub failed_attempts: u32,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
#[expect(clippy::struct_field_names, reason = "the name in JSON")]
pub struct Jobs {
    /// Includes those that were not read.
    pub total: usize,
    /// The one that is due first comes first.
    pub jobs: Vec<Job>,
    /// The latest comes first.
    pub given_up: Vec<GivenUp>,
    /// Why more jobs may have been given up.
    pub given_up_not_known: Option<String>,
}

/// The scheduler's records of the jobs with one prefix.
pub struct Records {
    pub jobs: Vec<KeyValue>,
    pub counters: Vec<KeyValue>,
    /// The number of jobs, of which `jobs` may be a part.
    pub total: usize,
    /// A time before the counters were read.
    pub now: Timestamp,
}

/// The beginnings of the keys of all jobs in one namespace, or in all.
pub fn in_namespace(namespace: Option<&str>) -> Vec<String> {
    let rest = namespace.map(|namespace| format!("{namespace}||")).unwrap_or_default();
    vec![format!("app||{rest}"), format!("actorreminder||{rest}")]
}

/// The same for an app's jobs, the steps of its workflows, and the reminders of the actor types that it hosts.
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

/// The time by which a job was certainly stored; `None` if no replica has answered.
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
        let after = |last| Schedule::parse(request.schedule.as_ref()?).ok()?.next(last, last);
        let due = match (counter.last_trigger, stored.begin?) {
            (Some(last), _) | (None, Begin::Start(last)) => after(time(last)),
            (None, Begin::DueTime(first)) => Some(time(first)),
        };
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
        })
    }

    pub fn actor_type(&self) -> Option<&str> {
        Some(self.actor.as_ref()?.split_once('/')?.0)
    }

    /// The app that runs it, if it is a step of a workflow. Another app may have scheduled it.
    pub fn workflow_app(&self) -> Option<&str> {
        self.actor_type()?.strip_prefix(INTERNAL)?.split('.').nth(1)
    }

    /// Since when it has been due, if that is known.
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
    /// `inspections`: the answers of the replicas, if they tell more than their records.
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

    pub fn view(&self, most: usize, now: Timestamp) -> Vec<Block> {
        let rows = self.jobs.iter().take(most).map(|job| job.cells(now));
        let columns = &["namespace", "app", "actor", "name", "schedule", "due", "ticks", "failed attempts"];
        let mut blocks = vec![Block::table(columns, rows, "No jobs.")];
        let (read, late) = (self.jobs.len(), self.jobs.iter().filter(|job| job.late).count());
        if read > most {
            blocks.push(Block::note(format!("These {most} of {} are due first; {late} are late.", count(read, "job"))));
        }
        if read < self.total {
            let total = count(self.total, "job");
            blocks
                .push(Block::warning(format!("Incomplete: {read} of {total} were read, in the order of their names.")));
        }
        blocks.extend(given_up::view(&self.given_up, most, now));
        let not_known = self.given_up_not_known.as_ref();
        blocks.extend(not_known.map(|why| Block::note(format!("Not known: the jobs that were given up; {why}."))));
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
            let counter = StoredCounter { job_partition_id, count: 3, last_trigger: Some(ago(last)), attempts: 0 };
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
    fn the_counter_of_a_replaced_job_is_ignored() {
        assert_eq!(due(Some("@every 1h"), Begin::Start(ago(0)), Some((6, 9_000))), "in 60m");
    }

    #[test]
    fn names_and_actor_ids_may_contain_the_separator() {
        let job = read(None, Begin::DueTime(ago(0)), None);
        assert_eq!((job.actor.as_deref(), job.name.as_str()), (Some("Cart/a||b"), "c||d"));
    }
}
