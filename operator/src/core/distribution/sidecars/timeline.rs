//! When a sidecar listed a kind, and when it had a stream of it.

use crate::core::Uptime;

#[derive(Debug, Clone, Copy, Default)]
pub struct Timeline {
    /// Since the start of the sidecar.
    first_list: Option<Uptime>,
    last_list: Option<Uptime>,
    /// From and until when it last had a stream; until `Uptime::MAX` while it has one.
    stream: Option<(Uptime, Uptime)>,
}

impl Timeline {
    /// The sidecar starts, and gets the objects.
    pub fn started(&mut self, now: Uptime) {
        (self.first_list, self.last_list) = (Some(now), Some(now));
    }

    pub fn listed(&mut self, now: Uptime) {
        self.first_list.get_or_insert(now);
        self.last_list = Some(now);
    }

    pub fn connected(&mut self, now: Uptime) {
        self.stream = Some((now, Uptime::MAX));
    }

    pub fn disconnected(&mut self, now: Uptime) {
        self.stream = self.stream.map(|(from, _)| (from, now));
    }

    pub fn first_list(&self) -> Option<Uptime> {
        self.first_list
    }

    /// When the sidecar was sent a version of this time: in its first list, in an event, or else in its last list.
    pub fn sent_at(&self, changed_at: Uptime) -> Option<Uptime> {
        let has_it = |list: &Uptime| *list >= changed_at;
        let event = self.stream.filter(|(from, until)| (*from..*until).contains(&changed_at)).map(|_| changed_at);
        self.first_list.filter(has_it).or(event).or(self.last_list.filter(has_it))
    }
}
