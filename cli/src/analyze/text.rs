//! Findings as text. A finding in a file begins with its position, like a compiler's message, so that editors can jump
//! to it.

use std::collections::BTreeMap;
use std::io::{self, Write};

use rules::{Finding, Severity};

use crate::core::output::words::count;

/// Writes each finding as a paragraph.
pub fn write_findings(findings: &[Finding], out: &mut impl Write) -> io::Result<()> {
    findings.iter().try_for_each(|finding| write_finding(finding, 0, out))
}

/// Like `write_findings`, but of the notes (severity info) of each rule it writes only the first, and says how many
/// more there are.
pub fn write_folded(findings: &[Finding], out: &mut impl Write) -> io::Result<()> {
    let mut notes = BTreeMap::<_, usize>::new();
    for note in findings.iter().filter(|finding| finding.severity == Severity::Info) {
        *notes.entry(note.rule.code).or_default() += 1;
    }
    for finding in findings {
        if finding.severity != Severity::Info {
            write_finding(finding, 0, out)?;
        } else if let Some(all) = notes.remove(finding.rule.code) {
            write_finding(finding, all - 1, out)?;
        }
    }
    Ok(())
}

/// Writes one finding. `folded` is the number of further notes of the same rule that are not printed.
fn write_finding(finding: &Finding, folded: usize, out: &mut impl Write) -> io::Result<()> {
    let Finding { rule, severity, object, field, position, problem, effect, fix, .. } = finding;
    if let Some(position) = position {
        write!(out, "{position}: ")?;
    }
    let comma = if field.is_empty() { "" } else { ", " };
    writeln!(out, "{severity} {}: {problem}\n  in      {object}{comma}{field}", rule.code)?;
    writeln!(out, "  effect  {effect}\n  fix     {fix}")?;
    if folded > 0 {
        writeln!(out, "  also    {} of this rule; --all-notes prints all", count(folded, "more note"))?;
    }
    writeln!(out)
}

pub fn write_summary(findings: &[Finding], objects: usize, out: &mut impl Write) -> io::Result<()> {
    let of = |severity, noun| count(findings.iter().filter(|finding| finding.severity == severity).count(), noun);
    let (errors, warnings) = (of(Severity::Error, "error"), of(Severity::Warning, "warning"));
    writeln!(out, "{}: {errors}, {warnings}, {}", count(objects, "object"), of(Severity::Info, "note"))
}
