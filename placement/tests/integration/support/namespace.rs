//! The state machine of one namespace, driven by hand.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use actor_placement::core::{
    Command, Dissemination, EndReason, Event, Host, Ledger, LedgerRecord, Message, Moment, Operation, Order, OrderKind,
    Settings, SidecarVersion, StreamId,
};

pub struct Namespace {
    pub machine: Dissemination,
    pub now: Duration,
    sent: Vec<(u64, Order)>,
    last_orders: BTreeMap<u64, OrderKind>,
    pub ended: Vec<(u64, EndReason)>,
    /// A stream whose orders are not delivered while this names it.
    pub slow: Option<u64>,
    /// Records that the log has not committed. `None` if it commits at once.
    stalled: Option<Vec<LedgerRecord>>,
    pub ledger: Ledger,
}

/// Stream 9 belongs to another replica.
pub fn id(seq: u64) -> StreamId {
    StreamId { replica: if seq == 9 { 2 } else { 1 }, seq }
}

pub fn host(seq: u64, types: &[&str], api_level: u32) -> Host {
    let name: Arc<str> = format!("10.0.0.{seq}:50002").into();
    Host {
        id: name.clone(),
        name,
        port: 0,
        api_level,
        leased: false,
        entities: types.iter().map(|t| Arc::from(*t)).collect(),
    }
}

impl Namespace {
    pub fn new() -> Self {
        Self::with(Settings::default())
    }

    pub fn with(settings: Settings) -> Self {
        Self {
            machine: Dissemination::new(settings),
            now: Duration::from_secs(1),
            sent: Vec::new(),
            last_orders: BTreeMap::new(),
            ended: Vec::new(),
            slow: None,
            stalled: None,
            ledger: Ledger::default(),
        }
    }

    /// The log commits nothing from now on.
    pub fn stall_log(&mut self) {
        self.stalled = Some(Vec::new());
    }

    /// The log commits all waiting records.
    pub fn mend_log(&mut self) {
        self.stalled.take().into_iter().flatten().for_each(|record| self.replicate(record));
    }

    fn replicate(&mut self, record: LedgerRecord) {
        if let Some(stalled) = &mut self.stalled {
            return stalled.push(record);
        }
        self.ledger.apply(&record);
        if let LedgerRecord::Table { version, .. } = record {
            self.step(Event::Committed { version });
        }
    }

    /// Delivers orders and commits records at once.
    pub fn step(&mut self, event: Event) {
        self.now += Duration::from_millis(1);
        let mut delivered = Vec::new();
        for command in self.machine.step(Moment::at(self.now), event) {
            match command {
                Command::Send { mut streams, order } => {
                    streams.retain(|stream| Some(stream.seq) != self.slow);
                    self.sent.extend(streams.iter().map(|stream| (stream.seq, order.clone())));
                    self.last_orders.extend(streams.iter().map(|stream| (stream.seq, order.kind())));
                    delivered.push(Event::Delivered { streams, order: order.id() });
                }
                Command::End { streams, reason } => {
                    self.ended.extend(streams.iter().map(|stream| (stream.seq, reason.clone())));
                }
                Command::Propose(record) => self.replicate(record),
                Command::Finished(_) | Command::LongDrain { .. } | Command::DrainOverdue { .. } => {}
            }
        }
        assert_eq!(self.machine.check(), Ok(()));
        for event in delivered {
            self.step(event);
        }
    }

    /// Advances the time, with a tick at each deadline.
    pub fn wait(&mut self, millis: u64) {
        let until = self.now + Duration::from_millis(millis);
        while let Some(due) = self.machine.next_deadline().map(Moment::since_origin).filter(|due| *due <= until) {
            self.now = self.now.max(due);
            self.step(Event::Tick);
        }
        self.now = self.now.max(until);
    }

    /// Opens a stream after a quiet period.
    pub fn open(&mut self, seq: u64, types: &[&str], (sidecar_version, api_level): (SidecarVersion, u32)) {
        self.wait(3000);
        let host = host(seq, types, api_level);
        self.step(Event::Opened { stream: id(seq), host, sidecar_version });
    }

    pub fn ack(&mut self, seq: u64, operation: Operation) {
        let message = Message { operation, version: Some(self.machine.version()), entities: Vec::new() };
        self.step(Event::Received { stream: id(seq), message });
    }

    pub fn is_unlocked(&self, seq: u64) -> bool {
        self.last_orders.get(&seq) == Some(&OrderKind::Unlock)
    }

    /// Orders on this stream since the last call.
    pub fn sent(&mut self, seq: u64) -> Vec<&'static str> {
        let name = |order: &Order| match order {
            Order::Types(_) => "types",
            Order::NewTypes { .. } => "new types",
            Order::Update(_) => "update",
            Order::Lock(_) => "lock",
            Order::Unlock(_) => "unlock",
        };
        let names = self.sent.iter().filter(|(to, _)| *to == seq).map(|(_, order)| name(order)).collect();
        self.sent.retain(|(to, _)| *to != seq);
        names
    }

    /// Acknowledges all orders of these streams until there are no more.
    pub fn settle(&mut self, seqs: &[u64]) {
        loop {
            let owed: Vec<_> = self.sent.iter().filter(|(to, _)| seqs.contains(to)).cloned().collect();
            self.sent.retain(|(to, _)| !seqs.contains(to));
            if owed.is_empty() {
                return;
            }
            for (seq, order) in owed {
                self.ack(
                    seq,
                    match order.kind() {
                        OrderKind::Lock => Operation::Lock,
                        OrderKind::Update => Operation::Update,
                        OrderKind::Unlock => Operation::Unlock,
                    },
                );
            }
        }
    }
}
