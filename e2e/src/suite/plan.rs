//! Decides which tests run, and arranges them so that the cluster changes rarely.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::iter::from_fn;

use anyhow::{Result, ensure};
use rand::SeedableRng;
use rand::rngs::StdRng;
use rand::seq::SliceRandom;

use super::needs::{Lane, Test};
use super::options::{Options, Shard};

/// Tests that run side by side.
pub type Stage = Vec<Test>;

pub struct Plan {
    /// These tests follow those of the background, at the lowest priority.
    pub spare: Vec<Test>,
    /// These need no cluster, and run one after the other.
    pub background: Vec<Test>,
    /// The stages before the background. New clusters and several tests at once leave it no CPU time.
    pub before: Vec<Stage>,
    /// The stages beside it, which mostly wait.
    pub beside: Vec<Stage>,
    /// The stages after it, from the first timed one on.
    pub after: Vec<Stage>,
}

pub fn select(all: &[Test], options: &Options) -> Result<Vec<Test>> {
    let names = |only: &str, test: &Test| test.file() == only || only.contains("::") && test.name().starts_with(only);
    for only in &options.only {
        let files = Vec::from_iter(all.iter().map(Test::file).collect::<BTreeSet<_>>()).join(", ");
        ensure!(all.iter().any(|test| names(only, test)), "ONLY: no test is {only:?}; the files are {files}");
    }
    let is_wanted = |test: &&Test| match &options.only[..] {
        [] => test.needs.suite == options.suite(),
        only => only.iter().any(|only| names(only, test)),
    };
    let is_kept = |test: &&Test| !options.skip.iter().any(|text| test.name().contains(text));
    let selected: Vec<_> = all.iter().filter(is_wanted).filter(is_kept).copied().collect();
    ensure!(!selected.is_empty(), "--skip {:?} leaves no test", options.skip);
    match options.shard {
        Some(shard) => part_of(selected, shard),
        None => Ok(selected),
    }
}

/// Deals the stages out in turn. Neighbours in the plan take similar times, so the shards do too.
fn part_of(tests: Vec<Test>, Shard { number, count }: Shard) -> Result<Vec<Test>> {
    let Plan { spare, background, before, beside, after } = arrange(tests, None);
    let stages = [before, beside, after, background.into_iter().chain(spare).map(|test| vec![test]).collect()].concat();
    ensure!(count <= stages.len(), "SHARD is {number}/{count}, but the tests have only {} stages", stages.len());
    Ok(stages.into_iter().skip(number - 1).step_by(count).flatten().collect())
}

pub fn arrange(mut tests: Vec<Test>, shuffle: Option<u64>) -> Plan {
    match shuffle {
        Some(seed) => {
            tests.shuffle(&mut StdRng::seed_from_u64(seed));
            // The last test of a series may leave the installation in any state, so no other may follow it.
            for test in &mut tests {
                test.needs.series = None;
            }
        }
        None => tests.sort_by_cached_key(|Test { needs, .. }| {
            // Other platforms come first or last, so that the usual cluster is created only once.
            let is_late = needs.platform.is_some() == needs.is_timed;
            (needs.is_timed, is_late, needs.bed, needs.spoils, Reverse(needs.release()), needs.series)
        }),
    }
    let [spare, background] = [Lane::SpareTime, Lane::Background]
        .map(|lane| tests.extract_if(.., |test| test.needs.lane() == lane).collect());
    let shares = |test: &Test| test.needs.lane() == Lane::SharedCluster;
    let place = |test: &Test| (test.needs.platform, test.needs.release());
    let stages = tests.chunk_by(|one, next| shares(one) && shares(next) && place(one) == place(next));
    let mut stages = stages.map(<[Test]>::to_vec).peekable();
    let mut take_while = |holds: &dyn Fn(&Test) -> bool| from_fn(|| stages.next_if(|stage| holds(&stage[0]))).collect();
    let before = take_while(&|test| test.needs.platform.is_some() && !test.needs.is_timed || shares(test));
    let beside = take_while(&|test| !test.needs.is_timed);
    Plan { spare, background, before, beside, after: stages.collect() }
}

#[cfg(test)]
mod tests {
    use cluster::mode::{IpFamily, Platform};
    use serde_json::json;

    use super::super::needs::{Needs, OWN_NAMESPACE, PROCESSES, SPARE_TIME, WHOLE_CONTROL_PLANE};
    use super::*;

    fn test(module: &'static str, function: &'static str, needs: Needs) -> Test {
        Test { module, function, needs, run: || Ok(()) }
    }

    fn functions(tests: &[Test]) -> String {
        tests.iter().map(|test| test.function).collect()
    }

    #[test]
    fn a_file_or_the_start_of_a_name_selects_tests_and_a_typo_is_an_error() {
        let all = [
            test("suite::quick", "a", PROCESSES.short()),
            test("suite::compat_x", "b", PROCESSES),
            test("suite::compat_x", "c", PROCESSES),
            test("suite::compat_xy", "d", PROCESSES),
        ];
        let selected = |only: &[&str]| {
            let only = only.iter().map(ToString::to_string).collect();
            select(&all, &Options { compat: true, only, ..Options::default() }).map(|tests| functions(&tests))
        };
        assert_eq!(selected(&[]).unwrap(), "bcd");
        assert_eq!(selected(&["compat_x"]).unwrap(), "bc");
        assert_eq!(selected(&["compat_x::c", "quick"]).unwrap(), "ac");
        assert!(selected(&["quick", "compat"]).unwrap_err().to_string().ends_with("compat_x, compat_xy, quick"));
    }

    #[test]
    fn each_test_is_in_one_shard_and_a_stage_stays_together() {
        let all = [
            ("a", OWN_NAMESPACE),
            ("b", PROCESSES),
            ("c", OWN_NAMESPACE),
            ("d", WHOLE_CONTROL_PLANE),
            ("e", PROCESSES.timed()),
        ];
        let all = all.map(|(function, needs)| test("file", function, needs.short()));
        let shard = |text: &str| {
            let options = Options { shard: Some(text.parse().ok()?), shuffle: Some(7), ..Options::default() };
            select(&all, &options).ok().map(|tests| functions(&tests))
        };
        assert_eq!(["1/3", "2/3", "3/3"].map(|text| shard(text).unwrap()), ["acb", "d", "e"]);
        for wrong in ["0/3", "4/3", "1/0", "1/5", "2", "a/b"] {
            assert_eq!(shard(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn only_tests_in_namespaces_with_the_same_values_share_a_stage_and_timed_ones_come_last() {
        let elsewhere = WHOLE_CONTROL_PLANE.on(Platform::with(IpFamily::Ipv6));
        let tests = [
            ("a", PROCESSES.timed()),
            ("b", WHOLE_CONTROL_PLANE.spoiling()),
            ("c", OWN_NAMESPACE),
            ("d", OWN_NAMESPACE.values(|| json!({ "other": 1 }))),
            ("e", WHOLE_CONTROL_PLANE),
            ("f", OWN_NAMESPACE),
            ("g", PROCESSES),
            ("h", SPARE_TIME),
            ("i", elsewhere.timed()),
            ("j", elsewhere),
        ];
        let plan = arrange(tests.map(|(function, needs)| test("file", function, needs)).into(), None);
        assert_eq!([functions(&plan.background), functions(&plan.spare)], ["g", "h"]);
        let names = |stages: Vec<Stage>| stages.iter().map(|stage| functions(stage)).collect::<Vec<_>>().join(" ");
        assert_eq!([plan.before, plan.beside, plan.after].map(names), ["j cf d", "e b", "a i"]);
    }

    #[test]
    fn the_tests_of_a_series_follow_each_other_and_share_nothing_in_a_random_order() {
        let in_series = WHOLE_CONTROL_PLANE.in_series("one");
        let tests = [("a", in_series), ("b", WHOLE_CONTROL_PLANE), ("c", in_series)];
        let tests = tests.map(|(function, needs)| test("file", function, needs));
        assert_eq!(functions(&arrange(tests.into(), None).beside.concat()), "bac");
        let series: Vec<_> = arrange(tests.into(), Some(7)).beside.concat().iter().map(|it| it.needs.series).collect();
        assert_eq!(series, [None; 3]);
    }
}
