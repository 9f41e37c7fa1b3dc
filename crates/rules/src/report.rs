//! Collects the findings of one object.
//!
//! A check identifies a field by passing a reference to its JSON value, which is later found in the object by its
//! memory address. So a field's path and position are computed only when there is a finding.

use std::fmt::Write;
use std::rc::Rc;

use serde_json::Value;

use crate::budget::Budget;
use crate::finding::is_active;
use crate::finding::{Finding, Position, Reference};
use crate::json::{entries, items, text};
use crate::object::Object;
use crate::rule::Rule;
use crate::severity::Severity;
use crate::sidecar::finding::{cut, quoted, shortened};
use crate::usage::Usage;

/// The annotation that suppresses rules for one object. Its value lists their codes or reasons, separated by commas,
/// such as `DAPR1003` or `UnknownType`.
pub const SUPPRESS_ANNOTATION: &str = "analyze.dapr.io/suppress";
/// Max number of findings about one object.
pub const MAX_FINDINGS: usize = 100;
/// The [`Absent::noun`] of an app.
pub(crate) const APP: &str = "app";
/// Max number of characters in each text of a finding. Longer texts are truncated.
const MAX_TEXT: usize = 500;
/// Max total size, in bytes, of the app IDs in a report's findings. Each finding has its own copy of the object's apps,
/// so long `scopes` can fill the report before `MAX_FINDINGS` does.
const MAX_APP_BYTES: usize = 256 << 10;

/// Splits a value of [`SUPPRESS_ANNOTATION`] into the codes and reasons that it lists.
pub fn suppressed(annotation: &str) -> impl Iterator<Item = &str> {
    annotation
        .split(|c: char| c == ',' || c.is_whitespace())
        .filter(|word| !word.is_empty())
        .take(2 * crate::rule::ALL.len())
}

/// The findings about one object so far.
pub(crate) struct Report<'a> {
    pub object: &'a Object,
    /// IDs of the affected apps. They are copied into [`Finding::apps`] of each new finding.
    pub apps: Vec<&'a str>,
    /// The work that remains for this object. It is in an `Rc`, so that a loop can charge it while adding findings.
    pub budget: Rc<Budget>,
    /// Total size of the app IDs that were copied into findings.
    app_bytes: usize,
    suppressed: Vec<&'static Rule>,
    findings: Vec<Finding>,
}

/// A finding that is not in a report yet, and so has no path or position. Severity, effect and fix default to those of
/// the rule, and the builder methods override them.
#[must_use]
pub(crate) struct Draft<'v> {
    rule: &'static Rule,
    at: &'v Value,
    severity: Severity,
    problem: String,
    effect: String,
    fix: String,
}

/// Describes an object or app that a reference names, but that is not in the inventory.
pub(crate) struct Absent<'a> {
    /// What messages call the target: a kind such as `Secret`, or `app`.
    pub noun: &'a str,
    pub name: &'a str,
    pub namespace: &'a str,
    /// Whether the target certainly does not exist. If false, it may exist in a cluster that was not fully read.
    pub is_certain: bool,
    /// Existing names, which are the candidates for a spelling suggestion.
    pub known: Box<dyn Iterator<Item = &'a str> + 'a>,
}

impl Rule {
    /// Starts a finding of this rule. `at` must be a reference into the checked object's JSON, not into a copy.
    pub(crate) fn at<'v>(&'static self, at: &'v Value, problem: impl Into<String>) -> Draft<'v> {
        let (effect, fix) = (self.effect.into(), self.fix.into());
        Draft { rule: self, at, severity: self.severity, problem: problem.into(), effect, fix }
    }

    /// Starts a finding about the reference in the field `at`, without a problem text. [`Report::add_absent`] or the
    /// caller supplies that later.
    pub(crate) fn reference<'v>(&'static self, at: &'v Value) -> Draft<'v> {
        self.at(at, "")
    }
}

impl<'v> Draft<'v> {
    pub fn value(&self) -> &'v Value {
        self.at
    }

    pub fn problem(self, problem: String) -> Self {
        Self { problem, ..self }
    }

    pub fn is_of(&self, rule: &Rule) -> bool {
        self.rule == rule
    }

    pub fn severity(self, severity: Severity) -> Self {
        Self { severity, ..self }
    }

    pub fn effect(self, effect: impl Into<String>) -> Self {
        Self { effect: effect.into(), ..self }
    }

    pub fn fix(self, fix: impl Into<String>) -> Self {
        Self { fix: fix.into(), ..self }
    }

    /// If there is a suggestion, replaces the fix with the advice to write that name.
    pub fn nearest(self, nearest: Option<&str>) -> Self {
        match nearest {
            Some(name) => self.fix(format!("write {}", quoted(name))),
            None => self,
        }
    }
}

impl<'a> Report<'a> {
    pub fn new(object: &'a Object) -> Self {
        let suppressed = suppressed(text(object.annotation(SUPPRESS_ANNOTATION))).filter_map(Rule::find).collect();
        Self {
            object,
            apps: object.scopes().iter().map(text).collect(),
            budget: Rc::default(),
            app_bytes: 0,
            suppressed,
            findings: Vec::new(),
        }
    }

    fn is_full(&self) -> bool {
        self.findings.len() >= MAX_FINDINGS || self.app_bytes >= MAX_APP_BYTES
    }

    /// Whether a finding would be added. Suppressed rules never are. A full report still accepts a rule that it lacks,
    /// or a higher severity of one that it has, so that many findings of one rule cannot hide the others.
    fn takes(&self, rule: &Rule, severity: Severity) -> bool {
        let adds_nothing = self.is_full() && repeats(&self.findings, rule, severity);
        !adds_nothing && !self.suppressed.contains(&rule)
    }

    /// Removes the last finding that is redundant, because an earlier one has the same rule and at least its severity.
    fn make_room(&mut self) {
        let mut numbered = self.findings.iter().enumerate();
        if let Some(at) = numbered.rposition(|(at, found)| repeats(&self.findings[..at], found.rule, found.severity)) {
            self.findings.remove(at);
        }
    }

    pub fn add(&mut self, draft: Draft<'_>) {
        self.add_within(self.object.json(), draft);
    }

    /// Adds a finding whose field is inside `root`. That is the object's JSON, or another version of it such as the
    /// last applied manifest, whose fields have no positions in a file.
    pub fn add_within(&mut self, root: &Value, draft: Draft<'_>) {
        let Draft { rule, at, severity, problem, effect, fix } = draft;
        let judged = self.object.usage().judge(rule, severity, effect);
        let Some((severity, effect)) = judged.filter(|(severity, _)| self.takes(rule, *severity)) else { return };
        if self.is_full() {
            self.make_room();
        }
        self.app_bytes += self.apps.iter().map(|app| size_of::<String>() + app.len()).sum::<usize>();
        let object = self.object;
        let mut steps = Vec::new();
        find(root, at, &mut steps);
        let position = object.origin().map(|origin| {
            let known = steps.iter().rev().filter(|_| std::ptr::eq(root, object.json()));
            let at = known.fold(&origin.positions, |at, step| at.children.get(step.index).unwrap_or(at));
            Position { file: origin.file.clone(), line: at.line, column: at.column }
        });
        self.findings.push(Finding {
            rule,
            severity,
            object: Reference {
                kind: object.kind(),
                kind_name: printable(text(&object.json()["kind"])),
                namespace: printable(object.namespace()),
                name: printable(object.name()),
            },
            field: printable(&path(&steps)),
            position,
            problem: printable(&problem),
            effect: printable(&effect),
            fix: printable(&fix),
            apps: self.apps.iter().map(|app| printable(app)).collect(),
        });
    }

    /// Reports a reference whose target was not found. If the target may still exist, only objects from files get a
    /// finding: at most a warning if a similar name is known, and otherwise one of severity `Info`.
    pub fn add_absent(&mut self, draft: Draft<'_>, absent: Absent<'_>) {
        // Apps that are started with `dapr run` have no manifests, so it is unknown which of them exist.
        let is_unknowable = self.object.usage() == Usage::SelfHosted && absent.noun == APP;
        if is_unknowable || !self.takes(draft.rule, draft.severity) {
            return;
        }
        let nearest = self.budget.nearest(absent.name, absent.known);
        let (noun, name) = (absent.noun, quoted(absent.name));
        let draft = draft.nearest(nearest);
        if absent.is_certain {
            let problem = format!("there is no {noun} {name} in namespace {}", quoted(absent.namespace));
            self.add(Draft { problem, ..draft });
        } else if self.object.origin().is_some() {
            let severity = draft.severity.min(if nearest.is_some() { Severity::Warning } else { Severity::Info });
            let (problem, effect) =
                (format!("these files have no {noun} {name}"), format!("{}, unless the cluster has it", draft.effect));
            self.add(Draft { severity, problem, effect, ..draft });
        }
    }

    pub fn finish(self) -> Vec<Finding> {
        self.findings
    }
}

fn repeats(earlier: &[Finding], rule: &Rule, severity: Severity) -> bool {
    earlier.iter().any(|found| found.rule == rule && found.severity >= severity)
}

/// One segment of the path from the root of an object to a field.
struct Step<'v> {
    /// The key of a map's entry; `None` for an item of a list.
    key: Option<&'v str>,
    index: usize,
}

/// Searches `value` for `wanted` by memory address, and returns whether it is there. If so, pushes the path to it onto
/// `steps`, the innermost segment first.
fn find<'v>(value: &'v Value, wanted: &Value, steps: &mut Vec<Step<'v>>) -> bool {
    if std::ptr::eq(value, wanted) {
        return true;
    }
    let fields = entries(value).map(|(key, child)| (Some(key), child));
    let mut children = fields.chain(items(value).iter().map(|item| (None, item))).enumerate();
    let found = children.find(|(_, (_, child))| find(child, wanted, steps));
    steps.extend(found.map(|(index, (key, _))| Step { key, index }));
    found.is_some()
}

fn path(steps: &[Step<'_>]) -> String {
    let mut path = String::new();
    for step in steps.iter().rev() {
        let _ = match step.key {
            None => write!(path, "[{}]", step.index),
            Some(key) if key.contains(['.', '/', ' ']) => write!(path, "[{}]", quoted(key)),
            Some(key) => write!(path, "{}{}", if path.is_empty() { "" } else { "." }, shortened(key)),
        };
    }
    path
}

fn printable(text: &str) -> String {
    cut(text, MAX_TEXT).replace(is_active, " ")
}
