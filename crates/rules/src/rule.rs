//! The table of all rules, each with its code, severity and default texts. The checks that apply them are in the module
//! `checks`. A code keeps its meaning in every release, and is never reused.

use crate::severity::Severity::{self, Error, Info, Warning};

/// What the findings with one code have in common. A finding may name a more exact effect and fix.
#[derive(Debug)]
pub struct Rule {
    /// The rule's ID, such as `DAPR1003`. In lower case it is the rule's anchor in docs/rules.md.
    pub code: &'static str,
    /// The rule's name, such as `UNKNOWN_TYPE`. In camel case it is the `reason` of conditions and Events, so it must
    /// never change.
    pub name: &'static str,
    /// The highest severity that a finding of this rule can have.
    pub severity: Severity,
    /// The mistake in a few words.
    pub title: &'static str,
    /// The usual consequence of the mistake, which is the default for a finding's `effect`.
    pub effect: &'static str,
    /// The usual remedy, which is the default for a finding's `fix`.
    pub fix: &'static str,
}

impl Rule {
    /// Looks up a rule by its code or its reason, such as `DAPR1003` or `UnknownType`, ignoring case.
    pub fn find(word: &str) -> Option<&'static Self> {
        ALL.iter().copied().find(|rule| rule.is_named(word))
    }

    /// Whether `word` is the rule's code or its reason, ignoring case.
    pub fn is_named(&self, word: &str) -> bool {
        let letters = self.name.bytes().filter(|byte| *byte != b'_');
        // The operator detects these two mistakes itself, and reports them under other reasons, which are accepted too.
        let aliases = [(&MISSING_SECRET, "SecretMissing"), (&MISSING_SECRET_KEY, "SecretKeyMissing")];
        aliases.iter().any(|(rule, reason)| *rule == self && reason.eq_ignore_ascii_case(word))
            || self.code.eq_ignore_ascii_case(word)
            || letters.eq(word.bytes().map(|byte| byte.to_ascii_uppercase()))
    }

    /// The rule's name in camel case, such as `UnknownType`. It is the `reason` of conditions and Events.
    pub fn reason(&self) -> String {
        self.name.split('_').map(|word| word[..1].to_owned() + &word[1..].to_ascii_lowercase()).collect()
    }

    /// Explanations that accompany the rule's example: the lines of the example file that start with `## `.
    pub fn remarks(&self) -> impl Iterator<Item = &'static str> {
        self.example_lines().filter_map(|line| line.strip_prefix("## "))
    }

    /// Example manifests in the form of a diff: `-` marks the lines that cause a finding, and `+` the lines that fix
    /// it.
    pub fn example(&self) -> String {
        let marked = |line: &'static str| {
            let (wrong, right) = (line.strip_suffix(" # wrong"), line.strip_suffix(" # right"));
            wrong.map(|line| ["-", line, "\n"]).or(right.map(|line| ["+", line, "\n"])).unwrap_or([" ", line, "\n"])
        };
        self.example_lines().filter(|line| !line.starts_with('#')).flat_map(marked).collect()
    }

    fn example_lines(&self) -> std::str::Lines<'static> {
        ALL.iter().position(|rule| *rule == self).map_or("", |at| EXAMPLES[at]).lines()
    }
}

impl PartialEq for Rule {
    fn eq(&self, other: &Self) -> bool {
        self.code == other.code
    }
}

impl Eq for Rule {}

macro_rules! rules {
    ($($number:literal $name:ident $severity:ident $title:literal, $effect:expr, $fix:literal;)*) => {
        $(
            #[doc = $title]
            pub static $name: Rule = Rule {
                code: concat!("DAPR", $number),
                name: stringify!($name),
                severity: $severity,
                title: $title,
                effect: $effect,
                fix: $fix,
            };
        )*

        /// All rules, sorted by code.
        pub static ALL: &[&Rule] = &[$(&$name),*];

        /// The example file of each rule, in the order of [`ALL`]. `tests/integration/examples.rs` runs the examples,
        /// and describes their format.
        static EXAMPLES: &[&str] = &[$(include_str!(concat!("../tests/examples/DAPR", $number, ".yaml"))),*];
    };
}

pub(crate) const REFUSED: &str = "the API server refuses the object";
pub(crate) const REFUSED_UNLESS_SELF_HOSTED: &str =
    "the API server refuses the object, unless it is only for `dapr run`";
pub(crate) const EXITS: &str = "sidecars that load it exit at startup";

rules! {
    1001 UNKNOWN_FIELD Error "A field does not exist",
        "kubectl refuses the object, and other tools drop the field", "remove the field, or move it to where it belongs";
    1002 UNKNOWN_API Error "A kind or API version does not exist", REFUSED, "use a kind and version of Dapr's CRDs";
    1003 UNKNOWN_TYPE Error "A component type or version does not exist",
        EXITS, "use a type from Dapr's reference of components";
    1004 MISSING_FIELD Error "A required field is missing", REFUSED, "add the field";
    1005 UNKNOWN_KEY Warning "A component does not read a key", "the key is ignored", "remove the key";
    1006 MISSING_KEY Warning "A component lacks a key that it needs",
        "the component cannot connect, or its sidecars exit at their start", "add the key to spec.metadata";
    1007 BAD_VALUE Warning "The value of a key has the wrong type",
        "the component fails to start, or ignores the value", "correct the value";
    1008 PLAIN_SECRET Warning "A credential is written in plain text",
        "everyone who may read the Component or its file has the credential", "put it into a Secret, and use secretKeyRef";
    1009 MISSING_SECRET Error "A Secret does not exist",
        "sidecars get the object without the value; with upstream's operator they get no object of this kind",
        "create the Secret in the object's namespace";
    1010 MISSING_SECRET_KEY Error "A Secret lacks a key",
        "sidecars get the object without the value", "add the key to the Secret";
    1011 MISSING_SECRET_STORE Error "A secret store does not exist for the app",
        "the sidecar starts without this object", "create the secret store in this namespace, with the app in its scopes";
    1012 SECRET_STORE_CYCLE Error "Secret stores need each other",
        "the sidecar starts without any of these stores", "let one of the stores read a Kubernetes Secret";
    1013 NO_APPS Info "A namespace has resources but no app",
        "no sidecar gets the object, because sidecars see only their own namespace", "move it to the namespace of its apps";
    1014 UNKNOWN_SCOPE Warning "A scope names no app",
        "the app that was meant does not get the object", "write the value of the app's annotation dapr.io/app-id";
    1016 TWO_ACTOR_STORES Error "An app gets two actor state stores",
        "the app's sidecars exit at their start", "keep actorStateStore in only one store, or separate them by scopes";
    1017 NO_ACTOR_STORE Error "An app has actors but no actor state store",
        "daprd 1.18 hosts none of its actors and workflows, and older ones keep no state for them",
        "give it a state store with actorStateStore: \"true\"";
    1018 UNFIT_ACTOR_STORE Error "A state store cannot hold the state of actors",
        "actors cannot read or save their state, and workflows do not work",
        "use a store with transactions, such as state.postgresql or state.redis";
    1019 KEY_PREFIX Warning "keyPrefix looks like a misspelled strategy",
        "the text itself is the prefix, so all apps share their keys", "write appid, name, namespace or none";
    1020 BAD_SCHEDULE Error "A cron schedule is invalid", EXITS, "write a schedule such as \"0 3 * * *\" or \"@every 15m\"";
    1021 CRON_ON_REPLICAS Info "A cron binding reaches several pods",
        "the binding fires in every pod", "to run once, use the jobs API or scope it to an app with one replica";
    1022 TOPIC_SCOPES Warning "The topic scopes of a pub/sub do not match",
        "the entry has no effect", "write APP=TOPIC,TOPIC;APP=TOPIC with existing app IDs";
    1023 SHARED_CONSUMER Warning "Apps share a consumer group",
        "each message reaches only one of the apps", "remove the key, so that each app has its own group";
    1024 CHANGING_CONSUMER Info "A consumer group or the place of keys changes with the pod",
        "each pod gets every message; after a restart it misses some or gets old ones again, depending on the broker",
        "unless that is meant, remove the key";
    1025 BROKEN_OUTBOX Error "An outbox is incomplete",
        "transactions on the store fail", "name a pub/sub that all apps of the store get";
    1026 IGNORED_ERRORS Info "Errors of a component are ignored",
        "if it fails to start, the sidecar is ready without it", "remove ignoreErrors if the app needs the component";
    1027 WRONG_TYPE Error "A field has the wrong type or value", REFUSED, "correct the value";
    1028 DEFINED_TWICE Warning "An object or key is defined twice", "only the last one counts", "remove or rename one of them";
    1029 VALUE_NOT_ALLOWED Warning "A key has a value that the component does not know", EXITS, "write one of these values";
    1030 BAD_NAME Error "The name of a resource is invalid",
        REFUSED, "use at most 253 lower-case letters, digits, dashes and dots";
    1031 LOOPBACK_ADDRESS Info "A component connects to its own pod",
        "the component cannot connect, unless its server or a proxy runs in each pod that gets it",
        "write the name of the server's Service";
    1032 ODD_PLACEHOLDER Info "A placeholder does not do what it seems to",
        "each app gets another value", "unless that is meant, write the name of the namespace";
    1033 SECRET_NEWLINE Warning "A value in a Secret ends in a newline",
        "the newline becomes part of the password, token or address",
        "store the value without it, for example with `printf %s` in place of `echo`";

    2001 MISSING_PUBSUB Error "The pub/sub of a Subscription does not exist for the app",
        "no message is delivered", "create the pub/sub in this namespace, with the app in its scopes";
    2002 TWO_SUBSCRIPTIONS Warning "An app subscribes twice to a topic",
        "only one of the Subscriptions gets messages", "join them into one, with routes.rules";
    2003 ROUTE_FORMS Error "The routes or scopes of a Subscription are missing or contradict each other",
        REFUSED, "keep one of the two forms";
    2004 NO_DEFAULT_ROUTE Info "A Subscription has no default route",
        "messages that match no rule are dropped", "unless that is meant, add routes.default";
    2005 BAD_MATCH Error "A routing rule is invalid", EXITS, "write a CEL expression such as event.type == \"order\"";
    2006 NO_APP_PORT Warning "A subscriber has no port", "no message is delivered", "add dapr.io/app-port to the app's pods";
    2007 DEAD_LETTER_AT_ONCE Info "A dead letter topic has no retries before it",
        "a message goes to the dead letter topic at its first failure",
        "add a Resiliency with an inbound retry for the pub/sub";
    2008 DENIED_TOPIC Error "The pub/sub does not allow a topic", "no message is delivered", "allow the topic in the pub/sub";
    2009 RULES_STAY Warning "Routing rules remain after an update as v1alpha1",
        "messages still follow the stored rules, which this object does not show", "apply it as dapr.io/v2alpha1";

    3001 UNKNOWN_TARGET Warning "A resiliency target does not exist",
        "its policies are never used", "write the app's ID or the Component's name";
    3002 SCOPED_TO_CALLEE Warning "A Resiliency is scoped to the app that is called",
        "its policies do not apply to calls of other apps, because they act in the caller's sidecar",
        "name the callers in scopes";
    3003 BAD_POLICY Error "A resiliency policy is invalid",
        "sidecars log an error and ignore the rest of this Resiliency, with its targets", "correct the value";
    3004 UNDEFINED_POLICY Error "A resiliency policy is not defined",
        "the target runs without the policy", "define the policy";
    3005 NOT_A_DEFAULT Warning "A policy looks like a default, but is none",
        "it is never used", "name it in a target, or give it the name of a default policy";
    3006 ENDLESS_RETRIES Info "Retries never end",
        "a call that always fails is retried for ever", "set maxRetries, or add a circuit breaker to the target";
    3007 UNREAD_INTERVAL Info "A retry policy has the interval of the other kind of policy",
        "the default interval applies", "set duration for a constant policy, and maxInterval for an exponential one";

    4001 MISSING_CONFIGURATION Error "The Configuration of an app does not exist",
        "the sidecar gets no certificate and does not start", "create the Configuration in the pod's namespace";
    4002 UNUSED_CONFIGURATION Info "No app uses a Configuration",
        "it has no effect, unless a daprd that was not injected has it in --config", "name it in the pods' dapr.io/config";
    4003 MISSING_HANDLER Error "A handler of a pipeline does not exist for the app",
        "requests silently skip this middleware", "create a Component with this name and type, with the app in its scopes";
    4004 BAD_TRACING Error "A setting of tracing is invalid", "no trace is exported", "correct the value";
    4005 BAD_ACCESS_POLICY Error "An access policy is invalid or never matches",
        "the default action applies instead", "correct the policy";
    4006 ACCESS_WITHOUT_MTLS Warning "Access policies are used without mTLS",
        "callers have no identity, so only the default action applies", "enable mTLS with the Helm value global.mtls.enabled";
    4007 BAD_SECRET_SCOPE Error "A secret scope is invalid or names no store",
        "all secrets of the store that was meant stay readable", "write the name of the secret store";
    4008 UNKNOWN_FEATURE Warning "A feature or API does not exist", "the entry has no effect", "remove the entry";
    4009 MTLS_OF_AN_APP Warning "An app's Configuration sets mTLS",
        "the settings are ignored", "remove spec.mtls; the Helm values global.mtls.* set mTLS for all apps";

    5001 MISPLACED_ANNOTATION Error "An annotation is on the workload, not on its pods",
        "no sidecar is injected", "move it to the annotations of the pod template";
    5002 BAD_APP_ID Error "An app ID is missing or invalid",
        "the injector refuses the pods", "set dapr.io/app-id to at most 58 lower-case letters, digits and dashes";
    5003 UNKNOWN_ANNOTATION Error "An annotation does not exist", "it is ignored", "remove the annotation";
    5004 CONFLICT Error "Settings of a pod contradict each other", "the sidecar does not work", "change one of the settings";
    5005 BAD_ANNOTATION Error "The value of an annotation is invalid", "it is ignored", "correct the value";
    5006 MISSING_IN_POD Warning "An annotation names a volume or container that the pod lacks",
        "it is ignored", "add it to the pod, or correct the name";
    5007 MISSING_POD_SECRET Error "A Secret of the sidecar does not exist",
        "the pod stays in CreateContainerConfigError", "create the Secret with this key in the pod's namespace";
    5008 NO_TOKEN Error "A pod lacks the token that its sidecar needs",
        "the sidecar exits at its start", "add the annotation dapr.io/disable-builtin-k8s-secret-store: \"true\" to the pods";
    5009 AUTOSCALER_WITHOUT_REQUEST Warning "An autoscaler needs a request that the sidecar lacks",
        "the utilization is unknown and nothing scales, unless the installation or a LimitRange sets the request",
        "give the sidecar a request, or use a metric of the type ContainerResource";
    5010 SHARED_APP_ID Warning "Different apps have the same ID",
        "calls and messages are spread over both apps", "give each app its own dapr.io/app-id";
    5011 DEPRECATED_ANNOTATION Info "An annotation is deprecated", "a later sidecar may ignore it", "use its successor, with the value that the finding prints";
    5012 NO_SIDECAR Error "A running pod asked for a sidecar and has none",
        "the app cannot reach Dapr", "make sure that the injector runs, then delete the pod";
    5013 UNUSED_ANNOTATION Warning "An annotation needs another one", "it is ignored", "add the other annotation";
    5014 UNDECLARED_APP_PORT Warning "No container declares the app's port",
        "the sidecar waits for the port and never becomes ready, unless the app listens there",
        "correct dapr.io/app-port, or declare the port";
    5015 ENDLESS_JOB Info "A Job waits for its sidecar",
        "the Job never completes, unless the app calls /v1.0/shutdown or the installation makes the sidecar a native one",
        "add the annotation dapr.io/enable-native-sidecar: \"true\" to the pods";

    6001 NOT_RELOADED Warning "A resource is newer than a sidecar that does not reload it",
        "the sidecar runs without the change", "restart the app's pods";
    6002 ENDPOINT_HIDES_APP Warning "An HTTPEndpoint has the name of an app",
        "calls go to the endpoint instead of the app", "rename the HTTPEndpoint";
}
