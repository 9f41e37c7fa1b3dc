//! Checks access to Dapr's internal actor types, each of which is reserved for one app.

/// Whether the app may host actors of this type and use their reminders.
///
/// Any app may use a type outside `dapr.internal`. An internal type, such as those of workflows, must be
/// `dapr.internal.<namespace>.<app id>`, optionally followed by a dot and more. The check compares prefixes instead of
/// splitting at dots, because app ids may contain dots.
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
