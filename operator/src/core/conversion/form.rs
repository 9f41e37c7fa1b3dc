//! The routes and scopes of a Subscription, which are the fields in which v1alpha1 and v2alpha1 differ.
//!
//! A [`Form`] holds them as the v2alpha1 object spells them, with long or short forms. If v1alpha1 cannot express that,
//! the form is saved as JSON in an annotation of the v1alpha1 object, and restored from there.

use std::borrow::Cow;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::members::{Members, quoted};
use crate::core::encoding::raw_json::present;

#[derive(Debug, Default, Clone)]
pub struct Form<'a> {
    routes: Option<Cow<'a, RawValue>>,
    /// Short form of `spec.routes.default`.
    route: Option<Cow<'a, RawValue>>,
    /// `spec.scopes`, short form of `scopes`.
    short_scopes: Option<Cow<'a, RawValue>>,
    scopes: Option<Cow<'a, RawValue>>,
}

/// The JSON in the annotation `dapr.io/v2alpha1-form`.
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

/// The schema of `spec.routes`. The annotation is checked against it, because the API server does not validate
/// annotations.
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
    pub fn of(object: &Members<'a>, spec: &Members<'a>) -> Self {
        let member = |members: &Members<'a>, key| members.get(key).map(Cow::Borrowed);
        Self {
            routes: member(spec, "routes"),
            route: member(spec, "route"),
            short_scopes: member(spec, "scopes"),
            scopes: member(object, "scopes"),
        }
    }

    /// Parses the value of the annotation. Returns `None` if it lacks the shape that [`Form::to_json`] writes, or if a
    /// field has the wrong type.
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

    /// The JSON for the annotation. It contains the top-level `scopes` only if the short form `spec.scopes` is set too.
    pub fn to_json(&self) -> Box<RawValue> {
        let (mut object, mut spec) = (Members::default(), Members::default());
        self.put_into(&mut object, &mut spec);
        if self.short_scopes.is_none() {
            object.set("scopes", None);
        }
        let spec = spec.into_json();
        object.set("spec", Some(&spec));
        object.into_json()
    }

    /// Whether v1alpha1 can express everything: there are no short forms, and `spec.routes` has at most `default`.
    pub fn is_plain(&self) -> bool {
        let is_plain = |routes: Members<'_>| routes.get("default").is_some() && routes.others_size() == 0;
        let routes_are_plain = self.routes.is_none() || self.routes().is_some_and(is_plain);
        self.route.is_none() && self.short_scopes.is_none() && routes_are_plain
    }

    /// The value of `spec.route` for the v1alpha1 object. `spec.routes.default` wins over its short form. Returns
    /// `None` if the v2alpha1 object has neither `spec.routes` nor `spec.route`.
    pub fn effective_route(&self) -> Option<Box<RawValue>> {
        if self.routes.is_none() && self.route.is_none() {
            return None;
        }
        let default = self.default();
        let short = self.route.as_deref().filter(|route| !is_empty(route));
        let route = default.or(short);
        Some(route.map_or_else(|| quoted(""), RawValue::to_owned))
    }

    /// The value of `scopes` for the v1alpha1 object: the top-level `scopes`, or the short form `spec.scopes` if those
    /// are empty.
    pub fn effective_scopes(&self) -> Option<&RawValue> {
        let short = present(self.short_scopes.as_deref());
        match self.scopes.as_deref() {
            Some(scopes) if !is_empty(scopes) => Some(scopes),
            scopes => short.or(scopes),
        }
    }

    /// Returns this form updated with the `route` and `scopes` of a v1alpha1 object. Each value goes into every field,
    /// long or short, that the form already uses for it. If the form uses neither, it goes into the long one.
    pub fn with<'b>(&'b self, route: Option<&'b RawValue>, scopes: Option<&'b RawValue>) -> Form<'b> {
        let short_stands = self.route.as_deref().is_some_and(|route| !is_empty(route));
        let has_no_place = self.routes.is_none() && self.route.is_none();
        let is_given = route.is_some_and(|route| has_no_place || !is_empty(route));
        let default_stands = self.default().is_some() || !short_stands && is_given;
        let value = route.map_or_else(|| Cow::Owned(quoted("")), Cow::Borrowed);
        let routes = if default_stands { Some(self.with_default(&value)) } else { self.routes.clone() };
        let route = if short_stands { Some(value) } else { self.route.clone() };
        if self.short_scopes.is_none() {
            return Form { routes, route, short_scopes: None, scopes: scopes.map(Cow::Borrowed) };
        }
        let value = scopes.map_or_else(|| Cow::Owned(no_scopes()), Cow::Borrowed);
        Form { routes, route, scopes: self.scopes.as_ref().map(|_| value.clone()), short_scopes: Some(value) }
    }

    /// Writes routes and scopes into a Subscription's top level and its `spec`, and removes the fields that this form
    /// lacks.
    pub fn put_into<'b>(&'b self, object: &mut Members<'b>, spec: &mut Members<'b>) {
        for (key, value) in [("routes", &self.routes), ("route", &self.route), ("scopes", &self.short_scopes)] {
            spec.set(key, value.as_deref());
        }
        object.set("scopes", self.scopes.as_deref());
    }

    fn routes(&self) -> Option<Members<'_>> {
        Members::read(self.routes.as_deref(), &["default"])
    }

    /// `spec.routes.default`, unless it is empty.
    fn default(&self) -> Option<&RawValue> {
        self.routes()?.get("default").filter(|default| !is_empty(default))
    }

    fn with_default(&self, default: &RawValue) -> Cow<'a, RawValue> {
        let mut routes = self.routes().unwrap_or_default();
        routes.set("default", Some(default));
        Cow::Owned(routes.into_json())
    }
}

fn are_routes(raw: &RawValue) -> bool {
    let routes = serde_json::from_str::<Routes<'_>>(raw.get());
    // serde would also accept a JSON list for a struct.
    let is_object = |raw: &RawValue| raw.get().starts_with('{');
    let is_rule = |rule: &&RawValue| is_object(rule) && is::<Rule>(Some(rule));
    is_object(raw) && routes.is_ok_and(|routes| routes.rules.iter().flatten().all(is_rule))
}

/// Whether `raw` is absent, or can be decoded as a `T`.
fn is<'a, T: Deserialize<'a>>(raw: Option<&'a RawValue>) -> bool {
    raw.is_none_or(|raw| serde_json::from_str::<T>(raw.get()).is_ok())
}

fn no_scopes() -> Box<RawValue> {
    RawValue::from_string("[]".to_owned()).expect("an empty list is JSON")
}

fn is_empty(raw: &RawValue) -> bool {
    matches!(raw.get().trim(), "\"\"" | "[]" | "null")
}
