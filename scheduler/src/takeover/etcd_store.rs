//! Reconstructs the keys of upstream's etcd: it loads them from the database, and then replays the write-ahead log.
//!
//! Upstream records a tick in a transaction that compares the revision of the job's key. For the replay to decide these
//! transactions as etcd did, revisions are counted exactly as in etcd: one for each request that changes a key.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{Read, Seek};
use std::ops::Bound;

use prost::Message;
use proto::etcd::alarm_request::Action;
use proto::etcd::compare::{Relation, Target};
use proto::etcd::log_entry::Type;
use proto::etcd::logged_request::Request;
use proto::etcd::request_op::Request as Operation;
use proto::etcd::{
    AlarmMember, Compare, DeleteRangeRequest, KeyValue, LogEntry, LoggedRequest, PutRequest, TxnRequest,
};

use super::bolt::Bolt;
use super::error::Error;

const DAMAGED: Error = Error::Database("an entry cannot be decoded");

/// The newest version of every key.
#[derive(Debug, Default)]
pub(super) struct EtcdStore {
    pub keys: BTreeMap<Vec<u8>, KeyValue>,
    pub revision: i64,
    /// Term of the last applied log entry.
    pub term: u64,
    /// Index of the last applied log entry.
    pub index: u64,
    leases: BTreeSet<i64>,
    /// The active alarms, as member id and alarm type, for example for a lack of disk space. While there is one, etcd
    /// refuses puts and new leases, but still deletes keys.
    alarms: BTreeSet<(u64, i32)>,
}

impl EtcdStore {
    /// An empty store. A new etcd starts at revision 1.
    pub(super) fn new() -> Self {
        Self { revision: 1, ..Self::default() }
    }

    pub(super) fn load(file: impl Read + Seek) -> Result<Self, Error> {
        let mut database = Bolt::open(file)?;
        let mut store = Self::new();
        database.each("key", |revision, entry| store.load_key(revision, entry))?;
        database.each("meta", |name, value| {
            let number = value.first_chunk().copied().map(u64::from_be_bytes);
            match (name, number) {
                (b"consistent_index", Some(index)) => store.index = index,
                (b"term", Some(term)) => store.term = term,
                // The last revision may have been a deletion, which compaction has removed.
                (b"scheduledCompactRev" | b"finishedCompactRev", Some(revision)) => {
                    store.revision = store.revision.max(revision.cast_signed());
                }
                _ => {}
            }
            Ok(())
        })?;
        database.each("lease", |id, _| {
            store.leases.insert(i64::from_be_bytes(*id.first_chunk().ok_or(DAMAGED)?));
            Ok(())
        })?;
        database.each("alarm", |alarm, _| {
            let AlarmMember { member, alarm } = AlarmMember::decode(alarm).map_err(|_| DAMAGED)?;
            store.alarms.insert((member, alarm));
            Ok(())
        })?;
        Ok(store)
    }

    /// Applies one entry of the database's bucket `key`, which is ordered by revision. `revision` is the entry's key in
    /// that bucket: 8 bytes for the revision, `_`, 8 bytes for the number of the change within the revision, and a
    /// final `t` if it is a deletion.
    fn load_key(&mut self, revision: &[u8], entry: &[u8]) -> Result<(), Error> {
        let entry = KeyValue::decode(entry).map_err(|_| DAMAGED)?;
        self.revision = i64::from_be_bytes(*revision.first_chunk().ok_or(DAMAGED)?);
        if revision.get(17) == Some(&b't') {
            self.keys.remove(&entry.key);
        } else {
            self.keys.insert(entry.key.clone(), entry);
        }
        Ok(())
    }

    /// Applies a log entry. Supports the requests of upstream's scheduler and of the `dapr` CLI.
    pub(super) fn apply(&mut self, entry: &LogEntry) {
        (self.term, self.index) = (entry.term, entry.index);
        if entry.r#type() != Type::Request {
            return;
        }
        // Skip requests of etcd's v2 API, which only concern its members. They either fail to decode as this type, or
        // have the field `v2`.
        let request = LoggedRequest::decode(&*entry.data).ok().filter(|request| request.v2.is_empty());
        let changes = match request.and_then(|request| request.request) {
            Some(Request::Put(put)) => self.transact(vec![Operation::RequestPut(put)]),
            Some(Request::DeleteRange(delete)) => self.transact(vec![Operation::RequestDeleteRange(delete)]),
            Some(Request::Txn(TxnRequest { compare, success, failure })) => {
                let operations = if compare.iter().all(|compare| self.holds(compare)) { success } else { failure };
                self.transact(operations.into_iter().filter_map(|operation| operation.request).collect())
            }
            Some(Request::LeaseGrant(lease)) => {
                if self.alarms.is_empty() {
                    self.leases.insert(lease.id);
                }
                0
            }
            Some(Request::LeaseRevoke(lease)) if self.leases.remove(&lease.id) => {
                self.keys.extract_if(.., |_, entry| entry.lease == lease.id).count()
            }
            Some(Request::Alarm(alarm)) => {
                let member = (alarm.member, alarm.alarm);
                match alarm.action() {
                    Action::Get => false,
                    Action::Activate => self.alarms.insert(member),
                    Action::Deactivate => self.alarms.remove(&member),
                };
                0
            }
            _ => 0,
        };
        self.revision = self.revision.saturating_add(i64::from(changes > 0));
    }

    /// Carries out all operations or none. Returns the number of changes.
    fn transact(&mut self, operations: Vec<Operation>) -> usize {
        let is_possible = |operation: &Operation| match operation {
            Operation::RequestPut(put) => {
                self.alarms.is_empty() && (put.lease == 0 || self.leases.contains(&put.lease))
            }
            Operation::RequestRange(_) | Operation::RequestDeleteRange(_) => true,
        };
        if !operations.iter().all(is_possible) {
            return 0;
        }
        let change = |operation| match operation {
            Operation::RequestRange(_) => 0,
            Operation::RequestPut(put) => self.put(put),
            Operation::RequestDeleteRange(delete) => self.delete(delete),
        };
        operations.into_iter().map(change).sum()
    }

    fn put(&mut self, PutRequest { key, value, lease }: PutRequest) -> usize {
        let mod_revision = self.revision.saturating_add(1);
        let before = self.keys.get(&key);
        let create_revision = before.map_or(mod_revision, |entry| entry.create_revision);
        let version = before.map_or(0, |entry| entry.version).saturating_add(1);
        let entry = KeyValue { key: key.clone(), create_revision, mod_revision, version, value, lease };
        self.keys.insert(key, entry);
        1
    }

    fn delete(&mut self, DeleteRangeRequest { key, range_end, .. }: DeleteRangeRequest) -> usize {
        let end = match &*range_end {
            [] => return usize::from(self.keys.remove(&key).is_some()),
            [0] => Bound::Unbounded,
            end if end <= &*key => return 0,
            _ => Bound::Excluded(range_end),
        };
        self.keys.extract_if((Bound::Included(key), end), |_, _| true).count()
    }

    fn holds(&self, compare: &Compare) -> bool {
        let missing = KeyValue::default();
        let found = self.keys.get(&compare.key);
        let entry = found.unwrap_or(&missing);
        let order = match &compare.target {
            Some(Target::Version(version)) => entry.version.cmp(version),
            Some(Target::CreateRevision(revision)) => entry.create_revision.cmp(revision),
            Some(Target::ModRevision(revision)) => entry.mod_revision.cmp(revision),
            Some(Target::Value(value)) if found.is_some() => entry.value.cmp(value),
            Some(Target::Value(_)) | None => return false,
        };
        match compare.result() {
            Relation::Equal => order.is_eq(),
            Relation::Greater => order.is_gt(),
            Relation::Less => order.is_lt(),
            Relation::NotEqual => order.is_ne(),
        }
    }
}

#[cfg(test)]
mod tests {
    use proto::etcd::{AlarmRequest, LeaseGrantRequest, LeaseRevokeRequest, RequestOp};

    use super::*;

    fn put(key: &str, lease: i64) -> PutRequest {
        PutRequest { key: key.into(), value: b"value".to_vec(), lease }
    }

    fn delete(key: &str, end: &str) -> DeleteRangeRequest {
        DeleteRangeRequest { key: key.into(), range_end: end.into(), prev_kv: false }
    }

    fn operation(operation: Operation) -> RequestOp {
        RequestOp { request: Some(operation) }
    }

    /// The keys after these requests, separated by spaces, and the revision.
    fn after(requests: impl IntoIterator<Item = Request>) -> (String, i64) {
        let mut store = EtcdStore::new();
        for (index, request) in (1..).zip(requests) {
            let data = LoggedRequest { request: Some(request), ..LoggedRequest::default() }.encode_to_vec();
            store.apply(&LogEntry { term: 1, index, data, ..LogEntry::default() });
        }
        let keys: Vec<_> = store.keys.keys().map(|key| String::from_utf8_lossy(key)).collect();
        (keys.join(" "), store.revision)
    }

    #[test]
    fn during_an_alarm_about_missing_space_keys_are_only_deleted() {
        let alarm = |action: Action| Request::Alarm(AlarmRequest { action: action.into(), member: 1, alarm: 1 });
        let mixed = [Operation::RequestDeleteRange(delete("b", "")), Operation::RequestPut(put("refused", 0))];
        let success = mixed.map(operation).into();
        let requests = [
            Request::Put(put("a", 0)),
            Request::Put(put("b", 0)),
            alarm(Action::Activate),
            Request::Put(put("refused", 0)),
            Request::Txn(TxnRequest { success, ..TxnRequest::default() }),
            Request::DeleteRange(delete("a", "")),
            alarm(Action::Deactivate),
            Request::Put(put("c", 0)),
        ];
        assert_eq!(after(requests), ("b c".into(), 1 + 4));
    }

    #[test]
    fn keys_end_with_their_lease_and_need_one_that_exists() {
        let requests = [
            Request::LeaseGrant(LeaseGrantRequest { id: 7 }),
            Request::Put(put("leased", 7)),
            Request::Put(put("lasting", 0)),
            Request::Put(put("refused", 8)),
            Request::LeaseRevoke(LeaseRevokeRequest { id: 7 }),
            Request::LeaseRevoke(LeaseRevokeRequest { id: 7 }),
        ];
        assert_eq!(after(requests), ("lasting".into(), 1 + 3));
    }

    #[test]
    fn deletions_take_one_key_a_range_or_all_from_a_key_on() {
        for (key, end, left) in [
            ("b", "", "a c d"),
            ("b", "d", "a d"),
            ("b", "\0", "a"),
            ("\0", "\0", ""),
            ("b", "a", "a b c d"),
            ("x", "", "a b c d"),
        ] {
            let puts = ["a", "b", "c", "d"].map(|key| Request::Put(put(key, 0)));
            let (keys, revision) = after(puts.into_iter().chain([Request::DeleteRange(delete(key, end))]));
            assert_eq!((&*keys, revision), (left, 5 + i64::from(left != "a b c d")), "{key:?} to {end:?}");
        }
    }

    #[test]
    fn a_condition_selects_the_operations_of_a_transaction() {
        for (key, target, result, holds) in [
            ("missing", Target::CreateRevision(0), Relation::Equal, true),
            ("missing", Target::Value(Vec::new()), Relation::Equal, false),
            ("key", Target::CreateRevision(2), Relation::Equal, true),
            ("key", Target::ModRevision(3), Relation::Equal, true),
            ("key", Target::ModRevision(3), Relation::Greater, false),
            ("key", Target::Version(3), Relation::Less, true),
            ("key", Target::Value(b"value".to_vec()), Relation::NotEqual, false),
        ] {
            let case = format!("{key} {target:?} {result:?}");
            let compare = vec![Compare { result: result.into(), key: key.into(), target: Some(target) }];
            let [success, failure] = ["yes", "no"].map(|key| vec![operation(Operation::RequestPut(put(key, 0)))]);
            // The second put changes the version and the last revision.
            let puts = [(); 2].map(|()| Request::Put(put("key", 0)));
            let (keys, _) = after(puts.into_iter().chain([Request::Txn(TxnRequest { compare, success, failure })]));
            assert_eq!(keys, if holds { "key yes" } else { "key no" }, "{case}");
        }
    }
}
