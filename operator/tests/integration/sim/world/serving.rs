//! The connection between a sidecar and an operator: calls, streams and their ends.
//!
//! The steps get random numbers: `at` selects an existing sidecar, and `which` one of its possible calls.

use std::collections::VecDeque;

use operator::core::api_kind::ApiKind;
use operator::core::distribution::index::{Caller, Client, Found, Listing, Phase, Sent};
use operator::core::distribution::object_version::Change;
use operator::core::distribution::sidecar_version::SidecarVersion;
use operator::core::distribution::sidecars::StreamId;
use operator::core::encoding::frame;
use tonic::Code;

use super::{Connection, EndedConnection, OPERATORS, Open, Sidecar, World, text};
use crate::sim::daprd::{self, Answer, Call, Mode, Release, Request};

impl World {
    /// Makes a call of the sidecar. Returns whether it succeeded; the operator may have no answer yet.
    pub fn call(&mut self, at: usize, which: usize) -> bool {
        let Some(at) = at.checked_rem(self.sidecars.len()) else { return false };
        // Closes a connection that the sidecar no longer uses.
        let daprd_number = self.sidecars[at].daprd.connection();
        if self.sidecars[at].connection.is_some_and(|connection| connection.daprd_number != daprd_number) {
            self.hang_up(at);
        }
        let ready = self.sidecars[at].daprd.ready();
        let Some(request) = which.checked_rem(ready.len()).map(|which| ready[which].clone()) else { return false };
        let operator = match self.sidecars[at].connection {
            Some(connection) => connection.operator,
            None => self.connect(at, which % OPERATORS),
        };
        self.note_call(at, operator);
        let Some(answer) = self.answer(at, operator, &request) else { return false };
        if request.mode == Mode::StartUp {
            self.note_given(at, operator, &request.call, &answer);
        }
        let is_failure = matches!(answer, Answer::Failed(_));
        self.sidecars[at].daprd.answer(&request, answer);
        self.check_harms(at);
        !is_failure
    }

    /// Connecting to another replica takes longer than a watch needs to report a change.
    fn connect(&mut self, at: usize, operator: usize) -> usize {
        if self.sidecars[at].limits.has_been_elsewhere(operator) {
            self.bring_up_to_date(operator);
        }
        let number = self.next_number();
        let daprd_number = self.sidecars[at].daprd.connection();
        self.sidecars[at].connection = Some(Connection { daprd_number, number, operator });
        operator
    }

    fn answer(&mut self, at: usize, operator: usize, request: &Request) -> Option<Answer> {
        let (caller, now) = (self.sidecars[at].caller.clone(), self.now);
        let name = caller.namespace.as_str().to_owned();
        let index = self.operators[operator].index(&name);
        match &request.call {
            Call::GetConfiguration(configuration) => {
                let is_1_16 = self.sidecars[at].release == Release::V1_16;
                let stored = index.stored(ApiKind::Configuration, configuration);
                if let Some(v1_16) = stored.and_then(|object| object.form(SidecarVersion::V1_16)).filter(|_| is_1_16) {
                    return Some(Answer::Object(text(&v1_16.json)));
                }
                let found = index.get(ApiKind::Configuration, configuration, &caller.sidecar.app_id);
                let given = match &found {
                    Found::Waiting => return None,
                    Found::Version(version) => Some(version),
                    Found::Refused(_) | Found::Nothing => None,
                };
                index.configured(&caller.sidecar, configuration, given, now);
                Some(match found {
                    Found::Version(version) => Answer::Object(text(&version.json)),
                    _ => Answer::Failed(Code::Unknown),
                })
            }
            Call::List(kind) => {
                let phase = if request.mode == Mode::StartUp { Phase::Start } else { Phase::Running };
                let client = Client { id: &caller.sidecar, connection: self.sidecars[at].connection?.number };
                match index.list(*kind, client, phase, now) {
                    Listing::Waiting => None,
                    Listing::Unresolved(_) | Listing::OnTrial(_) => {
                        self.input(operator, &name, |index, now| index.list_as_events(*kind, client, now));
                        Some(Answer::Objects(vec![text(&frame::undecodable("no list is safe"))]))
                    }
                    Listing::Shown(versions) => {
                        let objects: Vec<String> = versions.iter().map(|version| text(&version.json)).collect();
                        for json in &objects {
                            self.check_visible(at, json, "a list");
                            if phase == Phase::Running {
                                self.note_form(at, json, true);
                            }
                        }
                        Some(Answer::Objects(objects))
                    }
                }
            }
            Call::Open(kind) => {
                let connection = self.sidecars[at].connection?.number;
                let id = StreamId { connection, number: self.next_number() };
                let open = Open { id, queued: VecDeque::new(), sent: VecDeque::new() };
                self.sidecars[at].streams.insert(*kind, open);
                self.input(operator, &name, |index, now| index.subscribe(*kind, &caller.sidecar, id, now));
                Some(Answer::Opened)
            }
        }
    }

    /// The operator writes the next queued event to the streams of `kind`.
    pub fn send(&mut self, at: usize, kind: ApiKind) {
        let Some(at) = at.checked_rem(self.sidecars.len()) else { return };
        let now = self.now;
        let Sidecar { caller, connection, streams, half_open, namespace, .. } = &mut self.sidecars[at];
        let current = connection.map(|connection| (connection.operator, streams));
        let open = current.into_iter().chain(half_open.iter_mut().map(|ended| (ended.operator, &mut ended.streams)));
        for (operator, streams) in open {
            let Some(open) = streams.get_mut(&kind) else { continue };
            if let Some(event) = open.queued.pop_front() {
                let index = self.operators[operator].index(namespace);
                index.sent(kind, &caller.sidecar, Sent { stream: open.id, event: &event, now });
                open.sent.push_back(event);
            }
        }
    }

    /// The next written event of a stream reaches the sidecar.
    pub fn receive(&mut self, at: usize, kind: ApiKind) {
        let Some(at) = at.checked_rem(self.sidecars.len()) else { return };
        let Some(event) = self.sidecars[at].streams.get_mut(&kind).and_then(|open| open.sent.pop_front()) else {
            return;
        };
        let json = text(&event.version.json);
        let change = match event.change {
            Change::Created => daprd::Change::Created,
            Change::Updated => daprd::Change::Updated,
            Change::Deleted => daprd::Change::Deleted,
        };
        self.check_visible(at, &json, "an event");
        if event.change != Change::Deleted {
            self.note_form(at, &json, true);
        }
        let sidecar = &mut self.sidecars[at];
        let id = sidecar.id(kind, event.version.name());
        sidecar.limits.note_event(&id, event.change == Change::Deleted);
        sidecar.daprd.event(kind, change, &json);
        self.check_harms(at);
    }

    /// Delivers all messages between the sidecar and its operator.
    pub fn settle(&mut self, at: usize) {
        for which in 0..8 {
            while self.call(at, which) {}
        }
        for kind in ApiKind::ALL {
            for _event in 0..16 {
                self.send(at, kind);
                self.receive(at, kind);
            }
        }
    }

    /// Delivers the events about Components, and the list that they may wait for.
    pub(super) fn deliver_components(&mut self, at: usize) {
        let kind = ApiKind::Component;
        while self.sidecars[at].streams.get(&kind).is_some_and(|open| open.queued.len() + open.sent.len() > 0) {
            self.send(at, kind);
            self.receive(at, kind);
        }
        let is_list = |request: &Request| request.call == Call::List(kind) && request.mode == Mode::Running;
        while let Some(which) = self.sidecars[at].daprd.ready().iter().position(is_list)
            && self.sidecars[at].streams.contains_key(&kind)
            && self.call(at, which)
        {}
    }

    pub fn poll(&mut self, at: usize) {
        if let Some(at) = at.checked_rem(self.sidecars.len()) {
            self.sidecars[at].daprd.poll_due();
        }
    }

    /// The connection breaks. The sidecar notices at once, the operator later.
    pub fn break_connection(&mut self, at: usize) {
        let Some(at) = at.checked_rem(self.sidecars.len()) else { return };
        let now = self.now;
        let sidecar = &mut self.sidecars[at];
        if let Some(Connection { number, operator, .. }) = sidecar.connection.take() {
            let streams = std::mem::take(&mut sidecar.streams);
            sidecar.half_open.push(EndedConnection { ended_at: now, operator, number, streams });
            sidecar.daprd.disconnected();
        }
    }

    /// An operator notices a broken connection.
    pub fn notice_break(&mut self, at: usize) -> bool {
        let Some(at) = at.checked_rem(self.sidecars.len()) else { return false };
        let has_any = !self.sidecars[at].half_open.is_empty();
        if has_any {
            self.notice(at, 0);
        }
        has_any
    }

    pub(super) fn notice(&mut self, at: usize, which: usize) {
        let ended = self.sidecars[at].half_open.remove(which);
        let caller = self.sidecars[at].caller.clone();
        self.end_streams(&caller, &ended, true);
        self.note_idle(at, &ended);
    }

    /// The sidecar closes its connection properly.
    pub(super) fn hang_up(&mut self, at: usize) {
        if let Some(Connection { number, operator, .. }) = self.sidecars[at].connection.take() {
            let streams = std::mem::take(&mut self.sidecars[at].streams);
            let caller = self.sidecars[at].caller.clone();
            let ended = EndedConnection { ended_at: self.now, operator, number, streams };
            self.end_streams(&caller, &ended, false);
            self.note_idle(at, &ended);
        }
    }

    pub(super) fn end_streams(&mut self, caller: &Caller, ended: &EndedConnection, is_broken: bool) {
        let EndedConnection { operator, number, streams, .. } = ended;
        let name = caller.namespace.as_str();
        for (kind, open) in streams {
            self.input(*operator, name, |index, now| index.unsubscribe(*kind, &caller.sidecar, open.id, now));
        }
        if is_broken {
            self.input(*operator, name, |index, now| index.connection_broke(&caller.sidecar, *number, now));
        }
    }
}
