//! Converts between openraft's types and the protobuf messages, which the store uses too.
//!
//! Messages of other members may lack fields; the error then names the field.

use std::collections::{BTreeMap, BTreeSet};

use openraft::EntryPayload;
use openraft::impls::leader_id_adv::LeaderId;
use openraft::raft::{AppendEntriesRequest, VoteRequest, VoteResponse};
use proto::raft::v1 as wire;

use crate::core::{History, Holdings};
use crate::snapshot::data::Meta;
use crate::types::{ClusterId, Entry, LogId, Member, Membership, NodeId, Record, StoredMembership, Term, Types, Vote};

/// A message lacks a required field.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message} without {field}")]
pub struct Missing {
    message: &'static str,
    field: &'static str,
}

const fn missing(message: &'static str, field: &'static str) -> Missing {
    Missing { message, field }
}

/// The answer to an append.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Appended {
    All,
    /// The follower accepted only the entries up to this log id.
    Partly(Option<LogId>),
    Conflict,
    HigherVote(Vote),
}

pub fn log_id(id: &LogId) -> wire::LogId {
    wire::LogId { term: id.leader_id.term.0, leader: id.leader_id.node_id, index: id.index }
}

pub fn id_of(term: u64, leader: NodeId, index: u64) -> LogId {
    LogId::new(LeaderId { term: Term(term), node_id: leader }, index)
}

pub fn read_log_id(id: wire::LogId) -> LogId {
    id_of(id.term, id.leader, id.index)
}

pub fn holdings(Holdings { cluster, last, missing }: Holdings) -> wire::Holdings {
    wire::Holdings {
        cluster: cluster.map(ClusterId::bytes).unwrap_or_default(),
        last: last.as_ref().map(log_id),
        missing,
    }
}

pub fn read_holdings(wire::Holdings { cluster, last, missing }: &wire::Holdings) -> Holdings {
    Holdings { cluster: ClusterId::parse(cluster), last: last.map(read_log_id), missing: *missing }
}

pub fn history(history: &History) -> wire::History {
    wire::History { ends: history.ends.iter().map(log_id).collect(), committed: history.committed.as_ref().map(log_id) }
}

pub fn read_history(history: &wire::History) -> History {
    let ends = history.ends.iter().copied().map(read_log_id).collect();
    History { ends, committed: history.committed.map(read_log_id) }
}

/// Returns the history of a member's log from its reply to a probe. A member that cannot use its store reports at most
/// its last entry.
pub fn history_in(state: &wire::ProbeReply) -> History {
    let last = || state.holdings.iter().filter_map(|holdings| holdings.last).map(read_log_id).collect();
    state.history.as_ref().map_or_else(|| History { ends: last(), committed: None }, read_history)
}

pub fn vote(vote: &Vote) -> wire::Vote {
    wire::Vote { term: vote.leader_id.term.0, node: vote.leader_id.node_id, committed: vote.committed }
}

pub fn read_vote(vote: wire::Vote) -> Vote {
    let term = Term(vote.term);
    if vote.committed { Vote::new_committed(term, vote.node) } else { Vote::new(term, vote.node) }
}

fn need_vote(message: &'static str, vote: Option<wire::Vote>) -> Result<Vote, Missing> {
    vote.map(read_vote).ok_or(missing(message, "vote"))
}

pub fn member(member: &Member) -> wire::Member {
    wire::Member { name: member.name.clone(), address: member.address.clone() }
}

pub fn read_member(member: wire::Member) -> Member {
    Member { name: member.name, address: member.address }
}

fn membership(of: &Membership) -> wire::Membership {
    let voters = |config: &BTreeSet<NodeId>| wire::Voters { nodes: config.iter().copied().collect() };
    wire::Membership {
        configs: of.get_joint_config().iter().map(voters).collect(),
        members: of.nodes().map(|(id, node)| (*id, member(node))).collect(),
    }
}

fn read_membership(of: wire::Membership) -> Result<Membership, Missing> {
    let configs = of.configs.into_iter().map(|voters| voters.nodes.into_iter().collect()).collect();
    let members = of.members.into_iter().map(|(id, node)| (id, read_member(node)));
    Membership::new(configs, members.collect::<BTreeMap<_, _>>())
        .map_err(|_| missing("membership", "a voter's address"))
}

pub fn entry(entry: &Entry) -> wire::Entry {
    let payload = match &entry.payload {
        EntryPayload::Blank => None,
        EntryPayload::Normal(record) => Some(wire::entry::Payload::Record(record.0.clone())),
        EntryPayload::Membership(of) => Some(wire::entry::Payload::Membership(membership(of))),
    };
    wire::Entry { id: Some(log_id(&entry.log_id)), payload }
}

pub fn read_entry(entry: wire::Entry) -> Result<Entry, Missing> {
    let payload = match entry.payload {
        None => EntryPayload::Blank,
        Some(wire::entry::Payload::Record(record)) => EntryPayload::Normal(Record(record)),
        Some(wire::entry::Payload::Membership(of)) => EntryPayload::Membership(read_membership(of)?),
    };
    Ok(Entry { log_id: read_log_id(entry.id.ok_or(missing("entry", "id"))?), payload })
}

pub fn append(rpc: &AppendEntriesRequest<Types>) -> wire::AppendRequest {
    wire::AppendRequest {
        vote: Some(vote(&rpc.vote)),
        previous: rpc.prev_log_id.as_ref().map(log_id),
        entries: rpc.entries.iter().map(entry).collect(),
        committed: rpc.leader_commit.as_ref().map(log_id),
    }
}

pub fn read_append(rpc: wire::AppendRequest) -> Result<AppendEntriesRequest<Types>, Missing> {
    Ok(AppendEntriesRequest {
        vote: need_vote("append", rpc.vote)?,
        prev_log_id: rpc.previous.map(read_log_id),
        entries: rpc.entries.into_iter().map(read_entry).collect::<Result<_, _>>()?,
        leader_commit: rpc.committed.map(read_log_id),
    })
}

pub fn append_reply(reply: &Appended) -> wire::AppendReply {
    use wire::append_reply::Outcome;
    let (outcome, matching, higher) = match reply {
        Appended::All => (Outcome::Success, None, None),
        Appended::Partly(matching) => (Outcome::Partial, matching.as_ref(), None),
        Appended::Conflict => (Outcome::Conflict, None, None),
        Appended::HigherVote(vote) => (Outcome::HigherVote, None, Some(vote)),
    };
    wire::AppendReply { outcome: outcome.into(), matching: matching.map(log_id), vote: higher.map(vote) }
}

pub fn read_append_reply(reply: wire::AppendReply) -> Result<Appended, Missing> {
    use wire::append_reply::Outcome;
    Ok(match reply.outcome() {
        Outcome::Success => Appended::All,
        Outcome::Partial => Appended::Partly(reply.matching.map(read_log_id)),
        Outcome::Conflict => Appended::Conflict,
        Outcome::HigherVote => Appended::HigherVote(need_vote("answer to an append", reply.vote)?),
    })
}

pub fn vote_request(rpc: &VoteRequest<Types>) -> wire::VoteRequest {
    wire::VoteRequest { vote: Some(vote(&rpc.vote)), last: rpc.last_log_id.as_ref().map(log_id) }
}

pub fn read_vote_request(rpc: wire::VoteRequest) -> Result<VoteRequest<Types>, Missing> {
    Ok(VoteRequest::new(need_vote("request for a vote", rpc.vote)?, rpc.last.map(read_log_id)))
}

pub fn vote_reply(reply: &VoteResponse<Types>) -> wire::VoteReply {
    wire::VoteReply {
        vote: Some(vote(&reply.vote)),
        granted: reply.vote_granted,
        last: reply.last_log_id.as_ref().map(log_id),
    }
}

pub fn read_vote_reply(reply: wire::VoteReply) -> Result<VoteResponse<Types>, Missing> {
    let vote = need_vote("answer to a request for a vote", reply.vote)?;
    Ok(VoteResponse::new(vote, reply.last.map(read_log_id), reply.granted))
}

pub fn meta(meta: &Meta) -> wire::SnapshotMeta {
    let (term, index) = meta.last_log_id.map_or((0, 0), |id| (id.leader_id.term.0, id.index));
    wire::SnapshotMeta {
        last: meta.last_log_id.as_ref().map(log_id),
        membership_id: meta.last_membership.log_id().as_ref().map(log_id),
        membership: Some(membership(meta.last_membership.membership())),
        id: format!("{term}-{index}"),
    }
}

pub fn read_meta(meta: wire::SnapshotMeta) -> Result<Meta, Missing> {
    let members = read_membership(meta.membership.ok_or(missing("snapshot", "membership"))?)?;
    Ok(Meta {
        last_log_id: meta.last.map(read_log_id),
        last_membership: StoredMembership::new(meta.membership_id.map(read_log_id), members),
    })
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use prost::Message as _;

    use super::*;

    fn members() -> Membership {
        let member = |name: &str| Member { name: name.into(), address: format!("{name}:1") };
        let nodes = BTreeMap::from([(1, member("a")), (2, member("b")), (3, member("c"))]);
        Membership::new(vec![BTreeSet::from([1, 2]), BTreeSet::from([1])], nodes).expect("all have addresses")
    }

    #[test]
    fn an_append_survives_encoding() {
        let payloads = [
            EntryPayload::Blank,
            EntryPayload::Normal(Record(Bytes::from_static(b"fact"))),
            EntryPayload::Normal(Record(Bytes::new())),
            EntryPayload::Membership(members()),
        ];
        let entries =
            payloads.into_iter().zip(1..).map(|(payload, index)| Entry { log_id: id_of(2, 7, index), payload });
        let sent = AppendEntriesRequest::<Types> {
            vote: Vote::new_committed(Term(2), 7),
            prev_log_id: Some(id_of(1, 3, 0)),
            entries: entries.collect(),
            leader_commit: None,
        };
        let read = read_append(append(&sent)).expect("whole");
        assert_eq!((read.vote, read.prev_log_id, read.leader_commit), (sent.vote, sent.prev_log_id, None));
        assert_eq!(read.entries, sent.entries);
    }

    #[test]
    fn answers_survive_encoding() {
        for reply in [
            Appended::All,
            Appended::Partly(Some(id_of(1, 2, 3))),
            Appended::Conflict,
            Appended::HigherVote(Vote::new(Term(9), 4)),
        ] {
            assert_eq!(read_append_reply(append_reply(&reply)), Ok(reply));
        }
    }

    #[test]
    fn elections_survive_encoding() {
        for last_log_id in [None, Some(id_of(1, 2, 3))] {
            let asked = VoteRequest::new(Vote::new(Term(4), 5), last_log_id);
            assert_eq!(read_vote_request(vote_request(&asked)), Ok(asked));
            let answered = VoteResponse::new(Vote::new_committed(Term(4), 5), last_log_id, true);
            assert_eq!(read_vote_reply(vote_reply(&answered)), Ok(answered));
        }
    }

    /// With other bytes a new release could not read the logs of existing clusters, nor exchange messages with replicas
    /// that are not replaced yet.
    #[test]
    fn entries_and_snapshots_keep_their_encoding() {
        let record = b"\x0a\x07\x08\x03\x10\xac\x02\x18\x07\x12\x04fact";
        let joint = b"\x0a\x04\x0a\x02\x01\x02\x0a\x03\x0a\x01\x01\x12\x0c\x08\x01\x12\x08\x0a\x01a\x12\x03a:1\
            \x12\x0c\x08\x02\x12\x08\x0a\x01b\x12\x03b:1\x12\x0c\x08\x03\x12\x08\x0a\x01c\x12\x03c:1";
        let change = [&b"\x0a\x07\x08\x03\x10\xac\x02\x18\x07\x1a\x35"[..], joint].concat();
        for (bytes, payload) in [
            (&record[..], EntryPayload::Normal(Record(Bytes::from_static(b"fact")))),
            (&change[..], EntryPayload::Membership(members())),
        ] {
            let expected = Entry { log_id: id_of(3, 300, 7), payload };
            assert_eq!(entry(&expected).encode_to_vec(), bytes);
            assert_eq!(read_entry(wire::Entry::decode(bytes).expect("an entry")), Ok(expected));
        }
        let last_membership = StoredMembership::new(Some(id_of(2, 9, 0)), members());
        let expected = Meta { last_log_id: Some(id_of(3, 300, 7)), last_membership };
        let start = b"\x0a\x07\x08\x03\x10\xac\x02\x18\x07\x12\x04\x08\x02\x10\x09\x1a\x35";
        let bytes = [&start[..], joint, b"\x22\x033-7"].concat();
        assert_eq!(meta(&expected).encode_to_vec(), bytes);
        assert_eq!(read_meta(wire::SnapshotMeta::decode(&*bytes).expect("metadata")), Ok(expected));
    }

    #[test]
    fn the_metadata_of_a_snapshot_survives_encoding() {
        let last_membership = StoredMembership::new(Some(id_of(1, 2, 3)), members());
        let sent = Meta { last_log_id: Some(id_of(4, 5, 6)), last_membership };
        assert_eq!(read_meta(meta(&sent)), Ok(sent));
    }

    #[test]
    fn a_missing_field_is_named() {
        let error = read_append(wire::AppendRequest::default()).expect_err("no vote");
        assert_eq!(error.to_string(), "append without vote");
    }
}
