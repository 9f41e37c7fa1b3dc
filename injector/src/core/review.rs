//! Answers the admission review of a pod: injects the sidecar, admits the pod without one, or rejects it.
//!
//! As in upstream's injector, a pod that asks for no sidecar is admitted before its creator is checked, whatever else
//! the pod contains.
//!
//! [`review()`] never waits. If it needs the pod's controller to be verified, or permission to build a large patch, it
//! says so in its result, along with the answer to send if that fails. The webhook then tries to obtain what is
//! missing, and runs the review again.

use serde_json::value::RawValue;

use super::annotations::{CONFIG, ENABLED, ENV, INJECT_COMPONENTS, SKIPPED};
use super::answer::{Answer, Response};
use super::app_id::{self, SidecarAppId};
use super::checks::{check_pod, token_of_sidecar};
use super::components::ComponentResource;
use super::context::{Ownership, PodContext, ReviewContext};
use super::controller::{Controller, KIND_NAMES};
use super::defaults::Defaults;
use super::finding::{Effect, PodFinding, Problem, cut, quoted};
use super::lease;
use super::notice::Notice;
use super::options::Options;
use super::outcome::{Denial, Outcome};
use super::patch::{Patch, patch};
use super::plan::plan;
use super::pod::{Enabled, Pod};
use super::request::{Request, Review};
use super::size;

/// The annotation for a preview: in a dry run, it lets any user see the sidecar that a controller's pod would get.
/// Without it, a dry run shows what would really happen for that user.
const PREVIEW: &str = "sidecar-injector.dapr.io/preview";
/// Max characters of a JSON parser's error that an answer repeats.
const MAX_ERROR: usize = 300;
/// Size of a pod's JSON, in bytes, below which the annotation of a skipped injection has the reason. Kubernetes limits
/// all annotations together to 256 KiB, so a smaller pod certainly has room for it.
const MAX_ANNOTATED: usize = 250 << 10;

/// The result of a review: the answer for the API server, and information for logs, metrics and Events.
#[derive(Debug)]
pub struct Reviewed {
    pub answer: Answer,
    pub outcome: Outcome,
    pub findings: Vec<PodFinding>,
    /// Event for the pod's controller.
    pub notice: Option<Notice>,
    /// The controller to verify before the pod can get the containers of Components or the default of `dapr.io/env`.
    pub unverified: Option<Controller>,
    pub namespace: String,
    /// The pod's app id, for metrics and logs. Empty if it is invalid, or if the review ended before it was read.
    pub app_id: String,
}

struct Decision {
    outcome: Outcome,
    patch: Option<Patch>,
    findings: Vec<PodFinding>,
    unverified: Option<Controller>,
    app_id: String,
}

pub fn review(body: &[u8], context: &ReviewContext<'_>) -> Reviewed {
    let (review, decision) = match serde_json::from_slice::<Review<'_>>(body) {
        Ok(review) => {
            let decision = match &review.request {
                Some(request) => decide(request, context),
                None => Denial::NoRequest.into(),
            };
            (review, decision)
        }
        Err(error) => (Review::default(), Denial::Undecodable(shown(&error)).into()),
    };
    let Decision { outcome, patch, findings, unverified, app_id } = decision;
    let response = match &outcome {
        Outcome::Denied(denial) => Response::deny(denial.to_string()),
        _ => Response::allow(patch, &findings),
    };
    let answer = Answer::to(&review, Response { audit_annotations: outcome.audit(), ..response });
    let request = review.request.unwrap_or_default();
    let notice = Notice::of(&request, &outcome, &findings);
    Reviewed { answer, outcome, findings, notice, unverified, namespace: request.namespace, app_id }
}

fn decide(request: &Request<'_>, context: &ReviewContext<'_>) -> Decision {
    if !request.is_about_a_pod() {
        return Outcome::NotAPod.into();
    }
    match request.object.map(Enabled::of) {
        Some(Ok(Enabled::No)) => return Outcome::NotAsked.into(),
        Some(Ok(Enabled::Almost(found))) => {
            let problem = Problem::malformed(&found, "\"true\"");
            return skip(request, Outcome::AlmostAsked, PodFinding::new(ENABLED.key, problem, Effect::Bare));
        }
        Some(Ok(Enabled::Yes) | Err(_)) | None => {}
    }
    let pod = read_pod(request);
    let app_id = pod.as_ref().map(app_id::reported).unwrap_or_default().to_owned();
    let is_preview = pod.as_ref().is_ok_and(|pod| is_preview(request, pod));
    let decision = if is_preview || context.allowed_users.contains(&request.user_info) {
        pod.and_then(|pod| inject(pod, request, context)).unwrap_or_else(Decision::from)
    } else {
        refuse_user(request)
    };
    Decision { app_id, ..decision }
}

fn is_preview(request: &Request<'_>, pod: &Pod) -> bool {
    request.dry_run && pod.annotation(PREVIEW) == Some("true")
}

fn read_pod(request: &Request<'_>) -> Result<Pod, Denial> {
    // The message is the one that upstream's injector gives for a missing object.
    let object = request.object.ok_or_else(|| Denial::Object("unexpected end of JSON input".to_owned()))?;
    size::check_json(object.get())?;
    let pod: Pod = serde_json::from_str(object.get()).map_err(|error| Denial::Object(shown(&error)))?;
    size::check(&pod)?;
    Ok(pod)
}

fn refuse_user(request: &Request<'_>) -> Decision {
    let username = quoted(request.user_info.username.as_deref().unwrap_or_default());
    let problem = Problem::Unlisted { entry: request.user_info.service_account().map(quoted) };
    let finding = PodFinding::new(format!("user {username}"), problem, Effect::Bare);
    skip(request, Outcome::Unlisted { username }, finding)
}

/// Admits the pod without a sidecar. The reason is also written into an annotation of the pod, because its controller
/// drops admission warnings. For a very large pod the annotation is empty, but it still tells the chart's admission
/// policy that the injector has seen the pod.
fn skip(request: &Request<'_>, outcome: Outcome, finding: PodFinding) -> Decision {
    let has_annotations = |pod: &&RawValue| matches!(Enabled::of(pod), Ok(Enabled::Yes | Enabled::Almost(_)));
    let reason = |pod: &RawValue| if pod.get().len() < MAX_ANNOTATED { finding.to_string() } else { String::new() };
    let patch = request.object.filter(has_annotations).map(|pod| Patch::default().annotated(SKIPPED, &reason(pod)));
    Decision { patch, findings: vec![finding], ..outcome.into() }
}

fn inject(mut pod: Pod, request: &Request<'_>, context: &ReviewContext<'_>) -> Result<Decision, Denial> {
    let namespace = request.namespace.as_str();
    let trust_anchors = context.trust_anchors.ok_or(Denial::NoTrustAnchors)?;
    if pod.has_sidecar() {
        return Ok(Decision { findings: Vec::from_iter(token_of_sidecar(&pod)), ..Outcome::HasSidecar.into() });
    }
    let app_id = SidecarAppId::of(&pod)?;
    let defaults = Defaults::new(context.cluster.defaults_of(namespace), &context.installation.annotation_defaults);
    let [has_config, has_env, asks_itself] =
        [CONFIG.key, ENV.key, INJECT_COMPONENTS.key].map(|key| pod.annotation(key).is_some());
    defaults.fill(&mut pod);
    let is_preview = is_preview(request, &pod);
    let may_be_forged = matches!(context.ownership, Ownership::Unverified | Ownership::Missing);
    // The default of `dapr.io/env` may contain credentials. Unless the pod may get it, it is removed before anything
    // reads it, so that no part of the answer depends on it.
    let lacks_env = (may_be_forged || is_preview)
        && !has_env
        && pod.metadata.annotations.remove(ENV.key).is_some_and(|list| !list.is_empty());
    let awaits_env = lacks_env && !is_preview && context.ownership == Ownership::Unverified;
    let long_lease = context.installation.max_lease.and_then(|max| lease::limit(&mut pod, max));
    let options = Options::of(&pod);
    let is_unverified = options.components.inject && may_be_forged;
    let unverified =
        request.object.filter(|_| is_unverified || awaits_env).and_then(|pod| Controller::of(namespace, pod));
    // A pod that needs a verified controller is rejected without one, with two exceptions that get only the sidecar and
    // a warning. One is a preview, whose rejection would block `kubectl dapr restart`. The other is a pod without a
    // controller that needs one only because of a default, which would otherwise reject every bare pod.
    if !is_preview && (is_unverified && asks_itself || unverified.is_some()) {
        let denial = if is_unverified { Denial::UnverifiedOwner } else { Denial::FailedLookup };
        return Ok(Decision { unverified, ..denial.into() });
    }
    let pod_context = PodContext {
        installation: context.installation,
        namespace,
        trust_anchors,
        mtls: context.cluster.mtls.unwrap_or_default(),
        token_volume: context.token_volume,
        components: if options.components.inject { components(namespace, context)? } else { &[] },
    };
    let bytes = size::check_patch(&pod, &options, &pod_context)?;
    if bytes > size::ORDINARY_PATCH && !context.may_be_large {
        return Ok(Decision { unverified, ..Denial::Busy { patch: bytes }.into() });
    }
    let mut findings = check_pod(&pod, &options);
    // A default may have no effect until a pod turns on the feature that it configures. That is not worth a warning.
    findings.retain(|found| !matches!(found.problem, Problem::Unused { .. }) || !defaults.has(&found.place));
    findings.retain(|found| !context.installation.annotation_flags.contains_key(&found.place));
    findings.extend_from_slice(defaults.findings());
    findings.extend(is_unverified.then(without_components).into_iter().chain(lacks_env.then(without_env)));
    findings.extend(long_lease);
    let injection = plan(&pod, app_id, &options, &pod_context, &mut findings);
    let mut patch = patch(&pod, &injection);
    // If `dapr.io/config` comes from a default, write it into the pod, because sentry and the operator read it there.
    if let Some(config) = pod.annotation(CONFIG.key).filter(|_| !has_config) {
        patch = patch.annotated(CONFIG.key, config);
    }
    // Kubernetes forwards only some warnings, so the worst come first.
    findings.sort_by(|a, b| a.effect.cmp(&b.effect));
    Ok(Decision { patch: Some(patch), findings, unverified, ..Outcome::Injected.into() })
}

/// The Components that the pod may use: none unless its controller is verified. This is the only place where a review
/// reads Components, because warnings and rejections would leak them just as a patch would.
fn components<'a>(namespace: &str, context: &ReviewContext<'a>) -> Result<&'a [ComponentResource], Denial> {
    if context.ownership != Ownership::Verified {
        return Ok(&[]);
    }
    let unknown = || Denial::UnknownComponents { namespace: quoted(namespace) };
    let components = context.cluster.components_of(namespace).ok_or_else(unknown)?;
    size::check_components(components)?;
    Ok(components)
}

fn without_components() -> PodFinding {
    let what = format!("verified {KIND_NAMES} that owns the pod");
    PodFinding::new(INJECT_COMPONENTS.key, Problem::Missing { what }, Effect::Ignored)
}

fn without_env() -> PodFinding {
    let what = format!("its default is only for the pods of a verified {KIND_NAMES}, and not for previews");
    PodFinding::new(ENV.key, Problem::Conflict { what }, Effect::Ignored)
}

/// The error's message, truncated. Errors of the JSON parser quote the input, which may have megabytes.
fn shown(error: &serde_json::Error) -> String {
    cut(&error.to_string(), MAX_ERROR).into_owned()
}

impl From<Outcome> for Decision {
    fn from(outcome: Outcome) -> Self {
        Self { outcome, patch: None, findings: Vec::new(), unverified: None, app_id: String::new() }
    }
}

impl From<Denial> for Decision {
    fn from(denial: Denial) -> Self {
        Outcome::Denied(denial).into()
    }
}
