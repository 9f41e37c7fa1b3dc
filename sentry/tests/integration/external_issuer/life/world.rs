//! The cluster of the search, and the passing of its time.

use std::sync::Arc;

use rcgen::{BasicConstraints, IsCa};
use sentry::core::authority::issuer_record::IssuerRecord;
use sentry::core::bundle::certificate_id::CertificateId;
use sentry::core::rotation::{self, Change as Written, NewRoot, Settings, Step};

use super::super::site::{Answer, Chain, DAY, EXTERNAL, Pki, Replica, SETTLE, Site};
use super::invariants::Observer;
use super::{Change, Origin, Service, Values};

pub const PODS: usize = 3;
/// The clock leaps by at most this, and stops shortly before and after each date that matters.
pub const LEAP: i64 = 12 * DAY;
/// After a leap or a change, sentry gets so many short steps as long as it is busy.
const SHORT_STEPS: usize = 5;

#[derive(Clone)]
pub struct Pod {
    pub anchors: Vec<u8>,
    pub chain: Chain,
    renew_at: i64,
}

pub struct World {
    pub site: Site,
    pub authorities: [(Arc<Pki>, Service); 2],
    pub values: [Values; 2],
    former_values: Values,
    replicas: [Option<Replica>; 2],
    pub pods: Vec<Pod>,
    has_signed_histories: bool,
    /// The earliest `dapr_sentry_old_root_end_timestamp_seconds`.
    pub old_root_end: Option<i64>,
    pub retired: Vec<CertificateId>,
    /// When the values or an authority last changed.
    pub calm_since: i64,
    observer: Observer,
}

impl World {
    pub async fn new(origin: Origin, has_signed_histories: bool) -> Self {
        let (site, first) = match origin {
            Origin::Sentry => (Site::built_in().await, None),
            Origin::UpstreamsManual => (Site::constrained(0).await, None),
            Origin::Authority => {
                let (site, pki, _) = Site::external().await;
                (site, Some(pki))
            }
        };
        let values = Values { authority: first.as_ref().map(|_| 0), allows_outage: false };
        let authorities = [first.unwrap_or_else(|| site.pki("first")), site.pki("second")];
        let mut world = Self {
            site,
            authorities: authorities.map(|pki| (pki, Service::OpenBao)),
            values: [values; 2],
            former_values: values,
            replicas: [None, None],
            pods: Vec::new(),
            has_signed_histories,
            old_root_end: None,
            retired: Vec::new(),
            calm_since: 0,
            observer: Observer::default(),
        };
        world.pods = vec![world.new_pod().await.unwrap(); PODS];
        world.change(Change::Upgrade(values), 0).await;
        world
    }

    async fn new_pod(&self) -> Option<Pod> {
        let (stored, chain, now) = (self.site.stored().await, self.site.sign().await?, self.site.now());
        let renew_at = now.midpoint(stored.lineage()?.end().min(now + DAY));
        Some(Pod { anchors: stored.anchors, chain, renew_at })
    }

    fn start_replicas(&mut self, which: &[usize], values: Values) {
        let flags: &[&str] = if values.allows_outage { &["--external-allow-outage"] } else { &[] };
        for &index in which {
            self.values[index] = values;
            self.replicas[index] = values.authority.map(|named| self.site.replica(&self.authorities[named].0, flags));
        }
    }

    fn upgrade(&mut self, which: &[usize], values: Values) {
        (self.former_values, self.calm_since) = (self.values[0], self.site.now());
        self.start_replicas(which, values);
    }

    pub async fn change(&mut self, change: Change, seconds: i64) {
        match change {
            Change::Nothing => {}
            Change::Upgrade(values) => self.upgrade(&[0, 1], values),
            Change::StuckUpgrade(values) => self.upgrade(&[0], values),
            Change::Rollback => self.upgrade(&[0, 1], self.former_values),
            Change::RestartReplica(index) => self.start_replicas(&[index], self.values[index]),
            Change::Authority(index, service) => {
                (self.authorities[index].1, self.calm_since) = (service, self.site.now());
                *self.authorities[index].0.answer.lock() = match service {
                    Service::OpenBao => Answer::Signed(|_| {}),
                    Service::CertManager => Answer::Undated(|_| {}),
                    Service::Strict => Answer::Signed(|it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(0))),
                    Service::Down => Answer::Down,
                    Service::Useless => Answer::Undated(|it| it.is_ca = IsCa::ExplicitNoCa),
                };
            }
            Change::Command(command) => self.site.command(command).await,
            Change::RestartPod(index) => self.restart(index..index + 1).await,
            Change::RestartPods => self.restart(0..PODS).await,
        }
        Box::pin(self.pass(seconds)).await;
    }

    async fn restart(&mut self, pods: std::ops::Range<usize>) {
        if let Some(new) = self.new_pod().await {
            self.pods[pods].fill(new);
        }
    }

    async fn pass(&mut self, seconds: i64) {
        let (until, mut short_steps) = (self.site.now() + seconds, 0);
        loop {
            let (is_busy, now) = (self.tick().await, self.site.now());
            if now >= until {
                return;
            }
            short_steps = if short_steps == 0 || is_busy && short_steps < SHORT_STEPS { short_steps + 1 } else { 0 };
            let end = self.site.stored().await.lineage().unwrap().end();
            let dates =
                [end - DAY / 2, end - SETTLE / 2, end + 60].into_iter().chain(self.old_root_end.map(|end| end + 60));
            let step = if short_steps > 0 { SETTLE + 60 } else { LEAP };
            self.site.pass(dates.filter(|date| *date > now + 30).fold(until.min(now + step), i64::min) - now);
        }
    }

    /// Each replica does all that is due. Returns whether more may follow soon.
    async fn tick(&mut self) -> bool {
        let before = self.site.stored().await;
        self.renew_leaves().await;
        self.old_root_end = None;
        // Neither is always the faster one.
        self.values.reverse();
        self.replicas.reverse();
        for index in 0..2 {
            if let Some(replica) = &self.replicas[index] {
                replica.issuer.check().await;
            }
            let mut writes = 0;
            while self.rotate(index).await {
                writes += 1;
                assert!(writes < 6, "a replica writes without end");
            }
        }
        self.renew_leaves().await;
        let (after, mut observer) = (self.site.stored().await, std::mem::take(&mut self.observer));
        observer.check(self, &after, self.site.sign().await.as_ref());
        self.observer = observer;
        after.x509() != before.x509() || IssuerRecord::of(&after).claimed_until > self.site.now()
    }

    /// Returns whether it has written.
    async fn rotate(&mut self, index: usize) -> bool {
        let Values { authority, allows_outage } = self.values[index];
        let settings = Settings { is_external: authority.is_some(), allows_outage, ..EXTERNAL };
        *self.site.values.lock() = self.replicas[index].as_ref().map(|replica| Arc::clone(&replica.config));
        let lacking = |root: NewRoot| self.pods.iter().filter(|pod| !pod.has(root.id)).count();
        let before = self.site.stored().await;
        let Some(plan) = self.site.rotate_counting(settings, lacking, self.has_signed_histories).await else {
            return false;
        };
        match &plan.step {
            Step::Stay => self.old_root_end = self.old_root_end.into_iter().chain(plan.needed_until).min(),
            Step::Write(next, Written::Retired { .. } | Written::FormerRetired)
                if before.rotation.command.as_deref() == Some("retire") =>
            {
                let left = CertificateId::all_of(&next.anchors);
                self.retired.extend(CertificateId::all_of(&before.anchors).iter().filter(|id| !left.contains(id)));
            }
            Step::Write(..) | Step::Begin(_) => {}
        }
        // The values may name a retired root again.
        if let Some(root) = plan.root.filter(|_| plan.phase == Some(rotation::Phase::Sign)) {
            self.retired.retain(|retired| *retired != root.id);
        }
        plan.step != Step::Stay
    }

    async fn renew_leaves(&mut self) {
        let now = self.site.now();
        if self.pods.iter().all(|pod| now < pod.renew_at) {
            return;
        }
        let Some(new) = self.new_pod().await else { return };
        // A sidecar verifies sentry too.
        for pod in self.pods.iter_mut().filter(|pod| pod.renew_at <= now && self.site.accepts(&pod.anchors, &new.chain))
        {
            (pod.chain, pod.renew_at) = (new.chain.clone(), new.renew_at);
        }
    }

    /// The user mends the authorities, finishes the rollout, and restarts what the tools name. Only an expired issuer
    /// needs `allowOutage`.
    pub async fn the_manuals_remedies_work(&mut self) {
        let end = self.site.stored().await.lineage().unwrap().end();
        let authority = self.values[0].authority.or((end < self.site.now() + 10 * DAY).then_some(0));
        for index in 0..2 {
            self.change(Change::Authority(index, Service::OpenBao), 0).await;
        }
        self.change(
            Change::Upgrade(Values { authority, allows_outage: end < self.site.now() + 3 * SETTLE }),
            6 * SETTLE,
        )
        .await;
        for _ in 0..4 {
            self.change(Change::RestartPods, 2 * DAY).await;
            if self.is_as_named(&self.site.stored().await) {
                return assert!(self.site.sign().await.is_some(), "sentry still cannot sign");
            }
        }
        panic!("the issuer is still not from {authority:?}");
    }
}

impl Pod {
    pub fn has(&self, root: CertificateId) -> bool {
        CertificateId::all_of(&self.anchors).contains(&root)
    }
}
