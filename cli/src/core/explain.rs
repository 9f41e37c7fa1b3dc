//! The texts of the command `explain`, which describes a rule of `analyze` or shows a part of the manual.

pub mod manual;

use rules::Rule;
use rules::rule::ALL;

/// Returns the text for a topic. A topic is the code or name of a rule, a page or section of the manual, a reason that
/// `apps` or `workflows` prints, or a `dapr.io/` annotation, which shows the section on all annotations.
pub fn topic(topic: &str) -> Result<String, String> {
    Rule::find(topic.trim())
        .map(one)
        .or_else(|| manual::find(topic))
        .or_else(|| manual::reason(topic.trim()))
        .or_else(|| topic.starts_with("dapr.io/").then_some("injector/annotations").and_then(manual::find))
        .ok_or_else(|| {
            let pages: Vec<_> = manual::PAGES.iter().map(|(name, _)| *name).collect();
            format!(
                "no rule has this code; a code looks like DAPR1008. The pages of the manual are {}",
                pages.join(", ")
            )
        })
}

/// Lists all rules, one per line, with code, severity and title.
pub fn all() -> String {
    ALL.iter().map(|rule| format!("{}  {:7}  {}", rule.code, rule.severity, rule.title) + "\n").collect()
}

pub fn one(rule: &Rule) -> String {
    let Rule { code, severity, title, effect, fix, .. } = rule;
    let remarks: String = rule.remarks().flat_map(|line| [line, "\n"]).collect();
    let gap = if remarks.is_empty() { "" } else { "\n" };
    format!(
        "{code}: {title}\n  severity  {severity}, or lower if the case is milder or less certain\n  reason    {}\n  \
         effect    {effect}\n  fix       {fix}\n\n{remarks}{gap}Lines with - cause the finding, and lines with + correct it:\n\n{}",
        rule.reason(),
        rule.example(),
    )
}
