use proptest::prelude::*;

use super::*;
use crate::core::distribution::secret_index::SecretData;

fn key(namespace: &str, name: &str) -> ObjectKey {
    ObjectKey { namespace: Namespace::parse(namespace).unwrap(), name: name.to_owned() }
}

fn seconds(count: u64) -> Duration {
    Duration::from_secs(count)
}

fn found(secret: &ObjectKey, version: u64) -> Answer {
    let namespace = secret.namespace.to_string();
    Answer::Object { namespace, name: secret.name.clone(), version: version.to_string(), data: SecretData::new() }
}

fn status(code: u16) -> Answer {
    Answer::Status { code, text: "on purpose".to_owned(), retry_after: Duration::ZERO }
}

/// The state machine with a clock and all of its outputs so far.
struct Rig {
    fetching: SecretFetches,
    begun: Instant,
    now: Instant,
    /// Requests without an answer so far.
    open: Vec<(u64, ObjectKey)>,
    observed: Vec<(ObjectKey, SecretState)>,
    lines: Vec<Line>,
    watched: BTreeSet<Namespace>,
}

impl Rig {
    fn new() -> Self {
        let now = Instant::now();
        Self {
            fetching: SecretFetches::default(),
            begun: now,
            now,
            open: Vec::new(),
            observed: Vec::new(),
            lines: Vec::new(),
            watched: BTreeSet::new(),
        }
    }

    fn event(&mut self, event: Event) {
        for action in self.fetching.step(self.now, event, 0.0) {
            match action {
                Action::Fetch { number, secret, .. } => self.open.push((number, secret)),
                Action::Cancel(number) => self.open.retain(|(open, _)| *open != number),
                Action::Observe(secret, observed) => self.observed.push((secret, observed)),
                Action::Watch(namespace) => assert!(self.watched.insert(namespace)),
                Action::Unwatch(namespace) => assert!(self.watched.remove(&namespace)),
                Action::Log(line) => self.lines.push(line),
                Action::Count(_) => {}
            }
        }
    }

    fn want(&mut self, namespace: &str, name: &str) {
        self.event(Event::Wanted(key(namespace, name)));
    }

    /// Answers the oldest open request for `secret`.
    fn answer(&mut self, secret: &ObjectKey, answer: Answer) {
        let place = self.open.iter().position(|(_, open)| open == secret).expect("it was requested");
        let (number, _) = self.open.remove(place);
        self.event(Event::Answered(number, answer));
    }

    fn pass(&mut self, time: Duration) {
        let end = self.now + time;
        while let Some(at) = self.fetching.wake_at().filter(|at| *at <= end) {
            self.now = self.now.max(at);
            self.event(Event::Woken);
        }
        self.now = end;
    }

    fn is_open(&self, secret: &ObjectKey) -> bool {
        self.open.iter().any(|(_, open)| open == secret)
    }
}

#[test]
fn secrets_that_fail_leave_room_for_others_of_their_namespace_and_of_others() {
    let mut rig = Rig::new();
    for index in 0..100 {
        rig.want("bad", &format!("s{index}"));
    }
    assert_eq!(rig.open.len(), AT_ONCE_OF_NAMESPACE);
    rig.want("good", "s");
    assert!(rig.is_open(&key("good", "s")), "it is requested at once");
    rig.answer(&key("good", "s"), found(&key("good", "s"), 1));
    // All requests fail once. Their retries may use only half of the places.
    while let Some((number, _)) = rig.open.pop() {
        rig.event(Event::Answered(number, status(500)));
    }
    rig.pass(seconds(1));
    assert_eq!(rig.open.len(), AT_ONCE_OF_NAMESPACE / 2);
    rig.want("bad", "sound");
    assert!(rig.is_open(&key("bad", "sound")));
}

#[test]
fn pauses_of_a_failing_secret_grow_and_heed_the_server() {
    let (mut rig, secret) = (Rig::new(), key("ns", "s"));
    rig.want("ns", "s");
    let mut pauses = Vec::new();
    for _ in 0..9 {
        rig.answer(&secret, status(500));
        let before = rig.now;
        while !rig.is_open(&secret) {
            rig.pass(seconds(1));
        }
        pauses.push((rig.now - before).as_secs());
    }
    assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60, 60]);
    let busy = Answer::Status { code: 429, text: String::new(), retry_after: seconds(20) };
    rig.answer(&secret, busy);
    rig.pass(seconds(19));
    assert!(!rig.is_open(&secret));
}

#[test]
fn a_secret_without_an_answer_is_late_once_and_found_later() {
    let (mut rig, secret) = (Rig::new(), key("ns", "s"));
    rig.want("ns", "s");
    rig.pass(Duration::from_millis(2_999));
    assert!(rig.observed.is_empty());
    rig.pass(Duration::from_millis(1));
    assert_eq!(rig.observed, [(secret.clone(), SecretState::Late)]);
    assert_eq!(rig.fetching.missing(), 1);
    rig.answer(&secret, Answer::Unanswered("nobody there".to_owned()));
    rig.pass(seconds(600));
    assert_eq!(rig.observed.len(), 1);
    rig.answer(&secret, found(&secret, 1));
    assert!(matches!(rig.observed.last(), Some((_, SecretState::Data(..)))));
    let reported: Vec<SecretStatus> = rig.lines.iter().map(|line| line.status).collect();
    assert_eq!((reported, rig.fetching.missing()), (vec![SecretStatus::Late, SecretStatus::Found], 0));
}

#[test]
fn a_secret_that_waits_for_its_turn_is_late_as_well() {
    let mut rig = Rig::new();
    for index in 0..=AT_ONCE_OF_NAMESPACE {
        rig.want("ns", &format!("s{index}"));
    }
    rig.pass(SEARCH_TIMEOUT);
    assert_eq!(rig.observed.len(), AT_ONCE_OF_NAMESPACE + 1);
}

#[test]
fn an_invalid_name_is_refused_without_a_request() {
    for name in ["my secret", "?", "../../kube-system/secrets/x", "a/b", "", "A", "a..b", "-a", "a%2fb"] {
        let mut rig = Rig::new();
        rig.want("ns", name);
        rig.event(Event::Polled(key("ns", name).namespace));
        rig.event(Event::Changed(key("ns", name), Some("1".to_owned())));
        rig.pass(seconds(3600));
        assert!(rig.open.is_empty(), "{name:?} was requested");
        assert!(matches!(&rig.observed[..], [(_, SecretState::Refused(reason))] if reason.contains("not the name")));
    }
    for name in ["a", "a-b.c1", "0"] {
        assert!(is_subdomain(name), "{name:?}");
    }
}

#[test]
fn another_object_in_the_answer_is_refused() {
    let (mut rig, secret) = (Rig::new(), key("ns", "s"));
    rig.want("ns", "s");
    rig.answer(&secret, found(&key("other", "s"), 1));
    assert!(matches!(&rig.observed[..], [(_, SecretState::Refused(reason))] if reason.contains("other/s")));
}

#[test]
fn a_refused_secret_is_fetched_once_a_minute_and_a_missing_one_when_it_appears() {
    let mut rig = Rig::new();
    let (refused, missing) = (key("ns", "refused"), key("ns", "missing"));
    rig.want("ns", "refused");
    rig.want("ns", "missing");
    rig.answer(&refused, status(403));
    rig.answer(&missing, status(404));
    assert!(matches!(&rig.observed[..], [(_, SecretState::Refused(_)), (_, SecretState::Missing)]));
    rig.pass(seconds(59));
    assert!(rig.open.is_empty());
    rig.pass(seconds(1));
    assert!(rig.is_open(&refused));
    rig.event(Event::Changed(missing.clone(), None));
    assert!(!rig.is_open(&missing), "that it is not there is known");
    rig.event(Event::Changed(missing.clone(), Some("1".to_owned())));
    assert!(rig.is_open(&missing));
}

#[test]
fn a_version_that_is_known_is_not_fetched_again() {
    let (mut rig, secret) = (Rig::new(), key("ns", "s"));
    let listed = |version: u64| {
        let versions = BTreeMap::from([("s".to_owned(), version.to_string())]);
        Event::Listed(key("ns", "s").namespace, versions)
    };
    rig.want("ns", "s");
    rig.event(listed(1));
    rig.answer(&secret, found(&secret, 1));
    rig.event(listed(1));
    rig.event(Event::Changed(secret.clone(), Some("1".to_owned())));
    assert!(rig.open.is_empty());
    rig.event(Event::Changed(secret.clone(), Some("2".to_owned())));
    rig.event(Event::Changed(secret.clone(), Some("3".to_owned())));
    rig.answer(&secret, found(&secret, 2));
    rig.answer(&secret, found(&secret, 3));
    assert!(rig.open.is_empty(), "a change during a request is fetched after it");
    rig.event(Event::Listed(secret.namespace.clone(), BTreeMap::new()));
    rig.answer(&secret, status(404));
    assert_eq!(rig.observed.last(), Some(&(secret, SecretState::Missing)));
}

#[test]
fn a_secret_that_is_wanted_again_is_fetched_again_without_a_pause() {
    let (mut rig, secret) = (Rig::new(), key("ns", "s"));
    rig.want("ns", "s");
    for answer in [found(&secret, 1), status(403), status(500), found(&secret, 1)] {
        rig.answer(&secret, answer);
        assert!(!rig.is_open(&secret));
        rig.want("ns", "s");
        assert!(rig.is_open(&secret));
    }
}

#[test]
fn a_released_secret_is_cancelled_and_forgotten_with_its_namespace() {
    let mut rig = Rig::new();
    for index in 0..20 {
        rig.want("ns", &format!("s{index}"));
    }
    rig.answer(&key("ns", "s0"), status(500));
    rig.answer(&key("ns", "s1"), found(&key("ns", "s1"), 1));
    assert_eq!(rig.watched.len(), 1);
    for index in 0..20 {
        rig.event(Event::Released(key("ns", &format!("s{index}"))));
    }
    rig.pass(seconds(600));
    assert!(rig.open.is_empty() && rig.watched.is_empty());
    let fetching = &rig.fetching;
    assert!(fetching.entries.is_empty() && fetching.by_namespace.is_empty() && fetching.waiting_namespaces.is_empty());
    assert!(fetching.open.is_empty() && fetching.timers.is_empty() && fetching.open_retries == 0);
}

#[derive(Debug, Clone)]
enum Act {
    Want(u8),
    Release(u8),
    Touch(u8, Option<u8>),
    Poll(u8),
    Answer(u8, u16),
    Pass(u64),
}

fn any_act() -> impl Strategy<Value = Act> {
    prop_oneof![
        4 => (0..40_u8).prop_map(Act::Want),
        2 => (0..40_u8).prop_map(Act::Release),
        2 => (0..40_u8, prop::option::of(0..4_u8)).prop_map(|(secret, version)| Act::Touch(secret, version)),
        1 => (0..4_u8).prop_map(Act::Poll),
        6 => (any::<u8>(), prop::sample::select(vec![200, 403, 404, 429, 500])).prop_map(|(i, code)| Act::Answer(i, code)),
        2 => (0..8_000_u64).prop_map(Act::Pass),
    ]
}

proptest! {
    #[test]
    fn bounds_hold_and_every_secret_is_reported_in_time(
        acts in prop::collection::vec(any_act(), 1..200),
    ) {
        let mut rig = Rig::new();
        let secret_at = |index: u8| key(&format!("ns{}", index % 4), &format!("s{index}"));
        let mut wanted: BTreeMap<ObjectKey, Instant> = BTreeMap::new();
        for act in acts {
            match act {
                Act::Want(index) => {
                    // A new reference to a known Secret also waits for an answer.
                    wanted.insert(secret_at(index), rig.now);
                    rig.observed.retain(|(observed, _)| *observed != secret_at(index));
                    rig.event(Event::Wanted(secret_at(index)));
                }
                Act::Release(index) => {
                    wanted.remove(&secret_at(index));
                    rig.event(Event::Released(secret_at(index)));
                    rig.observed.retain(|(observed, _)| *observed != secret_at(index));
                }
                Act::Touch(index, version) => {
                    rig.event(Event::Changed(secret_at(index), version.map(|version| version.to_string())));
                }
                Act::Poll(index) => rig.event(Event::Polled(secret_at(index).namespace)),
                Act::Answer(index, code) if !rig.open.is_empty() => {
                    let secret = rig.open[usize::from(index) % rig.open.len()].1.clone();
                    let answer = if code == 200 { found(&secret, 1) } else { status(code) };
                    rig.answer(&secret, answer);
                }
                Act::Answer(..) => {}
                Act::Pass(milliseconds) => rig.pass(Duration::from_millis(milliseconds)),
            }
            prop_assert!(rig.open.len() <= AT_ONCE);
            for (_, secret) in &rig.open {
                let of_namespace = rig.open.iter().filter(|(_, other)| other.namespace == secret.namespace);
                prop_assert!(of_namespace.count() <= AT_ONCE_OF_NAMESPACE);
                let requests = rig.open.iter().filter(|(_, other)| other == secret).count();
                prop_assert!(requests == 1 && wanted.contains_key(secret), "{secret}");
            }
            let namespaces: BTreeSet<Namespace> = wanted.keys().map(|wanted| wanted.namespace.clone()).collect();
            prop_assert_eq!(&rig.watched, &namespaces);
            for (wanted, since) in &wanted {
                let is_reported = rig.observed.iter().any(|(observed, _)| observed == wanted);
                prop_assert!(is_reported || rig.now < *since + SEARCH_TIMEOUT, "{wanted} is not reported");
            }
        }
        // Once the server answers, every Secret is found within two minutes.
        for _ in 0..120 {
            while let Some((_, secret)) = rig.open.first().cloned() {
                rig.answer(&secret, found(&secret, 1));
            }
            rig.pass(seconds(1));
        }
        for secret in wanted.keys() {
            let (_, last) = rig.observed.iter().rfind(|(observed, _)| observed == secret).expect("it was reported");
            prop_assert!(matches!(last, SecretState::Data(..) | SecretState::Missing), "{secret}");
        }
        prop_assert!(rig.begun <= rig.now);
    }
}
