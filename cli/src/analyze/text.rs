//! Findings as text. The first line of each has the form of a compiler's message, so that editors can jump to it.

use std::io::{self, Write};

use rules::{Finding, Severity};

/// Writes each finding as a paragraph.
pub fn write_findings(findings: &[Finding], out: &mut impl Write) -> io::Result<()> {
    for Finding { rule, severity, object, field, position, problem, effect, fix, .. } in findings {
        if let Some(position) = position {
            write!(out, "{position}: ")?;
        }
        let comma = if field.is_empty() { "" } else { ", " };
        writeln!(out, "{severity} {}: {problem}\n  in      {object}{comma}{field}", rule.code)?;
        writeln!(out, "  effect  {effect}\n  fix     {fix}\n")?;
    }
    Ok(())
}

pub fn write_summary(findings: &[Finding], objects: usize, out: &mut impl Write) -> io::Result<()> {
    let counted = |count: usize, noun: &str| format!("{count} {noun}{}", if count == 1 { "" } else { "s" });
    let of = |severity, noun| counted(findings.iter().filter(|finding| finding.severity == severity).count(), noun);
    let (errors, warnings) = (of(Severity::Error, "error"), of(Severity::Warning, "warning"));
    writeln!(out, "{}: {errors}, {warnings}, {}", counted(objects, "object"), of(Severity::Info, "note"))
}
