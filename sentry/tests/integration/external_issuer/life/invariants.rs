//! What must hold at every moment. The alerts and the plugin are models of `charts/dapr/files/alerts.yaml` and of
//! `kubectl dapr check`, which see only what sentry publishes.

use sentry::core::authority::issuer_record::IssuerRecord;
use sentry::core::bundle::ca_certificate::CaCertificate;
use sentry::core::bundle::certificate_id::CertificateId;
use sentry::core::bundle::snapshot::{PublicCopy, Snapshot};
use sentry::core::reconcile::wanted_copy;
use sentry::core::rotation::{self, Phase};

use super::super::site::{Chain, DAY, SETTLE};
use super::Service;
use super::world::{LEAP, Pod, World};

#[derive(Default)]
pub struct Observer {
    /// The end of the issuer that an alert names, and since when it has fired without a break.
    alert: Option<(i64, i64)>,
    could_sign: bool,
    /// The anchors of the pods that accepted sentry.
    served: Vec<Vec<u8>>,
    old_root_end: Option<i64>,
    /// The roots that have signed, in their order.
    roots: Vec<CertificateId>,
}

fn is_named(pod: &Pod, published: &PublicCopy) -> bool {
    let is_retired = |retired: &String| {
        CaCertificate::read_anchors(&pod.anchors).unwrap().iter().any(|root| retired.contains(&root.key_digest()))
    };
    !CertificateId::all_of(&published.anchors).iter().all(|root| pod.has(*root))
        || published.retired_roots.as_ref().is_some_and(is_retired)
}

impl World {
    fn root_of(&self, authority: usize) -> CertificateId {
        CertificateId::all_of(self.authorities[authority].0.root.as_bytes())[0]
    }

    pub fn is_as_named(&self, stored: &Snapshot) -> bool {
        let root = root_in(stored);
        (0..2).find(|authority| self.root_of(*authority) == root) == self.values[0].authority
    }

    /// Whether for so long both replicas have had the same values, and their authority has worked.
    fn is_calm_for(&self, seconds: i64) -> bool {
        let works = |named: usize| !matches!(self.authorities[named].1, Service::Down | Service::Useless);
        self.values[0] == self.values[1]
            && self.values[0].authority.is_none_or(works)
            && self.site.now() - self.calm_since >= seconds
    }
}

fn root_in(stored: &Snapshot) -> CertificateId {
    CertificateId::of(&stored.lineage().unwrap().root().der)
}

impl Observer {
    /// `signed`: a certificate that sentry has just signed.
    pub fn check(&mut self, world: &World, stored: &Snapshot, signed: Option<&Chain>) {
        self.an_expiry_has_a_reason_and_an_alert(world, stored, signed.is_some());
        let Some(signed) = signed else { return self.served.clear() };
        pods_trust_each_other_and_no_retired_root_or_are_named(world, stored, signed);
        self.no_pod_is_cut_off_before_the_date_that_was_told(world, signed);
        self.restored_values_undo_a_move(world, stored);
    }

    fn an_expiry_has_a_reason_and_an_alert(&mut self, world: &World, stored: &Snapshot, can_sign: bool) {
        let (now, end) = (world.site.now(), stored.lineage().unwrap().end());
        let renewal = IssuerRecord::renewal_in(stored);
        if std::mem::replace(&mut self.could_sign, can_sign) && !can_sign {
            let is_users = renewal.is_none() && self.roots.len() == 1 && world.values[0].authority.is_none();
            assert!(is_users || !world.is_calm_for(DAY), "the issuer has expired although nothing was wrong");
            let is_in_time = |(named, since)| named == end && end - since >= 30 * DAY - LEAP;
            assert!(
                self.alert.is_some_and(is_in_time),
                "the issuer has expired at {end} after the alert {:?}",
                self.alert
            );
        }
        let fires = world.values.iter().any(|values| match values.authority.and(renewal) {
            Some(renewal) => renewal.due < now,
            None => end - now < 30 * DAY,
        });
        self.alert = fires.then(|| self.alert.filter(|(named, _)| *named == end).unwrap_or((end, now)));
    }

    fn no_pod_is_cut_off_before_the_date_that_was_told(&mut self, world: &World, signed: &Chain) {
        let (served, cut_off): (Vec<_>, Vec<_>) =
            world.pods.iter().partition(|pod| world.site.accepts(&pod.anchors, signed));
        let was_told = self.old_root_end.is_some_and(|end| end <= world.site.now() + SETTLE);
        let is_allowed = world.values.iter().any(|values| values.allows_outage);
        for pod in cut_off.iter().filter(|pod| self.served.contains(&pod.anchors)) {
            let is_retired = world.retired.iter().any(|root| pod.has(*root));
            assert!(
                was_told || is_allowed || is_retired,
                "a pod is cut off at {}, not {:?}",
                world.site.now(),
                self.old_root_end
            );
        }
        self.served = served.iter().map(|pod| pod.anchors.clone()).collect();
        self.old_root_end = world.old_root_end;
    }

    fn restored_values_undo_a_move(&mut self, world: &World, stored: &Snapshot) {
        self.roots.push(root_in(stored));
        self.roots.dedup();
        let [earlier @ .., left, present] = &self.roots[..] else { return };
        // Pods from the earlier time of a root need not have the one that it replaces now.
        if rotation::phase(stored) == Some(Phase::Sign) && !earlier.contains(present) && world.is_calm_for(LEAP + DAY) {
            assert_ne!(world.values[0].authority.map(|named| world.root_of(named)), Some(*left), "no return");
        }
    }
}

fn pods_trust_each_other_and_no_retired_root_or_are_named(world: &World, stored: &Snapshot, signed: &Chain) {
    let (published, anchors) = (wanted_copy(stored), CertificateId::all_of(&stored.anchors));
    // These have at least the anchors of a new pod.
    for pod in world.pods.iter().filter(|pod| !is_named(pod, &published)) {
        let is_retired = |root: &CertificateId| pod.has(*root) && !anchors.contains(root);
        assert!(!world.retired.iter().any(is_retired), "a pod trusts a retired root, and is not named");
        assert!(world.site.accepts(&stored.anchors, &pod.chain), "a new pod refuses one that is not named");
    }
    assert!(world.site.accepts(&stored.anchors, signed), "new pods refuse each other");
}
