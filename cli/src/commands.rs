//! Dispatches the parsed command line: connects to the cluster if the subcommand needs that, runs it, and prints its
//! result as text, JSON or YAML.

use std::io::{self, IsTerminal as _, Write as _};
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result, anyhow, bail, ensure};
use futures::future::join_all;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Namespace;
use rules::{Kind, Object};
use serde::Serialize;
use upgrade_hooks::{Release, Step, leftovers};

use crate::args::{Args, Command, Described, Format, Output, Restart, Watch, Workflows};
use crate::cluster::Cluster;
use crate::connection::{CHECK_TIME, Connection, TIME};
use crate::core::check::{Manifests, Report, Status};
use crate::core::facts::resource::{Gap, none_unless};
use crate::core::facts::role::Role;
use crate::core::facts::seen::Unseen;
use crate::core::facts::sidecar;
use crate::core::output::view::{self, Block, Colours};
use crate::core::output::words::{printable, printable_json};
use crate::core::restart::plan::Action;
use crate::core::version::{Program, Versions};
use crate::core::workflow::Filter;
use crate::core::{self, explain};
use crate::health::Asked;
use crate::restart::Restarts;
use crate::{analyze, apps, backup, check, complete, control_plane, health, inventory, jobs, traffic, ui, workflows};

fn colours() -> Colours {
    let is_refused = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
    if io::stdout().is_terminal() && !is_refused { Colours::On } else { Colours::Off }
}

fn print(output: Output, result: &impl Serialize, text: impl FnOnce() -> String) -> Result<()> {
    write(&match output.format {
        Format::Text | Format::Wide => text(),
        Format::Json => printable_json(&serde_json::to_string_pretty(result)?) + "\n",
        Format::Yaml => serde_yaml::to_string(result)?,
    })
}

fn write(text: &str) -> Result<()> {
    match io::stdout().write_all(text.as_bytes()) {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Ok(()),
        written => Ok(written?),
    }
}

fn show(output: Output, result: &impl Serialize, blocks: &[Block]) -> Result<u8> {
    print(output, result, || view::text(blocks, colours())).map(|()| 0)
}

async fn connect(flags: &Connection) -> Result<Cluster> {
    let mut cluster = Cluster::new(flags, flags.timeout.unwrap_or(TIME)).await?;
    cluster.greet().await?;
    Ok(cluster)
}

fn watching(mut cluster: Cluster, Watch { interval }: Watch) -> Cluster {
    cluster.interval = interval;
    cluster
}

/// The namespace that a listing command reads; `None` with `--all-namespaces`.
fn scope<'a>(flags: &Connection, cluster: &'a Cluster) -> Option<&'a str> {
    (!flags.all_namespaces).then_some(&cluster.namespace)
}

/// If a single namespace was read and the result is empty, prints a hint about `--all-namespaces`. Often the user's
/// apps are just in another namespace than that of the context.
fn explain_emptiness(flags: &Connection, cluster: &Cluster, is_empty: bool) {
    if let Some(namespace) = scope(flags, cluster).filter(|_| is_empty) {
        eprintln!("note: only the namespace {} was read; --all-namespaces reads all", printable(namespace));
    }
}

/// Connects for a command about a single thing, and rejects `--all-namespaces`. `what` names that thing in the error,
/// such as "an app".
async fn connect_to_namespace(flags: &Connection, what: &str) -> Result<Cluster> {
    ensure!(!flags.all_namespaces, "{what} belongs to one namespace: use --namespace instead of --all-namespaces");
    connect(flags).await
}

/// Runs the command, and returns its exit code. `plugin` is this program's version text, for the command `version`.
pub async fn run(Args { command, connection: mut flags }: Args, plugin: String) -> Result<u8> {
    match command {
        Command::Check { pre, filename, strict, watch, output } => {
            let manifests = filename.as_deref().map(manifests).transpose()?;
            let report = Box::pin(check(&flags, pre, manifests.as_ref(), watch)).await?;
            print(output, &report, || report.text(colours()))?;
            ensure!(!report.is_blind(), "the control plane could not be checked");
            let passed = if strict { report.passes_strictly() } else { report.count(Status::Failed) == 0 };
            Ok(u8::from(!passed))
        }
        Command::Analyze(args) => analyze(&flags, &args).await,
        Command::Explain { text } => write(&text.unwrap_or_else(explain::all)).map(|()| 0),
        Command::Describe(Described::App { app_id, watch, output }) => describe(&flags, &app_id, watch, output).await,
        Command::Describe(Described::Workflow { id, app, payloads, output }) => {
            describe_workflow(&flags, (app.as_deref(), &id), payloads, output).await
        }
        Command::Workflows(args) => list_workflows(&flags, args).await,
        Command::Apps { watch, output } => list_apps(&flags, watch, output).await,
        Command::Sidecars(output) => list_sidecars(&flags, output).await,
        Command::Actors { owner: Some((kind, id)), output } => owner(&flags, (&kind, &id), output).await,
        Command::Actors { owner: None, output } => {
            let cluster = connect(&flags).await?;
            let actors = apps::actors(&cluster, scope(&flags, &cluster)).await?;
            explain_emptiness(&flags, &cluster, actors.types.is_empty());
            show(output, &actors, &actors.view())
        }
        Command::Jobs { app, limit, output } => list_jobs(&flags, app.as_deref(), limit, output).await,
        Command::Stat { app, interval, output } => stat(&flags, app.as_deref(), interval, output).await,
        Command::Restart(args) => Box::pin(restart(&flags, &args)).await,
        Command::Backup { folder, only } => {
            let cluster = connect(&flags).await?;
            // On a signal the backup's future is dropped. That removes the unfinished folder, which contains the CA's
            // private key.
            unless_interrupted(backup::save(&cluster, &folder, only)).await.map(|()| 0)
        }
        Command::Restore { folder, only, replace_ca, replace_jobs, dry_run, from_volumes, from_claim, image } => {
            if from_volumes || from_claim.is_some() {
                Box::pin(save_from_volumes(&connect(&flags).await?, &folder, from_claim, image.as_deref())).await?;
            }
            let backup = backup::Verified::open(&folder, only)?;
            if flags.dapr_namespace.is_none() {
                flags.dapr_namespace = Some(backup.origin()?);
            }
            let options = backup::Options { replace_ca, replace_jobs, dry_run, names_existing: from_volumes };
            // Reading the volumes installs signal handlers, after which a signal does not end the process by itself. So
            // the restore has to watch for signals too.
            Box::pin(unless_interrupted(restore(&flags, &backup, options))).await.map(|()| 0)
        }
        Command::Upgrade { step } => Box::pin(upgrade(&flags, step)).await.map(|()| 0),
        Command::Ui { port } => ui::serve(connect(&flags).await?, &flags, port).await.map(|()| 0),
        Command::Version { client, output } => version((!client).then_some(&flags), plugin, output).await,
        Command::Completion => write(complete::SCRIPT).map(|()| 0),
        Command::Complete { words } => write(&complete::answer(&words).await).map(|()| 0),
    }
}

async fn restore(flags: &Connection, backup: &backup::Verified<'_>, options: backup::Options) -> Result<()> {
    let cluster = connect(flags).await?;
    backup.restore(&cluster, options).await?;
    if options.dry_run { Ok(()) } else { write(&view::text(&backup.aftermath(&cluster).await, colours())) }
}

async fn save_from_volumes(cluster: &Cluster, folder: &Path, claim: Option<String>, image: Option<&str>) -> Result<()> {
    ensure!(!folder.exists(), "{} exists: name a new folder, or restore this one without --from-…", folder.display());
    let readers = backup::Readers::new(cluster, image);
    let saved = match claim {
        Some(claim) => unless_interrupted(readers.save_scheduled(&claim, folder)).await,
        None => unless_interrupted(readers.save(folder)).await,
    };
    readers.remove().await;
    saved
}

async fn unless_interrupted(work: impl Future<Output = Result<()>>) -> Result<()> {
    tokio::select! {
        biased;
        Ok(()) = interruption() => Err(anyhow!("interrupted")),
        done = work => done,
    }
}

/// Waits for Ctrl-C, for SIGTERM as `timeout` and CI systems send it, or for SIGHUP when the terminal closes.
#[cfg(unix)]
async fn interruption() -> io::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let (mut terminate, mut hangup) = (signal(SignalKind::terminate())?, signal(SignalKind::hangup())?);
    // SIGHUP is ignored if stderr is not a terminal. That is the case under `nohup`, whose user wants the command to
    // continue.
    let has_terminal = io::stderr().is_terminal();
    tokio::select! {
        pressed = tokio::signal::ctrl_c() => pressed,
        _ = terminate.recv() => Ok(()),
        _ = hangup.recv(), if has_terminal => Ok(()),
    }
}

#[cfg(not(unix))]
use tokio::signal::ctrl_c as interruption;

async fn upgrade(flags: &Connection, step: Step) -> Result<()> {
    let cluster = connect(flags).await?;
    let (client, namespace) = (&cluster.client, cluster.dapr_namespace());
    eprintln!("target: the namespace {namespace} at {}", printable(&cluster.server));
    let release = Release::new(client, namespace);
    let plan = cluster.in_time(async { Ok(release.plan(step).await) }).await??;
    release.run(step, &plan, async { drop(interruption().await) }).await?;
    if step == Step::Prepare {
        return write("Change the release now. Then run `kubectl dapr upgrade finish`, even if the change fails.\n");
    }
    tokio::time::timeout(TIME, leftovers::remove(client, namespace))
        .await
        .context("the hooks' Jobs and RBAC roles may be left")?;
    write("Kubernetes updates the pods, and no Service is diverted.\n")
}

fn manifests(file: &Path) -> Result<Manifests> {
    let documents = analyze::all_documents(file).map_err(|error| anyhow!("{error}"))?;
    Manifests::new(documents).map_err(|problem| anyhow!("{} {problem}", file.display()))
}

/// Runs `check`, or `check --pre` if `is_pre`. It covers the apps of all namespaces, unless `--namespace` names one.
async fn check(flags: &Connection, is_pre: bool, manifests: Option<&Manifests>, watch: Watch) -> Result<Report> {
    let mut cluster = Cluster::new(flags, flags.timeout.unwrap_or(CHECK_TIME)).await?;
    let kubernetes = cluster.greet().await?;
    let scope = flags.namespace.as_deref().filter(|_| !flags.all_namespaces);
    if is_pre {
        return Ok(Box::pin(check::readiness(&cluster, kubernetes, scope, manifests)).await);
    }
    Ok(check::health(&watching(cluster, watch), kubernetes, scope).await)
}

async fn analyze(flags: &Connection, args: &analyze::Args) -> Result<u8> {
    let hint = if args.has_files() { "" } else { "; to analyze files instead, name them" };
    let connected = async { connect(flags).await.map_err(|error| anyhow!("{error:#}{hint}")) };
    let cluster = if args.wants_cluster() { Some(connected.await?) } else { None };
    let namespace = flags.namespace.as_ref().or(cluster.as_ref().map(|cluster| &cluster.namespace));
    let (namespace, time) = (namespace.map_or("default", String::as_str), flags.timeout.unwrap_or(TIME));
    let mut loaded = analyze::read(args, namespace, time).map_err(|error| anyhow!("{error}"))?;
    if let Some(cluster) = &cluster {
        let (cluster, objects) = (cluster.within(time), &mut loaded.inventory);
        let mut named = objects.namespaces();
        named.retain(|name| crate::connection::name(name).is_ok());
        let namespaces: Vec<_> = match scope(flags, &cluster) {
            Some(_) if !named.is_empty() => named.iter().map(|name| Some(name.as_str())).collect(),
            scope => vec![scope],
        };
        let gaps = inventory::read(&cluster, objects, &namespaces).await;
        let gap_of = |kind: &Kind| gaps.iter().find(|gap| gap.plural == kind.plural());
        if let Some(all) = Kind::LISTED.iter().filter(|kind| kind.is_dapr()).map(gap_of).collect::<Option<Vec<_>>>() {
            bail!("no resource of Dapr could be read: {}", all[0]);
        }
        for gap in &gaps {
            eprintln!("warning: {}", printable(&gap.to_string()));
        }
        ensure!(gaps.iter().all(Gap::is_forbidden), "the cluster could not be read completely");
        let is_there = |object: &Object| object.kind().is_dapr() && object.namespace() == cluster.namespace;
        explain_emptiness(flags, &cluster, !args.has_files() && !objects.objects().any(is_there));
    }
    Ok(analyze::report(args, &loaded, &mut io::stdout().lock())?)
}

async fn list_apps(flags: &Connection, watch: Watch, output: Output) -> Result<u8> {
    let cluster = watching(connect(flags).await?, watch);
    let scope = scope(flags, &cluster);
    let apps =
        health::apps(&cluster, &inventory::survey(&cluster.within_part(0.5), scope).await, scope, Asked::All).await;
    if let Some(reason) = apps.read_error() {
        bail!("cannot list the pods: {reason}");
    }
    if let Some(namespace) = scope.filter(|_| apps.apps.is_empty())
        && cluster.objects::<Namespace>(None).get(namespace).await == Err(Unseen::Absent)
    {
        eprintln!("warning: the namespace {} does not exist", printable(namespace));
    }
    explain_emptiness(flags, &cluster, apps.apps.is_empty());
    let now = Timestamp::now();
    show(output, &apps, &if output.format == Format::Wide { apps.wide_view(now) } else { apps.view(now) })
}

async fn list_sidecars(flags: &Connection, output: Output) -> Result<u8> {
    let cluster = connect(flags).await?;
    let sidecars = apps::sidecars(&cluster, scope(flags, &cluster)).await?;
    explain_emptiness(flags, &cluster, sidecars.is_empty());
    let view = if output.format == Format::Wide { sidecar::wide_view } else { sidecar::view };
    show(output, &serde_json::json!({ "sidecars": sidecars }), &view(&sidecars))
}

/// Prints the versions. Without `flags`, only the plugin's version is shown. Sidecars are counted in all namespaces,
/// unless `--namespace` names one.
async fn version(flags: Option<&Connection>, plugin: String, output: Output) -> Result<u8> {
    let mut versions = Versions { plugin, kubernetes: None, programs: Vec::new() };
    if let Some(flags) = flags {
        let mut cluster = Cluster::new(flags, flags.timeout.unwrap_or(TIME)).await?;
        versions.kubernetes = Some(cluster.greet().await?);
        let service = async |role: Role| Program::new(role.name(), control_plane::pods(&cluster, role).await);
        versions.programs = join_all(Role::ALL.map(service)).await;
        let scope = flags.namespace.as_deref().filter(|_| !flags.all_namespaces);
        versions.programs.push(Program::new("daprd", cluster.app_pods(scope).await));
    }
    show(output, &versions, &versions.view())
}

async fn describe(flags: &Connection, app_id: &str, watch: Watch, output: Output) -> Result<u8> {
    let cluster = watching(connect_to_namespace(flags, "an app").await?, watch);
    let cluster = cluster.within(cluster.time_left() + watch.interval.unwrap_or_default());
    let (app, survey) = apps::describe(&cluster, (&cluster.namespace, app_id)).await.map_err(anyhow::Error::msg)?;
    let mut findings = Vec::new();
    analyze::write_findings(&app.findings, &mut findings)?;
    let findings = if app.findings.is_empty() {
        none_unless(&survey.gaps, "None.").into()
    } else {
        String::from_utf8_lossy(&findings)
    };
    let findings: String =
        findings.trim_end().lines().map(|line| format!("  {line}").trim_end().to_owned() + "\n").collect();
    let text = || view::text(&app.view(Timestamp::now()), colours()) + "\nFindings:\n" + &findings;
    print(output, &app, text).map(|()| 0)
}

async fn owner(flags: &Connection, actor: (&str, &str), output: Output) -> Result<u8> {
    let cluster = connect_to_namespace(flags, "an actor").await?;
    let actors = apps::actors(&cluster, Some(&cluster.namespace)).await?;
    let host = actors.owner(actor, apps::hash(&cluster, &cluster.namespace).await).map_err(anyhow::Error::msg)?;
    show(output, host, &host.view())
}

async fn list_jobs(flags: &Connection, app_id: Option<&str>, limit: u32, output: Output) -> Result<u8> {
    let cluster = if app_id.is_some() { connect_to_namespace(flags, "an app").await? } else { connect(flags).await? };
    let prefixes = match app_id {
        Some(app_id) => apps::jobs_of(&cluster, app_id).await?,
        None => core::jobs::in_namespace(scope(flags, &cluster)),
    };
    let jobs = jobs::read_with_errors(&cluster, scope(flags, &cluster), &prefixes, limit).await;
    let jobs = jobs.context("cannot read the jobs")?;
    explain_emptiness(flags, &cluster, app_id.is_none() && jobs.total == 0 && jobs.given_up.is_empty());
    show(output, &jobs, &jobs.view(usize::MAX, Timestamp::now()))
}

async fn stat(flags: &Connection, app_id: Option<&str>, interval: Duration, output: Output) -> Result<u8> {
    let cluster = if app_id.is_some() { connect_to_namespace(flags, "an app").await? } else { connect(flags).await? };
    let all = cluster.app_pods(scope(flags, &cluster)).await.context("cannot list the pods")?;
    let wanted = all.iter().filter(|pod| app_id.is_none_or(|app_id| pod.app_id.as_deref() == Some(app_id)));
    let pods: Vec<_> = wanted.filter(|pod| pod.running().is_some()).collect();
    if let Some(app_id) = app_id.filter(|_| pods.is_empty()) {
        bail!("no sidecar of {app_id} runs in the namespace {}; `kubectl dapr apps` lists the apps", cluster.namespace);
    }
    explain_emptiness(flags, &cluster, pods.is_empty());
    if io::stderr().is_terminal() && !pods.is_empty() {
        eprintln!("measuring for {interval:?}");
    }
    let traffic = traffic::measure(&cluster, &pods, interval, flags.timeout.unwrap_or(TIME)).await;
    if let Some(reason) = traffic.not_known.values().next().filter(|_| traffic.sidecars.is_empty()) {
        bail!("the metrics of no sidecar could be read: {reason}");
    }
    show(output, &traffic, &traffic.view())
}

async fn restart(flags: &Connection, args: &Restart) -> Result<u8> {
    let cluster = connect(flags).await?;
    let restarts =
        Restarts { cluster: &cluster, scope: scope(flags, &cluster), args, time: flags.timeout.unwrap_or(TIME) };
    let plan = restarts.plan().await?;
    explain_emptiness(flags, &cluster, args.app.is_none() && plan.workloads.is_empty());
    show(args.output, &plan, &plan.view())?;
    let entries = plan.with(Action::Restart);
    if let Some(down) = plan.with(Action::Unavailable).first() {
        let name = printable(&down.name.to_string()).into_owned();
        eprintln!(
            "Nothing is restarted while the {name} lacks pods. Repair it, or leave it out with --selector or --app."
        );
        return Ok(1);
    }
    let has_succeeded = args.dry_run || entries.is_empty() || restarts.carry_out(&entries).await?;
    Ok(u8::from(!has_succeeded || !plan.with(Action::Blocked).is_empty()))
}

async fn list_workflows(flags: &Connection, args: Workflows) -> Result<u8> {
    let Workflows { app, status: statuses, name, older_than, stuck, limit, output } = args;
    let cluster = if app.is_some() { connect_to_namespace(flags, "an app").await? } else { connect(flags).await? };
    let filter = &Filter { statuses, name, older_than: older_than.unwrap_or_default(), is_stuck: stuck };
    let query = workflows::Query { scope: scope(flags, &cluster), app_id: app.as_deref(), id: None, filter, limit };
    let found = workflows::read(&cluster, query).await?;
    explain_emptiness(flags, &cluster, app.is_none() && found.instances.is_empty());
    show(output, &found, &if output.format == Format::Wide { found.wide_view() } else { found.view() })
}

async fn describe_workflow(
    flags: &Connection,
    (app_id, id): (Option<&str>, &str),
    payloads: bool,
    output: Output,
) -> Result<u8> {
    let cluster = connect_to_namespace(flags, "a workflow").await?;
    let mut found = workflows::read_one(&cluster, &cluster.namespace, app_id, id).await?;
    let mut instance = found.instances.remove(0);
    if !payloads {
        instance.drop_payloads();
    }
    let mut json = serde_json::to_value(&instance)?;
    json["notKnown"] = found.not_known.clone().into();
    show(output, &json, &[found.gaps_view(), instance.view(found.read_at)].concat())
}
