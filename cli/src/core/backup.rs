//! The layout of a backup folder, and the decisions of `restore`: what to do with the saved certificate authority (CA),
//! and whether upstream's scheduler can read a job.

use std::collections::BTreeMap;

use jiff::Timestamp;
use job_backup::upstream::Record;
use prost::Message as _;
use proto::scheduler::v1::StoredJob;
use schedule::{Schedule, ScheduleError};
use serde_json::{Value, json};

use super::facts::certificate::{chain_end, in_secret, issuer_chain};
use super::facts::object::typed;
use super::output::words::when;

/// The file with the jobs, in the format that the command `scheduler backup` writes.
pub const JOBS: &str = "jobs.backup";
/// The file that replaces `JOBS` in the backup that `--replace-jobs` makes of the jobs it deletes. Each job is its
/// length in eight bytes, big-endian, followed by a [`job_backup::upstream::Record`].
pub const UPSTREAM_JOBS: &str = "upstream-jobs.records";
/// The file with the CA's Secret, as a manifest that `kubectl create` accepts.
pub const CA: &str = "ca.json";
/// The file with the checksums, in the format of `sha256sum`.
pub const SUMS: &str = "SHA256SUMS";
/// The file with the Helm values. It has no checksum, because users may complete it.
pub const VALUES: &str = "values.yaml";
/// The file with the name of the control plane's namespace. It has no checksum.
pub const ORIGIN: &str = "namespace";
/// The name of the Secret that holds the CA, and of the ConfigMap with its public certificates.
pub const SECRET: &str = "dapr-trust-bundle";
/// The annotation of the scheduler's StatefulSet that records when `backup` last saved the jobs. Changing it restarts
/// no pod.
pub const LAST_BACKUP: &str = "backup.dapr.io/last";

/// What `restore` has to do with the cluster's Secret to restore the CA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CaStep {
    /// The Secret already holds the saved CA, so nothing is written.
    Keep,
    /// The Secret does not exist, and is created.
    Create,
    /// The Secret exists but is empty, and is filled.
    Fill,
    /// The Secret holds a different CA, which would be overwritten.
    Replace,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum BackupError {
    #[error("{SUMS}, line {0}: expected a SHA-256 sum, two spaces, and {JOBS} or {CA}")]
    Sums(usize),
    #[error("the Secret {SECRET} has no issuer's certificate that can be read")]
    NoIssuer,
    #[error("the issuer in the backup expired {0}, so sentry would not use it")]
    Expired(String),
}

/// The command of the `dapr` CLI that saves the jobs of the control plane in this namespace.
pub fn export_command(namespace: &str) -> String {
    format!("dapr scheduler export -k --scheduler-namespace {namespace} -o jobs.export")
}

pub fn write_sums(sums: &BTreeMap<&str, String>) -> String {
    sums.iter().map(|(file, sum)| [sum, "  ", file, "\n"].concat()).collect()
}

pub fn read_sums(text: &str) -> Result<BTreeMap<&'static str, String>, BackupError> {
    let line = |line: &str| {
        let (sum, file) = line.split_once(' ')?;
        let file = [JOBS, UPSTREAM_JOBS, CA]
            .into_iter()
            .find(|known| *known == file.trim_start_matches([' ', '*']).trim_end())?;
        (sum.len() == 64).then(|| (file, sum.to_lowercase()))
    };
    let lines = text.lines().enumerate().filter(|(_, text)| !text.trim().is_empty());
    lines.map(|(at, text)| line(text).ok_or(BackupError::Sums(at + 1))).collect()
}

/// Whether upstream's scheduler can read a job. That must be checked before a restore, because it crash-loops on a
/// stored schedule that it cannot parse.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Readable {
    Yes,
    /// The schedule names a time zone. It is readable only if the scheduler's image has the time zone database, as
    /// upstream's own images do.
    WithZones,
    No,
}

pub fn readable_by_upstream(record: &Record) -> Readable {
    let Some(request) = StoredJob::decode(&*record.job).ok().and_then(|job| job.job) else { return Readable::No };
    let Some(text) = request.schedule else { return Readable::Yes };
    match Schedule::parse(&text) {
        // `IntervalInTimeZone` is an `@every` schedule with a time zone. Such a job can only come from an older
        // upstream scheduler, which accepts it.
        Ok(_) | Err(ScheduleError::IntervalInTimeZone(_)) if text.contains("TZ=") => Readable::WithZones,
        Ok(_) => Readable::Yes,
        Err(_) => Readable::No,
    }
}

fn issuer_end(secret: &Value) -> Option<Timestamp> {
    let secret = typed(secret)?;
    chain_end(&issuer_chain(&secret)?, &in_secret(&secret, "ca.crt").unwrap_or_default())
}

/// The CA's Secret in the form in which it is saved. Fails if it has no readable issuer certificate.
pub fn saved_ca(secret: &Value) -> Result<Value, BackupError> {
    issuer_end(secret).ok_or(BackupError::NoIssuer)?;
    Ok(portable(secret))
}

/// Copies the Secret without the metadata that ties it to a cluster. Its labels and Helm's annotations stay, so that a
/// Helm release of the same name adopts it. All other annotations are dropped, because some are commands for sentry.
pub fn portable(secret: &Value) -> Value {
    let mut annotations = secret["metadata"]["annotations"].as_object().cloned().unwrap_or_default();
    annotations.retain(|key, _| key.starts_with("meta.helm.sh/") || key.starts_with("helm.sh/"));
    let metadata = json!({"name": SECRET, "labels": secret["metadata"]["labels"], "annotations": annotations});
    json!({"apiVersion": "v1", "kind": "Secret", "metadata": metadata, "type": secret["type"], "data": secret["data"]})
}

/// Decides how to restore the `saved` Secret, given the one that is `stored` in the cluster. Fails if the saved issuer
/// is unreadable, or if it would have to be written although it has expired and would not be renewed.
pub fn ca_step(saved: &Value, stored: Option<&Value>, now: Timestamp) -> Result<CaStep, BackupError> {
    let end = issuer_end(saved).ok_or(BackupError::NoIssuer)?;
    // An expired issuer is acceptable if it comes from an external authority, because sentry then has that authority
    // replace it.
    let is_renewed = saved["data"]["external-issuer.json"].is_string();
    match stored.map(|secret| &secret["data"]) {
        Some(data) if *data == saved["data"] => Ok(CaStep::Keep),
        _ if end <= now && !is_renewed => Err(BackupError::Expired(when(end, now))),
        None => Ok(CaStep::Create),
        Some(data) if data.as_object().is_none_or(serde_json::Map::is_empty) => Ok(CaStep::Fill),
        Some(_) => Ok(CaStep::Replace),
    }
}

#[cfg(test)]
mod tests {
    use base64::Engine as _;
    use base64::prelude::BASE64_STANDARD;

    use super::*;
    use crate::core::sample::{now, root};

    fn secret(days: i64) -> Value {
        let annotations = json!({"dapr.io/ca-reset": "true", "meta.helm.sh/release-name": "dapr"});
        json!({"metadata": {"uid": "1", "annotations": annotations}, "data": {"issuer.crt": BASE64_STANDARD.encode(root(days))}})
    }

    #[test]
    fn another_ca_is_never_taken_for_a_missing_one() {
        let saved = saved_ca(&secret(100)).unwrap();
        let partial = json!({"data": {"issuer.key": "a2V5"}});
        let steps = [Some(&saved), None, Some(&json!({})), Some(&secret(100)), Some(&partial)];
        let steps = steps.map(|stored| ca_step(&saved, stored, now()).unwrap());
        assert_eq!(steps, [CaStep::Keep, CaStep::Create, CaStep::Fill, CaStep::Replace, CaStep::Replace]);
        assert_eq!(ca_step(&secret(-3), None, now()), Err(BackupError::Expired("3d ago".into())));
    }

    #[test]
    fn an_expired_issuer_of_an_external_authority_is_restored() {
        let mut saved = secret(-3);
        saved["data"]["external-issuer.json"] = "e30=".into();
        assert_eq!(ca_step(&saved, None, now()), Ok(CaStep::Create));
    }

    #[test]
    fn a_saved_ca_has_no_command_for_sentry_and_an_empty_one_is_not_saved() {
        let metadata = &saved_ca(&secret(100)).unwrap()["metadata"];
        assert_eq!(metadata["annotations"], json!({"meta.helm.sh/release-name": "dapr"}));
        assert!(metadata["uid"].is_null());
        assert_eq!(saved_ca(&json!({"data": {}})), Err(BackupError::NoIssuer));
    }

    #[test]
    fn a_schedule_that_would_stop_upstreams_scheduler_is_found() {
        let readable = |text: Option<&str>| {
            let job =
                Some(proto::scheduler::v1::StoredRequest { schedule: text.map(Into::into), ..Default::default() });
            readable_by_upstream(&Record {
                job: StoredJob { job, ..StoredJob::default() }.encode_to_vec(),
                ..Record::default()
            })
        };
        let texts = [None, Some("@every 1h"), Some("CRON_TZ=Asia/Tokyo 0 0 3 * * *"), Some("TZ=Mars @daily")];
        assert_eq!(texts.map(readable), [Readable::Yes, Readable::Yes, Readable::WithZones, Readable::No]);
    }

    #[test]
    fn sums_name_only_the_files_of_a_backup() {
        let sums = BTreeMap::from([(CA, "a".repeat(64)), (JOBS, "b".repeat(64))]);
        assert_eq!(read_sums(&write_sums(&sums).replace('\n', "\r\n")), Ok(sums));
        assert_eq!(read_sums(&format!("\n{}  ../ca.json", "a".repeat(64))), Err(BackupError::Sums(2)));
    }
}
