//! Plans the second round of requests for the health of apps. From the sidecars' first answers, it chooses which
//! sidecars to scrape again, and which Services and names to look up in the cluster.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use literals::names::is_subdomain;

use super::evidence::Answers;
use crate::core::facts::backend::Backend;
use crate::core::facts::pod::Pod;
use crate::core::facts::resource::Survey;
use crate::core::traffic::{Kind, Peer};

/// Max number of `backends` to look up, and separately of `unreached` names.
const MAX_LOOKUPS: usize = 50;

pub struct Questions<'a> {
    /// The pods to scrape again: those whose sidecar has had failures, and those that publish to a topic on which a
    /// subscriber has failed.
    pub suspects: Vec<&'a Pod>,
    /// The Services behind the apps' Components, to be checked for ready endpoints. Those of Components that have
    /// failed come first.
    pub backends: Vec<Backend>,
    /// The names of apps and Components that failed requests may never have reached, to be searched for in other
    /// namespaces. The flag is true for a Component.
    pub unreached: Vec<(String, bool)>,
}

impl<'a> Questions<'a> {
    pub fn new(survey: &'a Survey, answers: &HashMap<String, Answers>) -> Self {
        let failed = || answers.values().flat_map(Answers::flows).filter(|(_, counts)| counts.errors > 0.0);
        let topics: BTreeSet<_> =
            failed().filter(|(it, _)| it.kind == Kind::Consume).map(|(it, _)| &it.topic).collect();
        let publishes = |(peer, _): (&Peer, _)| peer.kind == Kind::Publish && topics.contains(&peer.topic);
        let unreached =
            failed().filter(|(peer, it)| it.is_of_api && peer.kind != Kind::Actor && is_subdomain(&peer.name));
        let unreached: BTreeSet<_> =
            unreached.map(|(peer, _)| (peer.name.clone(), peer.kind.has_component())).collect();
        let (mut suspects, mut urgencies) = (Vec::new(), BTreeMap::<_, (bool, bool)>::new());
        for (pod, answers) in survey.pods.iter().filter_map(|pod| Some((pod, answers.get(&pod.path())?))) {
            let (app_id, has_failures) = (pod.app_id.as_deref().unwrap_or_default(), answers.has_failures());
            suspects.extend(answers.reading().filter(|_| has_failures || answers.flows().any(publishes)).map(|_| pod));
            for one in survey.resources.iter().filter(|one| one.namespace == pod.namespace && one.allows(app_id)) {
                for backend in &one.backends {
                    let urgency = urgencies.entry(backend).or_default();
                    *urgency = (has_failures && answers.blames(&one.name), has_failures).max(*urgency);
                }
            }
        }
        let mut backends: Vec<_> = urgencies.keys().copied().cloned().collect();
        backends.sort_by_key(|backend| std::cmp::Reverse(urgencies[backend]));
        backends.truncate(MAX_LOOKUPS);
        Self { suspects, backends, unreached: unreached.into_iter().take(MAX_LOOKUPS).collect() }
    }
}
