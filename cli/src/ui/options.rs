//! What the query of a page's address chooses.

use serde::Deserialize;

use crate::collection::escaped;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Options {
    /// Words that a row must contain.
    pub q: String,
    /// Empty for all.
    pub namespace: String,
    /// The name of a column.
    pub sort: String,
    pub descending: bool,
    /// Begins at 0.
    pub page: usize,
    /// Whether the page does not refresh itself.
    pub paused: bool,
    /// Asks for a new snapshot of workflows. No link keeps it.
    pub again: bool,
}

impl Options {
    pub fn accepts(&self, texts: &[&str]) -> bool {
        self.q
            .split_whitespace()
            .all(|word| texts.iter().any(|text| text.to_lowercase().contains(&word.to_lowercase())))
    }

    /// Those that other pages keep.
    pub fn lasting(&self) -> Self {
        Self { namespace: self.namespace.clone(), paused: self.paused, ..Self::default() }
    }

    /// With its question mark.
    pub fn query(&self) -> String {
        let flag = |is_set: bool| if is_set { "true" } else { "" };
        let page = if self.page > 0 { self.page.to_string() } else { String::new() };
        let all = [
            ("q", &*self.q),
            ("namespace", &self.namespace),
            ("sort", &self.sort),
            ("descending", flag(self.descending)),
            ("page", &page),
            ("paused", flag(self.paused)),
        ];
        let given = all.into_iter().filter(|(_, value)| !value.is_empty());
        format!("?{}", given.map(|(name, value)| format!("{name}={}", escaped(value))).collect::<Vec<_>>().join("&"))
    }
}
