//! A source of random numbers that a simulation can seed.
//!
//! openraft draws a node's election timeouts; this crate draws node ids and cluster ids. The
//! simulation seeds its thread, so that a seed gives the same run again.

use std::cell::Cell;
use std::convert::Infallible;

use rand_10::{Rng as _, TryRng};

thread_local! {
    static SEED: Cell<Option<u64>> = const { Cell::new(None) };
}

/// Makes all later random numbers of nodes on this thread a deterministic function of `seed`.
pub fn seed_thread(seed: u64) {
    SEED.set(Some(seed));
}

/// Random number generator of openraft. Draws from the thread's seed, if it has one.
#[derive(Debug, Default)]
pub struct Random;

impl TryRng for Random {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        // The upper bits are mixed better.
        Ok(u32::try_from(self.next_u64() >> 32).unwrap_or_default())
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        let Some(seed) = SEED.get() else { return Ok(rand_10::random()) };
        let next = seed.wrapping_add(0x9e37_79b9_7f4a_7c15);
        SEED.set(Some(next));
        Ok(mix(next))
    }

    fn try_fill_bytes(&mut self, dest: &mut [u8]) -> Result<(), Infallible> {
        for chunk in dest.chunks_mut(8) {
            chunk.copy_from_slice(&self.next_u64().to_le_bytes()[..chunk.len()]);
        }
        Ok(())
    }
}

/// Returns a random number above 0.
pub fn random_id() -> u64 {
    Random.next_u64().max(1)
}

/// Spreads a counter over all 64 bits (splitmix64).
pub fn mix(counter: u64) -> u64 {
    let a = (counter ^ (counter >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let b = (a ^ (a >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    b ^ (b >> 31)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seeded_thread_draws_the_same_again() {
        let draw = |seed| {
            seed_thread(seed);
            [Random.next_u64(), Random.next_u64()]
        };
        assert_eq!(draw(1), draw(1));
        assert_ne!(draw(1), draw(2));
        assert_ne!(draw(1)[0], draw(1)[1]);
    }

    #[test]
    fn an_unseeded_thread_draws_at_random() {
        let draws = std::thread::spawn(|| (Random.next_u64(), Random.next_u64())).join().expect("no panic");
        assert_ne!(draws.0, draws.1);
    }
}
