//! What applications may notice of each fault. The tables of `docs/disruptions.md` are generated from these bounds.

/// A time in milliseconds, with its row in the manual.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Promise {
    pub ms: i64,
    pub cause: &'static str,
    /// The beginning of a sentence, which "up to" and the time complete.
    pub effect: &'static str,
}

macro_rules! promises {
    ($($table:literal { $($(#[$reason:meta])* $name:ident = $ms:expr, $cause:literal, $effect:literal;)* })*) => {
        $($($(#[$reason])* pub const $name: Promise = Promise { ms: $ms, cause: $cause, effect: $effect };)*)*
        #[cfg(test)]
        const TABLES: &[(&str, &[Promise])] = &[$(($table, &[$($name),*])),*];
    };
}

/// No call fails, and no job is refused or lost. It holds wherever the manual has no row.
pub const NOTHING: Promise = Promise { ms: 0, cause: "", effect: "" };

promises! {
    "actors" {
        /// A pod is replaced, and sidecars finish their running turns.
        ACTORS_MOVE = 10_000,
            "Replicas of placement are replaced, killed, added or removed, or nine hosts start at once.",
            "Calls of actors wait";
        /// Outside of this code: these stop all calls and finish all turns whenever another sidecar joins.
        ACTORS_OF_1_17 = 10_000 + 5_000,
            "With sidecars of 1.17, nine hosts start at once, or upstream's placement is replaced.",
            "Calls of actors wait";
        /// Outside of this code: gRPC in daprd gives an attempt to connect 20 s.
        ONLY_REPLICA = 20_000 + 10_000,
            "The only replica of placement is evicted, or you scale from or to one replica.",
            "Calls of actors wait";
        /// Outside of this code: for the first endpoint of a Service, kube-proxy removes the rule that refuses
        /// connections before it adds the one that forwards them. An attempt in between gets no answer, and gRPC gives
        /// it 20 s.
        FIRST_ENDPOINT = 20_000 + 10_000,
            "You move actors between placement and the scheduler.",
            "Most calls wait as when placement is replaced, but those of single sidecars wait";
        HOST_STOPS = 10_000, "A host stops.", "The calls that run in it fail for";
        SUSPENDED = 20_000 + 10_000, "A sidecar is suspended for 20 s.", "Its actors wait";
    }
    "jobs" {
        ACKNOWLEDGED = 5_000, "No replica of the scheduler is lost.", "Scheduling a job takes";
        /// Comes on top of each delay of jobs. A sidecar needs a second, and a busy machine two more.
        RECONNECT = 3_000, "Sidecars reconnect, as in a rollout of the scheduler.", "Jobs are late by";
        FOLLOWER_LOST = 3_100, "A follower of the scheduler is lost.", "That delays the jobs on its streams by";
        LEADER_LOST = 2_100 + 2_500, "The leader of the scheduler is lost.", "That delays all jobs by";
        /// TCP needs up to 4 s to repeat what was lost.
        SHORT_PARTITION = 10_000 + 4_000,
            "A replica of the scheduler is cut off for 10 s.",
            "Requests wait or fail for";
        REQUESTS_WAIT = 15_000, "The scheduler has no leader.", "Before requests fail, they wait";
        SINGLE_SCHEDULER = 30_000,
            "You scale the scheduler from or to one replica.",
            "Jobs wait, and new ones may be refused, for";
    }
    "nodes" {
        /// Outside of this code: Kubernetes waits 50 s for a node, and looks every 5 s. daprd's last attempt to connect
        /// through a Service then takes 20 s, and the next one follows after a second.
        /// The hold of a host with a lease, 60 s, ends within that time.
        STILL_IN_SERVICES = 50_000 + 5_000 + 20_000 + 1_000,
            "The failed node has a host of actors, or a replica of placement.",
            "Calls of actors wait or fail for";
        /// Outside of this code: a sidecar sends requests there until it has a new list of schedulers. For that it
        /// needs DNS and a Service, which lead to the silent node for the time above.
        OUTDATED_LIST = STILL_IN_SERVICES.ms,
            "The failed node has a replica of the scheduler.",
            "Some new jobs fail for";
        /// Outside of this code: a sidecar closes a silent connection after 15 s, and waits up to 20 s for a new one.
        UNANSWERED = 15_000 + 20_000, "A request goes to the scheduler on the failed node.", "It may fail, and waits";
        /// Outside of this code: the acceptance manifests end a call after 30 s, and open their circuit breaker for
        /// 60 s.
        WITHOUT_DNS = 55_000 + 30_000 + 60_000,
            "The failed node has a DNS server. Calls time out after 30 s, and open a circuit breaker for 60 s.",
            "Service invocations fail for";
    }
    "one replica" {
        /// A stopping replica delivers nothing while it waits 4 s for results, and 2 s to leave the list.
        OWN_STOPS = 4_000 + 2_000, "Its replica is replaced, or you change the value.", "The sidecar's jobs wait";
        /// A new leader lists a lost replica for another 2 s.
        OWN_LOST = LEADER_LOST.ms + 2_000, "Its replica crashes.", "Its jobs wait, and new ones may be refused, for";
        /// TCP needs up to 4 s to repeat what was lost.
        OWN_CUT_OFF = SHORT_PARTITION.ms,
            "Its replica is cut off for 10 s, or the sidecar cannot reach it for that time.",
            "Its jobs and requests wait, and requests may fail, for";
        /// Outside of this code: a sidecar may need a new list through the Service, which still leads to the silent node.
        OWN_SILENT = OUTDATED_LIST.ms, "The node of its replica fails.", "Its jobs wait, and new ones fail, for";
    }
    "upgrades" {
        /// Outside of this code: it tries each of three addresses that it has once resolved for 20 s.
        ACTORS_OF_1_16 = 3 * 20_000 + 10_000,
            "An upgrade replaces placement, and sidecars of 1.16 try its old addresses.",
            "Their actors wait";
        /// Outside of this code: upstream's scheduler lists deleted pods, a request waits 30 s at one, and daprd takes
        /// the next list only afterwards. That can happen with two lists in a row.
        SCHEDULER_EXCHANGED = 2 * 30_000 + 10_000, "You replace upstream's scheduler, or roll back to it.", "Jobs wait";
        /// This already begins with the first pod, which is replaced 40 s before the others.
        REFUSED_IN_EXCHANGE = 40_000 + 70_000,
            "An application schedules jobs while upstream's scheduler leaves or returns.",
            "Some of its new jobs fail for";
        /// Outside of this code: DNS names the deleted pods for 30 s, and a sidecar waits 20 s at each that it tries.
        /// The samples give a call up after 30 s.
        WITHOUT_HOOKS = 30_000 + 20_000 + 10_000,
            "You replace upstream's placement, or roll back to it, without hooks, as Argo CD does.",
            "Calls of actors wait or time out for";
        CONVERSION = 2_000, "You replace upstream's operator, or roll back to it.", "Subscriptions may be unreadable for";
        /// Outside of this code: upstream's placement elects a leader 2 to 4 s after its start. It then adds hosts one
        /// by one, so daprd cancels the calls that have piled up after 2 s, and repeats them a second later.
        UPSTREAMS_PLACEMENT = 10_000 + 4_000 + 3_000, "You roll back to upstream's placement.", "Calls of actors wait";
        /// Outside of this code: members of upstream's etcd find each other only by DNS, which is cached for 30 s. Its
        /// store may then have the lease of a pod from before the upgrade, which it names as placement's leader for
        /// 20 s.
        UPSTREAMS_ETCD = 30_000 + 20_000 + 10_000,
            "You roll back to upstream, and the scheduler places actors in both releases.",
            "Calls of actors wait";
    }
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
    NodeDrained,
    /// Sidecars have a lease, or short keepalives.
    NodeSilent {
        has_dns: bool,
    },
    /// With `oneReplicaPerSidecar` before or afterwards, pods of the scheduler are replaced one by one.
    OwnSchedulerRolled,
    /// With that value, the replica of a sidecar is killed.
    OwnSchedulerLost,
    /// With that value, a sidecar cannot reach its replica for 10 s.
    OwnSchedulerCutOff,
    /// With that value, the node with a sidecar's replica is silent. Sidecars have short keepalives.
    OwnSchedulerSilent {
        has_dns: bool,
    },
    /// An upgrade from the last release, or to other values.
    UpgradedFromOurs,
    /// An upgrade from the last release, in which placement goes from or to a single replica.
    UpgradedAndResized,
    /// An upgrade from upstream.
    Upgraded {
        with_1_17: bool,
    },
    /// A rollback to upstream.
    RolledBack {
        scheduler_places: bool,
    },
    /// An upgrade from upstream, or the way back, without the chart's hooks.
    WithoutHooks {
        goes_back: bool,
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
            Self::NodeDrained => Bounds { actors_fail: HOST_STOPS, deliveries: FOLLOWER_LOST, ..UNNOTICED },
            Self::NodeSilent { has_dns } => {
                let invocations_fail = if has_dns { WITHOUT_DNS } else { NOTHING };
                Bounds {
                    actors: STILL_IN_SERVICES,
                    actors_fail: STILL_IN_SERVICES,
                    invocations_fail,
                    lists: OUTDATED_LIST,
                    new_jobs_fail: OUTDATED_LIST,
                    ..silent(UNANSWERED)
                }
            }
            Self::OwnSchedulerRolled => Bounds { deliveries: OWN_STOPS, ..Self::SchedulerRolled.bounds() },
            Self::OwnSchedulerLost => without_jobs(OWN_LOST),
            Self::OwnSchedulerCutOff => Bounds { deliveries: OWN_CUT_OFF, ..silent(OWN_CUT_OFF) },
            Self::OwnSchedulerSilent { has_dns } => {
                let with_all = Self::NodeSilent { has_dns }.bounds();
                Bounds { deliveries: OWN_SILENT, lists: NOTHING, ..with_all }
            }
            Self::UpgradedFromOurs => {
                Bounds { actors: ACTORS_MOVE, oldest_actors: ACTORS_OF_1_16, ..without_jobs(LEADER_LOST) }
            }
            Self::UpgradedAndResized => Bounds { actors: ONLY_REPLICA, ..Self::UpgradedFromOurs.bounds() },
            Self::Upgraded { with_1_17 } => Bounds { actors: moving(with_1_17), ..exchanged },
            Self::RolledBack { scheduler_places } => {
                let actors = if scheduler_places { UPSTREAMS_ETCD } else { UPSTREAMS_PLACEMENT };
                Bounds { actors, forgets_new_jobs: true, ..exchanged }
            }
            Self::WithoutHooks { goes_back } => {
                Bounds { actors: WITHOUT_HOOKS, actors_fail: WITHOUT_HOOKS, forgets_new_jobs: goes_back, ..exchanged }
            }
        }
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

    fn time(self) -> String {
        format!("{} s", std::time::Duration::from_millis(self.ms.unsigned_abs()).as_secs_f32())
    }
}

impl std::fmt::Display for Promise {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if *self == NOTHING {
            return f.write_str("docs/disruptions.md promises that no call fails and no job is refused or lost");
        }
        write!(f, "docs/disruptions.md promises: {} {} up to {}.", self.cause, self.effect, self.time())
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::*;

    const END: &str = "<!-- End of what is generated. -->";

    #[test]
    fn the_manual_lists_every_bound() {
        let mut page = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../docs/disruptions.md")).unwrap();
        for (name, promises) in TABLES {
            let mut table = String::from("| situation | what applications notice |\n|---|---|\n");
            for promise in *promises {
                writeln!(table, "| {} | {} up to **{}**. |", promise.cause, promise.effect, promise.time()).unwrap();
            }
            let begin = format!("<!-- Generated from e2e/src/traffic/bounds.rs by `make golden`: {name} -->\n");
            let (before, rest) = page.split_once(&begin).expect("the page has a place for each table");
            let (_, after) = rest.split_once(END).unwrap();
            page = format!("{before}{begin}{table}{END}{after}");
        }
        testkit::golden(env!("CARGO_MANIFEST_DIR"), "../docs/disruptions.md", &page);
    }
}
