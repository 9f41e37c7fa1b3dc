//! A scheduler in model time: the dispatcher, one log, and sidecars. Records are applied at once.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use jiff::{SignedDuration, Timestamp};
use scheduler::core::{
    AlreadyExists, Command, Counter, DeliveryTracker, Destination, Dispatcher, Event, Existing, JobRecord, Jobs, Limit,
    Now, Outcome, Recipients, Request, Selection, Spec, StreamId, Target, UnknownId, WINDOW, Watch,
};

/// How long streams of an unreachable replica may stay open.
pub const HOLD: SignedDuration = SignedDuration::from_secs(3);

/// The time on both clocks. The process started `HOLD` before the model begins.
pub fn at(clock: Timestamp) -> Now {
    Now { clock, uptime: (clock.duration_since(start()) + HOLD).unsigned_abs() }
}

pub const fn seconds(seconds: i64) -> SignedDuration {
    SignedDuration::from_secs(seconds)
}

pub fn app(id: &str) -> Target {
    Target {
        destination: Destination { namespace: "ns".into(), recipients: Recipients::App(id.into()) },
        actor_id: "".into(),
    }
}

pub fn actor(kind: &str, id: &str) -> Target {
    Target {
        destination: Destination { namespace: "ns".into(), recipients: Recipients::ActorType(kind.into()) },
        actor_id: id.into(),
    }
}

/// Makes a job that is due once.
pub fn once(due_time: &str) -> Request {
    Request { due_time: Some(due_time.into()), ..Request::default() }
}

/// Makes a recurring job.
pub fn every(schedule: &str) -> Request {
    Request { schedule: Some(schedule.into()), ..Request::default() }
}

pub fn spec(target: &Target, name: &str, request: Request, now: Timestamp) -> Result<Spec, String> {
    Ok(Spec {
        key: target.key(name).map_err(|error| error.to_string())?,
        target: target.clone(),
        concurrency_key: None,
        plan: request.plan(now).map_err(|error| error.to_string())?,
        content: name.as_bytes().into(),
        upload: None,
    })
}

pub fn put(spec: Spec, existing: Existing, now: Timestamp) -> JobRecord {
    let progress = spec.plan.progress(Counter::default()).expect("the schedule was read before");
    let mut record = JobRecord::Put { spec: spec.into(), progress, existing, request: None };
    record.skip_backlog(now);
    record
}

/// Makes a new leader.
pub fn lead(now: Now) -> Dispatcher {
    Dispatcher::new(now, HOLD.unsigned_abs())
}

#[derive(Clone, Debug, PartialEq)]
pub struct Delivery {
    /// Time since the model began.
    pub after: SignedDuration,
    pub stream: StreamId,
    pub id: u64,
    pub name: String,
}

type Reply = Box<dyn FnMut(&Delivery) -> Option<Outcome>>;

pub struct Model {
    /// Time on the wall clock, which tests may set.
    pub now: Timestamp,
    uptime: Duration,
    pub jobs: Jobs,
    pub delivered: Vec<Delivery>,
    /// Names of jobs that can no longer be delivered.
    pub parked: Vec<String>,
    /// Number of jobs that were read from the store.
    pub read: usize,
    window: usize,
    dispatcher: Dispatcher,
    tracker: DeliveryTracker,
    streams: u64,
    /// The result that sidecars send at once, or `None` if they send none.
    reply: Reply,
}

impl Model {
    pub fn new() -> Self {
        let (jobs, now) = (Jobs::default(), start());
        let mut dispatcher = lead(at(now - HOLD));
        dispatcher.step(at(now), Event::Tick);
        let reply: Reply = Box::new(|_| Some(Outcome::Success));
        Self {
            now,
            uptime: at(now).uptime,
            jobs,
            delivered: vec![],
            parked: vec![],
            read: 0,
            window: WINDOW,
            dispatcher,
            tracker: DeliveryTracker::default(),
            streams: 0,
            reply,
        }
    }

    #[must_use]
    pub fn replying(mut self, reply: impl FnMut(&Delivery) -> Option<Outcome> + 'static) -> Self {
        self.reply = Box::new(reply);
        self
    }

    /// Lets the leader keep only so many bytes of the jobs of a destination.
    #[must_use]
    pub fn with_window(self, window: usize) -> Self {
        Self { window, dispatcher: self.dispatcher.with_window(window), ..self }
    }

    /// Number of jobs that wait in the memory of the leader.
    pub fn in_memory(&self) -> usize {
        self.dispatcher.waiting().count()
    }

    #[must_use]
    pub fn with_max_in_flight(self, max: usize) -> Self {
        Self { dispatcher: self.dispatcher.with_max_in_flight(max), ..self }
    }

    /// Bytes of content that the leader and the replica with the streams keep.
    pub fn content_in_memory(&self) -> usize {
        let reported = self.tracker.report_all().into_iter();
        let tracked =
            reported.flat_map(|event| if let Event::Opened { in_flight, .. } = event { in_flight } else { vec![] });
        let of_leader = self.dispatcher.waiting().chain(self.dispatcher.delivered()).cloned();
        tracked.chain(of_leader).map(|job| job.spec.content.len()).sum()
    }

    /// Stores many jobs in one entry.
    pub fn store_all(&mut self, specs: impl Iterator<Item = Spec>) {
        let changes = specs.flat_map(|spec| self.jobs.apply(put(spec, Existing::Keep, self.now))).flatten().collect();
        self.feed(Event::Changed(changes));
        self.pass(SignedDuration::ZERO);
    }

    /// Makes sidecars send no results by themselves.
    pub fn silent() -> Self {
        Self::new().replying(|_| None)
    }

    pub fn schedule(&mut self, target: &Target, name: &str, request: Request) {
        let spec = spec(target, name, request, self.now).expect("a valid job");
        self.store(spec, Existing::Replace).expect("an existing job is replaced");
    }

    pub fn store(&mut self, spec: Spec, existing: Existing) -> Result<(), AlreadyExists> {
        self.apply(put(spec, existing, self.now))
    }

    pub fn apply(&mut self, record: JobRecord) -> Result<(), AlreadyExists> {
        let event = self.change(record)?;
        self.feed(event);
        Ok(())
    }

    fn change(&mut self, record: JobRecord) -> Result<Event, AlreadyExists> {
        let change = self.jobs.apply(record)?;
        if let Some(change) = &change {
            self.tracker.apply(change);
        }
        Ok(Event::Changed(change.into_iter().collect()))
    }

    pub fn open(&mut self, destinations: &[&Target]) -> StreamId {
        self.open_limited(destinations, &[])
    }

    /// Opens a stream with limits: actor type, concurrency key and maximum.
    pub fn open_limited(&mut self, targets: &[&Target], limits: &[(&Target, Option<&str>, u32)]) -> StreamId {
        self.streams += 1;
        // Each stream is at another replica.
        let stream = StreamId { replica: self.streams % 3, number: self.streams };
        let limit = |(target, concurrency_key, max): &(&Target, Option<&str>, u32)| Limit {
            destination: target.destination.clone(),
            concurrency_key: concurrency_key.map(Into::into),
            max: *max,
        };
        let destinations = targets.iter().map(|target| target.destination.clone()).collect();
        let watch = Arc::new(Watch { destinations, limits: limits.iter().map(limit).collect(), actor_address: None });
        self.tracker.open(stream, watch.clone());
        self.feed(Event::opened(stream, watch, false, vec![]));
        stream
    }

    pub fn close(&mut self, stream: StreamId) {
        self.tracker.close(stream);
        self.feed(Event::Closed { stream });
    }

    pub fn answer(&mut self, stream: StreamId, id: u64, outcome: Outcome) -> Result<(), UnknownId> {
        let event = self.tracker.answer(stream, id, outcome)?;
        self.feed(event);
        Ok(())
    }

    /// Reports that a stream does not read, and that these deliveries were not written to it.
    pub fn stall(&mut self, stream: StreamId, unwritten: &[u64]) {
        let event = self.tracker.pause(stream, unwritten);
        self.feed(event);
    }

    /// Reports that a stream reads again.
    pub fn resume(&mut self, stream: StreamId) {
        let event = self.tracker.resume(stream);
        self.feed(event);
    }

    /// Answers the delivery with this index.
    pub fn answer_nth(&mut self, index: usize, outcome: Outcome) {
        let Delivery { stream, id, .. } = self.delivered[index];
        self.answer(stream, id, outcome).expect("it waits for an answer");
    }

    /// Sends a result that is lost with the leader.
    pub fn lose_answer(&mut self, stream: StreamId, id: u64, outcome: Outcome) {
        self.tracker.answer(stream, id, outcome).expect("it waits for an answer");
    }

    /// Another replica leads now. Streams stay open.
    pub fn change_leader(&mut self) {
        self.forget_streams();
        for event in self.tracker.report_all() {
            self.feed(event);
        }
    }

    /// Another replica leads now, and no stream is reported to it.
    pub fn forget_streams(&mut self) {
        self.dispatcher = lead(self.read_clocks()).with_window(self.window);
    }

    pub fn feed(&mut self, event: Event) {
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            for command in self.dispatcher.step(self.read_clocks(), event.compared_with(&self.jobs)) {
                match command {
                    Command::Deliver { stream, job } => {
                        let job = self.jobs.restored(job).expect("records are applied at once");
                        let id = self.tracker.start(stream, &job, &self.jobs).expect("the stream is open");
                        let name = job.name().to_owned();
                        let delivery = Delivery { after: self.now.duration_since(start()), stream, id, name };
                        if let Some(outcome) = (self.reply)(&delivery) {
                            events.push_back(self.tracker.answer(stream, id, outcome).expect("it was just given"));
                        }
                        self.delivered.push(delivery);
                    }
                    Command::Read(read) => {
                        let portion = self.jobs.read(read);
                        self.read += portion.jobs.len();
                        events.push_back(Event::Read(portion));
                    }
                    Command::Propose(record, _) => events.push_back(self.change(record).expect("nothing is put")),
                    Command::GaveUp { .. } | Command::Skipped { .. } => {}
                    Command::Parked { job, .. } => self.parked.push(job.name().to_owned()),
                }
            }
        }
        assert_eq!(self.dispatcher.check(), Ok(()));
    }

    pub fn pass(&mut self, time: SignedDuration) {
        let mut left = time.unsigned_abs();
        while let Some(pause) = self.dispatcher.pause(self.read_clocks()).filter(|pause| *pause <= left) {
            left -= pause;
            self.advance(pause);
            self.feed(Event::Tick);
        }
        self.advance(left);
    }

    fn advance(&mut self, time: Duration) {
        self.now = self.now.checked_add(time).expect("a time");
        self.uptime += time;
    }

    fn read_clocks(&self) -> Now {
        Now { clock: self.now, uptime: self.uptime }
    }

    /// For each concurrency limit: its name, and how many jobs are under way, wait and had to wait.
    pub fn limits(&self) -> Vec<(String, usize, usize, u64)> {
        let limits = self.dispatcher.limits().into_iter();
        let mut limits: Vec<_> =
            limits.map(|limit| (limit.name, limit.in_flight, limit.waiting, limit.throttled)).collect();
        limits.sort();
        limits
    }

    /// Names of delivered jobs, in order.
    pub fn names(&self) -> Vec<&str> {
        self.delivered.iter().map(|delivery| &*delivery.name).collect()
    }

    /// Times of the deliveries in milliseconds since the model began.
    pub fn times(&self) -> Vec<i128> {
        self.delivered.iter().map(|delivery| delivery.after.as_millis()).collect()
    }

    pub fn list(&self, selection: &Selection) -> Vec<String> {
        self.jobs.list(selection).map(|job| job.name().to_owned()).collect()
    }

    pub fn delete(&mut self, selection: &Selection) {
        for job in self.jobs.list(selection).collect::<Vec<_>>() {
            self.apply(JobRecord::Delete(job.spec.key.clone())).expect("nothing is put");
        }
    }
}

/// The time at which every model begins.
pub fn start() -> Timestamp {
    Timestamp::from_second(1_767_225_600).expect("a time")
}
