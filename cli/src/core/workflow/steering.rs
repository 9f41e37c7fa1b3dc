//! The shell commands with which a user steers a workflow (docs/workflows.md#steering-a-workflow).

use super::host::Gateway;
use super::instance::Instance;

/// Runs the following words as a command, after printing its process id.
const WITH_PID: &str = r#"sh -c 'echo $$; exec "$@"' -"#;
/// Reads that id and the address from kubectl's `Forwarding from ADDRESS -> 3500`, and ends kubectl afterwards. With a
/// fixed port, curl could reach an earlier forward, and so the sidecar of another app.
const ONCE_FORWARDED: &str = r#"read -r pid; trap 'kill "$pid"' EXIT; read -r _ _ address _ &&"#;

#[derive(Clone, Copy, Debug)]
pub enum Action<'a> {
    Suspend,
    Resume,
    Terminate,
    Rerun,
    Purge,
    /// With the name of the event.
    Raise(&'a str),
}

/// A word for a shell.
pub fn word(text: &str) -> String {
    let is_plain = !text.is_empty() && text.bytes().all(|c| c.is_ascii_alphanumeric() || b"-_./:".contains(&c));
    if is_plain { text.into() } else { format!("'{}'", text.replace('\'', r"'\''")) }
}

/// A segment of a URL's path, which needs no quotes in a shell.
fn segment(text: &str) -> String {
    let encoded = |byte: u8| match byte {
        b'0'..=b'9' | b'A'..=b'Z' | b'a'..=b'z' | b'-' | b'_' => char::from(byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    text.bytes().map(encoded).collect()
}

impl Instance {
    /// The command of the `dapr` CLI where that works, or else a call of the sidecar. `None` if the app has no running
    /// sidecar, or if neither can do it.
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
            // The CLI splits its argument at every slash.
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
            Action::Raise(event) => format!("raiseEvent/{}", segment(event)),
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
            segment(&self.id)
        ))
    }
}
