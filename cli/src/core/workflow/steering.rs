//! Builds the shell commands that the plugin suggests for controlling a workflow, for example to suspend it or to raise
//! an event (docs/workflows.md#managing-a-workflow). The plugin only prints them, and never runs them.

use super::host::Gateway;
use super::instance::Instance;
use crate::core::output::words::{escaped, word};

/// A shell prefix that prints its process ID, and then runs the following words as a command with that same ID. It is
/// put before `kubectl port-forward`.
const WITH_PID: &str = r#"sh -c 'echo $$; exec "$@"' -"#;
/// The shell code on the other side of the pipe. It reads that process ID, arranges to kill kubectl at the end, and
/// reads the local address from kubectl's line `Forwarding from ADDRESS -> 3500`. The local port is not fixed, because
/// curl could then reach an earlier port forward, and so the sidecar of another app.
const ONCE_FORWARDED: &str = r#"read -r pid; trap 'kill "$pid"' EXIT; read -r _ _ address _ &&"#;

#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    Suspend,
    Resume,
    Terminate,
    Rerun,
    Purge,
    /// Raises the external event with this name.
    Raise(&'a str),
}

impl Instance {
    /// The shell command for an action on this instance. It uses the `dapr` CLI where that works, and otherwise calls
    /// the sidecar's HTTP API with curl. `None` if the app has no running sidecar, or if neither way supports the
    /// action.
    pub fn command(&self, action: Action<'_>) -> Option<String> {
        let gateway = self.gateway.as_ref()?;
        let by_cli = self.cli_command(action).filter(|_| !gateway.is_native && gateway.token.is_none());
        by_cli.or_else(|| self.http_call(action, gateway))
    }

    fn cli_command(&self, action: Action<'_>) -> Option<String> {
        let (verb, argument) = match action {
            Action::Suspend => ("suspend", self.id.clone()),
            Action::Resume => ("resume", self.id.clone()),
            Action::Terminate => ("terminate", self.id.clone()),
            Action::Rerun => ("rerun", self.id.clone()),
            Action::Purge => ("purge", self.id.clone()),
            // The CLI splits its argument `ID/EVENT` at every slash, so neither part may contain one.
            Action::Raise(event) if self.id.contains('/') || event.contains('/') => return None,
            Action::Raise(event) => ("raise-event", format!("{}/{event}", self.id)),
        };
        let end_of_flags = if argument.starts_with('-') { "-- " } else { "" };
        let (namespace, app_id) = (word(&self.namespace), word(&self.app_id));
        Some(format!("dapr workflow {verb} -k -n {namespace} -a {app_id} {end_of_flags}{}", word(&argument)))
    }

    fn http_call(&self, action: Action<'_>, gateway: &Gateway) -> Option<String> {
        let operation = match action {
            Action::Suspend => "pause".into(),
            Action::Resume => "resume".into(),
            Action::Terminate => "terminate".into(),
            Action::Rerun => return None,
            Action::Purge => "purge".into(),
            Action::Raise(event) => format!("raiseEvent/{}", escaped(event)),
        };
        let (namespace, pod) = (word(&self.namespace), word(&gateway.pod));
        let header = gateway.token.as_ref().map(|(secret, key)| {
            let template = word(&format!("go-template={{{{index .data {key:?} | base64decode}}}}"));
            format!(r#"-H "dapr-api-token: $(kubectl get secret -n {namespace} {} -o {template})" "#, word(secret))
        });
        Some(format!(
            "{WITH_PID} kubectl port-forward -n {namespace} {pod} :3500 | ({ONCE_FORWARDED} \
             curl -sS --fail-with-body -X POST {}\"$address/v1.0/workflows/dapr/{}/{operation}\")",
            header.unwrap_or_default(),
            escaped(&self.id)
        ))
    }
}
