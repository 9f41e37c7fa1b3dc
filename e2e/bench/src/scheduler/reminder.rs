//! Reminders of one actor type. Each has its own actor, whose id looks like a random UUID, and is due once within a
//! year. Both follow from its number, so the order of the numbers is neither that of the keys nor that of the times.

use std::time::{Duration, SystemTime};

use anyhow::{Context, Result};
use prost::Message as _;
use proto::scheduler::v1::stored_job::Begin;
use proto::scheduler::v1::{
    GetJobRequest, Job, JobMetadata, JobTargetMetadata, ScheduleJobRequest, StoredJob, TargetActorReminder,
    job_target_metadata,
};

use crate::load::NAMESPACE;

pub const APP_ID: &str = "carts";
pub const ACTOR_TYPE: &str = "Cart";
const YEAR_MS: u64 = 365 * 24 * 3600 * 1000;

/// The number is also its name.
#[derive(Debug, Clone, Copy)]
pub struct Reminder(pub usize);

impl Reminder {
    /// Time from its creation until it is due.
    pub fn delay(self) -> Duration {
        Duration::from_millis(self.random(0) % YEAR_MS)
    }

    pub fn request(self) -> ScheduleJobRequest {
        self.request_with_delay(self.delay())
    }

    pub fn request_with_delay(self, delay: Duration) -> ScheduleJobRequest {
        let job = Job { due_time: Some(format!("{}ms", delay.as_millis())), ..Job::default() };
        let metadata = self.metadata().encode_to_vec().into();
        ScheduleJobRequest { name: self.0.to_string(), job: Some(job), metadata, overwrite: true }
    }

    pub fn lookup(self) -> GetJobRequest {
        GetJobRequest { name: self.0.to_string(), metadata: Some(self.metadata()) }
    }

    /// Its key for `dapr scheduler`.
    pub fn key(self) -> Vec<u8> {
        format!("dapr/jobs/actorreminder||{NAMESPACE}||{ACTOR_TYPE}||{}||{}", self.actor_id(), self.0).into_bytes()
    }

    /// Its record for `dapr scheduler`. `other` is the record of another reminder.
    pub fn record(self, mut other: StoredJob, created: SystemTime) -> Result<Vec<u8>> {
        let request = other.job.as_mut().context("the record has no request")?;
        request.metadata.as_mut().context("the record has no metadata")?.value = self.metadata().encode_to_vec();
        request.due_time = Some(format!("{}ms", self.delay().as_millis()));
        other.begin = Some(Begin::DueTime((created + self.delay()).into()));
        other.partition_id = self.random(1);
        Ok(other.encode_to_vec())
    }

    fn metadata(self) -> JobMetadata {
        let actor = TargetActorReminder { id: self.actor_id(), r#type: ACTOR_TYPE.into() };
        let target = Some(JobTargetMetadata { r#type: Some(job_target_metadata::Type::Actor(actor)) });
        JobMetadata { app_id: APP_ID.into(), namespace: NAMESPACE.into(), target, concurrency_key: None }
    }

    fn actor_id(self) -> String {
        let digits = format!("{:016x}{:016x}", self.random(2), self.random(3));
        [&digits[..8], &digits[8..12], &digits[12..16], &digits[16..20], &digits[20..]].join("-")
    }

    /// One of its four values of the generator `SplitMix64`.
    fn random(self, which: u64) -> u64 {
        let bits = (self.0 as u64 * 4 + which + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }
}
