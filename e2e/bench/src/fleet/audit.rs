//! Counts the services' requests in the API server's audit log, because its metrics cannot tell them from the renewals of
//! watches.

use std::fs;

use anyhow::{Context as _, Result};
use tempfile::TempDir;

/// The services and the benchmark are the user `admin`. Only the benchmark asks for the metrics.
const POLICY: &str = "
apiVersion: audit.k8s.io/v1
kind: Policy
omitStages: [ResponseStarted, ResponseComplete]
rules:
  - { level: None, verbs: [watch] }
  - { level: None, resources: [{ group: coordination.k8s.io }] }
  - { level: None, nonResourceURLs: [/metrics] }
  - { level: Metadata, users: [admin] }
";

/// A temporary folder with the audit policy and the log.
pub struct AuditLog(TempDir);

impl AuditLog {
    pub fn new() -> Result<Self> {
        let folder = tempfile::tempdir()?;
        fs::write(folder.path().join("policy.yaml"), POLICY)?;
        Ok(Self(folder))
    }

    /// The flags that make the API server write this log. It is rotated only at a size that no run reaches.
    pub fn flags(&self) -> [String; 3] {
        let flag = |name: &str, file: &str| format!("--{name}={}", self.0.path().join(file).display());
        [flag("audit-policy-file", "policy.yaml"), flag("audit-log-path", "log"), "--audit-log-maxsize=10000".into()]
    }

    /// The requests so far, without watches and leases.
    pub fn requests(&self) -> Result<usize> {
        Ok(fs::read_to_string(self.0.path().join("log")).context("read the audit log")?.lines().count())
    }
}
