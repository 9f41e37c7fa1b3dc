//! Builds the AdmissionReview that the injector sends back. It has the same API version as the request.

use std::borrow::Cow;
use std::collections::BTreeMap;

use serde::Serialize;

use super::finding::{PodFinding, cut};
use super::patch::Patch;
use super::request::Review;

/// Max total bytes of warnings that the API server passes on in full. Beyond this, it truncates each warning to 256
/// characters.
const MAX_WARNINGS: usize = 4096;
const MAX_WARNING: usize = 256;
/// Max characters of each field that the answer echoes from the request: `uid`, `kind` and `apiVersion`. In real
/// requests the longest is the UID, with 36.
const MAX_REPEATED: usize = 256;

#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Answer {
    #[serde(skip_serializing_if = "Option::is_none")]
    kind: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    api_version: Option<String>,
    response: Response,
}

#[derive(Debug, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Response {
    pub uid: String,
    pub allowed: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub status: Option<Status>,
    #[serde(skip_serializing_if = "Option::is_none", serialize_with = "base64")]
    pub patch: Option<Patch>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub patch_type: Option<&'static str>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// Entries for the API server's audit log, which prefixes each key with the name of the webhook.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub audit_annotations: BTreeMap<&'static str, String>,
}

#[derive(Debug, Serialize)]
pub(super) struct Status {
    metadata: Empty,
    message: String,
}

#[derive(Debug, Serialize)]
struct Empty {}

impl Answer {
    pub(super) fn to(review: &Review<'_>, response: Response) -> Self {
        let repeated = |text: &str| cut(text, MAX_REPEATED).into_owned();
        let uid = review.request.as_ref().map(|request| repeated(&request.uid)).unwrap_or_default();
        let [kind, api_version] = [&review.kind, &review.api_version].map(|text| text.as_deref().map(repeated));
        Self { kind, api_version, response: Response { uid, ..response } }
    }

    pub fn is_allowed(&self) -> bool {
        self.response.allowed
    }

    pub fn has_warnings(&self) -> bool {
        !self.response.warnings.is_empty()
    }

    /// The JSON patch for the pod. `None` if the pod is not changed.
    pub fn patch(&self) -> Option<&Patch> {
        self.response.patch.as_ref()
    }

    #[expect(clippy::missing_panics_doc, reason = "plain JSON can always be written")]
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("an answer holds text, flags and lists of text only")
    }
}

impl Response {
    pub fn allow(patch: Option<Patch>, findings: &[PodFinding]) -> Self {
        let patch_type = patch.is_some().then_some("JSONPatch");
        Self { allowed: true, patch, patch_type, warnings: warnings(findings), ..Self::default() }
    }

    pub fn warn(texts: &[String]) -> Self {
        Self { allowed: true, warnings: warnings(texts), ..Self::default() }
    }

    pub fn deny(message: String) -> Self {
        Self { status: Some(Status { metadata: Empty {}, message }), ..Self::default() }
    }
}

#[expect(clippy::ref_option, reason = "serde calls it so")]
fn base64<S: serde::Serializer>(patch: &Option<Patch>, to: S) -> Result<S::Ok, S::Error> {
    to.serialize_str(&patch.as_ref().map(Patch::to_base64).unwrap_or_default())
}

/// One single-line warning for each finding. If together they exceed `MAX_WARNINGS`, each is truncated as the API
/// server would do it, and those that still do not fit are dropped.
fn warnings(findings: &[impl ToString]) -> Vec<String> {
    let texts: Vec<String> =
        findings.iter().map(|finding| finding.to_string().replace(char::is_control, " ")).collect();
    if texts.iter().map(String::len).sum::<usize>() <= MAX_WARNINGS {
        return texts;
    }
    let mut left = MAX_WARNINGS;
    let cut = texts.iter().map(|text| cut(text, MAX_WARNING)).map(Cow::into_owned);
    cut.take_while(|text| left.checked_sub(text.len()).inspect(|less| left = *less).is_some()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::core::finding::{Effect, Problem};

    fn finding(length: usize) -> PodFinding {
        PodFinding::new("x".repeat(length), Problem::Unlisted { entry: None }, Effect::Bare)
    }

    #[test]
    fn warnings_are_cut_only_where_kubernetes_would_cut_them() {
        assert!(warnings(&[finding(2000)])[0].len() > 2000);
        let cut = warnings(&vec![finding(2000); 40]);
        assert!(cut.iter().all(|text| text.chars().count() == 256 && text.ends_with('…')), "{cut:?}");
        assert_eq!(cut.len(), 15, "4096 bytes in all");
    }
}
