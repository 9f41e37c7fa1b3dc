//! How sidecars handle orders, and their faults. `who` is the index of a sidecar.

use std::sync::Arc;
use std::time::Duration;

use actor_placement::core::{Operation, SidecarVersion, StreamId};
use proto::placement::v1::Host as WireHost;

use super::{Cluster, Happening, KEEPALIVE, Seen, TYPES};
use crate::Fault;
use crate::chance::between;
use crate::lease::TIMER;
use crate::ms;
use crate::stream::{Heard, acknowledgement, report};

/// How long 1.17 waits for the UPDATE after a LOCK.
const LOCK_TIMER: Duration = Duration::from_secs(5);

impl Cluster {
    /// Whether this is the sidecar's current stream. A sidecar that is frozen or drains handles the event later.
    fn concerns(&mut self, who: usize, stream: StreamId, what: &Happening) -> bool {
        let sidecar = &self.pods[who].sidecar;
        if sidecar.stream != Some(stream) || !sidecar.alive {
            return false;
        }
        let thawed = sidecar.frozen_until.max(sidecar.drains_until);
        if self.due < thawed {
            self.schedule(thawed, what.clone());
            return false;
        }
        true
    }

    pub(super) fn deliver(&mut self, who: usize, stream: StreamId, order: &Heard) -> Seen {
        if !self.concerns(who, stream, &Happening::ToSidecar(who, stream, order.clone())) {
            return Seen::Nothing;
        }
        let now = self.now();
        let pod = &mut self.pods[who];
        let reply = match order {
            Heard::Order(order) if self.leases && pod.sidecar.version == SidecarVersion::V118 => {
                let reply = pod.sidecar.obey_leased(now, order);
                pod.is_leased |= pod.sidecar.is_renewed;
                reply
            }
            Heard::Order(order) => pod.sidecar.obey(now, order),
            Heard::Merged(merged) => Some(pod.sidecar.assume(now, merged)),
        };
        let Some(reply) = reply else { return Seen::Moved };
        let message = acknowledgement(&pod.sidecar, pod.namespace, (reply.operation, reply.version));
        let (version, drains_until) = (pod.sidecar.version, pod.sidecar.drains_until);
        if pod.is_leased && reply.operation == Operation::Lock {
            self.schedule(now + TIMER, Happening::Timeout(who, stream, now));
        }
        if version == SidecarVersion::V117 && reply.operation == Operation::Lock {
            self.schedule(now + LOCK_TIMER, Happening::LockTimeout(who, stream, reply.version));
        }
        debug_assert_ne!(reply.operation, Operation::Report);
        if now < drains_until {
            self.schedule(drains_until, Happening::Drained(who, stream, message));
        } else if let Some(at) = self.arrival(stream, false, reply.after) {
            self.schedule(at, Happening::ToServer(stream, message));
        }
        Seen::Moved
    }

    pub(super) fn drained(&mut self, who: usize, stream: StreamId, message: WireHost) {
        if self.pods[who].sidecar.stream == Some(stream)
            && let Some(at) = self.arrival(stream, false, Duration::ZERO)
        {
            self.schedule(at, Happening::ToServer(stream, message));
        }
    }

    /// Calls begin only while the sidecar is certainly connected, so that it is known when a hold of it can begin.
    pub(super) fn begin_long_calls(&mut self, who: usize, length: Duration) {
        let now = self.now();
        if self.is_steady_since(now.saturating_sub(KEEPALIVE)) {
            self.pods[who].sidecar.begin_long_calls(now, length, &TYPES);
        }
    }

    /// A 1.17 sidecar closes its stream, unless it has got an UPDATE or another LOCK since the LOCK of this version.
    pub(super) fn time_out_lock(&mut self, who: usize, stream: StreamId, version: u64) -> Seen {
        if !self.concerns(who, stream, &Happening::LockTimeout(who, stream, version)) {
            return Seen::Nothing;
        }
        let sidecar = &self.pods[who].sidecar;
        let is_ended = self.lines.get(&stream).is_none_or(|line| line.ended);
        let waits = sidecar.lock_version == version && !sidecar.got_update && !is_ended;
        let Some(locked) = sidecar.locked_since.filter(|_| waits) else { return Seen::Nothing };
        self.hang_up(who);
        self.come_back(who, stream, false);
        Seen::GaveUp { who, locked }
    }

    /// The sidecar gives its stream up, as those from 1.19 on do.
    pub(super) fn time_out(&mut self, who: usize, stream: StreamId, since: Duration) -> Seen {
        if !self.concerns(who, stream, &Happening::Timeout(who, stream, since))
            || self.pods[who].sidecar.timer.runs_since != Some(since)
        {
            return Seen::Nothing;
        }
        let replica = usize::try_from(stream.replica).expect("a few");
        let has_paused =
            self.network.is_suspended(replica) || self.resumed_at.get(&replica).is_some_and(|at| since < *at);
        let is_excused = has_paused || self.pods[who].sidecar.was_frozen;
        self.hang_up(who);
        self.come_back(who, stream, true);
        Seen::Expired { who, is_excused }
    }

    pub(super) fn end_seen(&mut self, who: usize, stream: StreamId, lost: bool) -> Seen {
        if !self.concerns(who, stream, &Happening::EndSeen(who, stream, lost)) {
            return Seen::Nothing;
        }
        self.lines.remove(&stream);
        self.come_back(who, stream, lost)
    }

    /// Deactivates its actors, lets turns end, and reconnects.
    pub(super) fn come_back(&mut self, who: usize, stream: StreamId, lost: bool) -> Seen {
        let now = self.now();
        self.pods[who].outlived_lease = self.overdue.streams.get(&stream).map(|(_, leased)| *leased);
        let sidecar = &mut self.pods[who].sidecar;
        let drain = if sidecar.table.is_some() { sidecar.drain } else { Duration::ZERO };
        if lost {
            sidecar.lose_replica(now);
        } else {
            sidecar.lose_stream();
        }
        sidecar.drained_at = sidecar.drained_at.max(sidecar.calls.until);
        let drained = sidecar.calls.until.max(now + drain);
        let wait = between(self.roll(&[7, stream.seq]), ms(250), ms(750));
        self.schedule(drained + wait, Happening::Connect(who));
        Seen::Moved
    }

    /// The sidecar's end of the stream is closed. The replica notices that soon, or by keepalive if the sidecar
    /// vanished.
    pub(super) fn hang_up(&mut self, who: usize) {
        self.pods[who].sidecar.calls.disown();
        if let Some(stream) = self.pods[who].sidecar.stream
            && let silent = self.vanishes(stream)
            && let Some(at) = self.arrival(stream, false, if silent { KEEPALIVE } else { Duration::ZERO })
        {
            self.schedule(at, Happening::Gone(stream));
            if silent && self.pods[who].sidecar.version == SidecarVersion::V119 {
                self.pods[who].silence_noticed_at = at;
            }
        }
    }

    /// Whether the sidecar does not close the connection of this stream when it hangs up.
    pub(super) fn vanishes(&self, stream: StreamId) -> bool {
        self.roll(&[11, stream.seq]).is_multiple_of(4)
    }

    pub(super) fn crash(&mut self, who: usize) -> Seen {
        self.hang_up(who);
        let sidecar = &mut self.pods[who].sidecar;
        sidecar.die();
        Seen::Moved
    }

    pub(super) fn restart(&mut self, who: usize) {
        let sidecar = &mut self.pods[who].sidecar;
        if !sidecar.alive {
            sidecar.alive = true;
            sidecar.frozen_until = Duration::ZERO;
            self.schedule(self.now(), Happening::Connect(who));
        }
    }

    /// The connection breaks. The sidecar notices it first; placement cannot prevent what runs until then.
    pub(super) fn reset(&mut self, who: usize) -> Seen {
        let sidecar = &self.pods[who].sidecar;
        let Some(stream) = sidecar.stream.filter(|_| self.now() >= sidecar.frozen_until) else {
            return Seen::Nothing;
        };
        self.hang_up(who);
        self.come_back(who, stream, false)
    }

    pub(super) fn freeze(&mut self, who: usize, length: Duration) {
        let now = self.now();
        let sidecar = &mut self.pods[who].sidecar;
        if now >= sidecar.frozen_until {
            sidecar.frozen_until = now + length;
            sidecar.was_frozen = true;
        }
    }

    pub(super) fn greed(&mut self, who: usize, until: Duration) -> Seen {
        let now = self.now();
        if now >= until {
            return Seen::Nothing;
        }
        self.pods[who].was_greedy = true;
        let draw = self.roll(&[13, who as u64, u64::try_from(now.as_micros()).expect("a minute")]);
        self.schedule(now + between(draw, ms(2), ms(30)), Happening::Greed(who, until));
        if self.fault == Fault::SaturatedDisks {
            for index in 0..self.replicas.len() {
                self.harm(index, Some(testkit::disk::Harm::Slow(ms(1400))));
            }
        }
        let types: Vec<_> = (0..TYPES.len()).map(|bit| draw >> (20 + bit) & 1 == 1).collect();
        self.retype(who, &types)
    }

    pub(super) fn retype(&mut self, who: usize, chosen: &[bool]) -> Seen {
        let types = TYPES.iter().zip(chosen).filter(|(_, is)| **is).map(|(name, _)| Arc::from(*name)).collect();
        let now = self.now();
        let sidecar = &mut self.pods[who].sidecar;
        sidecar.retype(types);
        if sidecar.alive && now >= sidecar.frozen_until {
            self.report(who);
        }
        Seen::Moved
    }

    pub(super) fn report(&mut self, who: usize) {
        let pod = &self.pods[who];
        let message = report(&pod.sidecar, pod.namespace);
        if let Some(stream) = pod.sidecar.stream
            && let Some(at) = self.arrival(stream, false, Duration::ZERO)
        {
            self.schedule(at, Happening::ToServer(stream, message));
        }
    }

    /// 1.16 reports every second. The others repeat their report, in case it was lost in a freeze.
    pub(super) fn heartbeat(&mut self, who: usize) {
        let sidecar = &self.pods[who].sidecar;
        let connected = sidecar.alive && self.now() >= sidecar.frozen_until && sidecar.stream.is_some();
        if connected && (sidecar.version == SidecarVersion::V116 || sidecar.was_frozen) {
            self.report(who);
        }
        self.schedule(self.now() + ms(1000), Happening::Heartbeat(who));
    }
}
