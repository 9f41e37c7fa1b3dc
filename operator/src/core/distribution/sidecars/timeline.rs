//! Records when a sidecar listed the objects of one kind, and when it had an update stream for that kind. From these
//! times the operator infers when the sidecar was sent a version, without a record for each object.

use crate::core::Uptime;

#[derive(Debug, Clone, Copy, Default)]
pub struct Timeline {
    /// When this replica first gave the sidecar a list. It is reset when the sidecar starts again.
    first_list: Option<Uptime>,
    last_list: Option<Uptime>,
    /// Start and end of the latest period with an open stream. The end is `Uptime::MAX` while the stream is open.
    stream: Option<(Uptime, Uptime)>,
}

impl Timeline {
    /// Records the list that the sidecar gets at its start.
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

    /// When the sidecar was sent the version of an object that was published at `changed_at`; `None` if the recorded
    /// times do not show that it was.
    ///
    /// That is the time of the first list if the version existed by then, or `changed_at` if that lies in the latest
    /// period with an open stream, or else the time of the last list if that came after the change.
    pub fn sent_at(&self, changed_at: Uptime) -> Option<Uptime> {
        let has_it = |list: &Uptime| *list >= changed_at;
        let event = self.stream.filter(|(from, until)| (*from..*until).contains(&changed_at)).map(|_| changed_at);
        self.first_list.filter(has_it).or(event).or(self.last_list.filter(has_it))
    }
}
