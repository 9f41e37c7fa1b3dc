//! Checks a Resiliency: its policies, and the targets that name them.
//!
//! A sidecar merges all Resiliencies that it gets, so a target may use a policy of another one.

use std::cell::LazyCell;
use std::ops::RangeInclusive;

use literals::duration::GoDuration;
use serde_json::Value;

use crate::cel::{self, Mistake};
use crate::index::policies::{FAMILIES, Family, Policies, targets};
use crate::index::{Index, Namespace};
use crate::json::{entries, text};
use crate::kind::Kind;
use crate::nearest::neighbours;
use crate::report::Report;
use crate::rule::{
    BAD_POLICY, ENDLESS_RETRIES, NOT_A_DEFAULT, SCOPED_TO_CALLEE, UNDEFINED_POLICY, UNKNOWN_TARGET, UNREAD_INTERVAL,
};
use crate::secret_references::BUILT_IN_STORE;
use crate::severity::Severity;
use crate::sidecar::finding::quoted;

/// The categories of components as they appear in the names of default policies, separated by spaces.
const COMPONENT_TYPES: &str =
    "Binarystore Binding Configuration Conversation Crypto Lock Pubsub Search Secretstore Statestore Vector";
/// The variables that daprd provides to the `trip` expression of a circuit breaker.
const TRIP_VARIABLES: [&str; 5] =
    ["requests", "totalSuccesses", "totalFailures", "consecutiveSuccesses", "consecutiveFailures"];
/// Name prefix of daprd's built-in retry policies, which a target may use without defining them.
const BUILT_IN: &str = "DaprBuiltIn";

/// Runs the checks of a Resiliency that need no other object, such as those of durations and `trip` expressions.
pub fn alone(report: &mut Report<'_>) {
    let (object, spec) = (report.object, report.object.spec());
    let policies = |list| entries(&spec["policies"][list]).map(|(_, policy)| policy);
    let durations = policies("timeouts")
        .chain(policies("retries").flat_map(|retry| [&retry["duration"], &retry["maxInterval"]]))
        .chain(policies("circuitBreakers").flat_map(|breaker| [&breaker["interval"], &breaker["timeout"]]));
    // daprd reads a plain integer as milliseconds.
    let is_duration = |text: &str| text.is_empty() || text.parse::<i64>().is_ok() || text.parse::<GoDuration>().is_ok();
    for at in durations.filter(|at| !is_duration(text(at))) {
        let draft = BAD_POLICY.at(at, format!("{} is not a duration", quoted(text(at))));
        report.add(draft.fix("write a duration such as 5s or 1m30s").nearest(meant_duration(text(at)).as_deref()));
    }
    policies("retries").for_each(|policy| retry(report, policy));
    policies("circuitBreakers").for_each(|policy| trip(report, &policy["trip"]));
    for (_, actor) in
        entries(&spec["targets"]["actors"]).filter(|(_, actor)| !text(&actor["circuitBreaker"]).is_empty())
    {
        if !matches!(text(&actor["circuitBreakerScope"]), "type" | "id" | "both") {
            let draft = BAD_POLICY.at(&actor["circuitBreaker"], "the circuit breaker of an actor has no valid scope");
            report.add(draft.fix("set circuitBreakerScope to type, id or both"));
        }
    }
    let mut apps = entries(&spec["targets"]["apps"]);
    if let ([scope], Some((app, _)), None) = (object.scopes(), apps.next(), apps.next())
        && scope == app
    {
        report.add(
            SCOPED_TO_CALLEE.at(scope, format!("app {} is both the only scope and the only target app", quoted(app))),
        );
    }
}

/// Suggests the Go duration that an invalid one was meant to be, such as `5s` for `5 seconds`, or `2m` for `2min`.
fn meant_duration(text: &str) -> Option<String> {
    let (number, unit) = text.trim().split_at_checked(text.trim().find(|c: char| !c.is_ascii_digit() && c != '.')?)?;
    let unit = match unit.trim().to_ascii_lowercase().as_str() {
        "ms" | "millisecond" | "milliseconds" => "ms",
        "s" | "sec" | "secs" | "second" | "seconds" => "s",
        "m" | "min" | "mins" | "minute" | "minutes" => "m",
        "h" | "hr" | "hour" | "hours" => "h",
        _ => return None,
    };
    Some(format!("{number}{unit}")).filter(|meant| meant.parse::<GoDuration>().is_ok())
}

fn retry(report: &mut Report<'_>, policy: &Value) {
    let at = &policy["policy"];
    let is_known = matches!(text(at).to_ascii_lowercase().as_str(), "" | "constant" | "exponential");
    if !is_known {
        let draft = BAD_POLICY.at(at, format!("{} is not a retry policy", quoted(text(at))));
        report.add(draft.fix("write constant or exponential"));
    }
    let (kind, read, unread) = if text(at).eq_ignore_ascii_case("exponential") {
        ("an exponential", "maxInterval", "duration")
    } else {
        ("a constant", "duration", "maxInterval")
    };
    if is_known && policy[read].is_null() && text(&policy[unread]).parse::<GoDuration>().is_ok() {
        let draft = UNREAD_INTERVAL.at(&policy[unread], format!("{kind} policy does not read {unread}"));
        report.add(draft.fix(format!("set {read}, or choose the other policy")));
    }
    for (field, codes) in [("httpStatusCodes", 100..=599), ("gRPCStatusCodes", 0..=16)] {
        let at = &policy["matching"][field];
        if let Some(bad) = text(at).split(',').find(|range| !range.is_empty() && !is_range(range, &codes)) {
            let fix =
                format!("write codes or ranges from {} to {}, with commas and no spaces", codes.start(), codes.end());
            report.add(BAD_POLICY.at(at, format!("{} is not a status code or range", quoted(bad))).fix(fix));
        }
    }
}

fn is_range(range: &str, codes: &RangeInclusive<u16>) -> bool {
    let (low, high) = range.split_once('-').unwrap_or((range, range));
    let code = |text: &str| text.parse().ok().filter(|code| codes.contains(code));
    code(low).zip(code(high)).is_some_and(|(low, high)| low <= high)
}

/// Checks the CEL expression that opens a circuit breaker.
fn trip(report: &mut Report<'_>, at: &Value) {
    let fix = "write a CEL expression such as consecutiveFailures > 5";
    match Some(text(at)).filter(|trip| !trip.is_empty()).and_then(|trip| cel::mistake(trip, &TRIP_VARIABLES)) {
        Some(Mistake::Syntax(problem)) => report.add(BAD_POLICY.at(at, format!("this is not CEL: {problem}")).fix(fix)),
        Some(Mistake::Variable(name)) => {
            let draft = BAD_POLICY.at(at, format!("there is no variable {}", quoted(name))).fix(fix);
            report.add(
                draft.effect("the circuit breaker never opens").nearest(report.budget.nearest(name, TRIP_VARIABLES)),
            );
        }
        None => {}
    }
}

/// Checks the names of policies when the other Resiliencies of the namespace are unknown. A policy that this Resiliency
/// uses but does not define is only a warning, because another one may define it.
pub fn defined_in_itself(report: &mut Report<'_>) {
    let mut own = Policies::default();
    own.add(report.object);
    names(report, &own, Severity::Warning);
}

/// Reports targets that name a policy which `known` lacks, unused policies that only look like defaults, and endless
/// retries. `undefined` is the severity for a missing policy: lower than an error if there may be unknown Resiliencies.
fn names(report: &mut Report<'_>, known: &Policies<'_>, undefined: Severity) {
    let spec = report.object.spec();
    for (family, defined) in FAMILIES.iter().zip(&known.defined) {
        for at in targets(spec).map(|target| &target[family.field]) {
            let name = text(at);
            if !name.is_empty() && !name.starts_with(BUILT_IN) && !defined.contains_key(name) {
                let unless = if undefined == Severity::Error { "" } else { ", unless another Resiliency defines it" };
                let draft = UNDEFINED_POLICY.at(at, format!("there is no {} policy {}", family.field, quoted(name)));
                let draft = draft.severity(undefined).effect(format!("{}{unless}", UNDEFINED_POLICY.effect));
                let fix = format!("define {} in spec.policies.{}", quoted(name), family.list);
                report.add(draft.fix(fix).nearest(report.budget.nearest(name, neighbours(name, defined))));
            }
        }
        let defaults = LazyCell::new(|| default_names(family));
        let unused = entries(&spec["policies"][family.list]).filter(|(name, _)| !known.used.contains(name));
        for (name, at) in
            unused.filter(|(name, _)| name.get(..7).is_some_and(|start| start.eq_ignore_ascii_case("default")))
        {
            if !defaults.iter().any(|default| default == name) {
                let draft = NOT_A_DEFAULT.at(at, format!("{} is not the name of a default policy", quoted(name)));
                let fix = format!("name it in a target, or call it Default{}", family.suffix);
                report.add(draft.fix(fix).nearest(report.budget.nearest(name, defaults.iter().map(String::as_str))));
            }
        }
    }
    for target in targets(spec).filter(|target| target["circuitBreaker"].is_null()) {
        let policy = known.defined[1].get(text(&target["retry"]));
        if policy.is_some_and(|policy| policy["maxRetries"].is_null() && policy["policy"] != "exponential") {
            report.add(ENDLESS_RETRIES.at(&target["retry"], "the policy has no maxRetries, which means no limit"));
        }
    }
}

/// All names that make a policy of this family a default, such as `DefaultAppRetryPolicy`.
fn default_names(family: &Family) -> Vec<String> {
    let directed = COMPONENT_TYPES
        .split(' ')
        .chain([""])
        .flat_map(|of| ["Inbound", "Outbound"].map(|way| format!("{of}Component{way}")));
    let levels = ["", "App", "Actor", "Component"].map(str::to_owned).into_iter().chain(directed);
    levels.map(|level| format!("Default{level}{}", family.suffix)).collect()
}

/// Checks the names of policies against all Resiliencies of the namespace, and that the target apps and Components
/// exist.
pub fn together(report: &mut Report<'_>, namespace: &Namespace<'_>, index: &Index<'_>) {
    let is_certain = namespace.is_listed(Kind::Resiliency);
    names(report, &namespace.policies, if is_certain { Severity::Error } else { Severity::Warning });
    let targets = &report.object.spec()["targets"];
    // An app target is an ID, `ID.NAMESPACE`, the name of an HTTPEndpoint, or a URL.
    let apps = entries(&targets["apps"]).filter(|(name, _)| !name.contains("://"));
    for (name, at) in apps.filter(|(name, _)| namespace.get(Kind::HttpEndpoint, name).is_none()) {
        let absent = match name.split_once('.') {
            Some((app, other)) => index.namespace(other).and_then(|other| other.absent_app(app)),
            None => namespace.absent_app(name),
        };
        if let Some(absent) = absent {
            report.add_absent(UNKNOWN_TARGET.reference(at).fix("write the ID of the app that is called"), absent);
        }
    }
    for (name, at) in entries(&targets["components"]) {
        if name != BUILT_IN_STORE && !namespace.components.contains_key(name) {
            let draft = UNKNOWN_TARGET.reference(at).fix("write the name of the Component");
            report.add_absent(draft, namespace.absent(Kind::Component, name));
        }
    }
}
