//! Encodes the replies and events of the operator's gRPC API by hand, so that large objects need not be copied.
//!
//! In Protobuf terms, a reply has field 1 as `bytes` or `repeated bytes`. An event has field 1 as `bytes`, and its type
//! in field 2. Each `bytes` value is one object as JSON. All replies and streams share the buffer of a large object. A
//! small object is copied, so that its message fits into a single HTTP/2 frame.

use std::collections::VecDeque;
use std::sync::LazyLock;

use bytes::{BufMut, Bytes, BytesMut};
use prost::encoding::{encode_varint, encoded_len_varint};

use super::raw_json::raw_text;
use crate::core::api_kind::{ApiKind, Served as _};
use crate::core::distribution::object_version::{Change, Event};
use crate::core::distribution::old_versions::Memory;

/// Protobuf tag of field 1 (length-delimited), which holds an object's JSON.
const OBJECT: u8 = 0x0a;
/// Protobuf tag of field 2 (varint), which holds an event's type.
const TYPE: u8 = 0x10;
/// Size of the prefix of a gRPC message, in bytes: the compression flag and the length.
const HEAD: usize = 5;
/// Small objects are copied together into chunks of up to this many bytes, the default size of an HTTP/2 frame. Larger
/// objects are not copied.
const CHUNK: usize = 16 << 10;
/// For each kind, in the order of [`ApiKind::ALL`], the length of the prefix with `kind` and `apiVersion` that events
/// cut from an object's JSON.
static TYPE_LENGTHS: LazyLock<[usize; ApiKind::ALL.len()]> =
    LazyLock::new(|| ApiKind::ALL.map(|kind| kind.type_prefix().len()));

/// The body of a reply, in chunks.
#[derive(Default)]
pub struct Chunks {
    parts: VecDeque<Bytes>,
    memory: Memory,
}

/// Builds the reply that contains `objects`. Returns its chunks, and the size of the Protobuf message in bytes. Chunks
/// that are copied are added to the counter `memory`.
pub fn reply(objects: impl Iterator<Item = Bytes>, memory: Memory) -> (Chunks, usize) {
    let mut parts = VecDeque::from([Bytes::new()]);
    let mut size = 0;
    for json in objects {
        let mut head = BytesMut::with_capacity(HEAD + 1);
        head.put_u8(OBJECT);
        encode_varint(json.len() as u64, &mut head);
        size += head.len() + json.len();
        parts.extend([head.freeze(), json]);
    }
    parts[0] = Bytes::copy_from_slice(&message_head(size));
    (Chunks { parts, memory }, size)
}

/// Builds a placeholder object that no sidecar can decode. A list with this as its only object makes a running sidecar
/// ignore the list and log `reason` (docs/compatibility/operator.md#lists-that-must-not-be-applied).
pub fn undecodable(reason: &str) -> Bytes {
    format!(r#"{{"metadata":{{"creationTimestamp":{}}}}}"#, raw_text(reason)).into()
}

impl Iterator for Chunks {
    type Item = Bytes;

    /// Returns the next chunk: either one large object without copying, or several small parts copied together.
    fn next(&mut self) -> Option<Bytes> {
        let first = self.parts.pop_front()?;
        if first.len() >= CHUNK || self.parts.is_empty() {
            return Some(first);
        }
        let mut chunk = Vec::with_capacity(CHUNK);
        chunk.extend_from_slice(&first);
        while let Some(part) = self.parts.pop_front_if(|part| part.len() < CHUNK && chunk.len() + part.len() <= CHUNK) {
            chunk.extend_from_slice(&part);
        }
        Some(self.memory.count(chunk.into_boxed_slice().into()))
    }
}

/// Builds the gRPC message of an event. A small event is one chunk. A large one has a second chunk, which shares the
/// version's JSON. As in upstream's events, the object has no `kind` and `apiVersion`. The copied chunk is added to the
/// counter `memory`.
pub fn event(kind: ApiKind, event: &Event, memory: &Memory) -> (Bytes, Option<Bytes>) {
    let left_out = TYPE_LENGTHS[kind.index()];
    let json = &event.version.json[left_out..];
    let length = json.len() as u64 + 1;
    let size = 3 + encoded_len_varint(length) + json.len() + 1;
    let is_small = HEAD + size <= CHUNK;
    let copied = if is_small { json } else { &[] };
    let mut chunk = Vec::with_capacity(HEAD + size - json.len() + copied.len());
    chunk.extend_from_slice(&message_head(size));
    chunk.extend_from_slice(&[TYPE, event_type(event.change), OBJECT]);
    encode_varint(length, &mut chunk);
    chunk.push(b'{');
    chunk.extend_from_slice(copied);
    (memory.count(chunk.into()), (!is_small).then(|| event.version.json.slice(left_out..)))
}

/// The value of the Protobuf enum `ResourceEventType`. It is never 0 (`UNKNOWN`), on which sidecars restart.
const fn event_type(change: Change) -> u8 {
    match change {
        Change::Created => 1,
        Change::Updated => 2,
        Change::Deleted => 3,
    }
}

fn message_head(size: usize) -> [u8; HEAD] {
    let mut head = [0; HEAD];
    head[1..].copy_from_slice(&u32::try_from(size).unwrap_or(u32::MAX).to_be_bytes());
    head
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proptest::prelude::*;
    use prost::Message;
    use proto::operator::v1 as pb;

    use super::*;
    use crate::core::Uptime;
    use crate::core::distribution::object_version::ObjectVersion;
    use crate::core::encoding::object;

    fn body(chunks: impl IntoIterator<Item = Bytes>) -> Vec<u8> {
        chunks.into_iter().flatten().collect()
    }

    fn version(name: &str) -> Arc<ObjectVersion> {
        let json =
            format!(r#"{{"metadata":{{"name":"{name}","namespace":"n"}},"spec":{{"type":"t","version":"v1"}}}}"#);
        let object = Arc::new(object::read(ApiKind::Component, &json).unwrap());
        ObjectVersion::new(&object, object.template.unresolved())
    }

    #[test]
    fn an_event_is_the_generated_message_without_kind_and_api_version() {
        let version = version("a");
        for (change, expected) in [
            (Change::Created, pb::ResourceEventType::Created),
            (Change::Updated, pb::ResourceEventType::Updated),
            (Change::Deleted, pb::ResourceEventType::Deleted),
        ] {
            let event = Event { change, version: Arc::clone(&version), at: Uptime::ZERO };
            let (message, rest) = super::event(ApiKind::Component, &event, &Memory::default());
            assert_eq!(rest, None, "it needs a single frame");
            let bytes = message.to_vec();
            assert_eq!(bytes[..5], [&[0][..], &u32::try_from(bytes.len() - 5).unwrap().to_be_bytes()].concat());
            let decoded = pb::ComponentUpdateEvent::decode(&bytes[5..]).unwrap();
            assert_eq!(decoded.r#type(), expected);
            assert!(decoded.component.starts_with(br#"{"metadata":{"name":"a""#), "{:?}", decoded.component);
        }
    }

    #[test]
    fn a_large_event_shares_the_json_of_the_version() {
        let event = Event { change: Change::Updated, version: version(&"a".repeat(CHUNK)), at: Uptime::ZERO };
        let (start, rest) = super::event(ApiKind::Component, &event, &Memory::default());
        let rest = rest.expect("it needs several frames");
        assert!(event.version.json.as_ptr_range().contains(&rest.as_ptr()), "it was not copied");
        let bytes = body([start, rest]);
        let decoded = pb::ComponentUpdateEvent::decode(&bytes[5..]).unwrap();
        assert!(decoded.component.starts_with(br#"{"metadata":{"name":"aaa"#) && decoded.component.ends_with(b"}"));
    }

    proptest! {
        #[test]
        fn a_reply_is_the_generated_message_in_chunks_of_bounded_size(sizes in proptest::collection::vec(0..40_000_usize, 0..12)) {
            let components: Vec<Bytes> = sizes.iter().map(|size| Bytes::from(vec![b'x'; *size])).collect();
            let (chunks, size) = reply(components.iter().cloned(), Memory::default());
            let expected = pb::ListComponentResponse { components: components.clone() }.encode_to_vec();
            prop_assert_eq!(size, expected.len());
            let chunks: Vec<Bytes> = chunks.collect();
            let bound = sizes.iter().copied().max().unwrap_or_default().max(CHUNK);
            prop_assert!(chunks.iter().all(|chunk| chunk.len() <= bound));
            prop_assert_eq!(&body(chunks)[5..], &expected[..]);
        }
    }
}
