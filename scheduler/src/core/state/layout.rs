//! The keys of the key-value rows in which store format 2 keeps the replicated state. The first byte of a key gives the
//! kind of row. A *destination* is an app or actor type in a namespace, and an *upload* is the content of a large job.
//!
//! | key | value |
//! |---|---|
//! | `d`, destination, due time, version | the key of the job; these rows are the due-time index |
//! | `h` | `Header` |
//! | `j`, key of a job | `Job` |
//! | `l`, namespace | the namespace's table of actor hosts, as JSON |
//! | `m` | the position in the Raft log up to which the rows are current |
//! | `p`, upload, number | a part of the content of a large job |
//! | `s`, destination | the total size of the destination's jobs, in bytes |

use jiff::Timestamp;

use super::rows::end_of;
use crate::core::model::job::{Trigger, UploadId, Version};
use crate::core::model::key::{Destination, Recipients};

pub const HEADER: &[u8] = b"h";
pub const META: &[u8] = b"m";
/// The key prefix of the rows that hold the jobs.
pub const JOBS: &[u8] = b"j";
/// The key prefix of the index that orders the jobs by due time.
pub const DUE: &[u8] = b"d";
/// The key prefix of the rows that hold the total job size of each destination.
pub(in crate::core) const SIZES: &[u8] = b"s";
/// A key that sorts after all real keys.
pub const END: &[u8] = b"\xff";

pub(in crate::core) fn job(key: &str) -> Vec<u8> {
    [JOBS, key.as_bytes()].concat()
}

/// The key of a namespace's *ledger*: its replicated table of actor hosts.
pub fn ledger(namespace: &str) -> Vec<u8> {
    [b"l", namespace.as_bytes()].concat()
}

/// The key range of all ledgers, as inclusive start and exclusive end.
pub fn all_ledgers() -> (Vec<u8>, Vec<u8>) {
    (ledger(""), end_of(&ledger("")))
}

pub fn part(upload: UploadId, number: usize) -> Vec<u8> {
    [b"p".as_slice(), &upload.0.to_be_bytes(), &(number as u64).to_be_bytes()].concat()
}

pub(in crate::core) fn size(destination: &Destination) -> Vec<u8> {
    of_destination(b's', destination)
}

/// Decodes the destination from a key that [`size`] made.
pub(in crate::core) fn read_size(key: &[u8]) -> Option<Destination> {
    let mut names = key.strip_prefix(SIZES)?.split(|byte| *byte == u8::MAX).map(str::from_utf8);
    let (namespace, (of, name)) = (names.next()?.ok()?.into(), names.next()?.ok()?.split_at_checked(1)?);
    let recipients = if of == "a" { Recipients::App(name.into()) } else { Recipients::ActorType(name.into()) };
    Some(Destination { namespace, recipients })
}

/// The key prefix of one destination's entries in the due-time index.
pub(in crate::core) fn all_due(destination: &Destination) -> Vec<u8> {
    of_destination(DUE[0], destination)
}

pub(in crate::core) fn due(destination: &Destination, trigger: &Trigger) -> Vec<u8> {
    let mut key = all_due(destination);
    // Flipping the sign bit makes the byte order match the order of time, also before 1970.
    key.extend((trigger.due.as_nanosecond() ^ i128::MIN).to_be_bytes());
    key.extend(trigger.version.0.to_be_bytes());
    key
}

/// Decodes the due time and the version from a key that [`due`] made.
pub(in crate::core) fn read_due(key: &[u8]) -> Option<Trigger> {
    let (rest, version) = key.split_last_chunk()?;
    let due = Timestamp::from_nanosecond(i128::from_be_bytes(*rest.last_chunk()?) ^ i128::MIN).ok()?;
    Some(Trigger::at(due, Version(u64::from_be_bytes(*version))))
}

/// Encodes a destination after the byte `kind`. Each name is terminated by the byte 255, which never occurs in UTF-8.
fn of_destination(kind: u8, Destination { namespace, recipients }: &Destination) -> Vec<u8> {
    let (of, name) = match recipients {
        Recipients::App(id) => (b'a', id),
        Recipients::ActorType(name) => (b't', name),
    };
    [&[kind], namespace.as_bytes(), &[u8::MAX, of], name.as_bytes(), &[u8::MAX]].concat()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn destination() -> Destination {
        Destination { namespace: "ns".into(), recipients: Recipients::ActorType("t".into()) }
    }

    #[test]
    fn keys_have_the_order_of_due_times() {
        let times = [Timestamp::MIN, Timestamp::constant(-1, -5), Timestamp::UNIX_EPOCH, Timestamp::MAX];
        let triggers = times.map(|time| Trigger::at(time, Version(7)));
        let keys = triggers.map(|trigger| due(&destination(), &trigger));
        assert!(keys.is_sorted());
        assert_eq!(keys.map(|key| read_due(&key)), triggers.map(Some));
    }

    /// With other bytes a new release could not find the jobs of existing clusters.
    #[test]
    fn keys_keep_their_encoding() {
        let trigger = Trigger::at(Timestamp::constant(0, 258), Version(7));
        assert_eq!(
            due(&destination(), &trigger),
            b"dns\xfftt\xff\x80\0\0\0\0\0\0\0\0\0\0\0\0\0\x01\x02\0\0\0\0\0\0\0\x07"
        );
        assert_eq!(size(&destination()), b"sns\xfftt\xff");
        assert_eq!((read_size(&size(&destination())), ledger("ns")), (Some(destination()), b"lns".to_vec()));
        assert_eq!(
            (job("key"), part(UploadId(1), 2)),
            (b"jkey".to_vec(), b"p\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02".to_vec())
        );
    }
}
