//! Compares the sidecar of a running pod with the one that the injector would add to a new pod now.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::core::v1::{Container, EnvVar, Pod, PodSpec, Sysctl};
use rules::sidecar::annotations::SKIPPED;

use crate::core::facts::certificate::{Certificate, RetiredRoots, Trust};
use crate::core::facts::pod::SIDECAR;
use crate::core::facts::seen::Seen;
use crate::core::output::mask::quote;
use crate::core::output::words::some;

/// The environment variables that the injector sets by itself, apart from the trust anchors. Variables from other
/// webhooks are not compared, because they may differ between a dry run and every real pod.
const VARIABLES: [&str; 8] = [
    "NAMESPACE",
    "POD_NAME",
    "DAPR_CONTROLPLANE_NAMESPACE",
    "DAPR_CONTROLPLANE_TRUST_DOMAIN",
    "DAPR_HOST_IP",
    "DAPR_API_TOKEN",
    "APP_API_TOKEN",
    "GOMEMLIMIT",
];
/// The variable in which the injector lists the names of the variables that it has set from the pod's annotations.
const ANNOTATED: &str = "DAPR_ENV_KEYS";
/// The prefix of the sysctls that the injector sets.
const KEEPALIVES: &str = "net.ipv4.tcp_keepalive_";

/// The parts of a sidecar that are compared.
#[derive(Clone, Debug)]
pub struct Sidecar {
    image: String,
    /// The command-line arguments, as the list of values of each flag.
    arguments: BTreeMap<String, Vec<String>>,
    variables: BTreeMap<String, EnvVar>,
    sysctls: Vec<Sysctl>,
    anchors: Vec<Certificate>,
}

pub fn container(spec: &PodSpec) -> Option<&Container> {
    spec.containers.iter().chain(spec.init_containers.iter().flatten()).find(|container| container.name == SIDECAR)
}

impl Sidecar {
    pub fn of(pod: &Pod) -> Option<Self> {
        let daprd = container(pod.spec.as_ref()?)?;
        let (mut arguments, mut flag) = (BTreeMap::<String, Vec<String>>::new(), "the command");
        for word in daprd.command.iter().chain(&daprd.args).flatten() {
            let mut value = Some(word.as_str());
            if word.starts_with("--") {
                (flag, value) = word.split_once('=').map_or((word.as_str(), None), |(flag, value)| (flag, Some(value)));
            }
            arguments.entry(flag.into()).or_default().extend(value.map(String::from));
        }
        // The app ID is not compared, because it may default to the pod's name, which differs in the dry run.
        arguments.remove("--app-id");
        let variables: BTreeMap<_, _> = daprd.env.iter().flatten().map(|it| (it.name.clone(), it.clone())).collect();
        let sysctls = pod.spec.iter().flat_map(|spec| &spec.security_context).flat_map(|it| &it.sysctls).flatten();
        let sysctls = sysctls.filter(|sysctl| sysctl.name.starts_with(KEEPALIVES)).cloned().collect();
        let anchors = variables.get("DAPR_TRUST_ANCHORS");
        let anchors = Certificate::from_pem(anchors.and_then(|it| it.value.as_deref()).unwrap_or_default().as_bytes());
        Some(Self { image: daprd.image.clone().unwrap_or_default(), arguments, variables, sysctls, anchors })
    }

    /// Extracts the sidecar from the pod that a dry run returned. The error says why a restart would not bring a
    /// current sidecar: the dry run failed, no sidecar was injected, or the injector's roots are outdated.
    pub fn given(answer: &Seen<Pod>, published: &[Certificate], retired: &RetiredRoots) -> Result<Self, String> {
        let pod = answer.as_ref().map_err(|reason| format!("the dry run of a new pod fails: {reason}"))?;
        let sidecar = Self::of(pod).ok_or_else(|| {
            let skipped = pod.metadata.annotations.as_ref().and_then(|annotations| annotations.get(SKIPPED));
            let why = skipped.map_or_else(|| "the injector was not asked, or did not answer".into(), |why| quote(why));
            format!("a new pod gets no sidecar in a dry run: {why}")
        })?;
        match sidecar.lack_of(published) {
            Some(_) => Err("the injector does not have the current root yet".into()),
            None if sidecar.trusts(retired) => {
                Err("the injector still has the retired root; try again in a minute".into())
            }
            None => Ok(sidecar),
        }
    }

    pub fn trusts(&self, retired: &RetiredRoots) -> bool {
        retired.are_among(&self.anchors)
    }

    /// Describes the problem if the sidecar lacks one of the roots in `anchors`. An extra root that a rotation has
    /// since removed does not count, because each rotation would then need two restarts. `None` also if the sidecar has
    /// no roots at all, or if `anchors` is empty.
    pub fn lack_of(&self, anchors: &[Certificate]) -> Option<String> {
        match Trust::of(&self.anchors, anchors)? {
            Trust::Current => None,
            Trust::Old => Some("roots: it lacks the new root".into()),
            Trust::Foreign => Some("roots: it trusts no root of sentry".into()),
        }
    }

    fn annotated(&self) -> impl Iterator<Item = &str> {
        self.variables.get(ANNOTATED).into_iter().flat_map(|listed| &listed.value).flat_map(|names| names.split(' '))
    }

    /// Describes how this sidecar differs from `given`, the one that a new pod would get. It names flags, variables and
    /// sysctls, but never their values.
    pub fn differences(&self, given: &Self) -> Vec<String> {
        let image = (self.image != given.image).then(|| format!("image: {} instead of {}", self.image, given.image));
        let flags = self.arguments.keys().chain(given.arguments.keys());
        let flags = flags.filter(|flag| self.arguments.get(*flag) != given.arguments.get(*flag)).map(String::as_str);
        // A dry run lacks the variables from a default `dapr.io/env`. So ignore variables that only this sidecar lists
        // in `ANNOTATED`.
        let own = VARIABLES.into_iter().filter(|name| self.annotated().all(|listed| listed != *name));
        let variables = own.chain(given.annotated()).filter(|it| self.variables.get(*it) != given.variables.get(*it));
        let sysctls = self.sysctls.iter().chain(&given.sysctls);
        let sysctls = sysctls.filter(|it| self.sysctls.contains(it) != given.sysctls.contains(it)).map(|it| &*it.name);
        let named = |what, names: BTreeSet<&str>| (!names.is_empty()).then(|| format!("{what}: {}", some(names)));
        let settings = [
            named("arguments", flags.collect()),
            named("variables", variables.collect()),
            named("sysctls", sysctls.collect()),
        ];
        [image].into_iter().chain(settings).chain([self.lack_of(&given.anchors)]).flatten().collect()
    }
}
