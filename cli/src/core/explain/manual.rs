//! The pages of the manual that the plugin's advice refers to. They are compiled into the binary for `explain`, because
//! a release ships no other copy of them.

macro_rules! pages {
    ($($name:literal)*) => { &[$(($name, include_str!(concat!("../../../../docs/", $name, ".md")))),*] };
}

pub const PAGES: &[(&str, &str)] = pages! {
    "analyze" "apps" "backup" "differences" "external-issuer" "gitops" "injector" "install" "kubectl-dapr" "limits"
    "operator" "placement" "platforms" "production" "restart" "scheduler" "security" "sentry" "support"
    "troubleshooting" "tutorial" "upgrade" "workflows" "disruptions" "glossary" "replicas"
    "migrate" "nodes" "volumes" "threat-model"
};

/// Converts a link into the command that shows its text. For example, `docs/apps.md#health` becomes
/// `kubectl dapr explain apps/health`.
pub fn command(link: &str) -> String {
    format!("kubectl dapr explain {}", link.trim_start_matches("docs/").replace(".md", "").replace('#', "/"))
}

fn anchor(title: &str) -> String {
    title.trim().to_lowercase().replace(' ', "-").replace(|c: char| !c.is_alphanumeric() && c != '-', "")
}

/// Returns the Markdown of a topic: a whole page for `PAGE`, or one section with its subsections for `PAGE/ANCHOR`.
pub fn find(topic: &str) -> Option<String> {
    let (name, wanted) = topic.split_once('/').map_or((topic, None), |(name, anchor)| (name, Some(anchor)));
    let (_, page) = PAGES.iter().find(|(other, _)| *other == name)?;
    let (mut section, mut level, mut is_code) = (String::new(), wanted.is_none().then_some(0), false);
    for line in page.lines().filter(|line| !line.starts_with("<!--")) {
        is_code ^= line.starts_with("```");
        let heading = line.split_once("# ").filter(|(marks, _)| !is_code && marks.bytes().all(|mark| mark == b'#'));
        match (heading, level) {
            (Some((marks, title)), None) if Some(&*anchor(title)) == wanted => level = Some(marks.len() + 1),
            (Some((marks, _)), Some(level)) if marks.len() < level => break,
            _ => {}
        }
        section.extend(level.iter().flat_map(|_| [line, "\n"]));
    }
    level.map(|_| section.trim_end().to_owned() + "\n")
}

/// Looks up a reason such as `AppPortClosed` in the manual's tables of causes for `apps` and `workflows`. Returns that
/// table row as text, with one line per column.
pub fn reason(name: &str) -> Option<String> {
    ["apps/causes", "workflows/causes"].into_iter().find_map(|topic| {
        let section = find(topic)?;
        let mut rows = section
            .lines()
            .filter_map(|line| Some(line.strip_prefix('|')?.split('|').map(str::trim).collect::<Vec<_>>()));
        let head = rows.next()?;
        let row = rows.find(|row| row[0].split(", ").any(|one| one.trim_matches('`').eq_ignore_ascii_case(name)))?;
        let lines = head.into_iter().zip(row).filter(|(_, cell)| !cell.is_empty());
        Some(
            lines
                .flat_map(|(column, cell)| [column, ": ", cell, "\n"])
                .chain(["see: kubectl dapr explain ", topic, "\n"])
                .collect(),
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reasons_of_apps_and_workflows_are_explained() {
        assert!(reason("appportclosed").unwrap().contains("the cause: Nothing listens"));
        assert!(reason("NoWorker").unwrap().contains("stuck: yes") && reason("AppPort").is_none());
    }

    #[test]
    fn a_section_ends_before_the_next_one_of_its_level() {
        let section = find("apps/health").unwrap();
        assert!(section.starts_with("## Health\n") && section.contains("`idle`") && !section.contains("## Causes"));
        assert!(find("apps").unwrap().contains("## Causes"));
        assert_eq!([find("apps/none"), find("none")], [None, None]);
    }
}
