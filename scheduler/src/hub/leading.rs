//! The leader's side of the hub. It passes the stream events of all replicas to the dispatcher, which decides the
//! deliveries, and carries out the dispatcher's commands. It also maintains the list of replicas for sidecars.

use std::sync::Arc;
use std::time::Duration;

use jiff::Timestamp;
use proto::jobs::v1::to_follower::LeaderMessage;
use proto::jobs::v1::to_leader::FollowerMessage;
use proto::jobs::v1::{Answered, Hello, InFlight, Report, Stalled};
use raft::Leadership;
use runtime::log_limiter::cut;

use super::follower_queue::FollowerQueue;
use super::input::Write;
use super::leader::Leader;
use super::shutdown::Phase;
use super::times::{FIRST_HOLD, HOLD, SURVEY_INTERVAL, SURVEY_TIMEOUT};
use super::{Hub, messages};
use crate::core::{
    Command, DiskError, Dispatcher, Event, GivenUpTick, HostList, Hosts, Job, Now, Outcome, Portion, Recipients,
    StreamId,
};
use crate::grpc::wire;
use crate::metrics::Kind;
use crate::replica::clock;
use crate::storage::codec::{self, Unreadable};

impl Hub {
    pub(super) fn check_leadership(&mut self) {
        let term = match *self.leadership.borrow_and_update() {
            Leadership::Leading { term } if self.parts.replica.node.leads_until().is_some() => Some(term),
            _ => None,
        };
        if self.leader.as_ref().map(|leader| leader.term) == term {
            return;
        }
        self.step_down();
        if let Some(term) = term {
            self.start_leading(term);
        }
    }

    fn start_leading(&mut self, term: u64) {
        let now = self.parts.replica.clock.read();
        // Consume the pending log updates first, so that the new dispatcher gets only later changes as events.
        self.read_updates();
        let mut dispatcher = Dispatcher::new(now, HOLD).released_after(now, FIRST_HOLD);
        if let Some(window) = self.simulated_window {
            dispatcher = dispatcher.with_window(window);
        }
        dispatcher.set_host_list(self.hosts.borrow().clone());
        let hosts = Hosts::new(self.hosts.borrow().replicas.clone(), self.parts.configured_replicas, now.uptime);
        self.leader_link.close();
        let (reads, reported, announced, next_survey, log) = Default::default();
        self.leader = Some(Leader { term, dispatcher, reads, reported, announced, next_survey, hosts, log });
        self.parts.metrics.set_leader(true);
        for event in self.tracker.report_all() {
            self.step(event);
        }
        self.streams_reported(self.parts.replica.id());
        self.check_connections();
        self.check_hosts();
    }

    pub(super) fn step_down(&mut self) {
        self.leader = None;
        self.followers.clear();
        self.writer.clear();
        self.parts.metrics.set_leader(false);
    }

    /// Passes an event to the dispatcher, and carries out the resulting commands. Does nothing on a follower, and steps
    /// down if the leader's lease has expired.
    pub(super) fn step(&mut self, mut event: Event) {
        if matches!(&event, Event::Opened { in_flight, .. } if !in_flight.is_empty()) {
            let jobs = self.parts.replica.machine.with(|state| state.jobs().view());
            event = event.compared_with(&jobs);
        }
        let (mut next, mut later) = (Some(event), Vec::new());
        while let Some(event) = next {
            let Some(leader) = &mut self.leader else { return };
            if self.parts.replica.node.leads_until().is_none() {
                return self.step_down();
            }
            let commands = leader.dispatcher.step(self.parts.replica.clock.read(), event);
            if self.simulated_window.is_some() {
                assert_eq!(leader.dispatcher.check(), Ok(()), "an invariant of the dispatcher");
            }
            for command in commands {
                self.carry_out(command, &mut later);
            }
            next = self.followers.congestion().or_else(|| later.pop());
        }
    }

    /// Executes one command of the dispatcher. Events that result from it are appended to `later`.
    fn carry_out(&mut self, command: Command, later: &mut Vec<Event>) {
        match command {
            // A local stream can be given a job without its content, which is read from the store when the job is sent.
            Command::Deliver { stream, job } if stream.replica == self.parts.replica.id() => self.deliver(stream, job),
            Command::Deliver { stream, job } if job.omitted == 0 => self.followers.deliver(stream, job),
            Command::Deliver { stream, job } => {
                let (trigger, jobs) = (job.trigger(), self.parts.replica.machine.with(|state| state.jobs().view()));
                match jobs.restored(job) {
                    Some(job) => self.followers.deliver(stream, job),
                    // The job was replaced or deleted. A made-up failure ends the delivery, and changes nothing in the
                    // store.
                    None if jobs.check().is_ok() => later.push(Event::Answered { trigger, outcome: Outcome::Failed }),
                    None => {}
                }
            }
            Command::Read(read) => {
                if let Some(leader) = &mut self.leader {
                    leader.reads.push(read);
                }
            }
            Command::Propose(record, rewritten) => self.writer.push(Write { rewritten, ..Write::new(&[record]) }),
            Command::GaveUp { job, was_last } => self.gave_up(&job, was_last),
            Command::Skipped { key } => {
                // These lines have a rate limit of their own, so that they do not crowd out a namespace's warnings
                // about exhausted retries.
                if let Some(left_out) = self.leader.as_ref().and_then(|leader| leader.log.next(Arc::default())) {
                    tracing::info!(%key, left_out, "job skips its ticks: it is a workflow's janitor, or the clock has jumped");
                }
            }
            Command::Parked { job, error } => {
                self.parts.metrics.parked.inc();
                tracing::warn!(key = %job.spec.key, %error, "job is not delivered any more: its schedule cannot be read");
            }
        }
    }

    /// Counts, logs and remembers a tick whose retries are exhausted. `was_last` says that the job has no further tick.
    fn gave_up(&self, job: &Job, was_last: bool) {
        let jobs = self.parts.replica.machine.with(|state| state.jobs().view());
        // The dispatcher may not know yet that the job was replaced or deleted.
        let Some(stored) = jobs.get(&job.spec.key).filter(|stored| stored.trigger() == job.trigger()) else { return };
        let destination = &job.spec.target.destination;
        let app_id = match &destination.recipients {
            Recipients::App(id) => id.to_string(),
            Recipients::ActorType(_) => {
                wire::metadata(&wire::content(&stored.spec).metadata).unwrap_or_default().app_id
            }
        };
        let tick = GivenUpTick::new(job, cut(&app_id).into(), was_last, self.parts.replica.clock.read().clock);
        self.parts.metrics.gave_up(Kind::of_destination(destination));
        if let Some(left_out) = self.leader.as_ref().and_then(|leader| leader.log.next(destination.namespace.clone())) {
            let GivenUpTick { key, attempts, .. } = &tick;
            tracing::warn!(%key, attempts, was_last, left_out, "job's retries are exhausted: its last attempt has failed");
        }
        self.handle.given_up.lock().add(tick);
    }

    /// Passes jobs that were read from disk to the dispatcher.
    pub(super) fn jobs_read(&mut self, portions: Vec<Portion>) -> Result<(), DiskError> {
        self.parts.replica.machine.with(|state| state.jobs().check())?;
        // The dispatcher must see every log change that the reads have seen before it gets their results.
        self.read_updates();
        for portion in portions {
            self.step(Event::Read(portion));
        }
        Ok(())
    }

    /// Updates the list of replicas for all sidecars.
    pub(super) fn check_hosts(&mut self) {
        let Some(leader) = &mut self.leader else { return };
        let own = (&self.parts.address, (!self.shutdown.has_begun(Phase::Withdrawing)).then_some(&self.listed));
        let mut present = Vec::new();
        for (address, listed) in self.followers.addresses().chain([own]) {
            match listed {
                Some(listed) => present.push((address.clone(), listed.clone())),
                None => leader.hosts.withdraw(address),
            }
        }
        let has_connected = |replica: &u64| leader.reported.contains(replica) || self.followers.contains(*replica);
        leader.hosts.expects_follower = !self.parts.replica.node.followers().iter().all(has_connected);
        let known = self.hosts.borrow().clone();
        let replicas = leader.hosts.update(present, clock::read().uptime).unwrap_or(&known.replicas).clone();
        let ring_namespaces = self.parts.replica.machine.with(|state| state.actor_tables().ring_namespaces());
        let list = HostList { replicas, ring_namespaces, is_stand_in: false };
        if list != known && !list.replicas.is_empty() {
            self.followers.send_to_all(&messages::hosts(&list));
            self.set_hosts(list);
        }
    }

    /// Handles a follower's first message, after which it reports its streams.
    pub(super) fn follower_connected(&mut self, connection: u64, hello: Hello, queue: FollowerQueue) {
        // The follower may have noticed before this replica that this replica is the leader.
        self.check_leadership();
        let replica = hello.replica;
        let streams = hello.streams.iter().map(|number| StreamId { replica, number: *number }).collect();
        self.step(Event::ReplicaConnected { replica, streams });
        // Checked after the step, because the leader's lease may expire during it. The follower then has to report its
        // streams again.
        if self.leader.is_none() {
            return;
        }
        tracing::info!(replica, address = hello.address, "follower connected");
        self.followers.insert(connection, hello, queue);
        // List the follower before sending it the list. Otherwise its sidecars could get a list without it, and right
        // afterwards the previous list again.
        self.check_hosts();
        let hosts = self.hosts.borrow().clone();
        if !hosts.replicas.is_empty() {
            self.followers.send(replica, messages::hosts(&hosts));
        }
    }

    pub(super) fn follower_disconnected(&mut self, connection: u64, replica: u64) {
        if self.followers.is_current(replica, connection) {
            self.lose_follower(replica);
        }
    }

    pub(super) fn lose_silent_follower(&mut self, replica: u64) {
        if let (Some(address), Some(leader)) = (self.followers.remove(replica), &mut self.leader) {
            leader.hosts.fell_silent(address);
        }
        self.step(Event::ReplicaLost { replica });
    }

    fn lose_follower(&mut self, replica: u64) {
        self.followers.remove(replica);
        self.step(Event::ReplicaLost { replica });
    }

    /// Asks the followers for their clocks and free space, if `SURVEY_INTERVAL` has passed since the last time.
    pub(super) fn survey(&mut self) {
        let uptime = clock::read().uptime;
        let Some(leader) = self.leader.as_mut().filter(|leader| leader.next_survey <= uptime) else { return };
        leader.next_survey = uptime + SURVEY_INTERVAL;
        self.followers.survey(uptime.as_millis().try_into().unwrap_or(u64::MAX));
    }

    /// Handles a follower's message that it has reported all its streams. The report counts only once the follower has
    /// also answered a survey of its clock, so one is sent at once.
    fn follower_announced(&mut self, replica: u64) {
        let Some(leader) = &mut self.leader else { return };
        leader.announced.insert(replica);
        leader.next_survey = Duration::ZERO;
        self.survey();
    }

    /// Handles a follower's answer to a survey: its free space and its clock.
    fn follower_reported(&mut self, replica: u64, report: &Report) {
        self.parts.limits.reported(replica, report.space, messages::read_room(report));
        let uptime = Duration::from_millis(report.surveyed);
        if let Ok(clock) = Timestamp::from_millisecond(report.clock)
            && clock::read().uptime.saturating_sub(uptime) < SURVEY_TIMEOUT
        {
            let own = &self.parts.replica.clock;
            own.with(|keeper| keeper.reported(replica, Now { clock, uptime }));
            let agreed = own.read().clock;
            if own.with(|keeper| keeper.overrules(replica)) {
                self.followers.send(replica, LeaderMessage::AgreedTime(agreed.as_millisecond()));
            }
        }
        if self.leader.as_mut().is_some_and(|leader| leader.announced.remove(&replica)) {
            self.streams_reported(replica);
        }
    }

    pub(super) fn handle_follower_message(&mut self, connection: u64, replica: u64, message: FollowerMessage) {
        if !self.followers.is_current(replica, connection) {
            return;
        }
        self.followers.heard_from(replica);
        match message {
            FollowerMessage::Announced(_) => self.follower_announced(replica),
            FollowerMessage::Report(report) => self.follower_reported(replica, &report),
            FollowerMessage::Asked(asked) if self.parts.replica.node.leads_until().is_some() => {
                self.followers.send(replica, LeaderMessage::Leads(asked));
            }
            FollowerMessage::Offer(offer) => self.followers.set_offer(replica, messages::read_offer(Some(offer))),
            FollowerMessage::Withdrawn(is_withdrawn) => self.followers.set_withdrawn(replica, is_withdrawn),
            FollowerMessage::Hello(_) | FollowerMessage::Asked(_) => {}
            message => match self.read_event(replica, message) {
                Ok(event) => self.step(event),
                Err(error) => {
                    tracing::error!(%error, replica, "message of a follower cannot be decoded: it may run another release");
                    self.lose_follower(replica);
                }
            },
        }
    }

    fn read_event(&mut self, replica: u64, message: FollowerMessage) -> Result<Event, Unreadable> {
        let stream = |number| StreamId { replica, number };
        Ok(match message {
            FollowerMessage::InFlight(InFlight { jobs }) => {
                let jobs = jobs.into_iter().map(|job| codec::read_job(job).map(Arc::new)).collect::<Result<_, _>>()?;
                self.followers.add_in_flight(replica, jobs);
                Event::Tick
            }
            FollowerMessage::Opened(opened) => {
                let (stream, is_paused) = (stream(opened.stream), opened.paused);
                let watch = messages::read_watch(opened)?;
                Event::opened(stream, watch, is_paused, self.followers.take_in_flight(replica))
            }
            FollowerMessage::Answered(Answered { trigger, success }) => {
                let outcome = if success { Outcome::Success } else { Outcome::Failed };
                Event::Answered { trigger: codec::read_trigger(trigger)?, outcome }
            }
            FollowerMessage::Stalled(Stalled { stream: number, unwritten }) => {
                Event::Stalled { stream: stream(number), unwritten: messages::read_triggers(unwritten)? }
            }
            FollowerMessage::Reading(number) => Event::Reading { stream: stream(number) },
            FollowerMessage::Closed(number) => Event::Closed { stream: stream(number) },
            FollowerMessage::Hello(_)
            | FollowerMessage::Report(_)
            | FollowerMessage::Announced(_)
            | FollowerMessage::Asked(_)
            | FollowerMessage::Offer(_)
            | FollowerMessage::Withdrawn(_) => Event::Tick,
        })
    }

    /// Notes that a replica has reported all its streams. Once all members have, the leader knows every delivery in
    /// flight, and tells the dispatcher.
    fn streams_reported(&mut self, replica: u64) {
        let Some(leader) = &mut self.leader else { return };
        leader.reported.insert(replica);
        if self.parts.replica.node.members().keys().all(|member| leader.reported.contains(member)) {
            self.step(Event::AllStreamsReported);
        }
    }
}
