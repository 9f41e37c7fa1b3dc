//! The report of the command `check`. It has one row for each check, with a status and a message, and with a fix if
//! something is wrong. The submodules compute the rows from the facts gathered about the cluster.

mod actors;
mod apps;
mod certificates;
mod cluster;
mod crds;
mod defaults;
mod differences;
mod facts;
mod hooks;
mod manifests;
mod patches;
mod platform;
mod services;
mod sidecars;
mod stores;
#[cfg(test)]
mod tests;
mod verdict;
mod webhooks;

use std::fmt::Write as _;

use jiff::Timestamp;
use serde::Serialize;

use super::explain::manual;
use super::facts::role::Role;
use super::facts::seen::Seen;
use super::facts::service::Service;
use super::health::Apps;
use super::output::view::{Block, Cell, Colours};
use super::output::words::{count, printable, some};
pub use cluster::{Prerequisites, RIGHTS, Right};
pub use defaults::{SECRET_READER, backlog_user};
pub use differences::Setup;
pub use facts::{Definition, Facts, Probe};
pub use manifests::Manifests;
pub use platform::WARNINGS;
pub use verdict::{Status, Verdict};
pub use webhooks::is_settling;

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Row {
    /// The name of the check, such as `placement-quorum`. It is stable across releases.
    pub id: String,
    #[serde(flatten)]
    pub verdict: Verdict,
}

#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    pub checks: Vec<Row>,
}

impl Row {
    /// Whether this is a general check. The other rows are about a single app or failure, and have a slash in their ID.
    fn is_general(&self) -> bool {
        !self.id.contains('/')
    }

    /// The row's ID as a table cell, linked to the web page about the check's subject.
    fn cell(&self) -> Cell {
        let page: &[&str] = match self.id.as_str() {
            "apps" | "sidecars-injected" | "sidecars-running" | "sidecar-versions" | "sidecar-patches" => &["apps"],
            "root" | "issuer" | "sidecar-roots" | "sidecar-identity" => &["certificates"],
            "resources" => &["resources"],
            "placement-quorum" | "sidecars-stranded" | "actor-lease" | "lease-duration" => &["actors"],
            "scheduler-quorum" | "room-for-jobs" => &["jobs"],
            _ => &["events"],
        };
        Cell::from(&self.id).linked(page)
    }
}

impl Report {
    /// Runs the checks of plain `check`, which tell whether the installed control plane is healthy.
    pub fn health(facts: &Facts) -> Self {
        let mut report = Self::default();
        report.add("kubernetes", cluster::version(&facts.kubernetes));
        if facts.lacks_control_plane() {
            let message = format!("there is no control plane in the namespace {}", facts.namespace);
            let fix = "install it, or name its namespace with --dapr-namespace";
            report.add("control-plane", Verdict::failed(message, fix, "docs/install.md"));
            return report;
        }
        report.add("crds", crds::installed(facts));
        report.add_installation(facts);
        report
    }

    /// Adds a row about all apps, and a limited number of rows for things that fail now and for broken apps.
    pub fn with_apps(mut self, apps: &Apps, now: Timestamp) -> Self {
        self.add(apps::ALL, apps::all(apps));
        apps::failures(apps).chain(apps::broken(apps, now)).for_each(|(id, verdict)| self.add(&id, verdict));
        self
    }

    /// Runs the checks of `check --pre`, which tell whether this release can be installed, or can replace the installed
    /// one.
    pub fn readiness(facts: &Facts, prerequisites: &Prerequisites) -> Self {
        let mut report = Self::default();
        report.add("kubernetes", cluster::version(&facts.kubernetes));
        report.add("rights", cluster::rights(prerequisites));
        report.add("nodes", cluster::nodes(prerequisites));
        report.add("crds", crds::before_upgrade(facts));
        if facts.lacks_control_plane() {
            report.add("control-plane", webhooks::other_control_plane(facts));
            report.add("leftovers", certificates::leftovers(facts));
            report.add("storage", cluster::storage(prerequisites));
            report.add("sidecar-patches", patches::KNOWN.verdict(facts.now));
        } else {
            report.add("upgrade", services::upgrade(facts));
            report.add_differences(facts, &prerequisites.setup);
            let setup = prerequisites.setup.as_ref().ok();
            report.add("jwt-key", setup.and_then(|setup| certificates::jwt_key(&setup.trust_bundle)));
            report.add("default-variables", setup.and_then(defaults::default_variables));
            report.add("secret-reader", facts.secret_readers.as_ref().err().map(Verdict::unknown));
            report.add("backlog", facts.backlog_users.as_ref().err().map(Verdict::unknown));
            report.add_installation(facts);
        }
        report
    }

    /// Adds the rows for `check --pre --filename`: how applying the rendered manifests would affect the running pods,
    /// and the chart's warnings in them.
    pub fn with_changes(mut self, manifests: Option<&Manifests>, facts: &Facts) -> Self {
        if let Some(limit) = manifests.and_then(|it| it.flag(Role::Injector, "--max-lease-duration")) {
            self.checks.retain(|check| check.id != "lease-duration");
            self.add("lease-duration", actors::long_leases(facts, Some(&limit)));
        }
        // A CA that an uninstalled release has left counts as an installation, because sidecars may still use it.
        let is_change = !facts.lacks_control_plane() || facts.issuer_chain.is_ok();
        for (id, verdict) in manifests.filter(|_| is_change).iter().flat_map(|it| it.changes(facts)) {
            self.add(id, verdict);
        }
        for (number, verdict) in (1..).zip(platform::chart_warnings(manifests.map_or("", Manifests::warnings))) {
            self.add(&format!("manifests-warning-{number}"), verdict);
        }
        self
    }

    fn add_differences(&mut self, facts: &Facts, setup: &Seen<Setup>) {
        match setup {
            _ if facts.service(Role::Operator).is_none_or(Service::is_ours) => {}
            Ok(setup) => differences::find(setup, facts).into_iter().for_each(|(id, verdict)| self.add(id, verdict)),
            Err(reason) => self.add("differences", Verdict::unknown(reason)),
        }
    }

    fn add_installation(&mut self, facts: &Facts) {
        for role in Role::ALL {
            self.add(role.name(), services::replicas(facts, role));
        }
        self.add("versions", services::versions(facts));
        self.add("unfinished-upgrade", hooks::unfinished_upgrade(facts));
        self.add("upgrade-job", hooks::unfinished_job(facts));
        for (number, verdict) in (1..).zip(platform::chart_warnings(&facts.chart_warnings)) {
            self.add(&format!("chart-warning-{number}"), verdict);
        }
        self.add("disruption-budgets", platform::overlapping_budgets(facts));
        self.add("capacity", services::capacity(facts));
        self.add("watches", facts.of_service(Role::Operator, services::watches));
        self.add("injector-webhook", facts.of_service(Role::Injector, |_| Some(webhooks::injection(facts))));
        self.add("conversion-webhook", webhooks::conversion(facts));
        self.add("root", certificates::root(facts));
        self.add("issuer", certificates::issuer(facts));
        self.add("secret-reader", defaults::secret_reader(facts));
        self.add("placement-quorum", facts.of_service(Role::Placement, |service| Some(stores::quorum(service))));
        self.add("scheduler-quorum", facts.of_service(Role::Scheduler, |service| Some(stores::quorum(service))));
        self.add("scheduler-store", facts.of_service(Role::Scheduler, |service| stores::damage(facts, service)));
        self.add("scheduler-volumes", facts.of_service(Role::Scheduler, stores::volumes));
        self.add("room-for-jobs", facts.of_service(Role::Scheduler, |service| Some(stores::room(service))));
        self.add("backup", facts.of_service(Role::Scheduler, |service| Some(stores::backup(facts, service))));
        self.add("backlog", defaults::backlog(facts));
        self.add("sidecars-injected", Verdict::of(&facts.pods, |pods| sidecars::injected(pods)));
        self.add("sidecars-running", Verdict::of(&facts.pods, |pods| sidecars::running(pods)));
        self.add("sidecar-versions", Verdict::of(&facts.pods, |pods| sidecars::versions(pods, facts, &patches::KNOWN)));
        self.add("sidecar-patches", patches::KNOWN.verdict(facts.now));
        self.add("sidecar-identity", Verdict::of(&facts.pods, |pods| sidecars::identity(pods, facts)));
        self.add("sidecar-roots", Verdict::of(&facts.pods, |pods| sidecars::roots(pods, facts)));
        self.add("sidecars-stranded", facts.service(Role::Operator).and_then(actors::stranded));
        self.add("actor-lease", actors::lease(facts));
        self.add("lease-duration", actors::long_leases(facts, None));
        self.add("resources", Verdict::of(&facts.faulty_objects, |objects| sidecars::resources(objects)));
    }

    fn add(&mut self, id: &str, verdict: impl Into<Option<Verdict>>) {
        let Some(mut verdict) = verdict.into() else { return };
        if verdict.is_late() {
            verdict.fix = Some("the cluster is slow; give it more time with a longer --timeout".into());
        }
        self.checks.push(Row { id: id.into(), verdict });
    }

    /// Whether even the operator could not be checked. The control plane was then not visible to the user, and the
    /// absence of failures means nothing.
    pub fn is_blind(&self) -> bool {
        self.checks.iter().any(|row| row.id == Role::Operator.name() && row.verdict.status == Status::Unknown)
    }

    /// Whether the report passes `--strict`, for which every row must be ok. The one exception is an unknown status of
    /// the row `apps`: that check needs more permissions and time than the others, and must not fail a setup that
    /// passes without it.
    pub fn passes_strictly(&self) -> bool {
        let is_excused = |row: &Row| row.id == apps::ALL && row.verdict.status == Status::Unknown;
        self.checks.iter().all(|row| row.verdict.status == Status::Ok || is_excused(row))
    }

    pub fn count(&self, status: Status) -> usize {
        self.checks.iter().filter(|row| row.verdict.status == status).count()
    }

    /// The number of rows with each status, worst first, such as "1 failed, 2 with a note, 20 ok".
    pub fn summary(&self) -> Cell {
        let kinds = [
            ("FAIL", "failed"),
            ("warn", "with a warning"),
            ("?", "not checked"),
            ("note", "with a note"),
            ("ok", "ok"),
        ];
        let cells = || self.checks.iter().map(|row| row.verdict.cell());
        let present = kinds.iter().filter_map(|(label, word)| {
            let rows: Vec<_> = cells().filter(|cell| cell.text == *label).collect();
            Some((format!("{} {word}", rows.len()), rows.first()?.tone))
        });
        let (parts, tones): (Vec<_>, Vec<_>) = present.unzip();
        Cell::toned(parts.join(", "), tones.first().copied().unwrap_or_default())
    }

    /// The rows to display. Checks that timed out are merged into one row. So are those that lack the same RBAC
    /// permission, but only if even the operator could not be checked.
    fn folded(&self) -> Vec<Row> {
        let is_denied = |it: &Verdict| self.is_blind() && it.message.starts_with("not checked: you may not");
        let is_late = |it: &Verdict| it.is_late() && it.message.starts_with("not checked");
        let mut rows = self.checks.clone();
        for Row { verdict, .. } in self.checks.iter().filter(|row| is_denied(&row.verdict) || is_late(&row.verdict)) {
            let is_alike = |row: &Row| row.verdict == *verdict || is_late(verdict) && is_late(&row.verdict);
            let folded: Vec<_> = rows.iter().filter(|row| is_alike(row)).cloned().collect();
            if let [.., _, last] = &folded[..] {
                rows.retain(|row| !is_alike(row));
                let message = format!("{} ({})", last.verdict.message, some(folded.iter().map(|row| &row.id)));
                rows.insert(
                    0,
                    Row { id: count(folded.len(), "check"), verdict: Verdict { message, ..last.verdict.clone() } },
                );
            }
        }
        rows
    }

    pub fn text(&self, colours: Colours) -> String {
        let (rows, mut out) = (self.folded(), String::new());
        let width = rows.iter().filter(|row| row.is_general()).map(|row| row.id.len()).max().unwrap_or_default();
        for Row { id, verdict } in &rows {
            let status = verdict.cell();
            let status = colours.paint(&format!("{:4}", status.text), status.tone);
            let _ = writeln!(out, "{status}  {:width$}  {}", printable(id), printable(verdict.text()));
            for (word, advice) in [("fix", &verdict.fix), ("see", &verdict.link.map(manual::command))] {
                if let Some(advice) = advice {
                    let _ = writeln!(out, "      {:width$}  {word}: {}", "", printable(advice));
                }
            }
        }
        let summary = self.summary();
        out + "\n" + &colours.paint(&summary.text, summary.tone) + "\n"
    }

    /// The report for the web overview, with the checks that need attention before those that passed. The rows about a
    /// single app or failure are left out.
    pub fn view(&self) -> Vec<Block> {
        let rows = self.folded().into_iter().filter(Row::is_general);
        let (mut good, others): (Vec<_>, Vec<_>) = rows.partition(|row| row.verdict.status == Status::Ok);
        good.sort_by_key(|row| !row.verdict.is_note);
        let cells = |row: &Row| vec![row.verdict.cell(), row.cell(), row.verdict.text().into()];
        let advised = others.iter().map(|row| {
            let see = row.verdict.link.map(|link| format!("; see `{}`", manual::command(link))).unwrap_or_default();
            [cells(row), vec![Cell::or_none(row.verdict.fix.clone().map(|fix| fix + &see))]].concat()
        });
        vec![
            Block::Note(self.summary()),
            Block::Heading("Needs attention".into()),
            Block::table(&["status", "check", "cause", "fix"], advised, "Nothing."),
            Block::Heading("Passed".into()),
            Block::table(&["status", "check", "result"], good.iter().map(cells), "Nothing."),
        ]
    }
}
