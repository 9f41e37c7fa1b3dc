//! What the web pages know about the apps: the latest reading of the cluster, combined with earlier readings. These add
//! the traffic trends, the time at which a fault began, and the last known health of an app whose sidecars do not
//! answer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use jiff::{SignedDuration, Timestamp};

use super::check::{Report, Status};
use super::facts::event::Event;
use super::facts::pod::Pod;
use super::facts::resource::Survey;
use super::facts::seen::{Seen, Unseen, Unseen::Late};
use super::health::{AppHealth, Apps, Evidence, Health};
use super::traffic::{Flow, Interval, Peer, Reading, Scrape, Traffic};
use super::trend::{Point, REMEMBERED, Trend};

/// Max number of trends. A trend is the traffic between an app and one peer over time. Trends with errors may exceed
/// the limit, up to twice this number.
const TRENDS: usize = 3_000;
/// How long a sidecar's scrapes are kept. The health check needs a minute of failures to call them a fault.
const WATCHED: SignedDuration = SignedDuration::from_mins(1);
/// The min number of errors within the kept scrapes that is not dismissed as chance.
const FAILURES: f64 = 3.0;
/// The max age of a scrape that is compared with a new one. An average over a longer gap says nothing about now.
const BREAK: SignedDuration = SignedDuration::from_mins(5);

/// The counters of a sidecar, with the time at which they arrived.
pub type Sample = (Timestamp, Arc<Scrape>);
/// A namespace, an app ID and a peer of that app.
pub type Link = (String, String, Peer);

pub struct History {
    pub survey: Survey,
    pub apps: Apps,
    pub events: Seen<Vec<Event>>,
    /// The broken apps whose health is carried over from an earlier reading, by "namespace/app ID", each with that
    /// reading's time.
    unconfirmed: BTreeMap<String, Timestamp>,
    pub traffic: Trends,
}

#[derive(Clone, Default)]
pub struct Trends {
    pub all: BTreeMap<Link, Trend>,
    /// The recent scrapes by "namespace/pod", the oldest first.
    samples: BTreeMap<String, Vec<Sample>>,
    /// The time of the latest reading.
    pub time: Timestamp,
    /// When the uninterrupted observation began: the first reading after the last gap of `BREAK` or more.
    watched: Timestamp,
    /// Set if the latest reading could scrape no sidecar at all, and holds the reason.
    pub unread: Option<Unseen>,
}

/// Whether to keep showing the former report, because the new one has more unanswered checks, and either has fewer
/// failures and warnings or could not see the control plane at all.
pub fn is_blinder(new: &Report, former: &Report) -> bool {
    let found = |report: &Report| report.count(Status::Failed) + report.count(Status::Warning);
    new.count(Status::Unknown) > former.count(Status::Unknown) && (new.is_blind() || found(new) < found(former))
}

impl Trends {
    fn add(&mut self, scrapes: &[(&Pod, Sample)], now: Timestamp) {
        self.samples.retain(|_, samples| {
            samples.retain(|(time, _)| now.duration_since(*time) < BREAK);
            samples.drain(..samples.iter().rposition(|(time, _)| now.duration_since(*time) > WATCHED).unwrap_or(0));
            !samples.is_empty()
        });
        if self.samples.is_empty() {
            self.watched = now;
        }
        let mut failed_before = BTreeSet::new();
        let intervals = scrapes.iter().filter_map(|(pod, (time, scrape))| {
            let samples = self.samples.entry(pod.path()).or_default();
            let interval = samples.last().map(|(then, before)| {
                let first = (self.time == self.watched).then(|| before.flows()).into_iter().flatten();
                let link = |(peer, _)| (pod.namespace.clone(), pod.app_id.clone().unwrap_or_default(), peer);
                failed_before.extend(first.filter(|(_, counts)| counts.errors > 0.0).map(link));
                let seconds = time.duration_since(*then).as_secs_f64();
                Interval { pod, seconds, counted: Ok(Scrape::clone(scrape).since(before)) }
            });
            samples.push((*time, scrape.clone()));
            interval
        });
        let traffic = Traffic::new(&intervals.collect::<Vec<_>>());
        let idle = Point { from: std::mem::replace(&mut self.time, now), to: now, ..Point::default() };
        for Flow { namespace, app_id, peer, figures } in traffic.flows {
            let (rate, errors, p95_ms) = (figures.requests_per_second, figures.error_ratio, figures.p95_ms);
            let (key, max) = ((namespace, app_id, peer), TRENDS << usize::from(errors > Some(0.0)));
            if self.all.len() < max || self.all.contains_key(&key) {
                let may_be_older = failed_before.contains(&key);
                self.all.entry(key).or_default().push(Point { rate, errors, p95_ms, ..idle }, may_be_older);
            }
        }
        let measured: BTreeSet<_> = traffic.apps.iter().map(|app| (&app.namespace, &app.app_id)).collect();
        self.all.retain(|(namespace, app_id, _), trend| {
            if measured.contains(&(namespace, app_id)) && trend.at(now).is_none() {
                trend.push(idle, false);
            }
            trend.forget(now)
        });
    }

    /// The counts of a sidecar over the longest interval, ending at the latest scrape, in which all requests to some
    /// peer have failed, with at least `FAILURES` errors. `None` if there is no such interval.
    fn failing(&self, pod: &str) -> Option<Reading> {
        let ((time, latest), earlier) = self.samples.get(pod)?.split_last()?;
        earlier.iter().find_map(|(then, first)| {
            let mut reading = Reading::new(Scrape::clone(first));
            reading.again(Ok(Scrape::clone(latest)), time.duration_since(*then).as_secs_f64());
            reading.recent.values().any(|it| it.only_fails() && it.errors >= FAILURES).then_some(reading)
        })
    }

    pub fn get(&self, app: &AppHealth, peer: &Peer) -> Option<&Trend> {
        self.all.get(&(app.namespace.clone(), app.app_id.clone(), peer.clone()))
    }
}

impl History {
    /// Judges the apps from a new reading. `scrapes` has the counters of the pods of `survey`, in their order.
    pub fn new(former: Option<&Self>, survey: Survey, mut evidence: Evidence, scrapes: Vec<Option<Sample>>) -> Self {
        let now = evidence.now;
        let former = former.filter(|former| now.duration_since(former.traffic.time) < REMEMBERED);
        let mut traffic = former.map(|former| former.traffic.clone()).unwrap_or_default();
        let scrapes: Vec<_> = survey.pods.iter().zip(scrapes).filter_map(|(pod, it)| Some((pod, it?))).collect();
        traffic.add(&scrapes, now);
        for pod in scrapes.iter().map(|(pod, ..)| pod.path()) {
            let counters = evidence.answers.get_mut(&pod).and_then(|answers| answers.counters.as_mut());
            if let Some((counters, reading)) = counters.zip(traffic.failing(&pod)) {
                *counters = Ok(reading);
            }
        }
        let (mut apps, mut unconfirmed) = (Apps::judge(&survey, &evidence), BTreeMap::new());
        for app in &mut apps.apps {
            let Some(former) = former else { break };
            let Some(was) = former.apps.get(&app.namespace, &app.app_id) else { continue };
            let seen = former.unconfirmed.get(&app.path()).copied().unwrap_or(former.traffic.time);
            // A former fault is carried over only if a sidecar was not read, because answers may show that it is over.
            let is_silent = app.not_known.iter().any(|gap| gap.starts_with("the sidecar's"));
            let is_late = app.not_known.iter().any(|gap| gap.ends_with(&Late.to_string()));
            let knows_less =
                app.health == Health::Unknown && is_silent && (is_late || app.not_known.len() > was.not_known.len());
            if knows_less && was.health.is_broken() && now.duration_since(seen) < REMEMBERED {
                unconfirmed.insert(app.path(), seen);
                // The fault may have ended since, so its duration is not known.
                *app = AppHealth { since: None, ..was.clone() };
                for cause in app.causes.iter_mut().filter(|_| seen == former.traffic.time) {
                    cause.message = format!("last seen at {}: {}", seen.strftime("%H:%M:%S"), cause.message);
                }
            } else if app.health.is_broken() {
                let peers = app.causes.iter().filter(|cause| cause.is_fault).flat_map(|cause| &cause.peers);
                let runs = peers.filter_map(|peer| traffic.get(app, peer)?.errors.filter(|run| !run.has_ended));
                // A run of errors that began before the observation would make an old fault look new. So it counts only
                // once it has been observed for `WATCHED`.
                let runs = runs.filter(|run| !run.may_be_older || now.duration_since(run.began) >= WATCHED);
                let began = runs.map(|run| run.began).chain(app.since).min();
                // Errors may be older than the fault, which cannot have begun before a reading that found none.
                let was_healthy = was.health == Health::Healthy && traffic.watched < now;
                app.since =
                    if was_healthy { began.or(Some(now)).max(Some(former.traffic.time)) } else { was.since.or(began) };
            }
        }
        apps.apps.sort_by_key(|app| app.health);
        Self { survey, apps, events: evidence.events, unconfirmed, traffic }
    }

    /// The health of the apps in one namespace, or in all.
    pub fn apps_in(&self, scope: Option<&str>) -> Apps {
        let mut apps = self.apps.clone();
        apps.apps.retain(|app| scope.is_none_or(|scope| scope == app.namespace));
        apps.failures.retain(|one| scope.is_none_or(|scope| scope == one.namespace));
        apps
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::facts::log::Log;
    use crate::core::facts::metrics::Metrics;
    use crate::core::facts::resource::Gap;
    use crate::core::health::{Answers, Cause};
    use crate::core::sample;

    #[test]
    fn only_checks_without_an_answer_give_way_to_those_that_found_something() {
        let late = Apps { gaps: vec![Gap { plural: "pods", reason: Late }], ..Apps::default() };
        let all = [sample::apps(&sample::shop()), late, Apps::default()];
        let [broken, late, mended] = all.map(|apps| Report::default().with_apps(&apps, sample::now()));
        assert!(is_blinder(&late, &broken) && !is_blinder(&mended, &broken) && !is_blinder(&late, &mended));
    }

    #[test]
    fn an_outage_has_a_beginning_outlasts_silence_and_is_forgotten_after_a_quarter_of_an_hour() {
        let mut former = None;
        // The numbers of good and bad writes since the sidecar started. Without them it is silent.
        for (seconds, writes, health, errors) in [
            (0, Some((0, 0)), "healthy", ""),
            (30, Some((30, 0)), "healthy", ""),
            (100, Some((30, 70)), "degraded for 70s", "before 12:01:40 (over 0s)"),
            (110, Some((30, 70)), "degraded for 80s", "before 12:01:40 (over 0s)"),
            (140, None, "degraded", "before 12:01:40 (over 0s)"),
            (170, Some((90, 70)), "healthy", "before 12:01:40, last counted 12:01:40"),
            (180, None, "not known", "before 12:01:40, last counted 12:01:40"),
            (1010, Some((99, 70)), "healthy", ""),
            (1020, Some((99, 71)), "healthy", "before 12:17:00 (over 0s)"),
            (1090, Some((99, 71)), "healthy", "before 12:17:00, last counted 12:17:00"),
            (1100, Some((99, 171)), "degraded for 10s", "before 12:17:00 (over 80s)"),
        ] {
            let now = sample::now() + SignedDuration::from_secs(seconds);
            let mut evidence = Evidence { now, services: Err(Late), ..sample::evidence() };
            let scrape = writes.map(|(good, bad)| {
                let series = "dapr_component_state_count{component=\"carts\",success=";
                let scrape = Scrape::read(&Metrics(format!("{series}\"true\"}} {good}\n{series}\"false\"}} {bad}\n")));
                let (reported, log) = (Ok(sample::typed(&serde_json::json!({}))), Ok(Log::read("", None)));
                let (reported, log) = if seconds == 110 { (Err(Late), Err(Late)) } else { (reported, log) };
                let counters = Some(Ok(Reading::new(scrape.clone())));
                evidence.answers.insert("shop/cart-0".into(), Answers { reported, log, former_log: None, counters });
                (now, Arc::new(scrape))
            });
            let survey = sample::survey([sample::pod("cart-0", "cart")]);
            let history = History::new(former.as_ref(), survey, evidence, vec![scrape]);
            let shown: String = history.traffic.all.values().filter_map(|it| Some(it.errors?.cell(now).text)).collect();
            assert_eq!((&*history.apps.apps[0].state(now).text, &*shown), (health, errors), "{seconds}");
            let is_marked = |cause: &Cause| cause.message.starts_with("last seen at 12:01:50: the Component");
            assert_eq!(history.apps.apps[0].causes.iter().any(is_marked), seconds == 140);
            former = Some(history);
        }
    }
}
