//! The Grafana dashboards of the chart are generated from the shorter files in its folder `dashboards`.

use std::fs;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};

use crate::monitoring::assert_metrics_exist;
use crate::render::{chart_folder, object, render};

const DASHBOARDS: [&str; 2] = ["dapr-applications", "dapr-control-plane"];
/// Columns of Grafana's grid.
const WIDTH: usize = 24;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Dashboard {
    title: String,
    /// Queries for the values of labels that the viewer can select. `$selected` in a panel matches the selection.
    #[serde(default)]
    variables: Map<String, Value>,
    /// Panels by the title of their row. They share its width.
    rows: Map<String, Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Panel {
    title: String,
    #[serde(default)]
    help: String,
    /// Shows the current value instead of a graph.
    stat: Option<Stat>,
    /// One of Grafana's units.
    unit: Option<String>,
    /// PromQL by legend.
    queries: Map<String, Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Stat {
    red_below: Option<f64>,
    red_from: Option<f64>,
}

fn datasource() -> Value {
    json!({ "type": "prometheus", "uid": "${datasource}" })
}

fn parsed<T: DeserializeOwned>(value: &Value) -> T {
    T::deserialize(value).unwrap()
}

impl Dashboard {
    fn read(name: &str) -> Self {
        serde_yaml::from_str(&fs::read_to_string(chart_folder().join(format!("dashboards/{name}.yaml"))).unwrap())
            .unwrap()
    }

    /// Grafana's JSON, with a line for each panel.
    fn json(&self, uid: &str) -> String {
        let head = json!({
            "uid": uid, "title": self.title, "tags": ["dapr"], "schemaVersion": 39, "graphTooltip": 1,
            "time": { "from": "now-1h", "to": "now" }, "refresh": "1m", "annotations": { "list": [] },
            "templating": { "list": self.variables() },
        });
        let panels: Vec<String> = self.panels().iter().map(Value::to_string).collect();
        format!("{},\"panels\":[\n{}\n]}}\n", head.to_string().strip_suffix('}').unwrap(), panels.join(",\n"))
    }

    fn variables(&self) -> Vec<Value> {
        let source = json!({ "type": "datasource", "name": "datasource", "query": "prometheus" });
        let labels = self.variables.iter().map(|(name, query)| {
            json!({
                "type": "query", "name": name, "datasource": datasource(), "query": query, "refresh": 2, "sort": 1,
                "multi": true, "includeAll": true, "allValue": ".*", "current": { "text": "All", "value": "$__all" },
            })
        });
        [source].into_iter().chain(labels).collect()
    }

    fn panels(&self) -> Vec<Value> {
        let selected: Vec<String> = self.variables.keys().map(|label| format!("{label}=~\"${label}\"")).collect();
        let (mut all, mut y) = (Vec::new(), 0);
        let mut place = |mut panel: Value, position: Value| {
            (panel["id"], panel["gridPos"]) = (json!(all.len() + 1), position);
            all.push(panel);
        };
        for (title, panels) in &self.rows {
            let row = json!({ "type": "row", "title": title, "collapsed": false, "panels": [] });
            place(row, json!({ "x": 0, "y": y, "w": WIDTH, "h": 1 }));
            let panels: Vec<Panel> = parsed(panels);
            let (w, h) = (WIDTH / panels.len(), if panels[0].stat.is_some() { 4 } else { 8 });
            for (index, panel) in panels.iter().enumerate() {
                place(panel.json(&selected.join(", ")), json!({ "x": index * w, "y": y + 1, "w": w, "h": h }));
            }
            y += 1 + h;
        }
        all
    }
}

impl Panel {
    fn json(&self, selected: &str) -> Value {
        let is_stat = self.stat.is_some();
        let targets = self.queries.iter().zip('A'..).map(|((legend, query), id)| {
            let query = query.as_str().unwrap().replace("$selected", selected);
            json!({ "refId": id, "expr": query, "legendFormat": legend, "instant": is_stat, "range": !is_stat })
        });
        let mut defaults = json!({ "unit": self.unit.as_deref().unwrap_or("short") });
        if let Some(stat) = &self.stat {
            defaults["color"] = json!({ "mode": "thresholds" });
            defaults["thresholds"] = json!({ "mode": "absolute", "steps": stat.steps() });
        } else {
            defaults["min"] = json!(0);
            defaults["custom"] = json!({ "fillOpacity": 10 });
        }
        json!({
            "type": if is_stat { "stat" } else { "timeseries" }, "title": self.title, "description": self.help,
            "datasource": datasource(), "targets": targets.collect::<Vec<_>>(),
            "fieldConfig": { "defaults": defaults, "overrides": [] },
        })
    }
}

impl Stat {
    fn steps(&self) -> Vec<Value> {
        let step = |color: &str, value: Option<f64>| json!({ "color": color, "value": value });
        match (self.red_below, self.red_from) {
            (Some(value), _) => vec![step("red", None), step("green", Some(value))],
            (None, Some(value)) => vec![step("green", None), step("red", Some(value))],
            (None, None) => vec![step("text", None)],
        }
    }
}

#[test]
fn the_dashboards_are_generated_from_their_sources() {
    for name in DASHBOARDS {
        let path = format!("../../charts/dapr/files/dashboards/{name}.json");
        testkit::golden(env!("CARGO_MANIFEST_DIR"), &path, &Dashboard::read(name).json(name));
    }
}

#[test]
fn the_dashboard_of_the_control_plane_asks_for_metrics_that_the_services_have() {
    let panels = Dashboard::read("dapr-control-plane").panels();
    let targets = panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten();
    assert_metrics_exist(targets.map(|target| target["expr"].as_str().unwrap()));
}

#[test]
fn grafanas_sidecar_finds_each_dashboard_in_a_config_map() {
    let on = "global.prometheus.dashboards.enabled=true";
    let objects = render(&["--set", on, "--set", "global.prometheus.dashboards.labels.team=shop"]);
    assert_eq!(objects.len(), render(&[]).len() + DASHBOARDS.len());
    for name in DASHBOARDS {
        let map = object(&objects, "ConfigMap", &format!("{name}-dashboard"));
        assert_eq!(map["metadata"]["namespace"], "dapr-system");
        assert_eq!(map["metadata"]["labels"]["grafana_dashboard"], "1");
        let dashboard: Value = serde_json::from_str(map["data"][format!("{name}.json")].as_str().unwrap()).unwrap();
        assert_eq!(dashboard["panels"], json!(Dashboard::read(name).panels()));
    }
    let own = r#"global.prometheus.dashboards={"enabled":true,"namespace":"grafana",
        "labels":{"grafana_dashboard":null,"board":1},"annotations":{"grafana_folder":"Dapr"}}"#;
    let objects = render(&["--set-json", own]);
    let metadata = &object(&objects, "ConfigMap", "dapr-applications-dashboard")["metadata"];
    assert_eq!(metadata["namespace"], "grafana");
    assert_eq!((metadata["labels"].get("grafana_dashboard"), &metadata["labels"]["board"]), (None, &json!("1")));
    assert_eq!(metadata["annotations"], json!({ "grafana_folder": "Dapr" }));
}
