//! What applications may notice of each fault, with the sentences of the manual that promise it.

/// A time in milliseconds, and where the manual names it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Promise {
    pub ms: i64,
    /// A file in `docs`.
    pub page: &'static str,
    pub sentence: &'static str,
}

macro_rules! promises {
    ($($(#[$reason:meta])* $name:ident = $ms:expr, $page:literal, $sentence:literal;)*) => {
        $($(#[$reason])* pub const $name: Promise = Promise { ms: $ms, page: $page, sentence: $sentence };)*
        #[cfg(test)]
        const PROMISES: &[Promise] = &[$($name),*];
    };
}

promises! {
    NOTHING = 0, "disruptions.md", "Unless this page says otherwise, no call fails and no job is refused or lost.";
    /// Comes on top of each delay of jobs. A sidecar needs a second, and a busy machine two more.
    RECONNECT = 3_000, "disruptions.md", "Jobs can be 3 s late while sidecars reconnect.";
    ACKNOWLEDGED = 5_000, "disruptions.md", "Scheduling a job takes at most 5 s while no replica is lost.";
    FOLLOWER_LOST = 3_100, "scheduler.md", "The loss of a follower delays the jobs on its streams by up to 3.1 s.";
    LEADER_LOST = 2_100 + 2_500, "scheduler.md", "The loss of the leader delays all jobs by up to 4.6 s";
    REQUESTS_WAIT = 15_000, "scheduler.md", "Without a leader, requests wait for up to 15 s";
    /// TCP needs up to 4 s to repeat what was lost.
    SHORT_PARTITION = 10_000 + 4_000, "disruptions.md", "If it is cut off for 10 s, requests wait or fail for up to 14 s.";
    /// A pod is replaced, and sidecars finish their running turns.
    ACTORS_MOVE = 10_000, "disruptions.md", "Calls of actors wait up to 10 s";
    HOST_STOPS = 10_000, "disruptions.md", "Calls that run in a stopping pod fail, for up to 10 s.";
    /// Outside of this code: these stop all calls and finish all turns whenever another sidecar joins.
    ACTORS_OF_1_17 = 10_000 + 5_000, "disruptions.md", "or 15 s with sidecars of 1.17";
    /// Outside of this code: it tries each of three addresses that it has once resolved for 20 s.
    ACTORS_OF_1_16 = 3 * 20_000 + 10_000, "disruptions.md", "Those of 1.16 wait up to 70 s";
    SUSPENDED = 20_000 + 10_000, "disruptions.md", "If a sidecar is suspended for 20 s, its actors wait up to 30 s.";
    /// Outside of this code: gRPC in daprd gives an attempt to connect 20 s.
    ONLY_REPLICA = 20_000 + 10_000, "disruptions.md", "If the only replica is evicted, they wait up to 30 s";
    /// Outside of this code: for the first endpoint of a Service, kube-proxy removes the rule that refuses connections
    /// before it adds the one that forwards them. An attempt in between gets no answer, and gRPC gives it 20 s.
    FIRST_ENDPOINT = 20_000 + 10_000, "disruptions.md", "those of single sidecars may wait up to 30 s";
    /// Outside of this code: a sidecar closes a silent connection after 15 s, and waits up to 20 s for a new one.
    UNANSWERED = 15_000 + 20_000, "disruptions.md", "A request to its scheduler waits up to 35 s";
    /// Outside of this code: a sidecar sends requests there until it has a new list of schedulers. For that it needs DNS
    /// and a Service, which lead to the silent node for the time below.
    OUTDATED_LIST = STILL_IN_SERVICES.ms, "disruptions.md", "Some new jobs can therefore fail for up to 76 s.";
    /// Outside of this code: Kubernetes waits 50 s for a node, and looks every 5 s. daprd's last attempt to connect
    /// through a Service then takes 20 s, and the next one follows after a second.
    STILL_IN_SERVICES = 50_000 + 5_000 + 20_000 + 1_000, "disruptions.md", "Actors work again within 76 s";
    /// Outside of this code: the acceptance manifests end a call after 30 s, and open their circuit breaker for 60 s.
    WITHOUT_DNS = 55_000 + 30_000 + 60_000, "disruptions.md", "they work again within 145 s";
    /// Outside of this code: daprd sends placement no keepalives.
    UNTIL_RESTART = 7_200_000, "limits.md", "those of that replica keep their old table for two hours";
    /// Outside of this code: members of upstream's etcd find each other only by DNS, which is cached for 30 s. Its
    /// store may then have the lease of a pod from before the upgrade, which it names as placement's leader for 20 s.
    UPSTREAMS_ETCD = 30_000 + 20_000 + 10_000, "upgrade.md", "actors then wait up to 60 s";
    /// Outside of this code: upstream's placement elects a leader 2 to 4 s after its start. It then adds hosts one by
    /// one, so daprd cancels the calls that have piled up after 2 s, and repeats them a second later.
    UPSTREAMS_PLACEMENT = 10_000 + 4_000 + 3_000, "disruptions.md", "In a rollback, calls of actors wait up to 17 s";
    SCHEDULER_UPGRADED = 30_000 + 10_000, "disruptions.md", "jobs wait and new ones may be refused for up to 40 s";
    /// Outside of this code: upstream's scheduler lists deleted pods, a request waits 30 s at one, and daprd takes the
    /// next list only afterwards. That can happen with two lists in a row.
    SCHEDULER_EXCHANGED = 2 * 30_000 + 10_000, "disruptions.md", "Its jobs then wait up to 70 s";
    /// This already begins with the first pod, which is replaced 40 s before the others.
    REFUSED_IN_EXCHANGE = 40_000 + 70_000, "disruptions.md", "some of its new ones fail for up to 110 s";
    SINGLE_SCHEDULER = 30_000, "disruptions.md", "jobs wait and new ones may be refused for up to 30 s";
    CONVERSION = 2_000, "disruptions.md", "Subscriptions may be unreadable for 2 s";
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// Anything that happens to the operator, sentry or the injector, also a root rotation.
    Unnoticed,
    /// Replicas of placement are replaced, killed, added or removed.
    PlacementChanged,
    /// Pods of the scheduler are replaced one by one.
    SchedulerRolled,
    /// Placement and the scheduler change between three and five replicas.
    Resized,
    /// The same from or to a single replica.
    ResizedWithSingle,
    SchedulerFollowerLost,
    SchedulerLeaderLost,
    /// For 10 s.
    SchedulerLeaderCutOff,
    /// The volume of one replica, which may lead. New jobs are refused for lack of space as long as it is full.
    SchedulerVolumeFull,
    HostsScaled {
        with_1_17: bool,
    },
    /// For 20 s.
    SidecarSuspended,
    NodeDrained {
        has_only_placement: bool,
    },
    /// `strands_sidecars`: it has a replica of placement, whose sidecars have no short keepalives.
    NodeSilent {
        has_dns: bool,
        strands_sidecars: bool,
    },
    /// An upgrade from an earlier release of this control plane, or to other values.
    UpgradedFromOurs,
    /// An upgrade from upstream.
    Upgraded {
        with_1_17: bool,
    },
    /// A rollback to upstream.
    RolledBack {
        scheduler_places: bool,
    },
}

#[derive(Debug, Clone, Copy)]
pub struct Bounds {
    /// For how long calls of each of these kinds may fail. Other kinds never may.
    pub invocations_fail: Promise,
    pub actors_fail: Promise,
    pub new_jobs_fail: Promise,
    /// For how long a sidecar runs no actors.
    pub actors: Promise,
    /// The same for 1.16.5, if that is longer.
    pub oldest_actors: Promise,
    /// For how long the scheduler delivers nothing.
    pub deliveries: Promise,
    /// For how long a request to the scheduler gets no answer, not even an error.
    pub answers: Promise,
    /// For how long a sidecar gets no new list of schedulers. 1.16.5 has no streams meanwhile.
    pub lists: Promise,
    /// Upstream's scheduler continues with the jobs that it had.
    pub forgets_new_jobs: bool,
}

const UNNOTICED: Bounds = Bounds {
    invocations_fail: NOTHING,
    actors_fail: NOTHING,
    new_jobs_fail: NOTHING,
    actors: NOTHING,
    oldest_actors: NOTHING,
    deliveries: NOTHING,
    answers: NOTHING,
    lists: NOTHING,
    forgets_new_jobs: false,
};

impl Fault {
    pub fn bounds(self) -> Bounds {
        let without_jobs = |time| Bounds { deliveries: time, new_jobs_fail: time, ..UNNOTICED };
        let silent = |time| Bounds { deliveries: LEADER_LOST, answers: time, lists: time, ..without_jobs(time) };
        let moving = |with_1_17| if with_1_17 { ACTORS_OF_1_17 } else { ACTORS_MOVE };
        let exchanged = Bounds { deliveries: SCHEDULER_EXCHANGED, new_jobs_fail: REFUSED_IN_EXCHANGE, ..UNNOTICED };
        match self {
            Self::Unnoticed => UNNOTICED,
            Self::PlacementChanged => Bounds { actors: ACTORS_MOVE, ..UNNOTICED },
            Self::SchedulerRolled => Bounds { lists: FOLLOWER_LOST, ..UNNOTICED },
            Self::Resized => Bounds { actors: ACTORS_MOVE, deliveries: LEADER_LOST, ..UNNOTICED },
            Self::ResizedWithSingle => Bounds { actors: ONLY_REPLICA, ..without_jobs(SINGLE_SCHEDULER) },
            Self::SchedulerFollowerLost => without_jobs(FOLLOWER_LOST),
            Self::SchedulerLeaderLost | Self::SchedulerVolumeFull => without_jobs(LEADER_LOST),
            Self::SchedulerLeaderCutOff => silent(SHORT_PARTITION),
            Self::HostsScaled { with_1_17 } => {
                Bounds { actors: moving(with_1_17), actors_fail: HOST_STOPS, ..UNNOTICED }
            }
            Self::SidecarSuspended => Bounds { actors: SUSPENDED, ..UNNOTICED },
            Self::NodeDrained { has_only_placement } => {
                let actors = if has_only_placement { ONLY_REPLICA } else { NOTHING };
                Bounds { actors, actors_fail: HOST_STOPS, deliveries: FOLLOWER_LOST, ..UNNOTICED }
            }
            Self::NodeSilent { has_dns, strands_sidecars } => {
                let actors = if strands_sidecars { UNTIL_RESTART } else { STILL_IN_SERVICES };
                let invocations_fail = if has_dns { WITHOUT_DNS } else { NOTHING };
                Bounds {
                    actors,
                    actors_fail: actors,
                    invocations_fail,
                    lists: OUTDATED_LIST,
                    new_jobs_fail: OUTDATED_LIST,
                    ..silent(UNANSWERED)
                }
            }
            Self::UpgradedFromOurs => {
                Bounds { actors: ACTORS_MOVE, oldest_actors: ACTORS_OF_1_16, ..without_jobs(SCHEDULER_UPGRADED) }
            }
            Self::Upgraded { with_1_17 } => Bounds { actors: moving(with_1_17), ..exchanged },
            Self::RolledBack { scheduler_places } => {
                let actors = if scheduler_places { UPSTREAMS_ETCD } else { UPSTREAMS_PLACEMENT };
                Bounds { actors, forgets_new_jobs: true, ..exchanged }
            }
        }
    }
}

impl Bounds {
    /// Whether actors only work again in new pods.
    pub fn needs_restart(&self) -> bool {
        self.actors == UNTIL_RESTART
    }
}

impl Promise {
    #[must_use]
    pub fn or_longer(self, other: Self) -> Self {
        if other.ms > self.ms { other } else { self }
    }

    /// Fails if a time that a test has measured itself is longer.
    pub fn allows(self, what: &str, time: std::time::Duration) -> anyhow::Result<()> {
        programs::progress::say(format!("{what} for {time:.1?}, allowed {} ms", self.ms));
        anyhow::ensure!(i64::try_from(time.as_millis())? <= self.ms, "{what} for {time:.1?}, but {self}");
        Ok(())
    }
}

impl std::fmt::Display for Promise {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "docs/{} says \"{}\"", self.page, self.sentence)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bound_is_the_time_in_a_sentence_of_the_manual() {
        for promise in PROMISES {
            let page = std::fs::read_to_string(release::workspace().join("docs").join(promise.page)).unwrap();
            let page = page.split_whitespace().collect::<Vec<_>>().join(" ");
            assert!(page.contains(promise.sentence), "it is not true that {promise}");
            let time = match promise.ms {
                0 => "no call fails".to_owned(),
                7_200_000 => "two hours".to_owned(),
                ms => format!(" {} s", f64::from(i32::try_from(ms).unwrap()) / 1_000.0),
            };
            assert!(promise.sentence.contains(&time), "the bound is{time}, but {promise}");
        }
    }
}
