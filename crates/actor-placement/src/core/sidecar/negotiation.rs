//! Decides which of the two protocols a namespace uses: the hash ring of the placement service, or the scheduler's
//! rendezvous hashing.
//!
//! They pick different owners from the same table, so hosts of both must never run actors at the same time. The ring
//! wins, because every sidecar knows it. Streams get tables only after Raft has committed their protocol to
//! the *ledger*, the namespace's replicated state. So a new leader knows which protocol a *held* host may be using,
//! which is a host that has lost its stream but may still run actors.

use super::host::SidecarVersion;
use super::protocol::Protocol;
use super::stream::StreamId;
use crate::core::command::{Command, EndReason};
use crate::core::dissemination::Dissemination;
use crate::core::moment::Moment;

impl Dissemination {
    /// Returns whether a new stream of this sidecar version may join, and switches the namespace's protocol if
    /// necessary.
    ///
    /// A ring stream ends all rendezvous streams. A rendezvous stream is refused in a ring namespace, unless that
    /// namespace has no streams and no hosts, and either has never had a table or has been empty for
    /// `Settings::forget`.
    pub(in crate::core) fn negotiate(
        &mut self,
        now: Moment,
        sidecar_version: SidecarVersion,
        out: &mut Vec<Command>,
    ) -> bool {
        match (self.protocol, sidecar_version.protocol()) {
            (Protocol::Rendezvous, Protocol::Ring) => {
                // Hold the hosts until they reconnect: a sidecar opens its next stream only after its actor calls have
                // ended.
                let streams: Vec<StreamId> = self.streams.keys().copied().collect();
                self.hold(now, &streams, self.settings.hold);
                self.protocol = Protocol::Switching;
                self.pacing.skip_window();
                if !streams.is_empty() {
                    out.push(Command::End { streams, reason: EndReason::OtherProtocol });
                }
                true
            }
            (Protocol::Rendezvous, _) | (_, Protocol::Ring) => true,
            _ if self.is_vacant() && (self.tables.version() == 0 || self.is_forgotten()) => {
                self.protocol = Protocol::Rendezvous;
                true
            }
            _ => {
                // The scheduler reads the ledger to tell sidecars which protocol to use. Streams without actor types
                // have not created a ledger, so force a round that does.
                if self.tables.current().hosts.is_empty() {
                    self.pacing.force();
                }
                false
            }
        }
    }

    /// Completes the switch to the ring once no host is held, so that none can still be using rendezvous hashing.
    pub(in crate::core) fn finish_switch(&mut self) {
        if self.protocol == Protocol::Switching && self.holds.is_empty() {
            self.protocol = Protocol::Ring;
            self.pacing.skip_window();
        }
    }

    /// Whether Raft has committed the current protocol. If not, a round must record it.
    pub(in crate::core) fn is_protocol_recorded(&self) -> bool {
        self.tables.protocol() == self.protocol
    }

    /// Whether the protocol is committed and no switch is in progress, so that streams may get tables.
    pub(in crate::core) fn is_protocol_settled(&self) -> bool {
        self.is_protocol_recorded() && self.protocol != Protocol::Switching
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;
    use std::sync::Arc;
    use std::time::Duration;

    use super::*;
    use crate::core::SidecarVersion::{V117, V119};
    use crate::core::{Cut, Event, Host, Ledger, LedgerRecord, Message, Operation, Order, Settings};

    /// A namespace whose records are committed at once, and whose sidecars acknowledge at once.
    struct Namespace {
        machine: Dissemination,
        ledger: Ledger,
        now: Moment,
        /// Streams that acknowledge nothing.
        silent: Vec<u64>,
        /// Each stream that got a table, with the hosts in it.
        tables: Vec<(u64, usize)>,
        ended: Vec<(u64, EndReason)>,
    }

    fn id(seq: u64) -> StreamId {
        StreamId { replica: 1, seq }
    }

    impl Namespace {
        fn of(ledger: Ledger) -> Self {
            let now = Moment::default();
            let machine = Dissemination::restore(Settings::default(), &ledger, now);
            Self { machine, ledger, now, silent: Vec::new(), tables: Vec::new(), ended: Vec::new() }
        }

        /// Hosts 1 and 2 on streams 1 and 2.
        fn with_two_hosts(sidecar_version: SidecarVersion) -> Self {
            let mut namespace = Self::of(Ledger::default());
            namespace.open(1, "h1", sidecar_version, &["a"]);
            namespace.open(2, "h2", sidecar_version, &["a"]);
            assert_eq!(namespace.tables(), [(1, 1), (1, 2), (2, 2)]);
            namespace
        }

        fn open(&mut self, seq: u64, name: &str, sidecar_version: SidecarVersion, types: &[&str]) {
            let entities = types.iter().map(|name| Arc::from(*name)).collect();
            let host = Host { name: name.into(), id: "app".into(), port: 0, api_level: 20, leased: false, entities };
            self.step(Event::Opened { stream: id(seq), host, sidecar_version });
            self.wait(Duration::from_secs(1));
        }

        fn wait(&mut self, time: Duration) {
            let until = self.now + time;
            while let Some(deadline) = self.machine.next_deadline().filter(|deadline| *deadline <= until) {
                self.now = self.now.max(deadline);
                self.step(Event::Tick);
            }
            self.now = until;
        }

        fn step(&mut self, event: Event) {
            let mut events = VecDeque::from([event]);
            while let Some(event) = events.pop_front() {
                for command in self.machine.step(self.now, event) {
                    events.extend(self.carry_out(command));
                }
            }
        }

        fn carry_out(&mut self, command: Command) -> Vec<Event> {
            match command {
                Command::Propose(record) => {
                    self.ledger.apply(&record);
                    if let LedgerRecord::Table { version, .. } = record {
                        return vec![Event::Committed { version }];
                    }
                }
                Command::Send { streams, order } => {
                    let operation = match &order {
                        Order::Lock(_) => Operation::Lock,
                        Order::Unlock(_) => Operation::Unlock,
                        Order::Types(_) | Order::NewTypes { .. } => Operation::Update,
                        Order::Update(table) => {
                            self.tables.extend(streams.iter().map(|stream| (stream.seq, table.hosts.len())));
                            Operation::Update
                        }
                    };
                    let message = Message { operation, version: Some(order.version()), entities: Vec::new() };
                    let answering = streams.into_iter().filter(|stream| !self.silent.contains(&stream.seq));
                    return answering.map(|stream| Event::Received { stream, message: message.clone() }).collect();
                }
                Command::End { streams, reason } => self.ended.extend(streams.iter().map(|s| (s.seq, reason.clone()))),
                Command::Finished(_) | Command::LongDrain { .. } | Command::DrainOverdue { .. } => {}
            }
            Vec::new()
        }

        fn tables(&mut self) -> Vec<(u64, usize)> {
            std::mem::take(&mut self.tables)
        }
    }

    #[test]
    fn an_older_sidecar_gets_no_table_before_all_newer_ones_have_come_back_by_the_ring() {
        let mut namespace = Namespace::with_two_hosts(V119);
        assert_eq!(namespace.ledger.protocol, Protocol::Rendezvous);
        namespace.open(3, "h3", V117, &["a"]);
        assert_eq!(namespace.ended, [1, 2].map(|seq| (seq, EndReason::OtherProtocol)));
        namespace.open(4, "h1", V117, &["a"]);
        assert_eq!((namespace.tables(), namespace.ledger.protocol), (vec![], Protocol::Switching));
        namespace.open(5, "h2", V117, &["a"]);
        assert_eq!((namespace.tables(), namespace.ledger.protocol), (vec![(3, 3), (4, 3), (5, 3)], Protocol::Ring));
    }

    #[test]
    fn a_new_leader_continues_the_switch_until_the_holds_are_over() {
        let mut namespace = Namespace::with_two_hosts(V119);
        namespace.open(3, "h3", V117, &["a"]);
        let mut namespace = Namespace::of(namespace.ledger);
        namespace.open(4, "h1", V117, &["a"]);
        namespace.open(5, "h2", V119, &["a"]);
        assert_eq!((namespace.tables(), &namespace.ended[..]), (vec![], &[(5, EndReason::OtherProtocol)][..]));
        namespace.wait(Settings::default().hold);
        assert_eq!((namespace.tables(), namespace.ledger.protocol), (vec![(4, 1)], Protocol::Ring));
    }

    #[test]
    fn a_newer_sidecar_is_refused_beside_older_ones_and_the_ledger_tells_why() {
        let mut namespace = Namespace::of(Ledger::default());
        namespace.open(1, "h1", V117, &[]);
        assert_eq!(namespace.ledger, Ledger::default());
        namespace.open(2, "h2", V119, &["a"]);
        assert_eq!(namespace.ended, [(2, EndReason::OtherProtocol)]);
        assert_eq!((namespace.ledger.version, namespace.ledger.protocol), (1, Protocol::Ring));
        namespace.step(Event::Closed { stream: id(1) });
        namespace.open(3, "h2", V119, &["a"]);
        assert_eq!(namespace.ended.len(), 2, "the older one may come back");
        namespace.wait(Settings::default().forget);
        namespace.open(4, "h2", V119, &["a"]);
        assert_eq!((namespace.tables().pop(), namespace.ledger.protocol), (Some((4, 1)), Protocol::Rendezvous));
    }

    #[test]
    fn a_silent_host_keeps_its_actors_until_it_must_have_noticed_and_drained() {
        let (limits, notice) = (Settings::default().limits, Duration::from_mins(1));
        for (cut, held) in [(Cut::Silent, notice), (Cut::Broken, Duration::from_millis(2500))] {
            let mut namespace = Namespace::with_two_hosts(V119);
            namespace.step(Event::Cut { stream: id(2), cut });
            namespace.wait(held.saturating_sub(Duration::from_millis(1)));
            assert_eq!(namespace.tables(), []);
            namespace.wait(Duration::from_secs(1));
            assert_eq!(namespace.tables(), [(1, 1)]);
        }

        let mut namespace = Namespace::with_two_hosts(V119);
        namespace.silent.push(2);
        namespace.open(3, "h3", V119, &["a"]);
        namespace.wait(limits.lock);
        namespace.step(Event::Cut { stream: id(2), cut: Cut::Silent });
        namespace.wait(notice.saturating_sub(Duration::from_millis(1)));
        assert!(namespace.ledger.hosts.contains_key("h2"));
        namespace.wait(Duration::from_secs(1));
        assert_eq!(namespace.ledger.hosts.keys().map(|name| &**name).collect::<Vec<_>>(), ["h1", "h3"]);
    }

    #[test]
    fn no_drain_limit_moves_the_actors_of_a_silent_host_before_it_must_have_noticed() {
        for (drain_limit, still_held) in [(Duration::ZERO, 11), (Duration::from_secs(1), 58)] {
            let mut namespace = Namespace::with_two_hosts(V119);
            namespace.machine.settings.drain_limit = drain_limit;
            namespace.silent.push(2);
            namespace.open(3, "h3", V119, &["a"]);
            namespace.wait(Settings::default().limits.lock + Duration::from_secs(still_held));
            assert!(namespace.ledger.hosts.contains_key("h2"), "{drain_limit:?}");
            namespace.wait(Duration::from_secs(2));
            assert_eq!(namespace.ledger.hosts.keys().map(|name| &**name).collect::<Vec<_>>(), ["h1", "h3"]);
            assert_eq!(namespace.ended.len(), 1);
        }
    }

    /// They are in stored logs, and replicas of two releases exchange them during an upgrade.
    #[test]
    fn records_of_the_ring_keep_their_encoding() {
        let record =
            LedgerRecord::Table { version: 1, changes: Vec::new(), protocol: Protocol::Ring, has_long_drain: false };
        let (text, ledger) = (r#"{"Fixed":{"version":1,"changes":[]}}"#, r#"{"version":0,"settled":"Yes","hosts":{}}"#);
        assert_eq!(serde_json::to_string(&record).unwrap(), text);
        assert_eq!(serde_json::from_str::<LedgerRecord>(text).unwrap(), record);
        assert_eq!(serde_json::to_string(&Ledger::default()).unwrap(), ledger);
        assert_eq!(serde_json::from_str::<Ledger>(ledger).unwrap(), Ledger::default());
    }
}
