//! Turns the health of the apps into rows of `check`: one summary, and rows for broken apps and for failing requests.

use std::collections::BTreeSet;

use jiff::Timestamp;

use super::verdict::{Status, Verdict};
use crate::core::health::{AppHealth, Apps};
use crate::core::output::words::{count, some};

/// The ID of the row that summarizes all apps.
pub const ALL: &str = "apps";
/// The ID prefix of the row about one broken app, whose full ID is `app/NAMESPACE/ID`.
const ONE: &str = "app/";
/// Max number of rows for broken apps, and separately for failures.
const ROWS: usize = 20;

/// The command that lists these apps. It names their namespace if they share one, because the user may lack RBAC
/// permissions in the others.
fn list_command<'a>(apps: impl Iterator<Item = &'a AppHealth>) -> String {
    match Vec::from_iter(apps.map(|app| &app.namespace).collect::<BTreeSet<_>>())[..] {
        [namespace] => format!("`kubectl dapr apps --namespace {namespace}`"),
        _ => "`kubectl dapr apps --all-namespaces`".into(),
    }
}

/// The row that summarizes the health of all apps.
pub fn all(apps: &Apps) -> Verdict {
    if let Some(reason) = apps.read_error() {
        return Verdict::unknown(reason);
    }
    let (summary, list) = (apps.summary(), list_command(apps.apps.iter().filter(|app| !app.causes.is_empty())));
    if apps.broken().next().is_some() {
        let gap = apps.first_not_known().map(|gap| format!("; not checked: {gap}")).unwrap_or_default();
        return Verdict::warning(summary + &gap, format!("{list} has all causes"), "docs/apps.md");
    }
    let noted: Vec<_> = apps.apps.iter().filter(|app| !app.causes.is_empty()).map(AppHealth::path).collect();
    let note =
        (!noted.is_empty()).then(|| format!("{list} has notes on {} ({})", count(noted.len(), "app"), some(&noted)));
    let verdict = Verdict::ok(summary).noting(note);
    match apps.gaps.first().map(ToString::to_string).or(apps.first_not_known().cloned()) {
        Some(gap) => {
            Verdict { status: Status::Unknown, ..Verdict::ok(format!("{}; not checked: {gap}", verdict.message)) }
        }
        None => verdict,
    }
}

pub fn broken(apps: &Apps, now: Timestamp) -> impl Iterator<Item = (String, Verdict)> {
    apps.broken().take(ROWS).filter_map(move |app| {
        let cause = app.causes.first()?;
        let pods = if cause.pods.is_empty() { String::new() } else { format!(" (in {})", some(&cause.pods)) };
        let message = format!("{}: {}{pods}", app.state(now).text, cause.message);
        let verdict = Verdict { status: Status::Warning, fix: Some(cause.fix.clone()), ..Verdict::ok(message) };
        Some((format!("{ONE}{}", app.path()), verdict))
    })
}

/// One row for each thing that fails now, such as a Component, up to `ROWS` rows. A fault that affects only one app is
/// left out, because that app has a row of its own.
pub fn failures(apps: &Apps) -> impl Iterator<Item = (String, Verdict)> {
    apps.failures.iter().filter(|one| !one.cause.is_fault || one.app_ids.len() > 1).take(ROWS).map(|one| {
        let what =
            one.cause.failing.as_deref().unwrap_or_default().replace("the ", "").replace("'s", "").replace(' ', "-");
        let status = if one.cause.is_fault { Status::Warning } else { Status::Ok };
        let (is_note, fix) = (!one.cause.is_fault, Some(one.cause.fix.clone()));
        let verdict = Verdict { status, is_note, fix, ..Verdict::ok(one.sentence()) };
        (format!("failing/{}/{what}", one.namespace), verdict)
    })
}
