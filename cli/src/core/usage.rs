//! The content of the web page about one Dapr resource: its findings, and the apps that get it. The values in the
//! resource are not shown, because they may be secret.

use jiff::Timestamp;

use super::facts::resource::{Resource, Survey, findings_table, incomplete, none_unless};
use super::health::Apps;
use super::output::view::{Block, Cell, Tone};
use super::output::words::some;

pub fn view(resource: &Resource, survey: &Survey, apps: &Apps, now: Timestamp) -> Vec<Block> {
    let names_it = |app_id: &str| {
        let pods = survey.pods.iter().filter(|pod| pod.app_id.as_deref() == Some(app_id));
        pods.filter_map(|pod| pod.container.as_ref()?.flag("--config")).any(|name| name == resource.name)
    };
    let gets_it = |app_id| if resource.kind == "Configuration" { names_it(app_id) } else { resource.allows(app_id) };
    let rows = apps.apps.iter().filter(|app| gets_it(&app.app_id)).map(|app| {
        let is_its = |component: &String| resource.kind == "Component" && *component == resource.name;
        let cause = app.causes.iter().find(|cause| cause.component.as_ref().is_some_and(is_its));
        let [message, fix] = cause.map_or_else(
            || [Cell::none(), Cell::none()],
            |cause| [Cell::toned(&cause.message, Tone::Bad), (&cause.fix).into()],
        );
        vec![Cell::app(&app.namespace, &app.app_id), app.state(now), message, fix]
    });
    let findings: Vec<_> = survey.findings.iter().filter(|finding| resource.is_subject_of(finding)).cloned().collect();
    let scopes = Cell::or_none((!resource.scopes.is_empty()).then(|| some(&resource.scopes)));
    let facts = vec![resource.detail(), scopes, Cell::or_none(resource.generation.map(|number| number.to_string()))];
    let blocks = [
        Block::Table { columns: &["type or topic", "scopes", "generation"], rows: vec![facts] },
        Block::Heading("Findings".into()),
        findings_table(&findings, &survey.gaps),
        Block::Heading("Apps that get it".into()),
        Block::table(&["app", "health", "trouble with it", "fix"], rows, none_unless(&survey.gaps, "None.")),
    ];
    incomplete(&survey.gaps).into_iter().chain(blocks).collect()
}
