//! Running totals of a namespace's open streams, in all and per app: their number, and the estimated bytes that they
//! add to the table of actor hosts. A stream that would push a total over its limit is refused.

use std::collections::BTreeMap;
use std::sync::Arc;

use super::bounds::{Bounds, Excess};
use super::host::Host;

/// Totals of a namespace's open streams.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(in crate::core) struct Load {
    streams: usize,
    of_app: BTreeMap<Arc<str>, LoadOfApp>,
    table_bytes: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LoadOfApp {
    streams: usize,
    table_bytes: usize,
}

impl Load {
    pub fn table_bytes(&self) -> usize {
        self.table_bytes
    }

    pub fn add(&mut self, host: &Host) {
        let table_bytes = host.table_bytes();
        self.streams += 1;
        self.table_bytes += table_bytes;
        let of_app = self.of_app.entry(host.id.clone()).or_default();
        of_app.streams += 1;
        of_app.table_bytes += table_bytes;
    }

    pub fn remove(&mut self, host: &Host) {
        let table_bytes = host.table_bytes();
        self.streams -= 1;
        self.table_bytes -= table_bytes;
        if let Some(of_app) = self.of_app.get_mut(&host.id) {
            of_app.streams -= 1;
            of_app.table_bytes -= table_bytes;
            if of_app.streams == 0 {
                self.of_app.remove(&host.id);
            }
        }
    }

    /// Fails if adding `host` would exceed a limit. `held_bytes` is the table size of the hosts that are still in the
    /// table although they have lost their stream.
    pub fn check(&self, host: &Host, held_bytes: usize, bounds: &Bounds) -> Result<(), Excess> {
        let of_app = self.of_app.get(&host.id).copied().unwrap_or_default();
        Excess::check("streams of this app ID", of_app.streams + 1, bounds.streams_of_app)?;
        Excess::check("streams of this namespace", self.streams + 1, bounds.streams)?;
        let bytes = host.table_bytes();
        let allowed = bounds.table_bytes / 4 * 3;
        Excess::check("bytes in the table of this app ID", of_app.table_bytes + bytes, allowed)?;
        let table_bytes = self.table_bytes + held_bytes + bytes;
        Excess::check("bytes in the table of this namespace", table_bytes, bounds.table_bytes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn host(name: &str, id: &str, types: usize) -> Host {
        let entities = (0..types).map(|index| format!("type-{index}").into()).collect();
        Host { name: name.into(), id: id.into(), port: 0, api_level: 20, leased: false, entities }
    }

    #[test]
    fn an_app_at_its_bound_leaves_room_for_the_others() {
        let bounds = Bounds { streams_of_app: 2, streams: 3, ..Bounds::default() };
        let mut load = Load::default();
        load.add(&host("h1", "greedy", 0));
        load.add(&host("h2", "greedy", 0));
        let refused = load.check(&host("h3", "greedy", 0), 0, &bounds).unwrap_err();
        assert_eq!(refused, Excess { what: "streams of this app ID", found: 3, allowed: 2 });
        assert_eq!(load.check(&host("h4", "modest", 0), 0, &bounds), Ok(()));
        load.add(&host("h4", "modest", 0));
        assert_eq!(load.check(&host("h5", "late", 0), 0, &bounds).unwrap_err().what, "streams of this namespace");
    }

    #[test]
    fn an_app_that_fills_its_share_of_the_table_leaves_room_for_the_others() {
        let bounds = Bounds { table_bytes: 8 * host("h1", "greedy", 10).table_bytes(), ..Bounds::default() };
        let mut load = Load::default();
        (0..6).for_each(|_| load.add(&host("h1", "greedy", 10)));
        let refused = load.check(&host("h2", "greedy", 10), 0, &bounds).unwrap_err();
        assert_eq!(refused.what, "bytes in the table of this app ID");
        assert_eq!(load.check(&host("h3", "modest", 10), 0, &bounds), Ok(()));
    }

    #[test]
    fn hosts_that_leave_make_room() {
        let (one, other) = (host("h1", "a", 10), host("h2", "b", 10));
        let bounds = Bounds { table_bytes: one.table_bytes() * 3 / 2, ..Bounds::default() };
        let mut load = Load::default();
        load.add(&one);
        assert!(load.check(&other, 0, &bounds).is_err());
        load.remove(&one);
        assert_eq!((load.clone(), load.check(&other, 0, &bounds)), (Load::default(), Ok(())));
        assert!(load.check(&other, one.table_bytes(), &bounds).is_err(), "a held host still counts");
    }
}
