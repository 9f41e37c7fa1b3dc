//! The rules of `analyze`, told without the manual.

use rules::Rule;
use rules::rule::ALL;

/// One line for each rule.
pub fn all() -> String {
    ALL.iter().map(|rule| format!("{}  {:7}  {}", rule.code, rule.severity, rule.title) + "\n").collect()
}

pub fn one(rule: &Rule) -> String {
    let Rule { code, severity, title, effect, fix, .. } = rule;
    let remarks: String = rule.remarks().flat_map(|line| [line, "\n"]).collect();
    let gap = if remarks.is_empty() { "" } else { "\n" };
    format!(
        "{code}: {title}\n  severity  {severity}, or lower if the case is milder or less certain\n  reason    {}\n  \
         effect    {effect}\n  fix       {fix}\n\n{remarks}{gap}Lines with - cause the finding, and lines with + mend it:\n\n{}",
        rule.reason(),
        rule.example(),
    )
}
