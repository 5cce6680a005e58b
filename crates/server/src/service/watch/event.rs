//! Watch events. Each is encoded once and shared by all watchers.

use crate::convert;
use crate::service::call::load;
use crate::status::Status;
use bytes::{BufMut, Bytes, BytesMut};
use driftless_api as pb;
use driftless_kv::{Event, EventKind, KeyValue, Reader, RevisionEvents};
use prost::Message;
use std::sync::OnceLock;

/// The range of keys of a watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Range {
    key: Bytes,
    end: End,
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum End {
    /// Only one key.
    Point,
    /// All keys from the first one on.
    Open,
    /// All keys from the first one to before this one.
    Before(Bytes),
}

impl Range {
    /// Interprets `key` and `range_end` like etcd; `None` for an empty range.
    pub(super) fn new(key: Bytes, range_end: Bytes) -> Option<Self> {
        // The smallest key.
        let key = if key.is_empty() { Bytes::from_static(b"\0") } else { key };
        let end = match &range_end[..] {
            b"" => End::Point,
            b"\0" => End::Open,
            end if end <= &key[..] => return None,
            _ => End::Before(range_end),
        };
        Some(Self { key, end })
    }

    /// The first key, and the `range_end` of a range request for the same keys.
    pub(super) fn as_request(&self) -> (&[u8], &[u8]) {
        let range_end = match &self.end {
            End::Point => &b""[..],
            End::Open => b"\0",
            End::Before(end) => end,
        };
        (&self.key, range_end)
    }

    pub(super) fn point(&self) -> Option<&Bytes> {
        (self.end == End::Point).then_some(&self.key)
    }

    /// The prefix, if this is the range of all keys with one prefix. The empty prefix is the
    /// range of all keys.
    pub(super) fn prefix(&self) -> Option<Bytes> {
        match &self.end {
            End::Open if self.key[..] == *b"\0" => Some(Bytes::new()),
            End::Before(end) if ends_prefix(&self.key, end) => Some(self.key.clone()),
            End::Point | End::Open | End::Before(_) => None,
        }
    }

    pub(super) fn contains(&self, key: &[u8]) -> bool {
        match &self.end {
            End::Point => key == self.key,
            End::Open => key >= &self.key[..],
            End::Before(end) => key >= &self.key[..] && key < &end[..],
        }
    }
}

/// Whether `end` is the first key after all keys with this prefix.
fn ends_prefix(prefix: &[u8], end: &[u8]) -> bool {
    // A last byte of 255 has no successor, so the end is shorter.
    let kept = prefix.iter().rposition(|byte| *byte != u8::MAX);
    let Some((last, before)) = kept.and_then(|last| prefix[..=last].split_last()) else {
        return false;
    };
    end.split_last() == Some((&(last + 1), before))
}

/// The encoded events of a revision.
#[derive(Debug)]
pub(super) struct SharedRevision {
    pub(super) revision: i64,
    pub(super) events: Vec<SharedEvent>,
}

impl SharedRevision {
    /// Reads the previous versions of the events with the numbers `with_previous`.
    pub(super) async fn read(
        revision: &RevisionEvents,
        with_previous: &[usize],
        reader: &Reader,
    ) -> Result<Self, Status> {
        let events = revision.events.iter().map(|event| SharedEvent {
            event: event.clone(),
            previous: None,
            plain: OnceLock::new(),
            with_previous: OnceLock::new(),
        });
        let mut events: Vec<SharedEvent> = events.collect();
        if !with_previous.is_empty() {
            let read = reader.prev_kvs_unloaded(with_previous.iter().map(|n| &revision.events[*n]));
            for (n, previous) in with_previous.iter().zip(load(read).await?) {
                events[*n].previous = previous;
            }
        }
        Ok(Self { revision: revision.revision, events })
    }
}

#[derive(Debug)]
pub(super) struct SharedEvent {
    event: Event,
    previous: Option<KeyValue>,
    plain: OnceLock<Bytes>,
    with_previous: OnceLock<Bytes>,
}

/// The tag of `WatchResponse.events`: its number, and the wire type of messages.
const EVENTS_TAG: u8 = (pb::field::watch_response::EVENTS << 3 | 2) as u8;

impl SharedEvent {
    pub(super) fn kind(&self) -> EventKind {
        self.event.kind
    }

    pub(super) fn key(&self) -> &Bytes {
        &self.event.kv.key
    }

    /// The event as a field of a [`pb::WatchResponse`]. With `prev_kv`, it includes the previous
    /// version if that was [read](SharedRevision::read).
    pub(super) fn field(&self, prev_kv: bool) -> &Bytes {
        match &self.previous {
            Some(previous) if prev_kv => self
                .with_previous
                .get_or_init(|| self.encode(Some(convert::key_value(previous.clone())))),
            _ => self.plain.get_or_init(|| self.encode(None)),
        }
    }

    fn encode(&self, prev_kv: Option<pb::KeyValue>) -> Bytes {
        let kind = match self.event.kind {
            EventKind::Put => pb::EventType::Put,
            EventKind::Delete => pb::EventType::Delete,
        };
        let kv = Some(convert::key_value(self.event.kv.clone()));
        let event = pb::Event { r#type: kind as i32, kv, prev_kv };
        let mut field = BytesMut::with_capacity(event.encoded_len() + 6);
        field.put_u8(EVENTS_TAG);
        event.encode_length_delimited(&mut field).expect("BytesMut grows");
        field.freeze()
    }
}

/// The size of a response with these events. `head` contains none.
pub(super) fn response_bytes(head: &pb::WatchResponse, events: &[Bytes]) -> usize {
    head.encoded_len() + events.iter().map(Bytes::len).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_match_etcd() {
        let bytes = |s: &'static [u8]| Bytes::from_static(s);
        let all = Range::new(bytes(b""), bytes(b"\0")).unwrap();
        assert!(all.contains(b"\0") && all.contains(b"\xff\xff"));
        let point = Range::new(bytes(b"a"), bytes(b"")).unwrap();
        assert!(point.contains(b"a") && !point.contains(b"a\0"));
        let prefix = Range::new(bytes(b"a"), bytes(b"b")).unwrap();
        assert!(prefix.contains(b"a") && prefix.contains(b"a\xff") && !prefix.contains(b"b"));
        assert_eq!(Range::new(bytes(b"b"), bytes(b"a")), None);
        assert_eq!(Range::new(bytes(b"b"), bytes(b"b")), None);
    }
}
