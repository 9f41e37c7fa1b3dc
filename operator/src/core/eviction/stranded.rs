//! Decides which sidecars are *stranded*: their pod is ready, but they have had no stream to placement for long.
//!
//! Such a sidecar has not noticed that its replica of placement is gone, or hangs since it did. It may run actors that
//! have moved to other pods, and only a restart helps. Placement names the sidecars that are absent; most of them have
//! simply stopped.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use rules::hazard::Purpose;

use crate::core::Uptime;
use crate::core::distribution::app_pod::AppPod;
use crate::core::encoding::object::AppIdentity;

/// A sidecar that notices the end of its stream is back sooner. A leased one needs 30 s to notice.
pub const STRANDED_AFTER: Duration = Duration::from_secs(40);
/// Sidecars that find placement through outdated DNS need up to 70 s (docs/limits.md#delays-when-placement-is-replaced).
const RESTART_AFTER: Duration = Duration::from_secs(90);
/// If packets were dropped, a sidecar notices the end of that only when TCP repeats one, which takes up to two minutes.
const RECONNECT_AFTER_OUTAGE: Duration = Duration::from_secs(150);
/// Pause before a pod that the gate has examined and spared is offered again.
const OFFER_AGAIN: Duration = Duration::from_secs(30);

/// A sidecar as placement names it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sidecar {
    pub app: AppIdentity,
    /// Address and internal port.
    pub name: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum State {
    /// Its pod was not looked up yet, or is not ready.
    Unclear,
    Stranded(AppPod),
    /// It has no pod any more.
    Gone,
}

/// What placement tells of an absent sidecar.
#[derive(Clone, Copy, Debug)]
pub struct Heard {
    pub time: Duration,
    pub actors_moved: bool,
}

#[derive(Clone, Debug)]
struct Absence {
    heard: Heard,
    heard_at: Uptime,
    /// It is not evicted earlier.
    postponed_until: Uptime,
    state: State,
}

#[derive(Clone, Debug, Default)]
pub struct Absences(BTreeMap<Sidecar, Absence>);

impl Absences {
    /// Takes the answer of placement's leader. Stranded sidecars stay until they return, because a new leader may not
    /// know them.
    pub fn hear(&mut self, now: Uptime, absent: BTreeMap<Sidecar, Heard>, returned: &BTreeSet<Sidecar>) {
        self.0.retain(|sidecar, absence| {
            !returned.contains(sidecar) && (absent.contains_key(sidecar) || matches!(absence.state, State::Stranded(_)))
        });
        for (sidecar, heard) in absent {
            // A new leader of the operator cannot know whether an outage has just ended.
            let postponed_until = if heard.time < STRANDED_AFTER * 3 / 2 { now } else { now + RECONNECT_AFTER_OUTAGE };
            let absence = self.0.entry(sidecar).or_insert(Absence {
                heard,
                heard_at: now,
                postponed_until,
                state: State::Unclear,
            });
            // It has returned between two answers, or another pod has its address, or another replica leads.
            if heard.time < absence.heard.time && absence.state == State::Gone {
                absence.state = State::Unclear;
            }
            (absence.heard, absence.heard_at) = (heard, now);
        }
    }

    /// The apps whose pods must be looked up.
    pub fn apps(&self) -> BTreeSet<AppIdentity> {
        self.0
            .iter()
            .filter(|(_, absence)| absence.state != State::Gone)
            .map(|(sidecar, _)| sidecar.app.clone())
            .collect()
    }

    /// Takes the current pods of an app.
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

    /// Where no sidecar reaches placement, a new one would not either. When that ends, each gets its time to reconnect.
    pub fn excuse(&mut self, now: Uptime, connected_namespaces: &BTreeSet<String>) {
        for (sidecar, absence) in &mut self.0 {
            if !connected_namespaces.contains(sidecar.app.namespace.as_str()) {
                absence.postponed_until = now + RECONNECT_AFTER_OUTAGE;
            }
        }
    }

    pub fn postpone(&mut self, now: Uptime, sidecar: &Sidecar) {
        if let Some(absence) = self.0.get_mut(sidecar) {
            absence.postponed_until = now + OFFER_AGAIN;
        }
    }

    /// The pods to evict now: one of each app, and first those whose actors have moved.
    pub fn to_restart(&self, now: Uptime) -> Vec<(Sidecar, AppPod, Purpose)> {
        let is_overdue = |it: &Absence| {
            it.postponed_until <= now && it.heard.time + now.saturating_sub(it.heard_at) >= RESTART_AFTER
        };
        let mut overdue: Vec<_> = self.stranded().map(|(sidecar, pod)| (sidecar, pod, &self.0[sidecar])).collect();
        overdue.sort_by_key(|(.., absence)| (!absence.heard.actors_moved, absence.postponed_until));
        let mut apps = BTreeSet::new();
        overdue.retain(|(sidecar, _, absence)| is_overdue(absence) && apps.insert(&sidecar.app));
        let purpose = |it: &Absence| if it.heard.actors_moved { Purpose::ActorsMoved } else { Purpose::Stranded };
        overdue.into_iter().map(|(sidecar, pod, absence)| (sidecar.clone(), pod.clone(), purpose(absence))).collect()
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
                .map(|number| (sidecar(*number), Heard { time: secs(40), actors_moved: *number == 2 }))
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
        let heard = Heard { time: secs(600), actors_moved: false };
        absences.hear(secs(0), [(sidecar(1), heard)].into(), &BTreeSet::new());
        absences.found(&app(), &[pod(1, "ready")]);
        assert_eq!([149, 150].map(|now| absences.to_restart(secs(now)).len()), [0, 1]);
    }

    #[test]
    fn one_pod_of_an_app_is_restarted_late_and_later_still_after_an_outage() {
        let mut absences = absences(&[1, 2, 3], &[pod(1, "ready"), pod(2, "ready"), pod(3, "ready")]);
        let restarted = |absences: &Absences, now| {
            absences.to_restart(secs(now)).into_iter().map(|it| it.1.name).collect::<String>()
        };
        absences.excuse(secs(5), &["shop".into()].into());
        assert_eq!([49, 50].map(|now| restarted(&absences, now)), ["", "cart-2"]);
        absences.postpone(secs(50), &sidecar(2));
        assert_eq!(restarted(&absences, 55), "cart-1");
        absences.excuse(secs(100), &["bank".into()].into());
        assert_eq!([249, 250].map(|now| restarted(&absences, now)), ["", "cart-2"]);
    }
}
