//! Reads the wall clock and the process uptime, which the I/O-free core gets as inputs. Simulations can replace both.

use std::cell::Cell;
use std::sync::{Arc, LazyLock};
use std::time::{Instant, SystemTime, UNIX_EPOCH};

use jiff::{SignedDuration, Timestamp};
use parking_lot::Mutex;

use crate::core::{ClockNews, MAX_CLOCK_SKEW, Now, Timekeeper};

/// The origin of the uptime. It is set at the first reading, which counts as the start of the process.
static START: LazyLock<Instant> = LazyLock::new(Instant::now);

thread_local! {
    /// When the simulation on this thread began, by the wall clock and by tokio's.
    static SIMULATION: Cell<Option<(Timestamp, tokio::time::Instant)>> = const { Cell::new(None) };
}

/// Makes the clocks of this thread follow tokio's time, which a simulation pauses and advances. The wall clock starts
/// at `epoch`.
pub fn simulate_clock(epoch: Timestamp) {
    SIMULATION.set(Some((epoch, tokio::time::Instant::now())));
}

fn simulated() -> Option<Now> {
    let (epoch, start) = SIMULATION.get()?;
    let uptime = start.elapsed();
    Some(Now { clock: epoch + uptime, uptime })
}

/// The uptime and the raw wall clock. For the time by which jobs are scheduled, use `Clock::read`.
pub fn read() -> Now {
    simulated().unwrap_or_else(|| Now { clock: now(), uptime: START.elapsed() })
}

pub fn now() -> Timestamp {
    if let Some(now) = simulated() {
        return now.clock;
    }
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i128::try_from(since.as_nanos()).ok().and_then(|nanos| Timestamp::from_nanosecond(nanos).ok()).unwrap_or_default()
}

/// The clock by which a replica schedules jobs. It is the wall clock, unless [`Timekeeper`] distrusts that. Clones
/// share the state.
#[derive(Clone, Debug)]
pub struct Clock(Arc<Mutex<Keeping>>);

#[derive(Debug)]
struct Keeping {
    keeper: Timekeeper,
    /// How far a simulation has set the wall clock of this replica ahead.
    shift: SignedDuration,
    /// The latest time that this clock has shown, and from which jobs may have been planned. It reveals when the time
    /// goes back.
    latest: Timestamp,
}

impl Keeping {
    fn wall(&self) -> Now {
        let now = read();
        Now { clock: now.clock.saturating_add(self.shift).unwrap_or(now.clock), ..now }
    }
}

impl Default for Clock {
    fn default() -> Self {
        let (keeper, shift) = (Timekeeper::new(read()), SignedDuration::ZERO);
        Self(Arc::new(Mutex::new(Keeping { keeper, shift, latest: Timestamp::MIN })))
    }
}

impl Clock {
    pub fn read(&self) -> Now {
        let mut keeping = self.0.lock();
        let wall = keeping.wall();
        let (now, news) = keeping.keeper.read(wall);
        keeping.latest = keeping.latest.max(now.clock);
        drop(keeping);
        news.into_iter().for_each(tell);
        now
    }

    /// The raw wall clock, even if it is currently distrusted.
    pub fn wall(&self) -> Timestamp {
        self.0.lock().wall().clock
    }

    /// Sets this replica's wall clock ahead by `ahead`. Only simulations use this.
    pub fn shift(&self, ahead: SignedDuration) {
        self.0.lock().shift = ahead;
    }

    pub fn with<T>(&self, look: impl FnOnce(&mut Timekeeper) -> T) -> T {
        look(&mut self.0.lock().keeper)
    }

    /// How far the wall clock is ahead of the time in use.
    pub fn offset(&self) -> SignedDuration {
        let used = self.read().clock;
        self.wall().duration_since(used)
    }

    /// Records that the clock has shown `time` before, so that jobs may have been planned from it. If it lies more than
    /// `MAX_CLOCK_SKEW` in the future, `take_setback` reports it.
    pub fn has_shown(&self, time: Timestamp) {
        let mut keeping = self.0.lock();
        keeping.latest = keeping.latest.max(time);
    }

    /// If the time has gone back by more than `MAX_CLOCK_SKEW`, returns the latest time that was shown before. Each
    /// setback is returned once.
    pub fn take_setback(&self) -> Option<Timestamp> {
        let (now, mut keeping) = (self.read().clock, self.0.lock());
        (keeping.latest.duration_since(now) > MAX_CLOCK_SKEW).then(|| std::mem::replace(&mut keeping.latest, now))
    }
}

fn tell(news: ClockNews) {
    let text = |ahead: SignedDuration| format!("{:#}", SignedDuration::from_secs(ahead.as_secs()));
    match news {
        ClockNews::Jumped(by) => tracing::warn!(by = text(by), "the clock has jumped: scheduling ignores the jump"),
        ClockNews::Accepted(by) => {
            tracing::warn!(by = text(by), "the clock's jump is accepted: scheduling uses the new time");
        }
        ClockNews::Outvoted(by) => {
            tracing::warn!(ahead = text(by), "the clock differs from the other replicas': scheduling uses their time");
        }
        ClockNews::Returned => tracing::info!("the clock is right again"),
    }
}
