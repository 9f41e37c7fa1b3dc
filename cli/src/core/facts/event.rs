//! Kubernetes Events of the type Warning, and the table in which the web pages show them.

use std::collections::HashMap;

use jiff::Timestamp;
use k8s_openapi::api::core::v1 as k8s;

use super::resource::Survey;
use super::seen::Seen;
use crate::core::output::mask::quote;
use crate::core::output::view::{Block, Cell};
use crate::core::output::words::when;

#[derive(Clone, Debug)]
pub struct Event {
    pub namespace: String,
    /// The kind of the object that the Event is about.
    pub kind: String,
    /// The name of the object that the Event is about.
    pub name: String,
    pub reason: String,
    /// The raw message. It may contain credentials, so it must be masked before it is shown.
    pub message: String,
    pub first: Option<Timestamp>,
    pub last: Option<Timestamp>,
}

impl Event {
    /// Converts an Event. Its times are in different fields depending on whether it was written through the core API or
    /// through `events.k8s.io`, so both sets are read.
    pub fn read(event: k8s::Event) -> Self {
        let first = event.first_timestamp.map(|time| time.0).or(event.event_time.map(|time| time.0));
        let observed = event.series.and_then(|series| series.last_observed_time).map(|time| time.0);
        Self {
            namespace: event.metadata.namespace.unwrap_or_default(),
            kind: event.involved_object.kind.unwrap_or_default(),
            name: event.involved_object.name.unwrap_or_default(),
            reason: event.reason.unwrap_or_default(),
            message: event.message.unwrap_or_default(),
            first,
            last: observed.or(event.last_timestamp.map(|time| time.0)).or(first),
        }
    }
}

/// Builds a table of the Events that pass `is_wanted`, newest first. It includes only Events about an app, a Dapr
/// resource or the control plane. Any object whose name begins with `dapr-` counts as part of the control plane.
pub fn view(events: &Seen<Vec<Event>>, survey: &Survey, is_wanted: impl Fn(&Event) -> bool, now: Timestamp) -> Block {
    let events = match events {
        Ok(events) => events,
        Err(reason) => return Block::warning(format!("Not known: {reason}.")),
    };
    let mut pages = HashMap::<_, Vec<&str>>::new();
    for pod in &survey.pods {
        pages.insert(
            (&*pod.namespace, "Pod", &*pod.name),
            vec!["apps", &pod.namespace, pod.app_id.as_deref().unwrap_or_default()],
        );
    }
    for one in &survey.workloads {
        pages.insert((&one.namespace, one.kind.name(), &one.name), vec!["apps", &one.namespace, &one.app_id]);
    }
    for one in &survey.resources {
        pages.insert((&one.namespace, one.kind, &one.name), vec!["resources", &one.namespace, one.kind, &one.name]);
    }
    let mut events: Vec<_> = events.iter().filter(|event| is_wanted(event)).collect();
    events.sort_by_key(|event| std::cmp::Reverse(event.last));
    let rows = events.into_iter().filter_map(|event| {
        // Attribute the Event of a ReplicaSet to its Deployment, whose name is the ReplicaSet's without the trailing
        // hash.
        let deployment =
            event.name.rsplit_once('-').filter(|_| event.kind == "ReplicaSet").map(|(name, _)| ("Deployment", name));
        let (kind, name) = deployment.unwrap_or((&event.kind, &event.name));
        let of_control_plane = || event.name.starts_with("dapr-").then_some(&[][..]);
        let page = pages.get(&(&*event.namespace, kind, name)).map(Vec::as_slice).or_else(of_control_plane)?;
        Some(vec![
            Cell::or_none(event.last.map(|last| when(last, now))),
            (&event.namespace).into(),
            Cell::from(format!("{}/{}", event.kind, event.name)).linked(page),
            (&event.reason).into(),
            quote(&event.message).into(),
        ])
    });
    Block::table(&["last seen", "namespace", "object", "reason", "message"], rows, "No warnings.")
}
