//! Finds names in upstream's Go files, by the calls that declare them.

use anyhow::{Context, Result};

use crate::checkout::{Checkout, Names, matches};

const FLAG: &str =
    r#"(?:Var[P]?\(\s*[^,"]+,|\bfs\.(?:String|Bool|U?[iI]nt|Duration|Float)\w*\()\s*"([a-z][a-z0-9-]*)""#;
const STRING: &str = r#"'\\?"'|"((?:[^"\\\n]|\\.)*)""#;
/// A shorter text is found by chance.
const SHORTEST_TEXT: usize = 8;
/// The operator and the scheduler tell releases of the sidecar apart by its version, which is in their user agent.
const GRPC: &str = "google.golang.org/grpc";

pub fn lacking_annotations(theirs: &Checkout) -> Result<Names> {
    let mut all = theirs.in_go("pkg/injector", r#"(?:annotation:|\bKey\w+\s*=\s*)"(dapr\.io/[\w.-]+)""#)?;
    all.retain(|key| rules::sidecar::annotations::find(key).is_none());
    all.remove(rules::sidecar::annotations::COMPONENT_CONTAINER);
    Ok(all)
}

pub fn flags(of: &Checkout, program: &str) -> Result<Names> {
    Ok(of.in_go(&format!("cmd/{program}"), FLAG)?.iter().map(|flag| format!("{program} --{flag}")).collect())
}

/// Reads ours from the page that is generated from the parsers.
pub fn lacking_flags(theirs: &Checkout, ours: &Checkout) -> Result<Names> {
    let (page, mut lacking) = (ours.text("docs", "/flags.md")?, Names::new());
    for (service, table) in page.split("\n## `").skip(1).filter_map(|section| section.split_once('`')) {
        let known = matches(table, r"(?m)^\| `(--[\w-]+)`")?.iter().map(|flag| format!("{service} {flag}")).collect();
        lacking.extend(&flags(theirs, service)? - &known);
    }
    Ok(lacking)
}

/// Those of the sidecar, as Prometheus names them.
pub fn metrics(of: &Checkout) -> Result<Names> {
    let measures = of.in_go("pkg/diagnostics", r#"(?:stats\.(?:Int64|Float64)\(|Name:)\s*"([\w./]+)""#)?;
    Ok(measures.iter().map(|name| format!("dapr_{}", name.replace(['/', '.'], "_"))).collect())
}

/// The phrases in the plugin's source that are part of a text in the sidecar's. So the plugin needs no list of them.
pub fn shared_texts(theirs: &Checkout, ours: &Checkout) -> Result<Names> {
    let written = Vec::from_iter(&theirs.in_go("pkg", STRING)? | &theirs.in_go("cmd/daprd", STRING)?).join("\n");
    let mut shared = Names::new();
    for (_, source) in ours.files("cli/src/core", ".rs")? {
        let texts = matches(source.split("#[cfg(test)]\nmod tests {").next().unwrap_or_default(), STRING)?;
        let phrases = texts.iter().flat_map(|text| text.split(['{', '}'])).filter(|it| it.trim().contains(' '));
        shared.extend(
            phrases.filter(|it| it.len() >= SHORTEST_TEXT && written.contains(it)).map(|it| format!("\"{it}\"")),
        );
    }
    Ok(shared)
}

pub fn changed_libraries(theirs: &Checkout, followed: &Checkout) -> Result<Names> {
    let (old, new) = (library(followed, GRPC)?, library(theirs, GRPC)?);
    Ok((old != new).then(|| format!("{GRPC} {old} is now {new}")).into_iter().collect())
}

/// The version of a module in `go.mod`, or what replaces it.
fn library(of: &Checkout, module: &str) -> Result<String> {
    let (file, start) = (of.text("go.mod", "go.mod")?, format!(r"(?m)^(?:require|replace)?\s*{module} "));
    let replaced = matches(&file, &format!(r"{start}.*=> (.*\S)"))?.pop_first();
    let required = matches(&file, &format!(r"{start}(v\S+)"))?.pop_first();
    replaced.or(required).with_context(|| format!("{} lacks {module}", of.0.join("go.mod").display()))
}
