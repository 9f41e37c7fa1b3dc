//! The operator's record of one sidecar: its open update streams, and the version of each object that it was sent.
//!
//! Versions are recorded only for the *remembered* kinds, which sidecars never list again after their start:
//! Configurations, HTTPEndpoints and Resiliencies. Sidecars acknowledge nothing, so each record also says how certain
//! it is that the version has arrived.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use identity::AppId;

use super::timeline::Timeline;
use crate::core::Uptime;
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::distribution::object_version::{Change, Event, ObjectVersion};

/// An event counts as received if its connection is still up this long after it was sent. A broken connection is
/// noticed sooner: HTTP/2 pings are sent every 30 s, and time out after 20 s.
const RECEIVED_AFTER: Duration = Duration::from_mins(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    /// The number of the connection that carries the stream.
    pub connection: u64,
    /// The stream's own number, which is unique among all streams of the process.
    pub number: u64,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SidecarId {
    /// App id in the sidecar's certificate.
    pub app_id: AppId,
    /// The sidecar's IP address, which distinguishes the replicas of an app.
    pub address: Option<IpAddr>,
}

/// An event in the queue of a stream, or sent on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Delivery {
    stream: StreamId,
    /// When the event was handed to the connection; `None` while it is queued.
    sent_at: Option<Uptime>,
}

impl Delivery {
    /// Whether the event was sent more than [`RECEIVED_AFTER`] ago, so that it must have arrived.
    fn is_received(&self, now: Uptime) -> bool {
        self.sent_at.is_some_and(|sent_at| now.saturating_sub(sent_at) > RECEIVED_AFTER)
    }
}

/// Whether the sidecar has received what it was sent.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Certainty {
    /// The sidecar got the version in a reply, or was connected when the version was published.
    Sure,
    /// The event is queued or was sent on these streams, and is not known to be lost.
    InFlight(Vec<Delivery>),
    /// On every stream that carried the event, it was still queued when the stream ended, or the connection broke
    /// before it had certainly arrived.
    Lost,
    /// The sidecar's copy is unknown, because another operator process may have sent it any version.
    Unknown,
    /// Like `Unknown`, but the object has changed so recently that it must be sent again.
    Doubted,
}

/// The last version of an object that a sidecar was sent.
#[derive(Debug, Clone)]
struct Known {
    version: Option<Arc<ObjectVersion>>,
    /// Whether the sidecar was sent a deletion, or never had the object. Also true if `certainty` is `Unknown`.
    is_deleted: bool,
    certainty: Certainty,
}

impl Known {
    fn certain(version: Option<Arc<ObjectVersion>>) -> Self {
        Self { is_deleted: version.is_none(), version, certainty: Certainty::Sure }
    }

    fn unknown() -> Self {
        Self { version: None, is_deleted: true, certainty: Certainty::Unknown }
    }

    fn is_received_deletion(&self, now: Uptime) -> bool {
        let Certainty::InFlight(deliveries) = &self.certainty else {
            return false;
        };
        self.is_deleted && deliveries.iter().any(|delivery| delivery.is_received(now))
    }

    /// Drops the version to free its memory. The sidecar's copy becomes unknown, unless it is known to lack the object.
    fn forget_version(&mut self) {
        let is_lacking = self.is_deleted && self.certainty != Certainty::Lost;
        *self = if is_lacking { Self::certain(None) } else { Self::unknown() };
    }

    /// Keeps only the deliveries for which `may_arrive` is true. If none remains, the event counts as lost.
    fn retain(&mut self, may_arrive: impl Fn(&Delivery) -> bool) {
        if let Certainty::InFlight(deliveries) = &mut self.certainty {
            deliveries.retain(may_arrive);
            if deliveries.is_empty() {
                self.certainty = Certainty::Lost;
            }
        }
    }
}

/// A sidecar's copy of an object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SidecarCopy {
    /// There is no record, for example because another replica or an earlier process served the sidecar.
    Unknown,
    /// The sidecar may have missed a recent change.
    Doubted,
    Absent,
    /// The sidecar has this version, or will have it after the queued events.
    Version(Arc<ObjectVersion>),
    /// The last event, which updated the object to this version or deleted it, may have been lost.
    Uncertain(Arc<ObjectVersion>),
}

#[derive(Debug, Default)]
pub struct Sidecar {
    streams: Vec<(ApiKind, StreamId)>,
    /// The last version of each object that the sidecar was sent, by kind and name.
    known: BTreeMap<ApiKind, BTreeMap<Arc<str>, Known>>,
    /// The kinds of which the sidecar has received a complete list, so that it lacks any object without a record. For
    /// remembered kinds, the lists that a running sidecar requests do not count.
    listed: BTreeSet<ApiKind>,
    /// Objects that the sidecar got at its start with unresolved references.
    unresolved: BTreeSet<(ApiKind, Arc<str>)>,
    configuration: Option<String>,
    /// Whether an update stream for Configurations was opened since `configuration` was requested.
    has_opened_stream: bool,
    /// Whether `configuration` may be left over from an earlier sidecar with the same app id and address.
    is_inherited: bool,
    /// When the last stream closed, or the record was created. Meaningless while a stream is open.
    idle_since: Uptime,
    /// When the sidecar listed and watched each kind, in the order of [`ApiKind::ALL`].
    timelines: Box<[Timeline; ApiKind::ALL.len()]>,
}

impl Sidecar {
    /// Creates the record of a sidecar that has no streams yet.
    pub fn new(now: Uptime) -> Self {
        Self { idle_since: now, ..Self::default() }
    }

    /// Open streams of `kind`.
    pub fn streams(&self, kind: ApiKind) -> impl Iterator<Item = StreamId> {
        self.streams.iter().filter(move |(of_kind, _)| *of_kind == kind).map(|(_, stream)| *stream)
    }

    pub fn has_stream(&self, kind: ApiKind) -> bool {
        self.streams(kind).next().is_some()
    }

    pub fn timeline(&self, kind: ApiKind) -> &Timeline {
        &self.timelines[kind.index()]
    }

    pub fn timeline_mut(&mut self, kind: ApiKind) -> &mut Timeline {
        &mut self.timelines[kind.index()]
    }

    /// When the last event about an object of a remembered kind was handed to a connection.
    pub fn event_sent_at(&self, kind: ApiKind, name: &str) -> Option<Uptime> {
        let Certainty::InFlight(deliveries) = &self.known.get(&kind)?.get(name)?.certainty else {
            return None;
        };
        deliveries.iter().filter_map(|delivery| delivery.sent_at).min()
    }

    /// Name of the Configuration that the sidecar requested from this replica.
    pub fn configuration(&self) -> Option<&str> {
        self.configuration.as_deref()
    }

    /// Whether [`Sidecar::configuration`] may be left over from an earlier sidecar with the same app id and address.
    pub fn is_inherited(&self) -> bool {
        self.is_inherited
    }

    /// Records that the sidecar is starting, and has requested the Configuration `name`.
    pub fn request_configuration(&mut self, name: &str) {
        self.configuration = Some(name.to_owned());
        (self.has_opened_stream, self.is_inherited) = (false, false);
    }

    pub fn copy_of(&self, kind: ApiKind, name: &str) -> SidecarCopy {
        let Some(known) = self.known.get(&kind).and_then(|of_kind| of_kind.get(name)) else {
            return if self.listed.contains(&kind) { SidecarCopy::Absent } else { SidecarCopy::Unknown };
        };
        match (&known.version, known.is_deleted, &known.certainty) {
            (.., Certainty::Unknown) => SidecarCopy::Unknown,
            (.., Certainty::Doubted) => SidecarCopy::Doubted,
            (Some(version), _, Certainty::Lost) => SidecarCopy::Uncertain(Arc::clone(version)),
            (Some(version), false, _) => SidecarCopy::Version(Arc::clone(version)),
            (Some(_), true, _) | (None, ..) => SidecarCopy::Absent,
        }
    }

    /// Names of the objects that the sidecar was sent and may still have. Objects whose copy is unknown are not
    /// included.
    pub fn names(&self, kind: ApiKind) -> impl Iterator<Item = &Arc<str>> {
        let of_kind = self.known.get(&kind).into_iter().flatten();
        of_kind.filter(|(_, known)| !known.is_deleted || known.certainty == Certainty::Lost).map(|(name, _)| name)
    }

    /// Records `has` as the sidecar's copy if that copy is unknown. The caller knows that the sidecar was connected
    /// throughout, and so has the previously announced version. `None` means that it lacks the object, but does not
    /// override [`Sidecar::mark_unknown`].
    pub fn assume(&mut self, kind: ApiKind, name: &Arc<str>, has: Option<&Arc<ObjectVersion>>) {
        if self.copy_of(kind, name) == SidecarCopy::Unknown && (has.is_some() || !self.is_marked_unknown(kind, name)) {
            self.of_kind(kind).insert(Arc::clone(name), Known::certain(has.cloned()));
        }
    }

    fn is_marked_unknown(&self, kind: ApiKind, name: &str) -> bool {
        let known = self.known.get(&kind).and_then(|of_kind| of_kind.get(name));
        known.is_some_and(|known| known.certainty == Certainty::Unknown)
    }

    /// Whether the sidecar certainly lacks an object that this process never sent: a complete list lacked it, or
    /// the sidecar was connected when the object was created.
    pub fn lacks_unannounced(&self, kind: ApiKind, name: &str) -> bool {
        self.listed.contains(&kind) || self.has_stream(kind) && !self.is_marked_unknown(kind, name)
    }

    /// Records that another replica may have sent the object to the sidecar. Does nothing if its copy is known.
    pub fn mark_unknown(&mut self, kind: ApiKind, name: &Arc<str>) {
        if self.copy_of(kind, name) == SidecarCopy::Unknown {
            self.of_kind(kind).insert(Arc::clone(name), Known::unknown());
        }
    }

    /// Records that the sidecar may have missed a recent change of the object, whatever it was sent before.
    pub fn doubt(&mut self, kind: ApiKind, name: &Arc<str>) {
        let known = Known { version: None, is_deleted: false, certainty: Certainty::Doubted };
        self.of_kind(kind).insert(Arc::clone(name), known);
    }

    /// Records `versions` as the complete list of `kind` that the sidecar received at its start.
    ///
    /// A starting sidecar first requests its Configuration, then lists, and then opens streams. So if a stream of
    /// Configurations was already opened since the last request, that request may have come from an earlier sidecar.
    pub fn receive_first_list(&mut self, kind: ApiKind, versions: &[Arc<ObjectVersion>]) {
        self.is_inherited |= self.has_opened_stream;
        self.of_kind(kind).clear();
        self.mark_listed(kind);
        for version in versions {
            self.receive(kind, version);
        }
    }

    /// Records that the sidecar has received a complete list of `kind`.
    pub fn mark_listed(&mut self, kind: ApiKind) {
        self.listed.insert(kind);
    }

    /// Records that the sidecar received this version in the reply to a call.
    pub fn receive(&mut self, kind: ApiKind, version: &Arc<ObjectVersion>) {
        self.of_kind(kind).insert(version.name().into(), Known::certain(Some(Arc::clone(version))));
    }

    /// Records an event that was put into the queues of all streams of `kind`.
    pub fn push(&mut self, kind: ApiKind, name: &Arc<str>, change: Change, version: Arc<ObjectVersion>) {
        let deliveries = self.streams(kind).map(|stream| Delivery { stream, sent_at: None }).collect();
        let is_deleted = change == Change::Deleted;
        let known = Known { version: Some(version), is_deleted, certainty: Certainty::InFlight(deliveries) };
        self.of_kind(kind).insert(Arc::clone(name), known);
    }

    /// Records that an event was handed to the connection.
    pub fn sent(&mut self, kind: ApiKind, stream: StreamId, event: &Event, now: Uptime) {
        let is_deleted = event.change == Change::Deleted;
        if let Some(known) = self.of_kind(kind).get_mut(event.version.name())
            && known.is_deleted == is_deleted
            && known.version.as_ref().is_some_and(|version| Arc::ptr_eq(version, &event.version))
            && let Certainty::InFlight(deliveries) = &mut known.certainty
        {
            for delivery in deliveries.iter_mut().filter(|delivery| delivery.stream == stream) {
                delivery.sent_at = Some(now);
            }
        }
    }

    fn of_kind(&mut self, kind: ApiKind) -> &mut BTreeMap<Arc<str>, Known> {
        self.known.entry(kind).or_default()
    }

    pub fn open_stream(&mut self, kind: ApiKind, stream: StreamId) {
        self.streams.push((kind, stream));
        self.has_opened_stream |= kind == ApiKind::Configuration;
    }

    /// Removes a stream that has ended. The events that were still queued for it count as not delivered.
    pub fn close_stream(&mut self, kind: ApiKind, stream: StreamId, now: Uptime) {
        self.streams.retain(|(_, open)| *open != stream);
        if kind.is_remembered() {
            for known in self.of_kind(kind).values_mut() {
                known.retain(|delivery| delivery.stream != stream || delivery.sent_at.is_some());
            }
        }
        self.idle_since = now;
    }

    /// Whether the sidecar became idle exactly at `since`, and has opened no stream after that.
    pub fn is_idle_since(&self, since: Uptime) -> bool {
        self.is_idle() && self.idle_since == since
    }

    pub fn is_idle(&self) -> bool {
        self.streams.is_empty()
    }

    /// Records that a connection broke. Its events that were queued, or sent within the last minute, count as not
    /// delivered.
    pub fn connection_broke(&mut self, connection: u64, now: Uptime) {
        for known in self.known.values_mut().flat_map(BTreeMap::values_mut) {
            known.retain(|delivery| delivery.stream.connection != connection || delivery.is_received(now));
        }
    }

    /// Drops the records of deleted objects, once the sidecar has certainly received the deletion, or if it was never
    /// sent the object. `exists` says whether an object is still in the index.
    ///
    /// The sidecar then counts as lacking such an object, like any that is created while it is connected. The record of
    /// a Configuration that was sent stays: without it the copy would be unknown, and a re-created Configuration might
    /// not be sent. That costs little, because a sidecar receives only its own Configuration.
    pub fn forget_deleted(&mut self, now: Uptime, exists: &impl Fn(ApiKind, &str) -> bool) {
        let Self { streams, known, .. } = self;
        for (kind, of_kind) in known {
            let is_connected = streams.iter().any(|(of_stream, _)| of_stream == kind);
            let forgets_sent = is_connected && *kind != ApiKind::Configuration;
            of_kind.retain(|name, known| match known.version {
                Some(_) => !(forgets_sent && known.is_received_deletion(now)),
                None => exists(*kind, name),
            });
        }
    }

    /// Forgets that the sidecar has the versions that `is_old` selects.
    pub fn forget_versions(&mut self, is_old: &impl Fn(ApiKind, &ObjectVersion) -> bool) {
        for (kind, of_kind) in &mut self.known {
            let is_old = |known: &&mut Known| known.version.as_ref().is_some_and(|version| is_old(*kind, version));
            of_kind.values_mut().filter(is_old).for_each(Known::forget_version);
        }
    }

    /// Records which objects the sidecar got at its start with unresolved references.
    pub fn set_unresolved(&mut self, kind: ApiKind, names: Vec<Arc<str>>) {
        self.unresolved.retain(|(of_kind, _)| *of_kind != kind);
        self.unresolved.extend(names.into_iter().map(|name| (kind, name)));
    }

    pub fn forget_unresolved(&mut self, kind: ApiKind, name: &Arc<str>) {
        self.unresolved.remove(&(kind, Arc::clone(name)));
    }

    pub fn has_unresolved(&self, kind: ApiKind, name: &Arc<str>) -> bool {
        self.unresolved.contains(&(kind, Arc::clone(name)))
    }
}
