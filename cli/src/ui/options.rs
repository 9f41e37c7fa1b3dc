//! The query parameters of the web pages, which control filtering, sorting, paging and reloading.

use serde::Deserialize;

use crate::core::output::words::escaped;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
#[expect(clippy::struct_excessive_bools, reason = "switches of the query")]
pub struct Options {
    /// The search filter: words that a row must all contain, ignoring case.
    pub q: String,
    /// The namespace to show; empty for all.
    pub namespace: String,
    /// The name of the column to sort by; empty for the default order.
    pub sort: String,
    pub descending: bool,
    /// Which page of a long table to show, counted from 0.
    pub page: usize,
    /// Whether the user has paused the automatic reloading.
    pub paused: bool,
    /// Requests a fresh read of the workflows instead of the cached snapshot. `query` omits it, so that links do not
    /// repeat the read.
    pub again: bool,
    /// Shows the filter's form, and holds the refresh, which would erase what is typed. `query` omits it, so that the
    /// next page refreshes again.
    pub typing: bool,
}

impl Options {
    /// Whether a row with these cell texts passes the search filter `q`.
    pub fn accepts(&self, texts: &[&str]) -> bool {
        self.q
            .split_whitespace()
            .all(|word| texts.iter().any(|text| text.to_lowercase().contains(&word.to_lowercase())))
    }

    /// The options that carry over when the user navigates to another page: `namespace` and `paused`.
    pub fn lasting(&self) -> Self {
        Self { namespace: self.namespace.clone(), paused: self.paused, ..Self::default() }
    }

    /// Encodes the options as a query string, including the leading `?`. Default values are omitted.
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
