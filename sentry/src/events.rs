//! Kubernetes Events for the Secret with the trust bundle.

use k8s_openapi::api::core::v1::ObjectReference;
use runtime::events::{self, Report, Severity};

use crate::store::TRUST_BUNDLE;

#[derive(Debug, Clone)]
pub struct Events {
    recorder: events::Events,
    secret: ObjectReference,
}

impl Events {
    pub fn new(recorder: events::Events, namespace: &str) -> Self {
        let secret = ObjectReference {
            api_version: Some("v1".into()),
            kind: Some("Secret".into()),
            name: Some(TRUST_BUNDLE.into()),
            namespace: Some(namespace.into()),
            ..ObjectReference::default()
        };
        Self { recorder, secret }
    }

    /// Queues an Event about the Secret, which a background task sends. Never blocks.
    pub fn report(&self, severity: Severity, reason: &'static str, note: impl Into<String>) {
        self.recorder.report(Report { about: self.secret.clone(), severity, reason, note: note.into() });
    }
}
