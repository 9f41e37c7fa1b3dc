//! Generates the Markdown tables that document the chart's Helm values, one for each top-level key such as `global`.
//! Keys and descriptions come from `values.schema.json`, and defaults from `values.yaml`.

use std::collections::BTreeMap;
use std::error::Error;
use std::fs;
use std::path::{Path, PathBuf};

use serde_json::Value;

/// The Markdown file that contains the tables.
const PAGE: &str = "docs/values.md";
/// Start of the marker before a generated table. The table's name and ` -->` complete the marker, and `END` follows the
/// table.
const BEGIN: &str = "<!-- Generated from charts/dapr/values.schema.json and values.yaml by `make fix`: ";
const END: &str = "<!-- End of what is generated. -->";
const HEAD: &str = "| Key | Default | Meaning |\n|---|---|---|\n";

/// Name of the extra table for rows that are identical under several top-level keys.
const COMMON: &str = "common";
/// A row moves to the `COMMON` table if at least this many top-level keys have it.
const MIN_PARTS: usize = 3;

/// Max length of a default in a table. A longer one is replaced by a reference to `values.yaml`.
const MAX_DEFAULT: usize = 80;

/// The Markdown rows of each table, by the table's name: a top-level key of the values, or `COMMON`.
type Tables = BTreeMap<String, Vec<String>>;

/// The path and the new content of the page, with its tables regenerated.
pub fn page(repository: &Path) -> Result<(PathBuf, String), Box<dyn Error>> {
    let chart = repository.join("charts/dapr");
    let schema: Value = serde_json::from_str(&fs::read_to_string(chart.join("values.schema.json"))?)?;
    let defaults: Value = serde_yaml::from_str(&fs::read_to_string(chart.join("values.yaml"))?)?;
    let tables = tables(&schema, &defaults)?;
    let page = fs::read_to_string(repository.join(PAGE))?;
    Ok((PAGE.into(), renew(&page, &tables).map_err(|fault| format!("{PAGE} {fault}"))?))
}

fn tables(schema: &Value, defaults: &Value) -> Result<Tables, String> {
    let mut tables = Tables::new();
    for (part, schema) in schema["properties"].as_object().into_iter().flatten() {
        // The key `dapr` only repeats all other keys, for parent charts that depend on this one.
        if part != "dapr" && schema["properties"].is_object() {
            let rows = tables.entry(part.clone()).or_default();
            add_rows(schema, &defaults[part], "", rows)
                .map_err(|key| format!("values.schema.json has no description of {part}.{key}"))?;
        }
    }
    let mut common: Vec<String> = Vec::new();
    for row in tables.values().flatten() {
        let parts = tables.values().filter(|rows| rows.contains(row)).count();
        if parts >= MIN_PARTS && !common.contains(row) {
            common.push(row.clone());
        }
    }
    for rows in tables.values_mut() {
        rows.retain(|row| !common.contains(row));
    }
    tables.insert(COMMON.to_owned(), common);
    Ok(tables)
}

/// Adds a row for `key` if the schema describes it, and otherwise for the keys below it, recursively. The error is the
/// path of a leaf that no description covers.
fn add_rows(schema: &Value, default: &Value, key: &str, rows: &mut Vec<String>) -> Result<(), String> {
    if let Some(description) = schema["description"].as_str() {
        rows.push(format!("| `{key}` | {} | {description} |\n", shown(default)));
        return Ok(());
    }
    for (name, schema) in schema["properties"].as_object().ok_or(key)? {
        let below = if key.is_empty() { name.clone() } else { format!("{key}.{name}") };
        add_rows(schema, &default[name], &below, rows)?;
    }
    Ok(())
}

fn shown(default: &Value) -> String {
    let text = match default {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    match text.as_str() {
        "" | "{}" | "[]" => String::new(),
        long if long.len() > MAX_DEFAULT => "see `values.yaml`".to_owned(),
        short => format!("`{short}`"),
    }
}

/// Returns the page with its generated tables replaced. The error says which marker is missing or wrong.
fn renew(page: &str, tables: &Tables) -> Result<String, String> {
    if let Some(missing) = tables.keys().find(|part| !page.contains(&format!("{BEGIN}{part} -->"))) {
        return Err(format!("has no table for {missing}"));
    }
    let mut texts = page.split(BEGIN);
    let mut renewed = texts.next().unwrap_or_default().to_owned();
    for text in texts {
        let (part, old) = text.split_once(" -->\n").ok_or("has a mark without an end")?;
        let (_, after) = old.split_once(END).ok_or_else(|| format!("has no end of the table for {part}"))?;
        let rows = tables.get(part).ok_or_else(|| format!("has a table for {part}, which is no part of the values"))?;
        renewed.extend([BEGIN, part, " -->\n", HEAD, &rows.concat(), END, after]);
    }
    Ok(renewed)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn described(text: &str) -> Value {
        json!({ "description": text })
    }

    #[test]
    fn rows_that_several_parts_have_stand_once() {
        let part = |own: &str| json!({ "properties": { "level": described("Log level."), own: described("Own.") } });
        let schema = json!({ "properties": { "a": part("x"), "b": part("y"), "c": part("z"), "version": {} } });
        let tables = tables(&schema, &json!({ "a": { "x": [1] }, "b": { "y": "" } })).unwrap();
        assert_eq!(tables[COMMON], ["| `level` |  | Log level. |\n"]);
        assert_eq!(tables["a"], ["| `x` | `[1]` | Own. |\n"]);
        assert_eq!(tables["b"], ["| `y` |  | Own. |\n"]);
        assert_eq!(tables.len(), 4);
    }

    #[test]
    fn a_key_without_description_is_named() {
        let below = json!({ "properties": { "told": described("Told."), "untold": { "type": "string" } } });
        let schema = json!({ "properties": { "a": { "properties": { "b": below } } } });
        assert!(tables(&schema, &Value::Null).unwrap_err().ends_with("no description of a.b.untold"));
    }

    #[test]
    fn only_what_stands_between_the_marks_is_replaced() {
        let tables = Tables::from([("a".to_owned(), vec!["| `x` |  | X. |\n".to_owned()])]);
        let page = |table: &str| format!("before\n{BEGIN}a -->\n{table}{END}\nafter\n");
        assert_eq!(renew(&page("old\n"), &tables), Ok(page(&format!("{HEAD}| `x` |  | X. |\n"))));
        assert!(renew("no marks", &tables).unwrap_err().contains("no table for a"));
    }
}
