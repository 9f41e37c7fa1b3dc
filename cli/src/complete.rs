//! Shell completion. kubectl runs the program `kubectl_complete-dapr` with the words after `dapr`, the last of which is
//! the word being completed. It expects one candidate per line, followed by a line such as `:4` whose number holds
//! flags for the shell.

use std::time::Duration;

use clap::{Arg, Command, CommandFactory as _, FromArgMatches as _, ValueHint};
use k8s_openapi::api::core::v1::Namespace;

use crate::args::Args;
use crate::cluster::Cluster;
use crate::connection::Connection;
use crate::core::explain::manual::PAGES;
use crate::inventory;

pub const SCRIPT: &str = "#!/bin/sh\nexec kubectl dapr __complete -- \"$@\"\n";
/// Timeout for requests to the cluster. It is short, because the user is waiting after a key press.
const TIME: Duration = Duration::from_secs(2);

fn flag<'a>(command: &'a Command, word: &str) -> Option<&'a Arg> {
    let is_it = |arg: &&Arg| {
        arg.get_long().is_some_and(|long| word.strip_prefix("--") == Some(long))
            || arg.get_short().is_some_and(|short| word == format!("-{short}"))
    };
    command.get_arguments().find(is_it)
}

/// Follows the words typed so far. Returns the subcommand that they select, and the flag whose value comes next, if the
/// last word is such a flag.
fn walk<'a>(mut command: &'a Command, words: &[String]) -> (&'a Command, Option<&'a Arg>) {
    let mut waiting = None;
    for word in words {
        if waiting.take().is_none() {
            waiting = flag(command, word).filter(|arg| arg.get_action().takes_values() && !arg.is_require_equals_set());
            command = command.find_subcommand(word).unwrap_or(command);
        }
    }
    (command, waiting)
}

/// Fetches candidates from the cluster that the typed flags select: the app IDs of the namespace if `wants_apps`, and
/// otherwise the names of all namespaces.
async fn from_cluster(words: &[String], wants_apps: bool) -> Option<Vec<String>> {
    let words = std::iter::once("kubectl-dapr").chain(words.iter().map(String::as_str));
    let flags =
        Connection::from_arg_matches(&Args::command().ignore_errors(true).try_get_matches_from(words).ok()?).ok()?;
    let cluster = Cluster::new(&Connection { timeout: Some(TIME), ..flags }, TIME).await.ok()?;
    if !wants_apps {
        return cluster.objects::<Namespace>(None).list(|namespace| namespace.metadata.name).await.ok();
    }
    let survey = inventory::survey(&cluster, Some(&cluster.namespace)).await;
    let of_pods = survey.pods.iter().filter_map(|pod| pod.app_id.clone());
    Some(of_pods.chain(survey.workloads.iter().map(|workload| workload.app_id.clone())).collect())
}

async fn values(arg: &Arg, words: &[String]) -> Vec<String> {
    let codes = || rules::rule::ALL.iter().map(|rule| rule.code.to_owned());
    match arg.get_id().as_str() {
        "namespace" | "dapr_namespace" => from_cluster(words, false).await.unwrap_or_default(),
        "app" | "app_id" => from_cluster(words, true).await.unwrap_or_default(),
        "suppress" => codes().collect(),
        "topic" => codes().chain(PAGES.iter().map(|(name, _)| (*name).to_owned())).collect(),
        _ => arg.get_possible_values().iter().map(|value| value.get_name().to_owned()).collect(),
    }
}

pub async fn answer(words: &[String]) -> String {
    let (last, before) = words.split_last().map_or(("", words), |(last, before)| (last, before));
    let mut root = Args::command();
    root.build();
    let (command, waiting) = walk(&root, before);
    let joined = last.split_once('=').and_then(|(name, value)| Some((flag(command, name)?, value)));
    let positional = || command.get_positionals().next().filter(|_| !last.starts_with('-'));
    let (arg, last) = joined.map_or((waiting.or_else(positional), last), |(arg, value)| (Some(arg), value));
    let mut candidates = match arg {
        Some(arg) => values(arg, before).await,
        None if last.starts_with('-') => {
            command.get_arguments().filter_map(|arg| Some(format!("--{}", arg.get_long()?))).collect()
        }
        None => command.get_subcommands().filter(|one| !one.is_hide_set()).map(|one| one.get_name().into()).collect(),
    };
    // Offer only letters, digits and `-`. A shell may evaluate what it completes, and an app ID in an annotation can be
    // any text.
    candidates.retain(|one| one.starts_with(last) && one.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'-'));
    candidates.sort();
    candidates.dedup();
    let lines: String = candidates.iter().map(|one| one.clone() + "\n").collect();
    // The directive `:4` keeps the shell from offering file names, and `:0` allows them.
    lines + if arg.is_some_and(|arg| arg.get_value_hint() == ValueHint::AnyPath) { ":0\n" } else { ":4\n" }
}
