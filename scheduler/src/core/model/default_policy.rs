//! Retries for a job without a failure policy. Dapr gives it four attempts in three seconds, which cannot outlast a
//! restart of the app. So *further attempts* follow, with growing pauses.

use jiff::SignedDuration;

use super::request::FailurePolicy;

/// Attempts that Dapr makes after the first one.
const QUICK_RETRIES: u32 = 3;
const QUICK_PAUSE: SignedDuration = SignedDuration::from_secs(1);

/// The policy that a job without one is stored with, as in upstream's scheduler. So a job that asks for exactly this
/// policy gets the further attempts too.
pub const DEFAULT_POLICY: FailurePolicy =
    FailurePolicy::Constant { interval: QUICK_PAUSE, max_retries: Some(QUICK_RETRIES) };

/// The pauses before the further attempts.
const PAUSES: [SignedDuration; 6] = [
    SignedDuration::from_secs(10),
    SignedDuration::from_mins(1),
    SignedDuration::from_mins(5),
    SignedDuration::from_mins(30),
    SignedDuration::from_hours(1),
    SignedDuration::from_hours(3),
];

/// How long the further attempts at one tick last in total, before its retries are exhausted.
pub fn retry_time() -> SignedDuration {
    PAUSES.into_iter().sum()
}

/// Whether Dapr's own attempts are used up after this many failures.
pub fn is_past_quick_retries(failures: u32) -> bool {
    failures > QUICK_RETRIES
}

/// The pause before a further attempt, after this many failures of a tick; `None` if its retries are exhausted.
/// `period` is the time from that tick to the next one, if there is one. No pause is longer, so a job continues within
/// a period of its app's return.
///
/// The limit applies to the sum of the pauses, and not to the age of the tick, because the time in which the app had no
/// sidecar must not use up its attempts.
pub fn further_pause(failures: u32, period: Option<SignedDuration>) -> Option<SignedDuration> {
    let made = failures.checked_sub(QUICK_RETRIES + 1)?;
    let longest = PAUSES[PAUSES.len() - 1].min(period.unwrap_or(SignedDuration::MAX).max(QUICK_PAUSE));
    let (mut growing, mut waited) = (PAUSES.into_iter().take_while(|pause| *pause < longest), SignedDuration::ZERO);
    let mut with_longest = i32::try_from(made).ok()?;
    for pause in growing.by_ref().take(made as usize) {
        (waited, with_longest) = (waited + pause, with_longest - 1);
    }
    (waited + longest * with_longest < retry_time()).then(|| growing.next().unwrap_or(longest))
}
