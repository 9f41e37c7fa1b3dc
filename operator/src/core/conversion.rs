//! Conversion of Subscriptions between v1alpha1 and v2alpha1, on the JSON of a `ConversionReview`.
//!
//! `spec.route` of v1alpha1 is `spec.routes.default` of v2alpha1, or its short form `spec.route`. What v1alpha1
//! cannot express (rules, short forms) is kept in the annotation [`FORM`] of the v1alpha1 object and restored when
//! that object is written:
//!
//! - A route or scopes that were changed in v1alpha1 replace the default route or the scopes of v2alpha1; rules
//!   stay.
//! - If the annotation is missing or cannot be read, the v2alpha1 object has the route only.
//! - If the rules do not fit into an annotation, it says [`NOT_CARRIED`]: the object can be read as v1alpha1, but a
//!   write is refused, so nothing is lost.
//!
//! The API server converts every object of a list, and one failure fails the list. So a field of an unexpected type
//! is left as it is. Of the metadata only the annotation changes; the API server ignores other changes.

pub mod crd_claim;
mod form;

use serde_json::json;
use serde_json::value::RawValue;

use self::form::Form;
use super::encoding::raw_json::{RawMap, map, present, raw_map, raw_text};

const V1: &str = "dapr.io/v1alpha1";
const V2: &str = "dapr.io/v2alpha1";
/// Annotation of a v1alpha1 object with the fields that only v2alpha1 can express, as JSON.
pub const FORM: &str = "dapr.io/v2alpha1-form";
/// Value of [`FORM`] if the fields are too large for an annotation, or have unexpected types.
pub const NOT_CARRIED: &str = "not carried";
/// The API server's limit for all annotations of an object, keys and values, in bytes.
const ANNOTATIONS_LIMIT: usize = 256 << 10;
/// Characters of a name, version or kind that a message shows.
const SHOWN: usize = 253;

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("body is no ConversionReview with a request")]
pub struct NoReview;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The `ConversionReview` to send back.
    pub review: String,
    pub partial: Vec<PartialConversion>,
    /// If set, no object was converted; `review` says the same.
    pub refusal: Option<ConversionError>,
}

/// An object that was converted only in part.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartialConversion {
    pub namespace: String,
    pub name: String,
    pub problem: Problem,
}

/// Why an object was converted only in part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, thiserror::Error)]
pub enum Problem {
    #[error("annotation {FORM} is not the v2alpha1 form it should be: only the route was taken over")]
    Malformed,
    #[error("the v2alpha1 form does not fit an annotation, so this object cannot be changed as v1alpha1")]
    NotCarried,
    #[error("spec is not an object and was left as it is")]
    NoSpec,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ConversionError {
    #[error("conversion is not allowed between same type {kind} {version}")]
    SameVersion { kind: String, version: String },
    #[error("{kind} {version} is unknown here: allowed are Subscription {V1} and {V2}")]
    Unknown {
        kind: String,
        /// The desired version if that is the unknown one.
        version: String,
    },
    #[error(
        "Subscription {object} has rules that v1alpha1 cannot carry (annotation {FORM}: {NOT_CARRIED}): change it as {V2}"
    )]
    NotCarried {
        /// `namespace/name`.
        object: String,
    },
}

#[derive(serde::Deserialize)]
struct Review<'a> {
    #[serde(default)]
    kind: String,
    #[serde(default, rename = "apiVersion")]
    api_version: String,
    #[serde(borrow)]
    request: Option<Request<'a>>,
}

#[derive(serde::Deserialize)]
struct Request<'a> {
    #[serde(default)]
    uid: String,
    #[serde(default, rename = "desiredAPIVersion")]
    desired: String,
    #[serde(default, borrow)]
    objects: Option<Vec<&'a RawValue>>,
}

/// Converts all objects of a review, or none.
pub fn answer(body: &str) -> Result<Answer, NoReview> {
    let review: Review<'_> = serde_json::from_str(body).map_err(|_| NoReview)?;
    let request = review.request.ok_or(NoReview)?;
    let (mut converted, mut partial, mut refusal) = (String::with_capacity(body.len()), Vec::new(), None);
    for object in request.objects.unwrap_or_default() {
        match convert(object, &request.desired) {
            Ok((object, problem)) => {
                if !converted.is_empty() {
                    converted.push(',');
                }
                converted.push_str(object.get());
                partial.extend(problem);
            }
            Err(refused) => {
                refusal = Some(refused);
                break;
            }
        }
    }
    let uid = raw_text(&request.uid);
    let response = match &refusal {
        None => format!(
            r#"{{"uid":{uid},"convertedObjects":[{converted}],"result":{{"metadata":{{}},"status":"Success"}}}}"#
        ),
        Some(refusal) => json!({
            "uid": request.uid,
            "convertedObjects": null,
            "result": { "metadata": {}, "status": "Failure", "message": refusal.to_string() },
        })
        .to_string(),
    };
    let (kind, version) = (raw_text(&review.kind), raw_text(&review.api_version));
    let review = format!(r#"{{"kind":{kind},"apiVersion":{version},"response":{response}}}"#);
    Ok(Answer { review, partial, refusal })
}

fn convert(object: &RawValue, desired: &str) -> Result<(Box<RawValue>, Option<PartialConversion>), ConversionError> {
    let members = map(Some(object)).unwrap_or_default();
    let (kind, version) = (text(&members, "kind"), text(&members, "apiVersion"));
    if version == desired && !version.is_empty() {
        return Err(ConversionError::SameVersion { kind: shown(&kind), version: shown(&version) });
    }
    let is_known = |version: &str| matches!(version, V1 | V2);
    if kind != "Subscription" || !is_known(&version) || !is_known(desired) {
        let version = if is_known(&version) { desired } else { &version };
        return Err(ConversionError::Unknown { kind: shown(&kind), version: shown(version) });
    }
    let metadata = map(members.get("metadata").copied()).unwrap_or_default();
    let (namespace, name) = (shown(&text(&metadata, "namespace")), shown(&text(&metadata, "name")));
    let (object, problem) = if desired == V1 {
        to_v1(&members, &metadata)
    } else {
        to_v2(&members, &metadata)
            .map_err(|NotCarried| ConversionError::NotCarried { object: format!("{namespace}/{name}") })?
    };
    Ok((object, problem.map(|problem| PartialConversion { namespace, name, problem })))
}

type Converted = (Box<RawValue>, Option<Problem>);

struct NotCarried;

fn to_v1(object: &RawMap<'_>, metadata: &RawMap<'_>) -> Converted {
    let version = raw_text(V1);
    let spec = map(object.get("spec").copied());
    let form = spec.as_ref().map(|spec| Form::of(object, spec));
    let mut object = object.clone();
    object.insert("apiVersion".to_owned(), &version);
    let (Some(mut spec), Some(form)) = (spec, form) else {
        return (raw_map(&object), Some(Problem::NoSpec));
    };
    let (route, scopes) = (form.effective_route(), form.effective_scopes());
    for key in ["routes", "route", "scopes"] {
        spec.remove(key);
    }
    if let Some(route) = &route {
        spec.insert("route".to_owned(), route);
    }
    if let Some(scopes) = scopes {
        object.insert("scopes".to_owned(), scopes);
    }
    let json = (!form.is_plain()).then(|| form.to_json());
    let annotation = json.as_deref().and_then(|json| annotation(json, metadata));
    let problem = (json.is_some() && annotation != json.as_deref()).then_some(Problem::NotCarried);
    let metadata = with_annotation(metadata, annotation);
    if let Some(metadata) = &metadata {
        object.insert("metadata".to_owned(), metadata);
    }
    let spec = raw_map(&spec);
    object.insert("spec".to_owned(), &spec);
    (raw_map(&object), problem)
}

/// The value of [`FORM`]: the JSON itself, or [`NOT_CARRIED`] if it does not fit or could not be read back, or
/// `None` if not even that fits.
fn annotation<'a>(form: &'a str, metadata: &RawMap<'_>) -> Option<&'a str> {
    let others = map(metadata.get("annotations").copied()).unwrap_or_default();
    let others = others.iter().filter(|(key, _)| *key != FORM);
    // In JSON a value is never shorter than its text.
    let others: usize = others.map(|(key, value)| key.len() + value.get().len()).sum();
    let fits = |value: &str| others + FORM.len() + value.len() <= ANNOTATIONS_LIMIT;
    let form = Some(form).filter(|form| fits(form) && Form::parse(form).is_some());
    form.or_else(|| fits(NOT_CARRIED).then_some(NOT_CARRIED))
}

fn to_v2(object: &RawMap<'_>, metadata: &RawMap<'_>) -> Result<Converted, NotCarried> {
    let version = raw_text(V2);
    let annotations = map(metadata.get("annotations").copied()).unwrap_or_default();
    let annotation = annotations.contains_key(FORM).then(|| text(&annotations, FORM));
    if annotation.as_deref() == Some(NOT_CARRIED) {
        return Err(NotCarried);
    }
    let form = annotation.as_deref().map(Form::parse);
    let problem = matches!(form, Some(None)).then_some(Problem::Malformed);
    let form = form.flatten().unwrap_or_default();
    let mut object = object.clone();
    object.insert("apiVersion".to_owned(), &version);
    let metadata = with_annotation(metadata, None);
    if let Some(metadata) = &metadata {
        object.insert("metadata".to_owned(), metadata);
    }
    let Some(mut spec) = map(object.get("spec").copied()) else {
        return Ok((raw_map(&object), Some(Problem::NoSpec)));
    };
    let form = form.with(present(spec.remove("route")), object.remove("scopes"));
    // v1alpha1 has no such fields, so the API server never checked them.
    spec.remove("routes");
    spec.remove("scopes");
    form.put_into(&mut object, &mut spec);
    let spec = raw_map(&spec);
    object.insert("spec".to_owned(), &spec);
    Ok((raw_map(&object), problem))
}

/// `metadata` with this value of [`FORM`], or without the annotation; `None` if that changes nothing.
fn with_annotation(metadata: &RawMap<'_>, form: Option<&str>) -> Option<Box<RawValue>> {
    let annotations = present(metadata.get("annotations").copied());
    let mut annotations = match annotations {
        Some(annotations) => map(Some(annotations))?,
        None => RawMap::new(),
    };
    if form.is_none() && !annotations.contains_key(FORM) {
        return None;
    }
    let form = form.map(raw_text);
    match &form {
        Some(form) => annotations.insert(FORM.to_owned(), form),
        None => annotations.remove(FORM),
    };
    let mut metadata = metadata.clone();
    let annotations = (!annotations.is_empty()).then(|| raw_map(&annotations));
    match &annotations {
        Some(annotations) => metadata.insert("annotations".to_owned(), annotations),
        None => metadata.remove("annotations"),
    };
    Some(raw_map(&metadata))
}

/// Empty if the member is not a string.
fn text(members: &RawMap<'_>, key: &str) -> String {
    members.get(key).and_then(|raw| serde_json::from_str(raw.get()).ok()).unwrap_or_default()
}

fn shown(text: &str) -> String {
    text.chars().take(SHOWN).collect()
}

#[cfg(test)]
mod tests;
