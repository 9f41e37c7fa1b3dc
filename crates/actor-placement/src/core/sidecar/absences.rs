//! Remembers *absent* sidecars: their stream has ended, and they have not opened another.
//!
//! Most of them have stopped. One that still runs is *stranded*: it has not noticed the end, and uses an old table of
//! actor hosts. Only the operator, which knows the pods, can tell the two apart. Sidecars of the scheduler's protocol
//! are left out, because they send pings and so notice every lost stream.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use super::stream::Stream;
use crate::core::moment::Moment;
use crate::core::times::Times;

/// How long an absence is remembered. The operator asks much more often, and remembers stranded sidecars itself.
const REMEMBERED: Duration = Duration::from_mins(15);
/// Maximum number of absences in a namespace, on top of one for each of its streams and held hosts. Held hosts have
/// lost their stream but are still in the table.
const MAX_ABSENCES: usize = 200;
/// Maximum number of actor types stored with an absence. Only these are checked for whether the sidecar's actors have
/// moved.
const MAX_TYPES: usize = 16;

/// The app id and the host name of a sidecar.
pub type SidecarName = (Arc<str>, Arc<str>);

/// A sidecar without a stream.
#[derive(Clone, Copy, Debug)]
pub struct Absence<'a> {
    pub sidecar: &'a SidecarName,
    /// Time since the sidecar's stream ended.
    pub time: Duration,
    /// Whether the sidecar has left the table, and a connected host in the table has one of its actor types.
    pub actors_moved: bool,
    /// Whether the sidecar had a lease, and so stops its actors by itself once that expires.
    pub was_leased: bool,
}

#[derive(Clone, Debug, Default)]
pub(in crate::core) struct Absences {
    /// When each absence expires.
    forgotten_at: Times<SidecarName>,
    last_seen: BTreeMap<SidecarName, LastSeen>,
}

/// An absent sidecar at the end of its stream.
#[derive(Clone, Debug)]
struct LastSeen {
    /// The sidecar's actor types, up to [`MAX_TYPES`].
    types: Vec<Arc<str>>,
    is_leased: bool,
}

impl Absences {
    pub fn begin(&mut self, now: Moment, sidecar: SidecarName, types: &[Arc<str>], is_leased: bool) {
        let types = types.iter().take(MAX_TYPES).cloned().collect();
        self.last_seen.insert(sidecar.clone(), LastSeen { types, is_leased });
        self.forgotten_at.insert(sidecar, now + REMEMBERED);
    }

    /// Removes the absence of this stream's sidecar, because it has reconnected.
    pub fn end(&mut self, stream: &Stream) {
        let sidecar = (stream.host.id.clone(), stream.host.name.clone());
        self.forgotten_at.remove(&sidecar);
        self.last_seen.remove(&sidecar);
    }

    /// Removes expired absences, and also the oldest one if there are too many. `present` is the number of streams and
    /// held hosts in the namespace.
    pub fn trim(&mut self, now: Moment, present: usize) {
        let mut forgotten = self.forgotten_at.expire(now);
        if self.forgotten_at.len() > MAX_ABSENCES + present {
            forgotten.extend(self.forgotten_at.remove_first());
        }
        for sidecar in forgotten {
            self.last_seen.remove(&sidecar);
        }
    }

    /// Lists the absences that have not expired. `has_moved(host name, actor type)` tells whether that host's actors of
    /// that type have moved to another host.
    pub fn remembered(
        &self,
        now: Moment,
        has_moved: impl Fn(&Arc<str>, &Arc<str>) -> bool,
    ) -> impl Iterator<Item = Absence<'_>> {
        self.forgotten_at.iter().filter(move |(_, until)| now < **until).map(move |(sidecar, until)| Absence {
            sidecar,
            time: now + REMEMBERED - *until,
            actors_moved: self.last_seen[sidecar].types.iter().any(|kind| has_moved(&sidecar.1, kind)),
            was_leased: self.last_seen[sidecar].is_leased,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::SidecarVersion::{self, V117, V119};
    use crate::core::dissemination::Dissemination;
    use crate::core::sidecar::protocol::Protocol;
    use crate::core::{Event, Host, Ledger, LedgerRecord, Settings, StreamId};

    fn at(seconds: u64) -> Moment {
        Moment::at(Duration::from_secs(seconds))
    }

    fn host(seq: u64) -> Host {
        let (name, entities) = (format!("h{seq}").into(), vec!["a".into()]);
        Host { name, id: "app".into(), port: 0, api_level: 20, leased: false, entities }
    }

    fn opened(replica: u64, seq: u64, sidecar_version: SidecarVersion) -> Event {
        Event::Opened { stream: StreamId { replica, seq }, host: host(seq), sidecar_version }
    }

    fn absent(machine: &Dissemination, now: u64) -> Vec<String> {
        machine.absences(at(now)).map(|it| format!("{} {}", it.sidecar.1, it.time.as_secs())).collect()
    }

    #[test]
    fn the_sidecars_of_a_lost_replica_are_absent_until_they_return() {
        let mut machine = Dissemination::new(Settings::default());
        for event in [opened(1, 1, V117), opened(1, 2, V117), opened(2, 3, V117), Event::Lost { replica: 1 }] {
            machine.step(at(1), event);
        }
        assert_eq!(absent(&machine, 41), ["h1 40", "h2 40"]);
        machine.step(at(41), opened(2, 2, V117));
        assert_eq!((absent(&machine, 42), absent(&machine, 901)), (vec!["h1 41".to_owned()], vec![]));
        assert_eq!(["h1", "h2"].map(|name| machine.is_connected(&("app".into(), name.into()))), [false, true]);
    }

    #[test]
    fn a_new_leader_misses_the_hosts_of_the_table_unless_they_send_pings() {
        for (protocol, expected) in [(Protocol::Ring, vec!["h1 5"]), (Protocol::Rendezvous, vec![])] {
            let mut ledger = Ledger::default();
            ledger.apply(&LedgerRecord::Table {
                version: 1,
                changes: vec![(host(1).name, host(1).entry())],
                protocol,
                has_long_drain: false,
            });
            assert_eq!(absent(&Dissemination::restore(Settings::default(), &ledger, at(1)), 6), expected);
        }
        let mut machine = Dissemination::new(Settings::default());
        for event in [opened(1, 1, V119), Event::Lost { replica: 1 }] {
            machine.step(at(1), event);
        }
        assert_eq!(absent(&machine, 2), [""; 0]);
    }

    #[test]
    fn actors_have_moved_only_to_a_connected_host_of_their_type_in_the_table() {
        let mut ledger = Ledger::default();
        let changes = vec![(host(1).name, host(1).entry()), (host(2).name, host(2).entry())];
        ledger.apply(&LedgerRecord::Table { version: 1, changes, protocol: Protocol::Ring, has_long_drain: false });
        let mut machine = Dissemination::restore(Settings::default(), &ledger, at(1));
        for (name, kind) in [("h3", "a"), ("h4", "b")] {
            machine.absences.begin(at(1), ("app".into(), name.into()), &[kind.into()], false);
        }
        let moved = |machine: &Dissemination| -> Vec<_> {
            machine.absences(at(2)).filter(|it| it.actors_moved).map(|it| it.sidecar.1.to_string()).collect()
        };
        assert_eq!(moved(&machine), [""; 0]);
        machine.step(at(2), opened(1, 1, V117));
        assert_eq!(moved(&machine), ["h3"], "h2 is still held");
    }

    #[test]
    fn a_namespace_whose_hosts_come_and_go_remembers_only_the_last() {
        let mut machine = Dissemination::new(Settings::default());
        for seq in 0..500 {
            machine.step(at(seq), opened(1, seq, V117));
            machine.step(at(seq), Event::Closed { stream: StreamId { replica: 1, seq } });
        }
        let absent = absent(&machine, 500);
        assert_eq!((absent.len(), &absent[0]), (MAX_ABSENCES, &"h300 200".to_owned()));
    }
}
