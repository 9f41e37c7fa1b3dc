//! Random numbers without a shared generator. Each depends only on the seed and on what it decides, so that the order
//! of tasks does not matter.

use std::time::Duration;

pub fn roll(seed: u64, key: &[u64]) -> u64 {
    key.iter().fold(mix(seed), |state, part| mix(state ^ part.wrapping_mul(0x9e37_79b9_7f4a_7c15)))
}

pub fn between(draw: u64, least: Duration, max: Duration) -> Duration {
    let span = u64::try_from(max.saturating_sub(least).as_micros()).unwrap_or(u64::MAX).max(1);
    least + Duration::from_micros(draw % span)
}

/// True in `often` of a thousand cases.
pub fn per_mille(draw: u64, often: u64) -> bool {
    draw % 1000 < often
}

fn mix(state: u64) -> u64 {
    let a = state.wrapping_add(0x9e37_79b9_7f4a_7c15);
    let b = (a ^ (a >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let c = (b ^ (b >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    c ^ (c >> 31)
}
