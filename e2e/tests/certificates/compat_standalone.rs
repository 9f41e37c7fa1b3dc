//! A root rotation in standalone mode, with unmodified sidecars of every supported version that call each other
//! throughout. All programs are plain processes on loopback. During the rotation, upstream's sentry uses the same files
//! for a while.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread::{JoinHandle, sleep};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use cluster::processes::{Program, TemporaryProcesses};
use cluster::standalone::{StandaloneSidecar, configure_mesh};
use cluster::{http, wait_until};
use e2e::compat::app_group::RELEASES;
use programs::cache::Cache;
use programs::progress::say;
use programs::samples;
use programs::upstream::{Part, Release, V1_18_3};
use testkit::free_port;

e2e::tests! {
    PROCESSES.with(&[Daprd, AllSidecars, Upstream118]).about(&[Sentry]) => [
        no_call_fails_during_a_root_rotation_in_standalone_mode,
    ],
}

const READY: Duration = Duration::from_mins(1);
/// Certificates are valid for 30 s, so all are renewed within this time.
const RENEWED: Duration = Duration::from_secs(25);
const PAUSE: Duration = Duration::from_millis(200);
const SETTLE: &str = "--root-rotation-settle=5s";

/// The programs and the ports that they have in common.
struct Mesh {
    processes: TemporaryProcesses,
    ours: PathBuf,
    upstreams: PathBuf,
    application: PathBuf,
    sidecars: Vec<(&'static Release, PathBuf)>,
    sentry_port: u16,
    health_port: u16,
    /// All sidecars have the same port, because each has its own address.
    sidecar_port: u16,
}

/// A sidecar with its application.
#[derive(Debug, Clone)]
struct GroupMember {
    id: u8,
    version: &'static str,
    daprd: PathBuf,
    anchors: String,
    http: u16,
    application: u16,
}

/// Results of the calls between two versions.
#[derive(Debug, Default)]
struct Tally {
    calls: u64,
    failures: Vec<String>,
    slowest: Duration,
}

type Tallies = Arc<Mutex<BTreeMap<(&'static str, &'static str), Tally>>>;

/// Threads that make calls until they are stopped.
struct Calls {
    stop: Arc<AtomicBool>,
    callers: Vec<JoinHandle<()>>,
}

impl Mesh {
    fn prepare() -> Result<Self> {
        let cache = Cache::of_user()?;
        let ours = programs::ours::programs()?.join("sentry");
        let image = samples::images(&cache)?.into_iter().find(|image| image.entrypoint == "/order-processor");
        let application = image.and_then(|mut image| image.files.remove("/order-processor"));
        let sidecars = RELEASES.map(|release| Ok((release, release.build(&cache, Part::Daprd)?.join("daprd"))));
        let processes = TemporaryProcesses::new()?;
        std::fs::create_dir(processes.folder().join("credentials"))?;
        configure_mesh(processes.folder(), "30s")?;
        Ok(Self {
            processes,
            ours,
            upstreams: V1_18_3.build(&cache, Part::ControlPlane)?.join("sentry"),
            application: application.context("the samples have no order-processor")?,
            sidecars: sidecars.into_iter().collect::<Result<_>>()?,
            sentry_port: free_port(),
            health_port: free_port(),
            sidecar_port: free_port(),
        })
    }

    fn path(&self, name: &str) -> String {
        self.processes.folder().join(name).display().to_string()
    }

    fn credential(&self, name: &str) -> PathBuf {
        self.processes.folder().join("credentials").join(name)
    }

    fn anchors(&self) -> String {
        std::fs::read_to_string(self.credential("ca.crt")).unwrap_or_default()
    }

    /// Replaces the running sentry by another one that uses the same files.
    fn use_sentry(&self, program: &Path, more: &[&str]) -> Result<()> {
        self.processes.stop("sentry")?;
        let flags = ["--config", &self.path("configuration.yaml"), "--issuer-credentials", &self.path("credentials")];
        let sentry = Program::new("sentry", program).args(flags).args(more.iter().copied());
        let sentry = sentry.on_loopback(self.sentry_port, self.health_port);
        self.processes.start_server(&sentry, self.health_port, "/healthz", 200)
    }

    /// Starts one sidecar of each version with the current trust anchors.
    fn generation(&self, first: u8) -> Result<Vec<GroupMember>> {
        let mut members = Vec::new();
        for (id, (release, daprd)) in (first..).zip(&self.sidecars) {
            let (http, application) = (free_port(), free_port());
            let version = release.version;
            let member = GroupMember { id, version, daprd: daprd.clone(), anchors: self.anchors(), http, application };
            let app = Program::new(&format!("app-{id}"), &self.application)
                .env("LISTEN", format!("127.0.0.1:{application}"))
                .env("HOSTS_ACTORS", "no");
            self.processes.start(&app)?;
            self.start_sidecar(&member)?;
            members.push(member);
        }
        say(format!("{} sidecars are ready, with ids from {first}", members.len()));
        Ok(members)
    }

    fn start_sidecar(&self, member: &GroupMember) -> Result<()> {
        let name = format!("daprd-{}", member.id);
        let sidecar = StandaloneSidecar {
            app_id: &member.id.to_string(),
            trust_anchors: &member.anchors,
            folder: self.processes.folder(),
            sentry_port: self.sentry_port,
            http_port: member.http,
            grpc_port: free_port(),
            internal: SocketAddrV4::new(Ipv4Addr::new(127, 0, 0, member.id), self.sidecar_port),
        };
        let program = sidecar.program(&name, &member.daprd).args([format!("--app-port={}", member.application)]);
        self.processes.start_server(&program, member.http, "/v1.0/healthz/outbound", 204)
    }

    fn stop_sidecar(&self, member: &GroupMember) -> Result<()> {
        self.processes.stop(&format!("daprd-{}", member.id))
    }

    fn restart_sidecars(&self, members: &[GroupMember]) -> Result<()> {
        for member in members {
            self.stop_sidecar(member)?;
            self.start_sidecar(member)?;
        }
        Ok(())
    }

    fn command(&self, word: &str) -> Result<()> {
        std::fs::write(self.credential("ca-rotation"), word).context("write the command")
    }

    fn phase(&self) -> Option<String> {
        let text = std::fs::read(self.credential("root-rotation.json")).ok()?;
        let state: serde_json::Value = serde_json::from_slice(&text).ok()?;
        Some(state["phase"].as_str()?.to_owned())
    }

    fn wait(&self, what: &str, done: impl Fn(&Self) -> bool) -> Result<()> {
        ensure!(wait_until(READY, || done(self)), "{what}: not within {READY:?}");
        say(what);
        Ok(())
    }
}

impl Calls {
    /// Each member repeatedly calls every other one.
    fn start(members: &[&[GroupMember]], tallies: &Tallies) -> Self {
        let (all, stop) = (members.concat(), Arc::new(AtomicBool::new(false)));
        let callers = all.iter().map(|caller| {
            let (caller, others, stop, tallies) = (caller.clone(), all.clone(), stop.clone(), tallies.clone());
            std::thread::spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    for other in others.iter().filter(|other| other.id != caller.id) {
                        note(&tallies, &caller, other);
                    }
                    sleep(PAUSE);
                }
            })
        });
        Self { callers: callers.collect(), stop }
    }

    /// Waits for running calls, and prints the results so far.
    fn stop(self, tallies: &Tallies) -> Result<()> {
        self.stop.store(true, Ordering::Relaxed);
        for caller in self.callers {
            if caller.join().is_err() {
                bail!("a caller panicked");
            }
        }
        let tallies = tallies.lock().unwrap_or_else(PoisonError::into_inner);
        let (calls, failed) = tallies.values().fold((0, 0), |sum, t| (sum.0 + t.calls, sum.1 + t.failures.len()));
        say(format!("{calls} calls so far, {failed} failed"));
        Ok(())
    }
}

fn note(tallies: &Tallies, caller: &GroupMember, other: &GroupMember) {
    let began = Instant::now();
    let path = format!("/v1.0/invoke/{}/method/healthz", other.id);
    let failure = match http::get("127.0.0.1", caller.http, &path) {
        Ok(answer) if answer.status == 204 => None,
        Ok(answer) => Some(format!("{} called {}: {} {}", caller.id, other.id, answer.status, answer.body)),
        Err(error) => Some(format!("{} called {}: {error:#}", caller.id, other.id)),
    };
    let mut tallies = tallies.lock().unwrap_or_else(PoisonError::into_inner);
    let tally = tallies.entry((caller.version, other.version)).or_default();
    tally.calls += 1;
    tally.slowest = tally.slowest.max(began.elapsed());
    tally.failures.extend(failure);
}

fn rotate(mesh: &Mesh, tallies: &Tallies) -> Result<()> {
    mesh.use_sentry(&mesh.ours, &[SETTLE])?;
    let old = mesh.generation(2)?;
    let calls = Calls::start(&[&old], tallies);
    mesh.command("start")?;
    mesh.wait("a new root is announced", |mesh| {
        mesh.phase().is_some() && mesh.anchors().matches("BEGIN").count() == 2
    })?;
    let mut new = mesh.generation(12)?;
    calls.stop(tallies)?;
    let calls = Calls::start(&[&old, &new], tallies);
    mesh.wait("the new issuer signs", |mesh| mesh.phase().as_deref() == Some("sign"))?;
    new.extend(mesh.generation(22)?);
    calls.stop(tallies)?;
    let calls = Calls::start(&[&old, &new], tallies);
    sleep(RENEWED);
    mesh.use_sentry(&mesh.ours, &[SETTLE])?;
    calls.stop(tallies)?;
    let calls = Calls::start(&[&new], tallies);
    mesh.restart_sidecars(&old)?;
    say("sidecars with only the old anchor were restarted");
    mesh.use_sentry(&mesh.upstreams, &[])?;
    mesh.restart_sidecars(&old)?;
    say("restarting them again, with upstream's sentry");
    calls.stop(tallies)?;
    let calls = Calls::start(&[&old, &new], tallies);
    sleep(RENEWED);
    mesh.use_sentry(&mesh.ours, &[SETTLE])?;
    sleep(RENEWED);
    calls.stop(tallies)?;
    let calls = Calls::start(&[&new], tallies);
    for member in &old {
        mesh.stop_sidecar(member)?;
    }
    mesh.command("retire")?;
    mesh.wait("the old root is removed", |mesh| {
        mesh.phase().is_none() && mesh.anchors().matches("BEGIN").count() == 1
    })?;
    new.extend(mesh.generation(32)?);
    calls.stop(tallies)?;
    let calls = Calls::start(&[&new], tallies);
    sleep(RENEWED);
    calls.stop(tallies)?;
    let ended: Vec<_> = new.iter().filter(|m| !mesh.processes.is_alive(&format!("daprd-{}", m.id))).collect();
    ensure!(ended.is_empty(), "sidecars ended: {ended:?}");
    Ok(())
}

fn no_call_fails_during_a_root_rotation_in_standalone_mode() -> Result<()> {
    let tallies = Tallies::default();
    let result = Mesh::prepare().and_then(|mesh| rotate(&mesh, &tallies));
    let tallies = tallies.lock().unwrap_or_else(PoisonError::into_inner);
    for ((from, to), tally) in tallies.iter() {
        let (failed, slowest) = (tally.failures.len(), tally.slowest.as_millis());
        say(format!("{from} called {to}: {} calls, {failed} failed, slowest {slowest} ms", tally.calls));
    }
    result?;
    ensure!(tallies.len() == 9, "not every version called every version: {:?}", tallies.keys());
    for (pair, tally) in tallies.iter() {
        ensure!(tally.calls > 300, "only {} calls of {pair:?}", tally.calls);
        ensure!(tally.failures.is_empty(), "{pair:?}: {:?}", tally.failures);
    }
    Ok(())
}
