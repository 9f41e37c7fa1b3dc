//! `version`: the releases of the plugin, the control plane and the sidecars.

use std::collections::BTreeMap;

use serde::Serialize;

use super::facts::pod::Pod;
use super::facts::seen::{self, Seen};
use super::output::view::{Block, Cell, Tone};
use super::output::words::count;

#[derive(Debug, Serialize)]
pub struct Versions {
    pub plugin: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub kubernetes: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub programs: Vec<Program>,
}

/// A service of the control plane, or daprd.
#[derive(Debug, Serialize)]
pub struct Program {
    name: &'static str,
    /// The number of pods that run the program, by image tag.
    #[serde(serialize_with = "seen::serialize")]
    pods: Seen<BTreeMap<String, usize>>,
}

impl Program {
    pub fn new(name: &'static str, pods: Seen<Vec<Pod>>) -> Self {
        let counted = |pods: Vec<Pod>| {
            let mut tags = BTreeMap::new();
            for pod in pods.iter().filter(|pod| pod.container.is_some()) {
                let whose = if pod.is_ours || pod.app_id.is_some() { "" } else { " of upstream" };
                *tags.entry(format!("{}{whose}", pod.version().unwrap_or("no tag"))).or_default() += 1;
            }
            tags
        };
        Self { name, pods: pods.map(counted) }
    }

    fn cell(&self) -> Cell {
        match &self.pods {
            Err(reason) => Cell::toned(format!("not known: {reason}"), Tone::Warning),
            Ok(tags) if tags.is_empty() => Cell::toned("no pod", Tone::Muted),
            Ok(tags) => {
                let parts: Vec<_> =
                    tags.iter().map(|(tag, pods)| format!("{tag} in {}", count(*pods, "pod"))).collect();
                parts.join(", ").into()
            }
        }
    }
}

impl Versions {
    pub fn view(&self) -> Vec<Block> {
        let mut rows = vec![vec!["kubectl dapr".into(), (&self.plugin).into()]];
        rows.extend(self.kubernetes.iter().map(|version| vec!["kubernetes".into(), version.into()]));
        rows.extend(self.programs.iter().map(|program| vec![program.name.into(), program.cell()]));
        vec![Block::Table { columns: &["program", "version"], rows }]
    }
}
