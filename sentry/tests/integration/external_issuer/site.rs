//! Replicas on one folder, an authority in memory, and a clock that the test sets.

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use http::{HeaderMap, header};
use identity::{SpiffeId, TrustAnchors};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use rcgen::{
    BasicConstraints, CertificateParams, CertificateSigningRequestParams, CertifiedIssuer, DnType, IsCa, KeyPair,
};
use rustls_pki_types::{CertificateDer, UnixTime};
use sentry::args::Args;
use sentry::clock::{ApiClock, unix_now};
use sentry::core::authority::issuer_failure::{Cause, Failure};
use sentry::core::bundle::snapshot::Snapshot;
use sentry::core::bundle::{StoredX509, X509Bundle};
use sentry::core::issuance::dns_names::ClusterNames;
use sentry::core::issuance::profile::Leaf;
use sentry::core::issuance::validity::{Lifetimes, Validity};
use sentry::core::keys::PublicKey;
use sentry::core::rotation::{self, NewRoot, Plan, PodCount, Settings, Step, View};
use sentry::events::Events;
use sentry::external::authority::{Answer as Given, Authority, Request};
use sentry::external::config::ExternalConfig;
use sentry::external::{ExternalIssuer, ExternalOptions};
use sentry::issuer::sign_leaf;
use sentry::metrics::Metrics;
use sentry::new_ca::{generate_ca, generate_successor};
use sentry::store::{FileStore, ItemNames, Store};
use time::OffsetDateTime;

use crate::support::api::CLUSTER_SENTRY;
use crate::support::{Ca, authority};

pub const DAY: i64 = 24 * 3600;
pub const SETTLE: i64 = 600;
pub const EXTERNAL: Settings =
    Settings { before: 90 * DAY, settle: SETTLE, ttl: DAY, is_external: true, allows_outage: false };

pub type Chain = Vec<CertificateDer<'static>>;

pub fn at(unix: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(unix).unwrap()
}

fn sentry_id() -> SpiffeId {
    CLUSTER_SENTRY.parse().unwrap()
}

pub enum Answer {
    /// An issuer of 90 days with a path length of 3, which this function changes.
    Signed(fn(&mut CertificateParams)),
    Text(String),
    /// By this number of seconds.
    TooFresh(i64),
    /// Like `Signed`, but as from cert-manager: not dated back, and kept until it is old enough.
    Undated(fn(&mut CertificateParams)),
    Down,
    Silence,
}

/// A root, and an intermediate that signs.
pub struct Pki {
    pub root: String,
    signer: CertifiedIssuer<'static, KeyPair>,
    now: Arc<AtomicI64>,
    pub answer: Mutex<Answer>,
    requests: AtomicUsize,
    /// The key of the request that is kept, and when it was signed.
    kept: Mutex<Option<(PublicKey, i64)>>,
}

impl Pki {
    pub fn requests(&self) -> usize {
        self.requests.load(Ordering::Relaxed)
    }
}

struct Client(Arc<Pki>);

#[tonic::async_trait]
impl Authority for Client {
    async fn sign(&self, request: &Request) -> Result<Given, Failure> {
        let pki = &self.0;
        pki.requests.fetch_add(1, Ordering::Relaxed);
        let now = pki.now.load(Ordering::Relaxed);
        let mut begin = now - 3600;
        let adjust: Option<fn(&mut CertificateParams)> = match &*pki.answer.lock() {
            Answer::Signed(adjust) => Some(*adjust),
            Answer::Text(text) => return Ok(Given::Chain(text.clone())),
            Answer::TooFresh(by_secs) => {
                begin = request.valid_since + by_secs;
                Some(|_| {})
            }
            Answer::Undated(adjust) => {
                let kept = pki.kept.lock().take().filter(|(key, _)| *key == request.key);
                begin = kept.map_or(now, |(_, signed)| signed);
                Some(*adjust)
            }
            Answer::Down => return Err(Failure::new(Cause::Unavailable, "it is down")),
            Answer::Silence => None,
        };
        let Some(adjust) = adjust else { return std::future::pending().await };
        let mut csr = CertificateSigningRequestParams::from_pem(&request.csr).unwrap();
        (csr.params.not_before, csr.params.not_after) = (at(begin), at(now + 90 * DAY));
        csr.params.is_ca = IsCa::Ca(BasicConstraints::Constrained(3));
        adjust(&mut csr.params);
        let issuer = csr.signed_by(&pki.signer).unwrap().pem();
        // As from OpenBao, whose chain repeats the issuer and its signer.
        let chain = [&issuer, &pki.signer.pem(), &issuer, &pki.signer.pem(), &pki.root].map(String::as_str).concat();
        if begin > request.valid_since {
            *pki.kept.lock() = Some((request.key.clone(), begin));
            return Ok(Given::TooFresh { chain, by_secs: begin - request.valid_since });
        }
        Ok(Given::Chain(chain))
    }
}

pub struct Replica {
    pub issuer: ExternalIssuer,
    pub config: Arc<ExternalConfig>,
    registry: Registry,
}

impl Replica {
    pub fn problem(&self) -> Option<String> {
        let text = runtime::metrics::exposition(&self.registry).unwrap();
        let reason =
            |line: &str| Some(line.strip_prefix("dapr_sentry_issuer_problem{reason=\"")?.strip_suffix("\"} 1")?.into());
        text.lines().find_map(reason)
    }
}

pub struct Site {
    pub store: Store,
    clock: ApiClock,
    now: Arc<AtomicI64>,
    /// Those of the newest replica, with which rotations go on.
    pub values: Mutex<Option<Arc<ExternalConfig>>>,
    _folder: tempfile::TempDir,
}

impl Site {
    pub fn empty() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let [anchors, chain, key, jwt_key, jwks] = ["ca", "chain", "key", "jwt", "jwks"].map(str::to_owned);
        let store = Store::Files(FileStore::new(folder.path(), ItemNames { anchors, chain, key, jwt_key, jwks }));
        Self {
            store,
            clock: ApiClock::default(),
            now: Arc::new(unix_now().into()),
            values: Mutex::default(),
            _folder: folder,
        }
    }

    pub async fn with(stored: StoredX509) -> Self {
        let site = Self::empty();
        site.edit(|next| (next.anchors, next.chain, next.key) = (stored.anchors, stored.chain, stored.key)).await;
        site
    }

    /// With a user's CA, whose issuer has this path length.
    pub async fn constrained(path_length: u8) -> Self {
        let limit = |index, it: &mut CertificateParams| {
            if index == 1 {
                it.is_ca = IsCa::Ca(BasicConstraints::Constrained(path_length));
                it.not_after = at(unix_now() + 300 * DAY);
            }
        };
        Self::with(Ca::with(&rcgen::PKCS_ED25519, limit).stored()).await
    }

    pub async fn built_in() -> Self {
        Self::with(generate_ca(&sentry_id(), Lifetimes::default(), unix_now()).unwrap()).await
    }

    /// A new installation, which has got its first issuer.
    pub async fn external() -> (Self, Arc<Pki>, Replica) {
        let site = Self::empty();
        let pki = site.pki("first");
        let replica = site.replica(&pki, &[]);
        replica.issuer.attempt(site.store.read().await.unwrap()).await.unwrap();
        (site, pki, replica)
    }

    pub fn now(&self) -> i64 {
        self.clock.now()
    }

    pub fn pass(&self, seconds: i64) {
        let now = self.now() + seconds;
        self.now.store(now, Ordering::Relaxed);
        let date = at(now).format(&time::format_description::well_known::Rfc2822).unwrap();
        self.clock.observe(&HeaderMap::from_iter([(header::DATE, date.parse().unwrap())]));
    }

    pub fn pki(&self, name: &str) -> Arc<Pki> {
        self.pki_until(name, self.now() + 3650 * DAY)
    }

    /// `end`: that of the intermediate.
    pub fn pki_until(&self, name: &str, end: i64) -> Arc<Pki> {
        let (mut root, mut signer) = (authority(name), authority(&format!("{name} intermediate")));
        root.distinguished_name.push(DnType::CommonName, "Wurzel für Dapr");
        signer.not_after = at(end);
        let root = CertifiedIssuer::self_signed(root, KeyPair::generate().unwrap()).unwrap();
        let signer = CertifiedIssuer::signed_by(signer, KeyPair::generate().unwrap(), &root).unwrap();
        let answer = Mutex::new(Answer::Signed(|_| {}));
        Arc::new(Pki {
            root: root.pem(),
            signer,
            now: Arc::clone(&self.now),
            answer,
            requests: 0.into(),
            kept: Mutex::default(),
        })
    }

    /// One that pins the root of its authority, unless `flags` say otherwise.
    pub fn replica(&self, pki: &Arc<Pki>, flags: &[&str]) -> Replica {
        let anchors = format!("--external-trust-anchors={}", pki.root);
        let flags = [&[anchors.as_str(), "--openbao-address=http://127.0.0.1:1"], flags].concat();
        let args: Args = runtime::args::try_parse("sentry", &flags).unwrap();
        let names = ClusterNames { sentry: sentry_id(), cluster_domain: "cluster.local".into() };
        let config = args.into_config(None).unwrap().external.unwrap();
        *self.values.lock() = Some(Arc::clone(&config));
        let options = ExternalOptions {
            config: Arc::clone(&config),
            authority: Box::new(Client(Arc::clone(pki))),
            names: Arc::new(ArcSwap::from_pointee(names)),
            clock: self.clock.clone(),
            skew: Lifetimes::default().skew(),
        };
        let (mut registry, events) =
            (Registry::default(), Events::new(runtime::events::Events::nowhere(), "dapr-system"));
        Replica {
            issuer: ExternalIssuer::new(options, self.store.clone(), Metrics::register(&mut registry), events),
            config,
            registry,
        }
    }

    pub async fn stored(&self) -> Snapshot {
        self.store.read().await.unwrap().snapshot
    }

    pub async fn edit(&self, change: impl FnOnce(&mut Snapshot)) {
        let mut read = self.store.read().await.unwrap();
        change(&mut read.snapshot);
        self.store.write(&read.snapshot, read.revision).await.unwrap();
    }

    pub async fn command(&self, command: &str) {
        self.edit(|next| next.rotation.command = Some(command.into())).await;
    }

    /// Takes the next step of a root rotation.
    pub async fn rotate(&self, settings: Settings, pods: usize, has_signed_histories: bool) -> Plan {
        self.rotate_counting(settings, |_| pods, has_signed_histories).await.unwrap()
    }

    /// `None` if the bundle is invalid. `pods`: how many lack a root.
    pub async fn rotate_counting(
        &self,
        settings: Settings,
        pods: impl Fn(NewRoot) -> usize,
        has_signed_histories: bool,
    ) -> Option<Plan> {
        let (snapshot, now) = (self.stored().await, self.now());
        let bundle = X509Bundle::load(snapshot.x509(), now).ok()?;
        let values = self.values.lock().clone().filter(|_| settings.is_external);
        let pinned = values.as_ref().map(|values| &values.policy.roots);
        let view = View { snapshot: &snapshot, bundle: &bundle, settings, pinned, now, has_signed_histories };
        let plan = rotation::plan(view, |root| PodCount::Known(pods(root)));
        let next = match &plan.step {
            Step::Stay => return Some(plan),
            Step::Write(next, _) => Snapshot::clone(next),
            Step::Begin(trigger) => {
                let successor = generate_successor(&sentry_id(), Lifetimes::default(), &bundle, now).unwrap();
                rotation::announce(&snapshot, &bundle, &successor, *trigger, now)
            }
        };
        self.edit(|stored| *stored = next).await;
        Some(plan)
    }

    /// Whether a peer with these anchors accepts a certificate that is signed now.
    pub async fn is_trusted_by(&self, anchors: impl AsRef<[u8]>) -> bool {
        self.accepts(anchors.as_ref(), &self.sign().await.unwrap())
    }

    /// A certificate for a day; `None` if sentry cannot sign.
    pub async fn sign(&self) -> Option<Chain> {
        let (now, id) = (self.now(), sentry_id());
        let bundle = X509Bundle::load(self.stored().await.x509(), now).ok()?;
        let validity = Validity { not_before: now - SETTLE, not_after: now + DAY };
        let leaf = Leaf { id: &id, dns: &[], images: None, key: bundle.key().public(), validity, serial: [7; 16] };
        let leaf = sign_leaf(&bundle, &leaf).unwrap();
        Some([leaf].into_iter().chain(bundle.chain_der().map(Vec::from)).map(CertificateDer::from).collect())
    }

    pub fn accepts(&self, anchors: &[u8], chain: &Chain) -> bool {
        let now = UnixTime::since_unix_epoch(Duration::from_secs(self.now().unsigned_abs()));
        TrustAnchors::parse(anchors.to_vec()).unwrap().verify(chain, now).is_ok()
    }
}
