//! Collects the findings of one object.
//!
//! A check points at a field by a reference to its value. Path and position are looked up only when there is a finding.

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

/// Annotation of an object with the codes or reasons of rules that do not apply to it, separated by commas.
pub const SUPPRESS_ANNOTATION: &str = "analyze.dapr.io/suppress";
/// Limit of findings about one object.
pub const MAX_FINDINGS: usize = 100;
/// The [`Absent::noun`] of an app.
pub(crate) const APP: &str = "app";
/// Limit of characters in each text of a finding.
const MAX_TEXT: usize = 500;
/// Each finding has a copy of the object's apps. The report is full when these have so many bytes.
const MAX_APP_BYTES: usize = 256 << 10;

/// The words in a value of [`SUPPRESS_ANNOTATION`].
pub fn suppressed(annotation: &str) -> impl Iterator<Item = &str> {
    annotation
        .split(|c: char| c == ',' || c.is_whitespace())
        .filter(|word| !word.is_empty())
        .take(2 * crate::rule::ALL.len())
}

pub(crate) struct Report<'a> {
    pub object: &'a Object,
    /// For [`Finding::apps`].
    pub apps: Vec<&'a str>,
    /// Shared with the loops that add findings.
    pub budget: Rc<Budget>,
    app_bytes: usize,
    suppressed: Vec<&'static Rule>,
    findings: Vec<Finding>,
}

/// A finding before it is placed. Severity, effect and fix are those of the rule unless they are replaced.
#[must_use]
pub(crate) struct Draft<'v> {
    rule: &'static Rule,
    at: &'v Value,
    severity: Severity,
    problem: String,
    effect: String,
    fix: String,
}

/// The target of a reference was not found.
pub(crate) struct Absent<'a> {
    /// Such as `Secret`.
    pub noun: &'a str,
    pub name: &'a str,
    pub namespace: &'a str,
    /// Whether the target cannot exist outside of the inventory.
    pub is_certain: bool,
    /// Names among which a similar one is sought.
    pub known: Box<dyn Iterator<Item = &'a str> + 'a>,
}

impl Rule {
    /// `at` is a value within the object.
    pub(crate) fn at<'v>(&'static self, at: &'v Value, problem: impl Into<String>) -> Draft<'v> {
        let (effect, fix) = (self.effect.into(), self.fix.into());
        Draft { rule: self, at, severity: self.severity, problem: problem.into(), effect, fix }
    }

    /// For a reference whose problem is described later, as by [`Report::add_absent`].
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

    /// Replaces the fix if a similar name is known.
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

    /// A full report still takes the worst finding of each rule, so that many of one rule hide no other.
    fn takes(&self, rule: &Rule, severity: Severity) -> bool {
        let adds_nothing = self.is_full() && repeats(&self.findings, rule, severity);
        !adds_nothing && !self.suppressed.contains(&rule)
    }

    /// Removes the last finding whose rule has an earlier one that is as bad.
    fn make_room(&mut self) {
        let mut numbered = self.findings.iter().enumerate();
        if let Some(at) = numbered.rposition(|(at, found)| repeats(&self.findings[..at], found.rule, found.severity)) {
            self.findings.remove(at);
        }
    }

    pub fn add(&mut self, draft: Draft<'_>) {
        self.add_within(self.object.json(), draft);
    }

    /// `root` is the object, or another form of it that has no positions.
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

    /// Reports a reference without a target. If the target may exist elsewhere, only the author of a file is told: by
    /// a warning if the files have a similar name, and otherwise by a note.
    pub fn add_absent(&mut self, draft: Draft<'_>, absent: Absent<'_>) {
        // No manifest defines the apps of `dapr run`.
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

struct Step<'v> {
    /// `None` in a list.
    key: Option<&'v str>,
    index: usize,
}

/// Finds `wanted` by its address, and adds the steps to it from the last to the first.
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
