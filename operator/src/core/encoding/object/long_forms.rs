//! Expands the short forms of a v2alpha1 Subscription into the long forms that sidecars read: `spec.route` becomes
//! `spec.routes.default`, and `spec.scopes` becomes the top-level `scopes`.

use serde_json::value::RawValue;

use crate::core::encoding::raw_json::{FieldError, RawMap, present, raw_map, raw_text, read_map, read_text};

/// New values for a Subscription's top-level `spec` and `scopes`, with the long forms filled in from the short ones. A
/// field is `None` if the stored value needs no change.
///
/// If both forms are set, the long one wins. The CRD refuses objects in which they differ.
#[derive(Debug, Default)]
pub struct LongForms {
    spec: Option<Box<RawValue>>,
    scopes: Option<Box<RawValue>>,
}

impl LongForms {
    pub fn of(members: &RawMap<'_>) -> Result<Self, FieldError> {
        let Some(spec) = present(members.get("spec").copied()) else {
            return Ok(Self::default());
        };
        let mut spec = read_map(spec, "spec")?;
        let scopes = match present(members.get("scopes").copied()) {
            Some(scopes) if scopes.get() != "[]" => None,
            _ => present(spec.get("scopes").copied()).map(ToOwned::to_owned),
        };
        let route = read_text(spec.get("route").copied(), "spec.route")?;
        if route.is_empty() {
            return Ok(Self { spec: None, scopes });
        }
        let routes = present(spec.get("routes").copied());
        let mut routes = match routes {
            Some(routes) => read_map(routes, "spec.routes")?,
            None => RawMap::new(),
        };
        if !read_text(routes.get("default").copied(), "spec.routes.default")?.is_empty() {
            return Ok(Self { spec: None, scopes });
        }
        let default = raw_text(&route);
        routes.insert("default".to_owned(), &default);
        let routes = raw_map(&routes);
        spec.insert("routes".to_owned(), &routes);
        Ok(Self { spec: Some(raw_map(&spec)), scopes })
    }

    /// Writes the new values into the Subscription's top-level `members`.
    pub fn put_into<'a>(&'a self, members: &mut RawMap<'a>) {
        let changes = [("spec", &self.spec), ("scopes", &self.scopes)];
        for (key, value) in changes {
            if let Some(value) = value {
                members.insert(key.to_owned(), value);
            }
        }
    }
}
