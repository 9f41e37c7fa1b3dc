//! Reports what is still broken after a restore: sidecars that reject the control plane, and stuck workflows.

use super::facts::identity::Identity;
use super::facts::pod::Pod;
use super::facts::seen::Seen;
use super::output::view::Block;
use super::workflow::Workflows;

/// Lists the pods to restart, because they expect another CA, trust domain or namespace than the control plane has.
pub fn pods(pods: &Seen<Vec<Pod>>, identity: &Identity) -> Vec<Block> {
    let heading = Block::Heading("Pods to restart".into());
    let pods = match pods {
        Err(reason) => return vec![heading, Block::warning(format!("Not checked: {reason}."))],
        Ok(pods) => pods,
    };
    let rows = pods.iter().filter_map(|pod| Some([pod.path(), identity.mismatch(pod)?, pod.restart_command()]));
    let rows: Vec<Vec<_>> = rows.map(|row| row.map(Into::into).into()).collect();
    let all = (rows.len() > 1).then(|| Block::note("`kubectl dapr restart --all-namespaces` restarts them in turn."));
    let unread = [("trust domain", identity.trust_domain.is_none()), ("CA", identity.anchors.is_empty())];
    let unread = unread.into_iter().filter(|(_, is_unread)| *is_unread);
    let unread =
        unread.map(|(what, _)| Block::warning(format!("Not checked: the control plane's {what} could not be read.")));
    let table = Block::table(&["pod", "its sidecar expects", "command"], rows, "None is found.");
    [heading, table].into_iter().chain(all).chain(unread).collect()
}

/// Lists the stuck workflows with their causes. `stuck` is an error if the workflows could not be read.
pub fn workflows(stuck: &Result<Workflows, String>) -> Vec<Block> {
    let mut blocks = vec![Block::Heading("Stuck workflows".into())];
    match stuck {
        Err(reason) => blocks.push(Block::warning(format!("Not checked: {reason}."))),
        Ok(stuck) => {
            for (one, cause) in stuck.instances.iter().filter_map(|one| Some((one, one.standstill.as_ref()?))) {
                blocks.push(Block::warning(format!("{}/{}/{}: {}", one.namespace, one.app_id, one.id, cause.message)));
                blocks.extend(cause.fix.iter().map(|fix| Block::Note(format!("  fix: {fix}").into())));
            }
            blocks.extend(stuck.instances.is_empty().then(|| Block::note("None is found.")));
            blocks.extend(stuck.not_known.iter().map(|gap| Block::warning(format!("Not checked: {gap}."))));
        }
    }
    blocks.push(Block::note(
        "A lost timer shows only while its app runs, and 30 s after the workflow's last step. \
         `kubectl dapr workflows --stuck --all-namespaces` looks again.",
    ));
    blocks
}
