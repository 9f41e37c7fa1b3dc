//! Decides which sidecars are *stranded*, and when their pods are evicted. A sidecar is stranded if its pod is ready,
//! but it has had no stream to placement for [`STRANDED_AFTER`].
//!
//! Such a sidecar has not noticed that its replica of placement is gone, has been hanging since its lease expired, or
//! cannot reach placement. Without a lease, it may run actors that have moved to other pods. Placement reports all
//! sidecars that are *absent*, which means without a stream. Most of those have simply stopped, so each is checked
//! against its pod.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rules::hazard::Purpose;
use rules::sidecar::annotations::may_hang_after_lease;

use crate::core::Uptime;
use crate::core::distribution::app_pod::AppPod;
use crate::core::encoding::object::AppIdentity;

/// How long a sidecar must be absent to count as stranded. A sidecar that notices the end of its stream reconnects
/// sooner, even one with an actor lease, which needs 30 s to notice.
pub const STRANDED_AFTER: Duration = Duration::from_secs(40);
/// How long a stranded sidecar must be absent before its pod is evicted. Sidecars with outdated DNS records of
/// placement need up to 70 s to reconnect (docs/limits.md#delays-when-placement-is-replaced).
const RESTART_AFTER: Duration = Duration::from_secs(90);
/// Grace period without evictions after an outage. If packets were dropped, a sidecar notices the end of the outage
/// only at the next TCP retransmission, which may take two minutes.
const RECONNECT_AFTER_OUTAGE: Duration = Duration::from_secs(150);
/// Delay before the next attempt to evict a pod, for example after the eviction was skipped as unsafe, or refused.
const OFFER_AGAIN: Duration = Duration::from_secs(30);

/// A sidecar as placement identifies it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sidecar {
    pub app: AppIdentity,
    /// The sidecar's IP address and internal gRPC port, such as `10.0.0.1:50002`.
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// The sidecar's pod was not looked up yet, or is not ready.
    Unclear,
    Stranded(AppPod),
    /// The sidecar's pod no longer exists.
    Gone,
}

/// Placement's report about one absent sidecar.
#[derive(Clone, Copy, Debug)]
pub struct Heard {
    /// How long the sidecar had been absent at the time of the report.
    pub time: Duration,
    /// Whether the sidecar has left placement's table, and a connected host now serves one of its actor types.
    pub actors_moved: bool,
    /// Whether the sidecar had a lease, and so has stopped its actors by itself.
    pub was_leased: bool,
}

/// Which stranded sidecars are evicted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Evicted {
    /// The pods that may run actors which have moved, and those that may hang since their lease has expired.
    Harmful,
    All,
}

impl Heard {
    /// Why the pod of this stranded sidecar should be evicted. `None` if it stays.
    fn purpose(self, pod: &AppPod, evicted: Evicted) -> Option<Purpose> {
        if self.actors_moved && !self.was_leased {
            return Some(Purpose::ActorsMoved);
        }
        let hangs = self.was_leased && may_hang_after_lease(pod.tag.as_deref());
        (hangs || evicted == Evicted::All).then_some(Purpose::Stranded)
    }
}

#[derive(Clone, Debug)]
struct Absence {
    heard: Heard,
    heard_at: Uptime,
    /// The earliest time at which the sidecar's pod may be evicted.
    postponed_until: Uptime,
    state: State,
}

/// The absent sidecars, with what is known about their pods.
#[derive(Clone, Debug, Default)]
pub struct Absences(BTreeMap<Sidecar, Absence>);

impl Absences {
    /// Applies an answer of placement's leader: the sidecars that are `absent`, and the known ones that have
    /// `returned`. A stranded sidecar is kept even if `absent` lacks it, because a new leader of placement may not know
    /// it.
    pub fn hear(&mut self, now: Uptime, absent: BTreeMap<Sidecar, Heard>, returned: &BTreeSet<Sidecar>) {
        self.0.retain(|sidecar, absence| {
            !returned.contains(sidecar) && (absent.contains_key(sidecar) || matches!(absence.state, State::Stranded(_)))
        });
        for (sidecar, heard) in absent {
            // If a sidecar is already long absent when it is first reported, this operator may have just become the
            // leader. It cannot know whether an outage has just ended, so it grants the grace period.
            let postponed_until = if heard.time < STRANDED_AFTER * 3 / 2 { now } else { now + RECONNECT_AFTER_OUTAGE };
            let absence = self.0.entry(sidecar).or_insert(Absence {
                heard,
                heard_at: now,
                postponed_until,
                state: State::Unclear,
            });
            // A shorter absence than before is a new one, so the pod is looked up again: the sidecar returned between
            // two answers, or another pod has its address, or another replica of placement leads.
            if heard.time < absence.heard.time && absence.state == State::Gone {
                absence.state = State::Unclear;
            }
            (absence.heard, absence.heard_at) = (heard, now);
        }
    }

    /// The apps whose pods must be looked up: those with an absent sidecar whose pod is not known to be gone.
    pub fn apps(&self) -> BTreeSet<AppIdentity> {
        self.0
            .iter()
            .filter(|(_, absence)| absence.state != State::Gone)
            .map(|(sidecar, _)| sidecar.app.clone())
            .collect()
    }

    /// Matches the absent sidecars of `app` with its current `pods` by IP address. A sidecar whose pod is ready becomes
    /// stranded.
    pub fn found(&mut self, app: &AppIdentity, pods: &[AppPod]) {
        let first = Sidecar { app: app.clone(), name: String::new() };
        for (sidecar, absence) in self.0.range_mut(first..).take_while(|(sidecar, _)| sidecar.app == *app) {
            let address = sidecar.name.parse::<SocketAddr>().ok().map(|address| address.ip());
            absence.state = match (pods.iter().find(|pod| pod.is_at(address)), &absence.state) {
                (_, State::Gone) | (None, _) => State::Gone,
                (Some(pod), State::Stranded(known)) if pod.life.uid != known.life.uid => State::Gone,
                (Some(pod), _) if pod.life.is_ready => State::Stranded(pod.clone()),
                (Some(_), _) => State::Unclear,
            };
        }
    }

    pub fn stranded(&self) -> impl Iterator<Item = (&Sidecar, &AppPod)> {
        self.0.iter().filter_map(|(sidecar, absence)| match &absence.state {
            State::Stranded(pod) => Some((sidecar, pod)),
            State::Unclear | State::Gone => None,
        })
    }

    /// Postpones evictions in each namespace in which no sidecar is connected to placement, because a new pod would not
    /// reach placement either. Called after every poll of placement, so that the grace period for reconnecting runs
    /// from the end of the outage.
    pub fn excuse(&mut self, now: Uptime, connected_namespaces: &BTreeSet<String>) {
        for (sidecar, absence) in &mut self.0 {
            if !connected_namespaces.contains(sidecar.app.namespace.as_str()) {
                absence.postponed_until = now + RECONNECT_AFTER_OUTAGE;
            }
        }
    }

    /// Delays the next attempt to evict the sidecar's pod.
    pub fn postpone(&mut self, now: Uptime, sidecar: &Sidecar) {
        if let Some(absence) = self.0.get_mut(sidecar) {
            absence.postponed_until = now + OFFER_AGAIN;
        }
    }

    /// The pods to evict now, at most one of each app. Those that may run actors which have moved come first.
    pub fn to_restart(&self, now: Uptime, evicted: Evicted) -> Vec<(Sidecar, AppPod, Purpose)> {
        let is_overdue = |it: &Absence| {
            it.postponed_until <= now && it.heard.time + now.saturating_sub(it.heard_at) >= RESTART_AFTER
        };
        let overdue = self.stranded().filter(|(sidecar, _)| is_overdue(&self.0[sidecar]));
        let mut due: Vec<_> = overdue
            .filter_map(|(sidecar, pod)| {
                Some((sidecar.clone(), pod.clone(), self.0[sidecar].heard.purpose(pod, evicted)?))
            })
            .collect();
        due.sort_by_key(|(sidecar, _, purpose)| (*purpose != Purpose::ActorsMoved, self.0[sidecar].postponed_until));
        let mut apps = BTreeSet::new();
        due.retain(|(sidecar, ..)| apps.insert(sidecar.app.clone()));
        due
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn secs(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn app() -> AppIdentity {
        let namespace = identity::Namespace::parse("shop").unwrap();
        AppIdentity { namespace, app_id: identity::AppId::parse("cart").unwrap() }
    }

    fn sidecar(number: u8) -> Sidecar {
        Sidecar { app: app(), name: format!("10.0.0.{number}:50002") }
    }

    fn pod(number: u8, state: &str) -> AppPod {
        let pod = json!({
            "metadata": {
                "name": format!("cart-{number}"), "uid": format!("{number}{}", state == "successor"),
                "annotations": { "dapr.io/enabled": "true" },
                "deletionTimestamp": (state == "ending").then_some("2030-01-01T00:00:00Z"),
            },
            "status": {
                "podIPs": [{ "ip": format!("10.0.0.{number}") }],
                "conditions": [{ "type": "Ready", "status": if state == "unready" { "False" } else { "True" } }],
            },
        });
        AppPod::read(&pod.to_string()).unwrap()
    }

    /// Sidecars with these numbers have been absent for 40 s. The actors of the second have moved.
    fn absences(numbers: &[u8], pods: &[AppPod]) -> Absences {
        let mut absences = Absences::default();
        absences.hear(
            secs(0),
            numbers
                .iter()
                .map(|number| {
                    (sidecar(*number), Heard { time: secs(40), actors_moved: *number == 2, was_leased: false })
                })
                .collect(),
            &BTreeSet::new(),
        );
        absences.found(&app(), pods);
        absences
    }

    fn names(absences: &Absences) -> Vec<&str> {
        absences.stranded().map(|(_, pod)| pod.name.as_str()).collect()
    }

    #[test]
    fn an_absent_sidecar_is_stranded_only_if_its_pod_is_ready_and_stays() {
        let pods = [pod(1, "ready"), pod(2, "unready"), pod(3, "ending"), pod(5, "ready")];
        assert_eq!(names(&absences(&[1, 2, 3, 4], &pods)), ["cart-1"]);
        assert_eq!(absences(&[4], &pods).apps(), BTreeSet::new(), "a pod that is gone is looked up once");
    }

    #[test]
    fn it_stays_stranded_under_a_new_leader_until_it_returns_or_its_pod_is_replaced() {
        let mut absences = absences(&[1, 2, 3], &[pod(1, "ready"), pod(2, "ready"), pod(3, "ready")]);
        absences.hear(secs(10), BTreeMap::new(), &[sidecar(2)].into());
        absences.found(&app(), &[pod(1, "ready"), pod(2, "ready"), pod(3, "successor")]);
        assert_eq!(names(&absences), ["cart-1"]);
    }

    #[test]
    fn a_new_leader_of_the_operator_gives_a_long_absent_sidecar_time_to_reconnect() {
        let mut absences = Absences::default();
        let heard = Heard { time: secs(600), actors_moved: false, was_leased: false };
        absences.hear(secs(0), [(sidecar(1), heard)].into(), &BTreeSet::new());
        absences.found(&app(), &[pod(1, "ready")]);
        assert_eq!([149, 150].map(|now| absences.to_restart(secs(now), Evicted::All).len()), [0, 1]);
    }

    #[test]
    fn by_default_only_a_sidecar_that_may_run_moved_actors_or_hangs_is_evicted() {
        use Purpose::{ActorsMoved, Stranded};
        for (tag, was_leased, actors_moved, expected) in [
            ("1.17.21", false, true, Some(ActorsMoved)),
            ("1.17.21", false, false, None),
            ("1.19.3", false, true, Some(ActorsMoved)),
            ("1.18.4", true, true, Some(Stranded)),
            ("1.18.4", true, false, Some(Stranded)),
            ("latest", true, false, Some(Stranded)),
            ("1.18.5", true, true, None),
        ] {
            let heard = Heard { time: secs(90), actors_moved, was_leased };
            let pod = AppPod { tag: Some(tag.into()), ..pod(1, "ready") };
            assert_eq!(heard.purpose(&pod, Evicted::Harmful), expected, "{tag} {heard:?}");
            assert_eq!(heard.purpose(&pod, Evicted::All), expected.or(Some(Stranded)));
        }
    }

    #[test]
    fn one_pod_of_an_app_is_restarted_late_and_later_still_after_an_outage() {
        let mut absences = absences(&[1, 2, 3], &[pod(1, "ready"), pod(2, "ready"), pod(3, "ready")]);
        let restarted = |absences: &Absences, now| {
            absences.to_restart(secs(now), Evicted::All).into_iter().map(|it| it.1.name).collect::<String>()
        };
        absences.excuse(secs(5), &["shop".into()].into());
        assert_eq!([49, 50].map(|now| restarted(&absences, now)), ["", "cart-2"]);
        absences.postpone(secs(50), &sidecar(2));
        assert_eq!(restarted(&absences, 55), "cart-1");
        absences.excuse(secs(100), &["bank".into()].into());
        assert_eq!([249, 250].map(|now| restarted(&absences, now)), ["", "cart-2"]);
    }
}
