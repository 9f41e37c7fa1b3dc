//! Converts Subscriptions between v1alpha1 and v2alpha1, working on the JSON of a `ConversionReview`.
//!
//! `spec.route` of v1alpha1 corresponds to `spec.routes.default` of v2alpha1, or to its short form `spec.route`. What
//! v1alpha1 cannot express (routing rules, short forms) is kept in the annotation [`FORM`] of the v1alpha1 object, and
//! is restored when that object is written:
//!
//! - A route or scopes edited in v1alpha1 replace the default route or the scopes of v2alpha1. The rules stay.
//! - If the annotation is missing or cannot be read, the v2alpha1 object gets a default route and no rules.
//! - If the rules do not fit into an annotation, it says [`NOT_CARRIED`]. The object can then be read as v1alpha1, but
//!   a write is refused, so the rules are not lost. If the other annotations leave no room even for that marker, the
//!   annotation is missing.
//!
//! Of the metadata, only that annotation changes.

pub mod crd_claim;
mod form;
mod members;

use std::fmt;

use serde::Deserializer as _;
use serde::de::{SeqAccess, Visitor};
use serde_json::json;
use serde_json::value::RawValue;

use self::form::Form;
use self::members::{Members, quoted};
use super::encoding::raw_json::present;

const V1: &str = "dapr.io/v1alpha1";
const V2: &str = "dapr.io/v2alpha1";
/// Annotation of a v1alpha1 object with the fields that only v2alpha1 can express, as JSON.
pub const FORM: &str = "dapr.io/v2alpha1-form";
/// Value of [`FORM`] if the fields are too large for an annotation, or have unexpected types.
pub const NOT_CARRIED: &str = "not carried";
/// The API server's limit for all annotations of an object, keys and values, in bytes.
const ANNOTATIONS_LIMIT: usize = 256 << 10;
/// Max characters of a name, version or kind that an error message quotes.
const SHOWN: usize = 253;
/// The members of `spec` in which the versions differ.
const ROUTING: [&str; 3] = ["route", "routes", "scopes"];

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("body is no ConversionReview with a request")]
pub struct NoReview;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answer {
    /// The `ConversionReview` to send back.
    pub review: String,
    pub partial: Vec<PartialConversion>,
    /// Why the review was refused. If this is set, no object was converted, and `review` reports the failure.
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
    #[error("annotation {FORM} is malformed: only spec.route was converted")]
    Malformed,
    #[error("the v2alpha1 fields cannot be saved in an annotation, so this object cannot be changed as v1alpha1")]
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
        /// The unknown API version: the object's own, or the desired one if the object's is known.
        version: String,
    },
    #[error(
        "Subscription {object} has rules that v1alpha1 cannot carry (annotation {FORM}: {NOT_CARRIED}): change it as {V2}"
    )]
    NotCarried {
        /// The Subscription as `namespace/name`.
        object: String,
    },
}

/// Answers the `ConversionReview` in `body`. Converts all its objects, or none if one of them is refused.
///
/// The API server converts all objects of a list together, and one failure fails the list. So no Subscription is
/// refused for its size or shape, and a field of an unexpected type is left as it is. [`ConversionError`] lists what is
/// refused.
///
/// Memory and time are proportional to the size of the review. The answer is at most three times as large, because a
/// route may be repeated in the annotation, with each backslash and quote escaped.
pub fn answer(body: &str) -> Result<Answer, NoReview> {
    let review = Members::read(serde_json::from_str(body).ok(), &["apiVersion", "kind", "request"]).ok_or(NoReview)?;
    let request = Members::read(review.get("request"), &["desiredAPIVersion", "objects", "uid"]).ok_or(NoReview)?;
    let objects = present(request.get("objects")).map_or("[]", RawValue::get);
    // Checked here, because serde's error for a string would quote it, at up to six times its length.
    if !objects.starts_with('[') {
        return Err(NoReview);
    }
    let [kind, version, uid] =
        [review.text("kind"), review.text("apiVersion"), request.text("uid")].map(|text| quoted(&text));
    let review = format!(r#"{{"kind":{kind},"apiVersion":{version},"response":{{"uid":{uid},"convertedObjects":"#);
    let head = review.len();
    let mut answer = Answer { review, partial: Vec::new(), refusal: None };
    let convert_all = Objects { desired: &request.text("desiredAPIVersion"), answer: &mut answer };
    serde_json::Deserializer::from_str(objects).deserialize_seq(convert_all).map_err(|_| NoReview)?;
    let result = if let Some(refusal) = &answer.refusal {
        answer.review.replace_range(head.., "null");
        json!({ "metadata": {}, "status": "Failure", "message": refusal.to_string() })
    } else {
        json!({ "metadata": {}, "status": "Success" })
    };
    answer.review.extend([r#","result":"#, &result.to_string(), "}}"]);
    answer.review.shrink_to_fit();
    Ok(answer)
}

/// A serde visitor that converts a list of objects one by one, and appends the converted list to the answer.
struct Objects<'a> {
    desired: &'a str,
    answer: &'a mut Answer,
}

impl<'de> Visitor<'de> for Objects<'_> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut objects: S) -> Result<(), S::Error> {
        let Answer { review, partial, refusal } = self.answer;
        let mut separator = "";
        review.push('[');
        while let Some(object) = objects.next_element::<&RawValue>()? {
            if refusal.is_some() {
                continue;
            }
            match convert(object, self.desired) {
                Ok((object, problem)) => {
                    review.extend([std::mem::replace(&mut separator, ","), object.get()]);
                    partial.extend(problem);
                }
                Err(refused) => *refusal = Some(refused),
            }
        }
        review.push(']');
        Ok(())
    }
}

fn convert(object: &RawValue, desired: &str) -> Result<(Box<RawValue>, Option<PartialConversion>), ConversionError> {
    let object = Members::read(Some(object), &["apiVersion", "kind", "metadata", "scopes", "spec"]).unwrap_or_default();
    let (kind, version) = (object.text("kind"), object.text("apiVersion"));
    if version == desired && !version.is_empty() {
        return Err(ConversionError::SameVersion { kind: shown(&kind), version: shown(&version) });
    }
    let is_known = |version: &str| matches!(version, V1 | V2);
    if kind != "Subscription" || !is_known(&version) || !is_known(desired) {
        let version = if is_known(&version) { desired } else { &version };
        return Err(ConversionError::Unknown { kind: shown(&kind), version: shown(version) });
    }
    let metadata = Members::read(object.get("metadata"), &["annotations", "name", "namespace"]).unwrap_or_default();
    let (namespace, name) = (shown(&metadata.text("namespace")), shown(&metadata.text("name")));
    let annotations = match present(metadata.get("annotations")) {
        None => Some(Members::default()),
        annotations => Members::read(annotations, &[FORM]),
    };
    let metadata = Metadata { members: metadata, annotations };
    let (object, problem) = if desired == V1 {
        to_v1(object, metadata)
    } else {
        to_v2(object, metadata)
            .map_err(|NotCarried| ConversionError::NotCarried { object: format!("{namespace}/{name}") })?
    };
    Ok((object, problem.map(|problem| PartialConversion { namespace, name, problem })))
}

type Converted = (Box<RawValue>, Option<Problem>);

struct NotCarried;

struct Metadata<'a> {
    members: Members<'a>,
    /// The annotations; `None` if `metadata.annotations` is not a JSON object.
    annotations: Option<Members<'a>>,
}

impl Metadata<'_> {
    /// The value of [`FORM`], if there is one.
    fn form(&self) -> Option<String> {
        let annotations = self.annotations.as_ref()?;
        annotations.get(FORM).map(|_| annotations.text(FORM))
    }

    /// Chooses the value of the annotation [`FORM`] for the JSON `form`. That is `form` itself if it fits beside the
    /// other annotations and can be parsed back, or else [`NOT_CARRIED`]. Returns `None` if not even that marker fits.
    fn carried<'f>(&self, form: &'f str) -> Option<&'f str> {
        // The size in JSON is a safe estimate, because an encoded value is never shorter than its text.
        let others = self.annotations.as_ref().map_or(0, Members::others_size);
        let fits = |value: &str| others + FORM.len() + value.len() <= ANNOTATIONS_LIMIT;
        let form = Some(form).filter(|form| fits(form) && Form::parse(form).is_some());
        form.or_else(|| fits(NOT_CARRIED).then_some(NOT_CARRIED))
    }

    /// Returns the metadata with the annotation [`FORM`] set to `form`, or removed if `form` is `None`. Returns `None`
    /// if the metadata stays as it is.
    fn with_form(self, form: Option<&str>) -> Option<Box<RawValue>> {
        let (mut members, mut annotations) = (self.members, self.annotations?);
        if form.is_none() && annotations.get(FORM).is_none() {
            return None;
        }
        let form = form.map(quoted);
        annotations.set(FORM, form.as_deref());
        let annotations = (form.is_some() || annotations.others_size() > 0).then(|| annotations.into_json());
        members.set("annotations", annotations.as_deref());
        Some(members.into_json())
    }
}

fn to_v1(object: Members<'_>, metadata: Metadata<'_>) -> Converted {
    let (mut object, version) = (object, quoted(V1));
    let Some(mut spec) = Members::read(object.get("spec"), &ROUTING) else {
        return (put_together(object, &version, None, None), Some(Problem::NoSpec));
    };
    let form = Form::of(&object, &spec);
    let (metadata, problem) = {
        let json = (!form.is_plain()).then(|| form.to_json());
        let json = json.as_deref().map(RawValue::get);
        let annotation = json.and_then(|json| metadata.carried(json));
        (metadata.with_form(annotation), (annotation != json).then_some(Problem::NotCarried))
    };
    let route = form.effective_route();
    for key in ROUTING {
        spec.set(key, None);
    }
    spec.set("route", route.as_deref());
    object.set("scopes", form.effective_scopes());
    (put_together(object, &version, metadata.as_deref(), Some(spec)), problem)
}

fn to_v2(object: Members<'_>, metadata: Metadata<'_>) -> Result<Converted, NotCarried> {
    let (mut object, version, annotation) = (object, quoted(V2), metadata.form());
    if annotation.as_deref() == Some(NOT_CARRIED) {
        return Err(NotCarried);
    }
    // An annotation above the API server's limit counts as malformed. It cannot be genuine, and parsing its lists would
    // take many times its size in memory.
    let form = annotation.as_deref().map(|json| (json.len() <= ANNOTATIONS_LIMIT).then(|| Form::parse(json)).flatten());
    let problem = matches!(form, Some(None)).then_some(Problem::Malformed);
    let (form, metadata) = (form.flatten().unwrap_or_default(), metadata.with_form(None));
    let Some(mut spec) = Members::read(object.get("spec"), &ROUTING) else {
        return Ok((put_together(object, &version, metadata.as_deref(), None), Some(Problem::NoSpec)));
    };
    let form = form.with(present(spec.get("route")), object.get("scopes"));
    // This also replaces `spec.routes` and `spec.scopes`. v1alpha1 has no such fields, so the API server never checked them.
    form.put_into(&mut object, &mut spec);
    Ok((put_together(object, &version, metadata.as_deref(), Some(spec)), problem))
}

/// Serializes `object` with `version` as its `apiVersion`, and with the given `metadata` and `spec`. Where one of these
/// is `None`, the object keeps its own.
fn put_together(
    object: Members<'_>,
    version: &RawValue,
    metadata: Option<&RawValue>,
    spec: Option<Members<'_>>,
) -> Box<RawValue> {
    let (mut object, spec) = (object, spec.map(Members::into_json));
    for (key, value) in [("apiVersion", Some(version)), ("metadata", metadata), ("spec", spec.as_deref())] {
        object.set(key, value.or(object.get(key)));
    }
    object.into_json()
}

/// Truncates a text for use in an error message.
fn shown(text: &str) -> String {
    text.chars().take(SHOWN).collect()
}

#[cfg(test)]
mod tests;
