//! *Held* hosts: they have lost their stream, usually because its replica failed, but stay in the table for a while,
//! because they may still run actors. Their actor types are *frozen* meanwhile: no host gains one, because it would get
//! some of these actors. Each type has a hash ring of its own, so other types can change.
//!
//! After the loss of a replica or leader there may be thousands of them. Their total size, their types and the earliest
//! end of a hold are needed for many messages, so these are maintained on each change instead of being recomputed.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;
use std::sync::Arc;
use std::time::Duration;

use crate::core::moment::Moment;
use crate::core::sidecar::host::Entry;
use crate::core::sidecar::stream::StreamId;

#[derive(Clone, Debug)]
pub(in crate::core) struct Hold {
    pub entry: Entry,
    /// When the hold ends, unless the host reconnects before.
    pub until: Moment,
    /// The lost stream and when it was opened; `None` if only an earlier leader knew the stream.
    pub lost: Option<(StreamId, Moment)>,
}

impl Hold {
    /// Whether news of `stream`, which was opened at `opened`, may release this hold. That is so for the lost stream
    /// itself, for a later stream of the host, and for any stream if the lost one is unknown.
    pub fn is_answered_by(&self, stream: StreamId, opened: Moment) -> bool {
        self.lost.is_none_or(|(lost, since)| stream == lost || opened > since)
    }
}

/// Holds by host name.
#[derive(Clone, Debug, Default)]
pub(in crate::core) struct Holds {
    of_host: BTreeMap<Arc<str>, Hold>,
    /// The held hosts, ordered by the end of their hold.
    ends: BTreeSet<(Moment, Arc<str>)>,
    /// Estimated bytes that all held hosts add to an encoded table.
    table_bytes: usize,
    /// The number of held hosts of each frozen actor type.
    frozen: BTreeMap<Arc<str>, usize>,
}

impl Deref for Holds {
    type Target = BTreeMap<Arc<str>, Hold>;

    fn deref(&self) -> &Self::Target {
        &self.of_host
    }
}

impl FromIterator<(Arc<str>, Hold)> for Holds {
    fn from_iter<I: IntoIterator<Item = (Arc<str>, Hold)>>(holds: I) -> Self {
        let mut all = Self::default();
        holds.into_iter().for_each(|(name, hold)| all.insert(name, hold));
        all
    }
}

impl Holds {
    pub fn insert(&mut self, name: Arc<str>, hold: Hold) {
        self.remove(&name);
        self.table_bytes += hold.entry.table_bytes(&name);
        self.ends.insert((hold.until, name.clone()));
        for actor_type in &hold.entry.entities {
            *self.frozen.entry(actor_type.clone()).or_default() += 1;
        }
        self.of_host.insert(name, hold);
    }

    pub fn remove(&mut self, name: &Arc<str>) {
        let Some(hold) = self.of_host.remove(name) else { return };
        self.table_bytes -= hold.entry.table_bytes(name);
        self.ends.remove(&(hold.until, name.clone()));
        for actor_type in hold.entry.entities {
            if let Some(others @ 1..) = self.frozen.remove(&actor_type).map(|hosts| hosts - 1) {
                self.frozen.insert(actor_type, others);
            }
        }
    }

    /// Whether a held host has this actor type, so that no other host may gain it.
    pub fn freezes(&self, actor_type: &Arc<str>) -> bool {
        self.frozen.contains_key(actor_type)
    }

    /// Whether a host would gain a frozen actor type if its entry changed from `current` to `wanted`.
    pub fn forbids(&self, wanted: &Entry, current: Option<&Entry>) -> bool {
        !self.is_empty() && wanted.gained_over(current).any(|actor_type| self.freezes(actor_type))
    }

    /// Ends the hold of a host at `until`, unless it ends before.
    pub fn shorten(&mut self, name: &Arc<str>, until: Moment) {
        if let Some(hold) = self.get(name).filter(|hold| until < hold.until).cloned() {
            self.insert(name.clone(), Hold { until, ..hold });
        }
    }

    /// Removes one host whose hold is over, and returns its name. Call it repeatedly to remove all of them.
    pub fn expire(&mut self, now: Moment) -> Option<Arc<str>> {
        let (_, name) = self.ends.first().filter(|(until, _)| *until <= now)?.clone();
        self.remove(&name);
        Some(name)
    }

    pub fn prolong(&mut self, gap: Duration) {
        let holds = std::mem::take(self).of_host.into_iter();
        *self = holds.map(|(name, hold)| (name, Hold { until: hold.until + gap, ..hold })).collect();
    }

    /// When the first hold ends.
    pub fn first_end(&self) -> Option<Moment> {
        self.ends.first().map(|(until, _)| *until)
    }

    /// Estimated bytes that all held hosts except `name` add to an encoded table.
    pub fn table_bytes_beside(&self, name: &Arc<str>) -> usize {
        self.table_bytes - self.get(name).map_or(0, |hold| hold.entry.table_bytes(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment::at(Duration::from_secs(seconds))
    }

    fn hold(seconds: u64) -> Hold {
        let entry = Entry { id: "app".into(), port: 0, api_level: 20, leased: false, entities: vec!["a".into()] };
        Hold { entry, until: at(seconds), lost: None }
    }

    #[test]
    fn totals_follow_every_change() {
        let [one, other, third] = ["host-1", "host-2", "host-3"].map(Arc::<str>::from);
        let mut holds: Holds =
            [(one.clone(), hold(9)), (other.clone(), hold(2)), (one.clone(), hold(1))].into_iter().collect();
        let each = hold(0).entry.table_bytes(&one);
        assert_eq!((holds.len(), holds.first_end()), (2, Some(at(1))));
        assert_eq!([&one, &third].map(|name| holds.table_bytes_beside(name)), [each, 2 * each]);
        holds.prolong(Duration::from_secs(5));
        assert_eq!((holds.expire(at(5)), holds.expire(at(6)), holds.expire(at(6))), (None, Some(one), None));
        assert_eq!((holds.table_bytes_beside(&third), holds.first_end()), (each, Some(at(7))));
        assert!(holds.freezes(&"a".into()) && !holds.freezes(&"b".into()));
        holds.remove(&other);
        assert_eq!((holds.table_bytes_beside(&third), holds.first_end()), (0, None));
        assert!(!holds.freezes(&"a".into()));
    }

    #[test]
    fn a_hold_can_be_shortened_but_not_extended() {
        let host: Arc<str> = "host".into();
        let mut holds: Holds = [(host.clone(), hold(5))].into_iter().collect();
        let mut end_after = |until| {
            holds.shorten(&host, at(until));
            holds.first_end()
        };
        assert_eq!([9, 2, 4].map(&mut end_after), [5, 2, 2].map(|end| Some(at(end))));
    }
}
