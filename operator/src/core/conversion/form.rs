//! The fields of a Subscription that v1alpha1 and v2alpha1 keep in different places.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;

use crate::core::encoding::raw_json::{RawMap, map, present, raw_map, raw_text};

#[derive(Debug, Default, Clone)]
pub struct Form<'a> {
    routes: Option<Cow<'a, RawValue>>,
    /// Short form of `spec.routes.default`.
    route: Option<Cow<'a, RawValue>>,
    /// `spec.scopes`, short form of `scopes`.
    short_scopes: Option<Cow<'a, RawValue>>,
    scopes: Option<Cow<'a, RawValue>>,
}

/// The JSON in the annotation.
#[derive(Deserialize)]
struct Annotation<'a> {
    #[serde(default, borrow)]
    scopes: Option<&'a RawValue>,
    #[serde(borrow)]
    spec: AnnotatedSpec<'a>,
}

#[derive(Deserialize)]
struct AnnotatedSpec<'a> {
    #[serde(default, borrow)]
    routes: Option<&'a RawValue>,
    #[serde(default, borrow)]
    route: Option<&'a RawValue>,
    #[serde(default, borrow)]
    scopes: Option<&'a RawValue>,
}

/// The schema of `spec.routes`. The API server does not check the annotation.
#[derive(Deserialize)]
#[allow(dead_code, reason = "read to check types")]
struct Routes<'a> {
    #[serde(default, borrow)]
    rules: Option<Vec<&'a RawValue>>,
    #[serde(default)]
    default: Option<String>,
}

#[derive(Deserialize)]
#[allow(dead_code, reason = "read to check types")]
struct Rule {
    r#match: String,
    path: String,
}

impl<'a> Form<'a> {
    pub fn of(object: &RawMap<'a>, spec: &RawMap<'a>) -> Self {
        let member = |members: &RawMap<'a>, key| members.get(key).copied().map(Cow::Borrowed);
        Self {
            routes: member(spec, "routes"),
            route: member(spec, "route"),
            short_scopes: member(spec, "scopes"),
            scopes: member(object, "scopes"),
        }
    }

    /// `None` if the JSON is not what [`Form::to_json`] writes.
    pub fn parse(json: &'a str) -> Option<Self> {
        let Annotation { scopes, spec } = serde_json::from_str(json).ok()?;
        let is_typed = spec.routes.is_none_or(are_routes)
            && is::<String>(spec.route)
            && is::<Vec<String>>(spec.scopes)
            && is::<Vec<String>>(scopes);
        is_typed.then(|| Self {
            routes: spec.routes.map(Cow::Borrowed),
            route: spec.route.map(Cow::Borrowed),
            short_scopes: spec.scopes.map(Cow::Borrowed),
            scopes: scopes.map(Cow::Borrowed),
        })
    }

    /// Contains `scopes` only if there is a short form of it.
    pub fn to_json(&self) -> String {
        let mut spec = RawMap::new();
        for (key, value) in [("routes", &self.routes), ("route", &self.route), ("scopes", &self.short_scopes)] {
            insert(&mut spec, key, value.as_ref());
        }
        let spec = raw_map(&spec);
        let mut object = RawMap::from([("spec".to_owned(), &*spec)]);
        if self.short_scopes.is_some() {
            insert(&mut object, "scopes", self.scopes.as_ref());
        }
        raw_map(&object).get().to_owned()
    }

    /// Whether v1alpha1 can express everything: there are no short forms, and `spec.routes` has at most `default`.
    pub fn is_plain(&self) -> bool {
        let routes_are_plain = match &self.routes {
            None => true,
            Some(routes) => map(Some(routes)).is_some_and(|routes| routes.len() == 1 && routes.contains_key("default")),
        };
        self.route.is_none() && self.short_scopes.is_none() && routes_are_plain
    }

    /// `spec.route` of the v1alpha1 object. `spec.routes.default` wins over its short form; `None` if v2alpha1 has
    /// neither.
    pub fn effective_route(&self) -> Option<Box<RawValue>> {
        if self.routes.is_none() && self.route.is_none() {
            return None;
        }
        let default = self.default();
        let short = self.route.as_deref().filter(|route| !is_empty(route));
        let route = default.or(short);
        Some(route.map_or_else(|| raw_text(""), RawValue::to_owned))
    }

    /// `scopes` of the v1alpha1 object. The top-level field wins unless it is empty.
    pub fn effective_scopes(&self) -> Option<&RawValue> {
        let short = present(self.short_scopes.as_deref());
        match self.scopes.as_deref() {
            Some(scopes) if !is_empty(scopes) => Some(scopes),
            scopes => short.or(scopes),
        }
    }

    /// Replaces route and scopes wherever they are set, or sets the long forms if they are not.
    pub fn with<'b>(&'b self, route: Option<&'b RawValue>, scopes: Option<&'b RawValue>) -> Form<'b> {
        let short_stands = self.route.as_deref().is_some_and(|route| !is_empty(route));
        let has_no_place = self.routes.is_none() && self.route.is_none();
        let is_given = route.is_some_and(|route| has_no_place || !is_empty(route));
        let default_stands = self.default().is_some() || !short_stands && is_given;
        let value = route.map_or_else(|| Cow::Owned(raw_text("")), Cow::Borrowed);
        let routes = if default_stands { Some(self.with_default(&value)) } else { self.routes.clone() };
        let route = if short_stands { Some(value) } else { self.route.clone() };
        if self.short_scopes.is_none() {
            return Form { routes, route, short_scopes: None, scopes: scopes.map(Cow::Borrowed) };
        }
        let value = scopes.map_or_else(|| Cow::Owned(no_scopes()), Cow::Borrowed);
        Form { routes, route, scopes: self.scopes.as_ref().map(|_| value.clone()), short_scopes: Some(value) }
    }

    pub fn put_into<'b>(&'b self, object: &mut RawMap<'b>, spec: &mut RawMap<'b>) {
        for (key, value) in [("routes", &self.routes), ("route", &self.route), ("scopes", &self.short_scopes)] {
            insert(spec, key, value.as_ref());
        }
        insert(object, "scopes", self.scopes.as_ref());
    }

    /// `spec.routes.default`, unless it is empty.
    fn default(&self) -> Option<&RawValue> {
        let default = map(self.routes.as_deref())?.remove("default")?;
        (!is_empty(default)).then_some(default)
    }

    fn with_default(&self, default: &RawValue) -> Cow<'a, RawValue> {
        let mut routes = map(self.routes.as_deref()).unwrap_or_default();
        routes.insert("default".to_owned(), default);
        Cow::Owned(raw_map(&routes))
    }
}

fn insert<'a>(members: &mut RawMap<'a>, key: &str, value: Option<&'a Cow<'_, RawValue>>) {
    if let Some(value) = value {
        members.insert(key.to_owned(), value);
    }
}

fn are_routes(raw: &RawValue) -> bool {
    let routes = serde_json::from_str::<Routes<'_>>(raw.get());
    // A list would do for a struct too.
    let is_rule = |rule: &&RawValue| map(Some(rule)).is_some() && is::<Rule>(Some(rule));
    map(Some(raw)).is_some() && routes.is_ok_and(|routes| routes.rules.iter().flatten().all(is_rule))
}

/// Whether a value that is there is of type `T`.
fn is<'a, T: Deserialize<'a>>(raw: Option<&'a RawValue>) -> bool {
    raw.is_none_or(|raw| serde_json::from_str::<T>(raw.get()).is_ok())
}

fn no_scopes() -> Box<RawValue> {
    RawValue::from_string("[]".to_owned()).expect("an empty list is JSON")
}

fn is_empty(raw: &RawValue) -> bool {
    matches!(raw.get().trim(), "\"\"" | "[]" | "null")
}
