//! The commands that the documentation tells a user to type, and their output.

use std::hash::Hash;
use std::sync::OnceLock;

use anyhow::{Context, Result, ensure};
use programs::ours::workspace;

/// The page that leads from the folder of a release to an installation, and through an upgrade.
pub const RELEASE_FILES: &str = "docs/release-files.md";
/// Needs an installed control plane, and the plugin.
pub const TUTORIAL: &str = "docs/tutorial.md";
/// Installs the control plane from the sources.
pub const RELEASE: &str = "docs/release.md";
/// Ends with everything removed.
pub const INSTALL: &str = "docs/install.md";
/// Its commands are for a release that has the certificate authority in its values.
pub const SECURITY: &str = "docs/security.md";
/// Sentry's tests run its commands with OpenBao.
pub const EXTERNAL_ISSUER: &str = "docs/external-issuer.md";
/// The page whose commands install the control plane with the values for production.
pub const PRODUCTION: &str = "docs/production.md";
/// Pages for an installed control plane, in the order in which their commands are run.
pub const INSTALLED: &[&str] = WITH_COMMANDS.split_at(4).1;
/// The pages that install or remove the control plane, followed by [`INSTALLED`].
pub const WITH_COMMANDS: &[&str] = &[
    RELEASE_FILES,
    SECURITY,
    RELEASE,
    INSTALL,
    "charts/dapr/README.md",
    "docs/injector.md",
    "docs/upgrade.md",
    "docs/values.md",
    "docs/cli.md",
    "docs/gitops.md",
    "docs/operator.md",
    "docs/troubleshooting.md",
    "docs/sentry.md",
    "docs/replicas.md",
];

/// Begins the comment above commands that cannot be run. The reason follows.
const NOT_RUN: &str = "<!-- Not run by a test: ";
/// The comment above commands whose output takes a while to become the one that is shown.
const REPEATED: &str = "<!-- A test repeats this until it prints what is shown. -->";

/// The pages that the test in this process has declared.
static ALLOWED: OnceLock<&[&str]> = OnceLock::new();

/// A block of commands.
#[derive(Debug, PartialEq, Eq, Hash)]
pub struct Step {
    pub heading: String,
    pub commands: String,
    /// The output right below.
    pub shown: Option<String>,
    pub is_repeated: bool,
    is_run: bool,
}

/// Makes this process refuse other pages, because a change of those would not select its test.
pub fn allow_only(pages: &'static [&'static str]) {
    ALLOWED.get_or_init(|| pages);
}

fn read(page: &str) -> Result<String> {
    let is_allowed = ALLOWED.get().is_none_or(|pages| pages.contains(&page));
    ensure!(is_allowed, "this test reads {page}, so its needs must list that page in `.reading(…)`");
    std::fs::read_to_string(workspace().join(page)).with_context(|| format!("read {page}"))
}

/// Returns all commands of a page that can be run.
pub fn steps(page: &str) -> Result<Vec<Step>> {
    Ok(steps_in(&read(page)?).into_iter().filter(|step| step.is_run).collect())
}

/// Returns the contents of a page's code blocks in YAML.
pub fn yaml_blocks(page: &str) -> Result<Vec<String>> {
    Ok(blocks_in(&read(page)?).filter_map(|block| block.strip_prefix("yaml")).map(str::to_owned).collect())
}

/// All that a test can learn about a page through [`steps`] and [`yaml_blocks`].
pub fn without_prose(text: &str) -> impl Hash {
    (steps_in(text), blocks_in(text).collect::<Vec<_>>())
}

/// The code blocks of a page, each beginning with its language.
fn blocks_in(text: &str) -> impl Iterator<Item = &str> {
    text.split("```").skip(1).step_by(2)
}

fn steps_in(text: &str) -> Vec<Step> {
    let (mut steps, mut heading, mut before) = (Vec::<Step>::new(), "", "");
    let mut lines = text.lines().map(str::trim_end);
    while let Some(line) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let block = lines.by_ref().take_while(|line| line.trim_start() != "```");
            let block: String = block.flat_map(|line| [line, "\n"]).collect();
            if language == "sh" {
                let (is_run, is_repeated) = (!before.starts_with(NOT_RUN), before == REPEATED);
                steps.push(Step { heading: heading.to_owned(), commands: block, shown: None, is_repeated, is_run });
            } else if language == "text"
                && before == "```sh"
                && let Some(step) = steps.last_mut()
            {
                step.shown = Some(block);
            }
        }
        if line.starts_with('#') {
            heading = line;
        }
        if !line.is_empty() {
            before = line.trim_start();
        }
    }
    steps
}

/// Whether an output is as shown, where `…` stands for any text and the number of spaces does not matter.
pub fn is_as_shown(shown: &str, output: &str) -> bool {
    let narrow = |text: &str| -> String {
        let lines = text.trim().lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
        lines.collect::<Vec<_>>().join("\n")
    };
    let (shown, output) = (narrow(shown), narrow(output));
    let mut texts = shown.split('…');
    let Some(mut rest) = texts.next().and_then(|first| output.strip_prefix(first)) else { return false };
    let Some(last) = texts.next_back() else { return rest.is_empty() };
    for text in texts {
        let Some((_, after)) = rest.split_once(text) else { return false };
        rest = after;
    }
    rest.ends_with(last)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Names of all pages for users.
    fn pages() -> Vec<String> {
        let docs = std::fs::read_dir(workspace().join("docs")).unwrap().map(|entry| entry.unwrap());
        let files = docs.filter(|entry| entry.path().extension().is_some_and(|extension| extension == "md"));
        let others = ["README.md", "charts/dapr/README.md"].map(str::to_owned);
        files.map(|file| format!("docs/{}", file.file_name().display())).chain(others).collect()
    }

    #[test]
    fn every_command_is_run_or_a_comment_says_why_not() {
        let followed = [&[TUTORIAL, EXTERNAL_ISSUER, PRODUCTION], WITH_COMMANDS].concat();
        for page in pages() {
            let text = std::fs::read_to_string(workspace().join(&page)).unwrap();
            for language in ["bash", "console", "shell"] {
                assert!(!text.contains(&format!("```{language}\n")), "{page}: the language of commands is `sh`");
            }
            let is_followed = followed.contains(&page.as_str());
            let step = steps_in(&text).into_iter().find(|step| step.is_run && !is_followed);
            assert!(step.is_none(), "{page} is in no list above, and has no comment `{NOT_RUN}… -->` above {step:?}");
        }
    }

    #[test]
    fn commands_have_the_output_right_below() {
        let text = "## One\n```sh\n# Comment.\na\n```\n\n```text\nb\n```\n\n<!-- Not run by a test: why -->\n```sh\nc\n```\n\
                    ```text\nd\n```\n## Two\n1. List\n\n   ```sh\n   e\n   ```\n\nFor example:\n\n```text\nf\n```\n";
        let step = |heading: &str, commands: &str, shown: Option<&str>, is_run| Step {
            heading: heading.into(),
            commands: commands.into(),
            shown: shown.map(str::to_owned),
            is_repeated: false,
            is_run,
        };
        let expected = [
            step("## One", "# Comment.\na\n", Some("b\n"), true),
            step("## One", "c\n", Some("d\n"), false),
            step("## Two", "   e\n", None, true),
        ];
        assert_eq!(steps_in(text), expected);
    }

    #[test]
    fn an_ellipsis_stands_for_any_text() {
        let shown = "NAME   READY\na-…    1/1   …\n…\nb 1/1\n";
        for (output, fits) in [
            ("NAME    READY\na-x7    1/1     5s\nmore\nb   1/1\n", true),
            ("NAME    READY\na-x7    0/1     5s\nmore\nb   1/1\n", false),
            ("NAME    READY\na-x7    1/1     5s\nmore\nb   1/1\nc\n", false),
        ] {
            assert_eq!(is_as_shown(shown, output), fits, "{output}");
        }
        assert!(is_as_shown("same\n", "same") && !is_as_shown("same", "same but longer"));
    }
}
