//! `scheduler backup` and `scheduler restore`, as users run them.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::future::try_join_all;
use prost::Message as _;
use proto::jobs::v1::SaveBackup;
use proto::jobs::v1::backups_client::BackupsClient;
use proto::scheduler::v1::{GetJobRequest, Job};
use scheduler::backup::file::Reader;
use scheduler::core::Space;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::ONE_CLUSTER;
use crate::server::{Server, peers};
use crate::sidecar::{DEADLINE, Sidecar, once};

/// Must never change: users have such files.
const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/backups/format-1.backup");
/// The store of format 1 from which it was made, without the end of the name.
const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/stores/f76a02a5/stopped");

/// Runs the binary. Returns its standard output and its messages, or the messages of a failure.
pub async fn run(arguments: &[&str], input: &[u8]) -> Result<(Vec<u8>, String), String> {
    let mut command = Command::new(env!("CARGO_BIN_EXE_scheduler"));
    command.args(arguments).env_remove("NAMESPACE").kill_on_drop(true);
    let mut child =
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it starts");
    let mut pipe = child.stdin.take().expect("a pipe");
    // The command may end before it has read everything.
    let feed = async move { drop(pipe.write_all(input).await) };
    let ((), ended) = tokio::join!(feed, tokio::time::timeout(DEADLINE, child.wait_with_output()));
    let ended = ended.expect("it ends in time").expect("it runs");
    let messages = String::from_utf8(ended.stderr).expect("text");
    if ended.status.success() { Ok((ended.stdout, messages)) } else { Err(messages) }
}

/// A replica, with the flag that leads commands to it.
struct Replica {
    server: Server,
    address: String,
}

impl Replica {
    async fn start(flags: &[&str]) -> Self {
        let port = testkit::free_port();
        let own = format!("--etcd-client-port={port}");
        let server = Box::pin(Server::start_in(folder(), &[flags, &[&own]].concat())).await;
        Self { server, address: format!("--address=localhost:{port}") }
    }

    async fn backup(&self) -> Vec<u8> {
        run(&["backup", &self.address], &[]).await.expect("a backup").0
    }

    /// Restores from a pipe, and returns the messages.
    async fn restore(&self, backup: &[u8]) -> Result<String, String> {
        run(&["restore", &self.address], backup).await.map(|(_, messages)| messages)
    }
}

/// Starts three replicas, and returns a follower last. Commands use its port for other replicas.
async fn cluster() -> (Vec<Server>, Replica) {
    let peers = peers();
    let start = |number| Server::replica(number, &peers);
    let mut servers = Vec::from(<[_; 3]>::from(tokio::join!(start(0), start(1), start(2))));
    let leader = || async { servers.iter().position(Server::leads) };
    let follower = (testkit::wait_until("one leads", DEADLINE, leader).await + 1) % 3;
    let address = format!("--address={}", peers[follower].split_once("//").expect("a URL").1);
    let server = servers.remove(follower);
    (servers, Replica { server, address })
}

fn folder() -> TempDir {
    tempfile::tempdir().expect("a folder")
}

fn text(path: &Path) -> &str {
    path.to_str().expect("a name")
}

fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("a folder").map(|entry| entry.expect("an entry").file_name());
    let mut names: Vec<_> = entries.map(|name| name.into_string().expect("a name")).collect();
    names.sort();
    names
}

/// The number of finished ticks by the key of each job.
fn ticks_in(backup: &[u8]) -> BTreeMap<String, u32> {
    let mut reader = Reader::begin(backup).expect("a backup");
    let jobs = std::iter::from_fn(|| reader.next_job().expect("it is intact"));
    jobs.map(|(job, _)| (job.spec.key.to_string(), job.progress.counter.count)).collect()
}

/// A job that is not due during a test. Its data cannot be compressed.
fn job_of(size: usize) -> Job {
    let mut value = vec![0; size];
    rand::fill(&mut value[..]);
    Job { data: Some(prost_types::Any { type_url: String::new(), value }.encode_to_vec().into()), ..once("24h") }
}

async fn schedule(sidecar: &Sidecar, name: &str, job: Job) -> Result<(), tonic::Status> {
    sidecar.clone().schedule(&sidecar.jobs(), name, job).await
}

/// Stores a job in parts as soon as a replica leads.
async fn schedule_large(sidecar: &Sidecar, job: &Job) {
    let stored = || async { schedule(sidecar, "large", job.clone()).await.ok() };
    testkit::wait_until("the large job is stored", DEADLINE, stored).await;
}

async fn get(sidecar: &Sidecar, name: &str) -> Job {
    let request = GetJobRequest { name: name.into(), metadata: Some(sidecar.jobs()) };
    let mut client = sidecar.client.clone().max_decoding_message_size(usize::MAX);
    client.get_job(request).await.expect("it exists").into_inner().job.expect("a job")
}

#[tokio::test]
async fn a_backup_under_load_has_the_jobs_of_one_moment_and_followers_pass_it_on() {
    let _alone = ONE_CLUSTER.lock().await;
    // On a busy machine, the large job keeps the thread of all three replicas for longer than the leader's lease.
    let _clock = testkit::clock::stepped();
    let (others, follower) = cluster().await;
    let (sidecar, large) = (follower.server.sidecar("app").await, job_of(12 << 20));
    schedule_large(&sidecar, &large).await;
    // The large job is between the two jobs of each pair, so a backup reaches the second one later.
    let pairs = AtomicUsize::new(0);
    let load = async {
        for number in 0_u64.. {
            for name in [format!("a-{number}"), format!("z-{number}")] {
                schedule(&sidecar, &name, once("24h")).await.expect("it is stored");
            }
            pairs.fetch_add(1, Ordering::Relaxed);
        }
    };
    let backup = async {
        testkit::wait_until("there are jobs", DEADLINE, || async { (pairs.load(Ordering::Relaxed) > 9).then_some(()) })
            .await;
        (pairs.load(Ordering::Relaxed), follower.backup().await)
    };
    let (acknowledged, backup) = tokio::select! {
        done = backup => done,
        () = load => panic!("the load has no end"),
    };
    let jobs = ticks_in(&backup);
    let [first, second] = ["||a-", "||z-"].map(|name| jobs.keys().filter(|key| key.contains(name)).count());
    assert!(second >= acknowledged && (second..=second + 1).contains(&first), "{acknowledged} {first} {second}");
    assert!(pairs.into_inner() > first, "jobs were stored during the backup");
    drop((others, follower));

    let (_others, follower) = cluster().await;
    let count = jobs.len();
    assert_eq!(follower.restore(&backup).await, Ok(format!("jobs stored: {count}, existing: 0\n")));
    assert!(get(&follower.server.sidecar("app").await, "large").await.data == large.data);
    assert!(follower.backup().await == backup);
    let refusal = follower.restore(&backup[..backup.len() - 1]).await.expect_err("it is incomplete");
    assert!(refusal.starts_with("error: the backup is incomplete"), "{refusal}");
}

#[tokio::test]
async fn no_finished_tick_is_delivered_again() {
    let source = Replica::start(&[]).await;
    let mut sidecar = source.server.sidecar("app").await;
    let job = Job { schedule: Some("@every 10ms".into()), repeats: Some(5), ..Job::default() };
    schedule(&sidecar, "job", job).await.expect("it is stored");
    let mut stream = sidecar.watch(&[]).await;
    for _ in 0..3 {
        let id = stream.next().await.id;
        stream.answer(id, 0).await;
    }
    // The fourth tick comes after the third is in the log, and is under way during the backup.
    stream.next().await;
    let (backup, target) = (source.backup().await, Replica::start(&[]).await);
    target.restore(&backup).await.expect("it is restored");
    let mut sidecar = target.server.sidecar("app").await;
    let mut stream = sidecar.watch(&[]).await;
    for _ in 0..2 {
        let id = stream.next().await.id;
        stream.answer(id, 0).await;
    }
    let is_over = || async { sidecar.clone().list(sidecar.jobs()).await.is_empty().then_some(()) };
    testkit::wait_until("the job is over", DEADLINE, is_over).await;
}

/// A backup with so many jobs of 100 kB that it has many frames and batches.
async fn backup_with(count: usize) -> Vec<u8> {
    let source = Replica::start(&[]).await;
    let sidecar = &source.server.sidecar("app").await;
    let store = |number| async move { schedule(sidecar, &format!("{number:03}"), job_of(100_000)).await };
    try_join_all((0..count).map(store)).await.expect("they are stored");
    source.backup().await
}

#[tokio::test]
async fn a_restore_that_was_interrupted_can_be_repeated_and_replaces_nothing() {
    let (backup, target) = (backup_with(20).await, Replica::start(&[]).await);
    let (sidecar, own) = (target.server.sidecar("app").await, job_of(9));
    schedule(&sidecar, "019", own.clone()).await.expect("it is stored");
    let half = backup.len() / 2;
    let expected = format!(
        "error: the backup is incomplete: it ends after {half} bytes. Jobs stored until then: 6, existing: 0. \
         Restore from an intact file\n"
    );
    assert_eq!(target.restore(&backup[..half]).await, Err(expected));
    assert_eq!(target.restore(&backup).await, Ok("jobs stored: 13, existing: 7\n".into()));
    assert_eq!(get(&sidecar, "019").await.data, own.data);
}

#[tokio::test]
async fn a_refusal_names_the_limit_to_raise_and_the_jobs_that_were_stored() {
    let backup = backup_with(100).await;
    for (limit, value) in [("--etcd-space-quota", "etcdSpaceQuota"), ("--app-space-quota", "appSpaceQuota")] {
        let refusal = Replica::start(&[&format!("{limit}=1M")]).await.restore(&backup).await.expect_err("no room");
        assert!(refusal.contains("database space exceeded") && refusal.contains("stored until then: 9,"), "{refusal}");
        assert!(refusal.ends_with(&format!("dapr_scheduler.{value} ({limit}), and restore again\n")), "{refusal}");
    }
    let source = Replica::start(&[]).await;
    schedule_large(&source.server.sidecar("app").await, &job_of(5 << 20)).await;
    let refusal = Replica::start(&["--max-job-size=4Mi"]).await.restore(&source.backup().await).await;
    assert!(refusal.as_ref().is_err_and(|text| text.contains("raise dapr_scheduler.maxJobSize")), "{refusal:?}");
}

#[tokio::test]
async fn a_file_with_a_fault_is_named_as_such_and_nothing_of_it_is_stored() {
    let (backup, target, folder) = (backup_with(20).await, Replica::start(&[]).await, folder());
    let (file, last) = (folder.path().join("file"), backup.len() - 1);
    let changed = |place: usize| [&backup[..place], &[backup[place] ^ 3], &backup[place + 1..]].concat();
    for (content, expected) in [
        (backup[..last].to_vec(), format!("the backup is incomplete: it ends after {last} bytes")),
        (changed(last), format!("the backup is corrupt within its first {} bytes: a checksum is wrong", last + 1)),
        (changed(25), "the backup has format 2, and this release reads format 1: use a later one".into()),
        (b"apiVersion: v1".to_vec(), "the file is not a backup of the scheduler".into()),
    ] {
        fs::write(&file, &content).expect("a file");
        let expected = Err(format!("error: {expected}\n"));
        assert_eq!(run(&["restore", text(&file), &target.address], &[]).await, expected);
        assert_eq!(run(&["restore", "--check"], &content).await, expected);
    }
    let checked = run(&["restore", "--check", &target.address], &backup).await.expect("it is intact");
    assert_eq!(checked.1, "the backup is intact; jobs: 20\n");
    assert_eq!(ticks_in(&target.backup().await).len(), 0);
}

#[tokio::test]
async fn a_backup_in_format_1_is_restored_with_all_that_it_has() {
    let (target, golden) = (Replica::start(&[]).await, fs::read(GOLDEN).expect("a file"));
    let listed = fs::read_to_string(format!("{STORE}.txt")).expect("a file");
    let rows = listed.lines().map(|line| <[&str; 3]>::try_from(line.split('\t').collect::<Vec<_>>()).expect("a row"));
    let expected = rows.clone().map(|[key, ticks, _]| (key.to_owned(), ticks.parse().expect("a number"))).collect();
    run(&["restore", GOLDEN, &target.address], &[]).await.expect("it is restored");
    assert_eq!((ticks_in(&golden), &ticks_in(&target.backup().await)), (BTreeMap::clone(&expected), &expected));
    let shop = Sidecar { namespace: "default".into(), ..target.server.sidecar("shop").await };
    for (name, size) in rows.filter_map(|[key, _, size]| Some((key.strip_prefix("app||default||shop||")?, size))) {
        assert_eq!(get(&shop, name).await.data.expect("data").len().to_string(), size, "{name}");
    }
}

/// Unpacks the store of format 1, as one that was set aside.
fn former_store(folder: &Path) -> PathBuf {
    let store = folder.join("jobs.redb.former.2");
    let mut unpack = std::process::Command::new("gzip");
    unpack.args(["-dc", &format!("{STORE}.redb.gz")]).stdout(File::create(&store).expect("a file"));
    assert!(unpack.status().expect("gzip runs").success());
    store
}

#[tokio::test]
async fn a_store_of_format_1_that_was_set_aside_gives_the_recorded_backup_every_time() {
    let folder = folder();
    let store = former_store(folder.path());
    for _ in 0..2 {
        let (backup, messages) = run(&["backup", "--store", text(&store)], &[]).await.expect("a backup");
        assert_eq!(messages, "jobs saved: 22\n");
        assert!(backup == fs::read(GOLDEN).expect("a file"));
    }
    let (_, messages) = run(&["backup", "--position", "--store", text(&store)], &[]).await.expect("a backup");
    assert!(messages.starts_with("term: ") && !messages.contains("index: 0"), "{messages}");
}

#[tokio::test]
async fn the_position_of_a_store_grows_with_its_jobs() {
    let data = folder();
    let store = data.path().join("default-dapr-scheduler-server-0/jobs.redb");
    let (own, mut positions) = (format!("--etcd-data-dir={}", data.path().display()), Vec::new());
    for name in ["first", "second"] {
        let source = Replica::start(&[&own]).await;
        schedule(&source.server.sidecar("app").await, name, job_of(9)).await.expect("it is stored");
        drop(source.server.stop().await);
        let read = || async { run(&["backup", "--position", "--store", text(&store)], &[]).await.ok() };
        let (_, messages) = testkit::wait_until("it is read", DEADLINE, read).await;
        let numbers = messages.split(|c: char| !c.is_ascii_digit()).filter_map(|number| number.parse().ok());
        positions.push(numbers.take(2).collect::<Vec<u64>>());
    }
    assert!(positions[0][0] < positions[1][0] && positions[0][1] < positions[1][1], "{positions:?}");
}

#[tokio::test]
async fn a_store_of_format_2_is_read_only_after_its_replica_has_stopped() {
    let data = folder();
    let store = data.path().join("default-dapr-scheduler-server-0/jobs.redb");
    let own = format!("--etcd-data-dir={}", data.path().display());
    let source = Replica::start(&[&own]).await;
    let sidecar = source.server.sidecar("app").await;
    schedule_large(&sidecar, &job_of(5 << 20)).await;
    schedule(&sidecar, "small", job_of(9)).await.expect("it is stored");
    let (running, arguments) = (source.backup().await, ["backup", "--store", text(&store)]);
    for flags in [&[][..], &["--salvage"]] {
        let refusal = run(&[&arguments, flags].concat(), &[]).await.map(drop).expect_err("it is in use");
        assert!(refusal.contains("already open"), "{refusal}");
    }
    drop((sidecar, source.server.stop().await));
    // The store is closed a moment after its scheduler stopped.
    let (stopped, _) = testkit::wait_until("it is read", DEADLINE, || async { run(&arguments, &[]).await.ok() }).await;
    assert!(stopped == running);
    assert_eq!(ticks_in(&stopped).len(), 2);
}

#[tokio::test]
async fn a_backup_overwrites_no_file_and_one_that_fails_leaves_none() {
    let folder = folder();
    let [file, store] = ["file", "jobs.redb"].map(|name| folder.path().join(name));
    let arguments = ["backup", text(&file), "--store", text(&store)];
    let refusal = run(&arguments, &[]).await.expect_err("there is no store");
    assert!(refusal.contains("jobs.redb is not the file of a store"), "{refusal}");
    assert_eq!(names_in(folder.path()), [""; 0]);
    fs::write(&file, "precious").expect("a file");
    let refusal = run(&arguments, &[]).await.expect_err("it exists");
    assert!(refusal.ends_with("file: it exists, and is not overwritten\n"), "{refusal}");
    run(&["backup", "--store", text(&file)], &[]).await.expect_err("it is no store");
    assert_eq!(fs::read_to_string(&file).expect("a file"), "precious");
}

#[tokio::test]
async fn a_folder_keeps_its_newest_backups_and_all_other_files() {
    let (backups, data) = (folder(), folder());
    let dated = |year: u16| format!("jobs-{year}-01-31T03-17-00Z.backup");
    for name in [dated(2001), dated(2002), dated(2003), "jobs-killed.unfinished".into(), "jobs-mine.backup".into()] {
        fs::write(backups.path().join(name), "old").expect("a file");
    }
    let (path, store) = (text(backups.path()), former_store(data.path()));
    run(&["backup", path, "--keep=1", "--store", text(data.path())], &[]).await.expect_err("it is no store");
    assert_eq!(names_in(backups.path()), [dated(2001), dated(2002), dated(2003), "jobs-mine.backup".into()]);
    let (_, messages) = run(&["backup", path, "--keep=3", "--store", text(&store)], &[]).await.expect("a backup");
    let [older, old, new, other] = names_in(backups.path()).try_into().expect("four files");
    assert_eq!([older, old, other], [dated(2002), dated(2003), "jobs-mine.backup".into()]);
    assert!(messages.contains(&format!("kept: {path}/{}, 3 bytes\n", dated(2002))), "{messages}");
    let (_, messages) = run(&["restore", "--check", path], &[]).await.expect("it is intact");
    assert!(messages.ends_with(&format!("the newest backup is {path}/{new}\nthe backup is intact; jobs: 22\n")));
    let (printed, _) = run(&["restore", "--check", "--print", path], &[]).await.expect("it is intact");
    assert_eq!(printed, fs::read(backups.path().join(new)).expect("a file"));
    let damaged = format!("{path}/{}", dated(2002));
    run(&["restore", "--check", "--print", &damaged], &[]).await.expect_err("it is no backup");
}

#[tokio::test]
async fn the_last_backup_before_a_loss_is_spared_and_named() {
    let (backups, data) = (folder(), folder());
    let dated = |year: u16| backups.path().join(format!("jobs-{year}-01-31T03-17-00Z.backup"));
    run(&["backup", text(&dated(2001)), "--store", text(&former_store(data.path()))], &[]).await.expect("a backup");
    let replica = Replica::start(&[]).await;
    let empty = replica.backup().await;
    for year in [2002, 2003] {
        fs::write(dated(year), &empty).expect("a file");
    }
    run(&["backup", text(backups.path()), "--keep=2", &replica.address], &[]).await.expect("a backup");
    assert!(dated(2001).exists() && names_in(backups.path()).len() == 2);
    let (_, messages) = run(&["restore", "--check", text(backups.path())], &[]).await.expect("it is intact");
    let named = format!("{} is the last backup before the jobs fell from 22 to 0", dated(2001).display());
    assert!(messages.contains(&named), "{messages}");
}

#[tokio::test]
async fn a_backup_that_is_not_read_ends_when_the_volume_becomes_short() {
    let replica = Replica::start(&[]).await;
    schedule_large(&replica.server.sidecar("app").await, &job_of(32 << 20)).await;
    let address = replica.address.replace("--address=", "http://");
    let mut client = BackupsClient::connect(address).await.expect("it listens");
    let mut chunks = client.save(SaveBackup {}).await.expect("it begins").into_inner();
    let limits = replica.server.scheduler.jobs.limits();
    let real = limits.space();
    // The replica measures its volume now and then, and the backup looks ten times a second.
    for _ in 0..100 {
        limits.set_space(Space { free: 0, ..real });
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    limits.set_space(real);
    let failure = loop {
        if let Err(status) = chunks.message().await.map(|chunk| chunk.expect("it does not get to its end")) {
            break status;
        }
    };
    assert!(failure.message().contains("volume fills up during this backup"), "{failure}");
}
