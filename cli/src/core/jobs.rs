//! Jobs and their lateness, from the records that both schedulers show through etcd's API. Their data is dropped.

use std::collections::HashMap;

use jiff::{SignedDuration, Timestamp};
use prost::Message as _;
use proto::etcd::KeyValue;
use proto::scheduler::v1::job_target_metadata::Type as Target;
use proto::scheduler::v1::stored_job::Begin;
use proto::scheduler::v1::{JobMetadata, StoredCounter, StoredJob};
use schedule::Schedule;
use serde::Serialize;

use super::view::{Block, Cell, Tone};
use super::words::{count, span, when};

pub const JOBS: &str = "dapr/jobs/";
pub const COUNTERS: &str = "dapr/counters/";
/// The beginning of the actor types for workflows, which go on with `NAMESPACE.APP.` and their purpose.
pub const INTERNAL: &str = "dapr.internal.";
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
    pub finished_ticks: u32,
    pub failed_attempts: u32,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Jobs {
    /// Includes those that were not read.
    pub total: usize,
    /// The one that is due first comes first.
    pub jobs: Vec<Job>,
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

fn time(time: prost_types::Timestamp) -> Timestamp {
    Timestamp::new(time.seconds, time.nanos).unwrap_or(Timestamp::MAX)
}

impl Job {
    fn read(key: &str, record: &[u8], counter: Option<&[u8]>, now: Timestamp) -> Option<Self> {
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
        Some(Self {
            namespace: metadata.namespace,
            app_id: metadata.app_id,
            actor,
            name: key.strip_prefix(&prefix).unwrap_or(key).into(),
            schedule: request.schedule,
            due,
            late: due.is_some_and(|due| now.duration_since(due) > LATE),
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

    pub fn title(&self) -> String {
        match &self.actor {
            Some(actor) => format!("the reminder {} of {actor}", self.name),
            None => format!("the job {}", self.name),
        }
    }

    fn cells(&self, now: Timestamp) -> Vec<Cell> {
        let due = match self.due {
            None => Cell::toned("never", Tone::Warning),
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
    /// `now`: a time before the counters were read. `total`: the number of jobs, of which `jobs` may be a part.
    pub fn add(&mut self, jobs: &[KeyValue], counters: &[KeyValue], total: usize, now: Timestamp) {
        let counters =
            counters.iter().filter_map(|one| Some((one.key.strip_prefix(COUNTERS.as_bytes())?, &one.value[..])));
        let counters: HashMap<&[u8], &[u8]> = counters.collect();
        self.jobs.extend(jobs.iter().filter_map(|record| {
            let key = record.key.strip_prefix(JOBS.as_bytes())?;
            Job::read(&String::from_utf8_lossy(key), &record.value, counters.get(key).copied(), now)
        }));
        self.jobs.sort_by_key(|job| job.due);
        self.total += total;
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
        blocks
    }
}

#[cfg(test)]
mod tests {
    use proto::scheduler::v1::{JobTargetMetadata, StoredRequest, TargetActorReminder};

    use super::*;
    use crate::core::sample::now;

    fn ago(seconds: i64) -> prost_types::Timestamp {
        prost_types::Timestamp { seconds: now().as_second() - seconds, nanos: 0 }
    }

    fn record(folder: &str, value: Vec<u8>) -> KeyValue {
        KeyValue { key: format!("{folder}actorreminder||shop||Cart||a||b||c||d").into(), value, ..KeyValue::default() }
    }

    fn read(schedule: Option<&str>, begin: Begin, counter: Option<(u64, i64)>) -> Job {
        let actor = Target::Actor(TargetActorReminder { id: "a||b".into(), r#type: "Cart".into() });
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
        let mut jobs = Jobs::default();
        jobs.add(&[record(JOBS, job.encode_to_vec())], counter.as_slice(), 1, now());
        jobs.jobs.remove(0)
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
    fn the_counter_of_a_replaced_job_is_ignored() {
        assert_eq!(due(Some("@every 1h"), Begin::Start(ago(0)), Some((6, 9_000))), "in 60m");
    }

    #[test]
    fn names_and_actor_ids_may_contain_the_separator() {
        let job = read(None, Begin::DueTime(ago(0)), None);
        assert_eq!((job.actor.as_deref(), job.name.as_str()), (Some("Cart/a||b"), "c||d"));
    }
}
