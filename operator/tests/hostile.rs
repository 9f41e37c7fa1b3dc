//! Reviews that anybody can send to `/convert`. A program of its own, because it measures its memory.
#![allow(clippy::unwrap_used, reason = "assertions of a test")]

use std::fmt::Write as _;

use operator::core::conversion::answer;
use testkit::process::memory_mib;

/// About the bytes of each review.
const BYTES: usize = 1 << 20;
/// A map of all keys of such a review takes 16 MiB.
const MEMORY_MIB: u64 = 10;

/// A review of Subscriptions with these further members.
fn review(from: &str, to: &str, members: &str, count: usize) -> String {
    let object = format!(r#"{{"apiVersion":"dapr.io/{from}","kind":"Subscription",{members}}}"#);
    let objects = vec![object; count].join(",");
    format!(r#"{{"request":{{"uid":"u","desiredAPIVersion":"dapr.io/{to}","objects":[{objects}]}}}}"#)
}

#[test]
fn memory_and_answer_are_proportional_to_the_bytes_of_a_review() {
    let keys = (0..BYTES / 10).fold(String::new(), |mut keys, key| {
        write!(keys, r#""{key:x}":0,"#).unwrap();
        keys
    });
    let long_route = |character: &str| format!(r#""spec":{{"route":"{}"}}"#, character.repeat(32 << 10));
    let annotation =
        format!(r#""dapr.io/v2alpha1-form":"{{\"spec\":{{\"scopes\":[{}\"\"]}}}}""#, r#"\"a\","#.repeat(BYTES / 6));
    let reviews = [
        review("v2alpha1", "v1alpha1", &format!(r#"{keys}"spec":{{}}"#), 1),
        review("v2alpha1", "v1alpha1", &format!(r#""spec":{{"routes":{{{keys}"default":"/"}}}}"#), 1),
        review("v1alpha1", "v2alpha1", &format!(r#""metadata":{{"annotations":{{{keys}"a":""}}}},"spec":{{}}"#), 1),
        review("v1alpha1", "v2alpha1", &format!(r#""metadata":{{"annotations":{{{annotation}}}}},"spec":{{}}"#), 1),
        review("v2alpha1", "v1alpha1", &long_route("<"), 32),
        review("v2alpha1", "v1alpha1", &long_route(r"\\"), 16),
    ];
    let before = memory_mib("self", "VmHWM");
    for (number, review) in reviews.iter().enumerate() {
        let answer = answer(review).unwrap();
        assert_eq!(answer.refusal, None, "review {number}");
        let (grown, times) = (memory_mib("self", "VmHWM") - before, answer.review.len() * 10 / review.len());
        assert!(grown < MEMORY_MIB, "review {number}: {grown} MiB");
        assert!(times <= 30, "review {number}: the answer has {times} tenths of its bytes");
    }
}
