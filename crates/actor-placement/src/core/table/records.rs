//! Splits the changes of a table of actor hosts into records for the Raft log. The size of a record is limited, so that
//! one namespace does not delay the others.

use std::sync::Arc;

use crate::core::sidecar::host::Entry;

/// New entry of a host; `None` removes the host from the table.
pub(in crate::core) type HostChange = (Arc<str>, Option<Entry>);

/// Approximate bytes that a changed host needs in a record, in addition to its name, app id and actor types.
const HOST_FRAME: usize = 40;

/// Bytes of a name in the replicated log, which is JSON: a control character takes 6, a quote or backslash 2.
pub(in crate::core) fn logged_bytes(name: &str) -> usize {
    let written = |byte| match byte {
        b'"' | b'\\' => 2,
        ..b' ' => 6,
        _ => 1,
    };
    name.bytes().map(written).sum()
}

/// Splits the changes of a table into records of limited size; returns at least one.
pub(in crate::core) fn into_records(changes: Vec<HostChange>, record_bytes: usize) -> Vec<Vec<HostChange>> {
    let mut records = vec![Vec::new()];
    let mut filled = 0;
    for (name, entry) in changes {
        let bytes = logged_bytes(&name) + entry.as_ref().map_or(0, record_bytes_of);
        if filled > 0 && filled + bytes > record_bytes {
            records.push(Vec::new());
            filled = 0;
        }
        filled += bytes;
        if let Some(record) = records.last_mut() {
            record.push((name, entry));
        }
    }
    records
}

/// Approximate size of the entry in a record.
fn record_bytes_of(entry: &Entry) -> usize {
    HOST_FRAME + logged_bytes(&entry.id) + entry.entities.iter().map(|entity| logged_bytes(entity) + 3).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(types: usize) -> Entry {
        let entities = (0..types).map(|index| format!("type-{index}").into()).collect();
        Entry { id: "app".into(), port: 0, api_level: 20, leased: false, entities }
    }

    #[test]
    fn changes_are_split_into_records_and_none_is_lost() {
        let change = |index: usize| (Arc::from(format!("host-{index}")), (index > 0).then(|| entry(index)));
        let changes: Vec<_> = (0..50).map(change).collect();
        let records = into_records(changes.clone(), 500);
        assert!(records.len() > 10);
        assert_eq!(records.concat(), changes);
        assert_eq!(into_records(Vec::new(), 500), [Vec::new()], "an unchanged table is replicated as well");
    }

    #[test]
    fn a_record_of_control_characters_takes_no_more_of_the_log_than_others() {
        let entry = Entry { entities: vec!["\0".repeat(40).into(); 10], ..entry(0) };
        let change = |index: usize| (Arc::from(format!("host-{index}")), Some(entry.clone()));
        for record in into_records((0..50).map(change).collect(), 10_000) {
            let bytes = serde_json::to_vec(&record).unwrap().len();
            assert!(bytes < 11_000, "{bytes} bytes");
        }
    }
}
