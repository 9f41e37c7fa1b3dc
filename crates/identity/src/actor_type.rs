//! Actor types that belong to one app.

/// Whether the app may host actors of this type and use their reminders. Types below `dapr.internal`, such as those of
/// workflows, are reserved for the app that they name. Compares prefixes, because app ids may contain dots.
pub fn may_host(actor_type: &str, namespace: &str, app_id: &str) -> bool {
    let Some(rest) = actor_type.strip_prefix("dapr.internal") else { return true };
    if !(rest.is_empty() || rest.starts_with('.')) {
        return true;
    }
    rest.strip_prefix('.')
        .and_then(|r| r.strip_prefix(namespace))
        .and_then(|r| r.strip_prefix('.'))
        .and_then(|r| r.strip_prefix(app_id))
        .is_some_and(|r| r.is_empty() || r.starts_with('.'))
}
