//! Tests the workload task with a scripted sentry.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use identity::workload::{
    FetchError, Host, KeyKind, OptionsError, SentryAccess, Stopped, Task, Timing, TokenSource, WorkloadError,
    WorkloadOptions,
};
use identity::{ControlPlaneService, LeafKey, Security, Svid, SvidRx, Workload};
use testkit::log::LogLines;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tonic::Status;

use crate::support::sentry::{FakeSentry, Life, Serving};
use crate::support::{Ca, DEADLINE, SENTRY};

/// Tasks, authority and files of one test.
struct World {
    tasks: JoinSet<()>,
    ca: Arc<Ca>,
    folder: tempfile::TempDir,
    stop: CancellationToken,
}

type Ended = oneshot::Receiver<Result<(), WorkloadError>>;

impl World {
    fn new() -> Self {
        Self {
            tasks: JoinSet::new(),
            ca: Arc::new(Ca::new("a")),
            folder: tempfile::tempdir().unwrap(),
            stop: CancellationToken::new(),
        }
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) -> PathBuf {
        let path = self.folder.path().join(name);
        std::fs::write(&path, content).unwrap();
        path
    }

    fn options(&self, sentry: &FakeSentry) -> WorkloadOptions {
        let trust_anchors = self.folder.path().join("anchors.pem");
        std::fs::write(&trust_anchors, self.ca.root.pem()).unwrap();
        let access = SentryAccess { address: sentry.addr.to_string(), trust_anchors, token: TokenSource::None };
        let mut options = WorkloadOptions::control_plane(
            ControlPlaneService::Placement,
            "cluster.local".parse().unwrap(),
            "dapr-system".parse().unwrap(),
            access,
        );
        options.timing = Timing {
            anchors_poll: Duration::from_millis(20),
            renewal_limit: DEADLINE,
            renewal_retry: Duration::from_millis(50),
            clock_check: Duration::from_millis(50),
            min_request_interval: Duration::from_millis(20),
        };
        options
    }

    fn run(&mut self, task: Task) -> Ended {
        let (tx, rx) = oneshot::channel();
        let stop = self.stop.clone();
        self.tasks.spawn(async move {
            let _ = tx.send(task.run(stop).await);
        });
        rx
    }

    async fn ready(&mut self, options: WorkloadOptions) -> (Workload, Ended) {
        let (workload, task) = Workload::start(options).unwrap();
        let ended = self.run(task);
        timeout(DEADLINE, workload.ready()).await.expect("ready").unwrap();
        (workload, ended)
    }
}

async fn next_svid(rx: &mut SvidRx) -> Arc<Svid> {
    timeout(DEADLINE, rx.changed()).await.expect("another SVID").unwrap();
    rx.borrow_and_update().clone().unwrap()
}

/// Waits until the log has `count` lines with this text.
async fn until_logged(logged: &LogLines, count: usize, text: &str) {
    let lines = || logged.all().iter().filter(|line| line.contains(text)).count();
    testkit::wait_until(text, DEADLINE, async || (lines() >= count).then_some(())).await;
}

async fn error_of(ended: Ended) -> WorkloadError {
    timeout(DEADLINE, ended).await.expect("the task ends").unwrap().unwrap_err()
}

#[tokio::test]
async fn the_first_request_is_as_sentry_expects() {
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    let ready = Arc::new(AtomicBool::new(false));
    let seen = Arc::clone(&ready);
    let (workload, task) = Workload::start(world.options(&sentry)).unwrap();
    assert!(workload.svid_rx().borrow().clone().is_none());
    let _ended = world.run(task.on_ready(move || seen.store(true, Ordering::SeqCst)));
    timeout(DEADLINE, workload.ready()).await.unwrap().unwrap();

    let svid = workload.svid_rx().borrow().clone().unwrap();
    assert_eq!(svid.id().to_string(), "spiffe://cluster.local/ns/dapr-system/dapr-placement");
    assert_eq!(svid.key_kind(), LeafKey::Ed25519);
    assert_eq!(svid.chain().len(), 2);
    assert_eq!(workload.trust_anchors().unwrap().pem(), world.ca.root.pem().as_bytes());
    testkit::wait_until("the hook is called", DEADLINE, || async { ready.load(Ordering::SeqCst).then_some(()) }).await;

    let request = sentry.requests().remove(0);
    assert_eq!(request.id, "dapr-placement");
    assert_eq!(request.namespace, "dapr-system");
    assert_eq!(request.trust_domain, "cluster.local");
    assert_eq!((request.token.as_str(), request.token_validator), ("", 0));
    let csr = String::from_utf8(request.certificate_signing_request).unwrap();
    assert!(csr.starts_with("-----BEGIN CERTIFICATE REQUEST-----"), "{csr}");
    let csr = rcgen::CertificateSigningRequestParams::from_pem(&csr).unwrap();
    assert!(csr.params.subject_alt_names.is_empty());
    assert_eq!(csr.params.distinguished_name.iter().count(), 0);
}

#[tokio::test]
async fn only_the_control_plane_in_its_namespace_requests_a_trust_domain() {
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    let mut elsewhere = world.options(&sentry);
    elsewhere.namespace = "shop".parse().unwrap();
    let mut app = world.options(&sentry);
    app.app_id = "cart".parse().unwrap();
    for options in [elsewhere, app] {
        let (workload, _ended) = world.ready(options).await;
        let id = workload.svid_rx().borrow().clone().unwrap().id().clone();
        assert_eq!(id.trust_domain().as_str(), "public");
    }
    assert!(sentry.requests().iter().all(|request| request.trust_domain.is_empty()));
}

#[tokio::test]
async fn operator_and_injector_get_rsa_keys() {
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    for (key, expected) in [
        (KeyKind::of_service(ControlPlaneService::Operator), LeafKey::Rsa),
        (KeyKind::of_service(ControlPlaneService::Injector), LeafKey::Rsa),
        (KeyKind::of_service(ControlPlaneService::Placement), LeafKey::Ed25519),
        (KeyKind::P256, LeafKey::EcdsaP256),
    ] {
        let mut options = world.options(&sentry);
        options.key = key;
        let (workload, _ended) = world.ready(options).await;
        assert_eq!(workload.svid_rx().borrow().clone().unwrap().key_kind(), expected);
    }
}

#[tokio::test]
async fn the_identity_is_renewed_at_half_of_its_life_with_a_fresh_key_and_token() {
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    let half_in_two_seconds = Life(time::Duration::hours(-1), time::Duration::seconds(3604));
    sentry.script.lock().unwrap().lives = [half_in_two_seconds, Life::DAY].into();
    let token = world.write("token", "first");
    let mut options = world.options(&sentry);
    options.token = TokenSource::choose(Host::Standalone, token.to_str()).unwrap();
    let (workload, _ended) = world.ready(options).await;
    let mut rx = workload.svid_rx();
    let first = rx.borrow_and_update().clone().unwrap();
    world.write("token", "second");
    let second = next_svid(&mut rx).await;

    let half = i64::midpoint(first.not_before(), first.not_after());
    let now = time::OffsetDateTime::now_utc().unix_timestamp();
    assert!(now >= half, "not before {half}, but at {now}");
    let requests = sentry.requests();
    assert_eq!(requests.len(), 2);
    assert_eq!((requests[0].token.as_str(), requests[1].token.as_str()), ("first", "second"));
    assert_eq!(requests[1].token_validator, 3, "JWKS");
    assert_ne!(first.chain()[0], second.chain()[0]);
    let csr = |at: usize| requests[at].certificate_signing_request.clone();
    assert_ne!(csr(0), csr(1), "the key is fresh");
}

#[tokio::test]
async fn a_failed_renewal_keeps_the_old_certificate_and_is_repeated() {
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    sentry.script.lock().unwrap().lives = [Life(time::Duration::hours(-2), time::Duration::hours(1)), Life::DAY].into();
    let refusals = [Status::permission_denied("no"), Status::internal("no")];
    let (workload, task) = Workload::start(world.options(&sentry)).unwrap();
    let mut rx = workload.svid_rx();
    let mut ended = world.run(task);
    next_svid(&mut rx).await;
    sentry.script.lock().unwrap().refusals = refusals.into();
    next_svid(&mut rx).await;
    assert!(ended.try_recv().is_err(), "the task still runs");
}

#[tokio::test]
async fn an_expired_certificate_is_logged_while_sentry_is_unreachable() {
    let logged = LogLines::of("identity");
    let (mut world, mut of_sentry) = (World::new(), JoinSet::new());
    let sentry = FakeSentry::start(&mut of_sentry, &world.ca).await;
    // More than are requested before sentry ends.
    sentry.script.lock().unwrap().lives = vec![Life(time::Duration::hours(-1), time::Duration::seconds(2)); 500].into();
    let mut options = world.options(&sentry);
    options.timing.renewal_limit = Duration::from_millis(100);
    let (workload, _ended) = world.ready(options).await;
    of_sentry.shutdown().await;
    until_logged(&logged, 1, "certificate has expired").await;
    assert!(workload.not_after().unwrap() <= time::OffsetDateTime::now_utc().unix_timestamp());
}

/// Half of its life is over in a second.
fn soon_due() -> Life {
    Life(time::Duration::seconds(-59), time::Duration::seconds(61))
}

#[tokio::test]
async fn a_certificate_that_peers_would_refuse_never_replaces_a_valid_one() {
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    let not_yet = Life(time::Duration::hours(1), time::Duration::hours(24));
    // More than are requested before the script changes.
    sentry.script.lock().unwrap().lives = std::iter::once(soon_due()).chain(vec![not_yet; 500]).collect();
    let options = world.options(&sentry);
    let (workload, _ended) = world.ready(options).await;
    let mut rx = workload.svid_rx();
    let first = rx.borrow_and_update().clone().unwrap();
    let two_requests = async || {
        let before = sentry.requests().len();
        let more = async || (sentry.requests().len() >= before + 2).then_some(());
        testkit::wait_until("sentry gets two requests", DEADLINE, more).await;
    };
    two_requests().await;
    {
        let mut script = sentry.script.lock().unwrap();
        // An authority with the same name that no peer trusts.
        script.signer = Arc::new(Ca::new("a"));
        script.lives.clear();
    }
    two_requests().await;
    {
        let mut script = sentry.script.lock().unwrap();
        script.signer = Arc::clone(&world.ca);
        script.app_id = Some("dapr-operator");
    }
    two_requests().await;
    assert_eq!(workload.svid_rx().borrow().clone().unwrap().chain()[0], first.chain()[0]);
    sentry.script.lock().unwrap().app_id = None;
    next_svid(&mut rx).await;
}

#[tokio::test]
async fn a_refused_first_identity_ends_the_task() {
    for refusal in [
        Status::permission_denied("app-id mismatch"),
        Status::invalid_argument("bad"),
        Status::internal("failed to sign certificate"),
    ] {
        let mut world = World::new();
        let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
        let text = refusal.message().to_owned();
        sentry.script.lock().unwrap().refusals = [refusal].into();
        let (workload, task) = Workload::start(world.options(&sentry)).unwrap();
        let ended = world.run(task);
        let error = error_of(ended).await;
        let WorkloadError(FetchError::Refused(_)) = &error else {
            panic!("{error:?}");
        };
        let start = "failed to retrieve the initial identity: error from sentry SignCertificate: ";
        assert!(error.to_string().starts_with(start), "{error}");
        assert!(error.to_string().ends_with(&text), "{error}");
        assert_eq!(sentry.requests().len(), 1, "there is no second request");
        assert_eq!(workload.ready().await, Err(Stopped));
    }
}

#[tokio::test]
async fn temporary_errors_are_retried() {
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    let busy = || Status::unavailable("not synced");
    // More than the five attempts of one request.
    let refusals = [busy(), Status::resource_exhausted("x"), busy(), busy(), busy(), busy()];
    sentry.script.lock().unwrap().refusals = refusals.into();
    let options = world.options(&sentry);
    world.ready(options).await;
    assert_eq!(sentry.requests().len(), 7);
}

#[tokio::test]
async fn a_broken_connection_is_retried() {
    let mut world = World::new();
    let ca = Arc::clone(&world.ca);
    let serving = Serving { broken: 7, ..Serving::with(&ca) };
    let sentry = FakeSentry::start_as(&mut world.tasks, serving, Arc::clone(&ca)).await;
    let options = world.options(&sentry);
    world.ready(options).await;
    assert_eq!(sentry.requests().len(), 1);
}

/// A Service may give the next connection to another replica.
#[tokio::test]
async fn a_request_without_an_answer_is_repeated_on_a_new_connection() {
    let mut world = World::new();
    let serving = Serving { silent: 1, ..Serving::with(&world.ca) };
    let sentry = FakeSentry::start_as(&mut world.tasks, serving, Arc::clone(&world.ca)).await;
    let before_the_last_attempt = Duration::from_secs(12);
    timeout(before_the_last_attempt, world.ready(world.options(&sentry))).await.expect("a second connection");
    assert_eq!(sentry.requests().len(), 1);
}

#[tokio::test]
async fn a_token_that_cannot_be_read_ends_the_task_naming_the_file() {
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    let empty = world.write("empty", "");
    let missing = world.folder.path().join("missing");
    for path in [empty, missing] {
        let mut options = world.options(&sentry);
        options.token = TokenSource::choose(Host::Kubernetes, path.to_str()).unwrap();
        let (_workload, task) = Workload::start(options).unwrap();
        let ended = world.run(task);
        let error = error_of(ended).await;
        let WorkloadError(FetchError::Token(_)) = &error else {
            panic!("{error:?}");
        };
        assert!(error.to_string().contains(path.to_str().unwrap()), "{error}");
    }
    assert!(sentry.requests().is_empty());
}

#[tokio::test]
async fn a_sentry_with_another_identity_gets_no_request() {
    let logged = LogLines::of("identity");
    let mut world = World::new();
    let (ca, stranger) = (Arc::clone(&world.ca), Ca::new("a"));
    let placement = "spiffe://cluster.local/ns/dapr-system/dapr-placement";
    let as_placement = Serving { id: placement, ..Serving::with(&ca) };
    let impostor = FakeSentry::start_as(&mut world.tasks, as_placement, Arc::clone(&ca)).await;
    let foreign = FakeSentry::start_as(&mut world.tasks, Serving::with(&stranger), Arc::clone(&ca)).await;
    for sentry in [impostor, foreign] {
        let (_workload, task) = Workload::start(world.options(&sentry)).unwrap();
        let mut ended = world.run(task);
        // It waits for a trusted sentry without a time limit, and logs each attempt.
        until_logged(&logged, 2, &format!("address=\"{}\"", sentry.addr)).await;
        assert!(ended.try_recv().is_err(), "the task still runs");
        assert!(sentry.requests().is_empty());
    }
}

#[tokio::test]
async fn sentry_may_start_later() {
    let logged = LogLines::of("identity");
    let mut world = World::new();
    let ca = Arc::clone(&world.ca);
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let port = free.local_addr().unwrap().port();
    drop(free);
    let later = FakeSentry::start(&mut JoinSet::new(), &ca).await;
    let mut options = world.options(&later);
    options.sentry_address = format!("127.0.0.1:{port}");
    let (workload, task) = Workload::start(options).unwrap();
    let _ended = world.run(task);
    until_logged(&logged, 1, "waiting for a connection to sentry").await;
    FakeSentry::start_as(&mut world.tasks, Serving { port, ..Serving::with(&ca) }, Arc::clone(&ca)).await;
    timeout(DEADLINE, workload.ready()).await.unwrap().unwrap();
}

/// Replaces the content like the kubelet: with a new folder and a renamed symlink.
fn kubelet_swap(mount: &Path, generation: u32, content: impl AsRef<[u8]>) {
    let folder = mount.join(format!("..{generation}"));
    std::fs::create_dir(&folder).unwrap();
    std::fs::write(folder.join("ca.crt"), content).unwrap();
    let fresh = mount.join("..data_tmp");
    symlink(&folder, &fresh).unwrap();
    std::fs::rename(&fresh, mount.join("..data")).unwrap();
    if generation > 0 {
        std::fs::remove_dir_all(mount.join(format!("..{}", generation - 1))).unwrap();
    } else {
        symlink("..data/ca.crt", mount.join("ca.crt")).unwrap();
    }
}

#[tokio::test]
async fn every_change_of_the_anchor_file_is_seen_and_renews_the_identity() {
    let logged = LogLines::of("identity");
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    let mount = world.folder.path().to_owned();
    let mut options = world.options(&sentry);
    options.trust_anchors = mount.join("ca.crt");
    let (workload, task) = Workload::start(options).unwrap();
    let _ended = world.run(task);
    // The file is created later.
    until_logged(&logged, 1, "waiting for the trust anchors file").await;
    kubelet_swap(&mount, 0, world.ca.root.pem());
    let mut rx = workload.svid_rx();
    next_svid(&mut rx).await;
    for generation in 1..4 {
        let pem = format!("{}{}", world.ca.root.pem(), Ca::new("extra").root.pem());
        kubelet_swap(&mount, generation, &pem);
        next_svid(&mut rx).await;
        assert_eq!(workload.trust_anchors().unwrap().pem(), pem.as_bytes());
    }
}

#[tokio::test]
async fn the_task_ends_when_stopped_also_while_it_waits() {
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    let mut waiting = world.options(&sentry);
    waiting.trust_anchors = world.folder.path().join("never");
    let (_workload, task) = Workload::start(waiting).unwrap();
    let waiting = world.run(task);
    let options = world.options(&sentry);
    let (_workload, running) = world.ready(options).await;
    world.stop.cancel();
    for ended in [waiting, running] {
        timeout(DEADLINE, ended).await.expect("the task ends").unwrap().unwrap();
    }
}

#[tokio::test]
async fn without_tls_everything_is_ready_at_once() {
    let (security, task) = Security::start(None).unwrap();
    security.ready().await.unwrap();
    assert!(security.server(identity::PeerRule::AnySpiffeId).is_none());
    assert!(security.client(SENTRY.parse().unwrap()).is_none());
    assert!(security.workload().is_none());
    let stop = CancellationToken::new();
    stop.cancel();
    task.run(stop).await.unwrap();
}

#[tokio::test]
async fn invalid_options_are_refused_at_once() {
    let mut world = World::new();
    let sentry = FakeSentry::start(&mut world.tasks, &world.ca).await;
    let mut bad_anchors = world.options(&sentry);
    bad_anchors.trust_anchors = PathBuf::new();
    assert!(matches!(Workload::start(bad_anchors), Err(OptionsError::NoAnchors)));
    let mut bad_address = world.options(&sentry);
    bad_address.sentry_address = "sentry".into();
    assert!(matches!(Workload::start(bad_address), Err(OptionsError::SentryAddress(_))));
}

#[test]
fn the_token_follows_the_environment() {
    assert_eq!(TokenSource::choose(Host::Kubernetes, None).unwrap(), TokenSource::KubernetesPod);
    assert_eq!(TokenSource::choose(Host::Standalone, None).unwrap(), TokenSource::None);
    assert!(TokenSource::choose(Host::Kubernetes, Some("")).is_err());
}
