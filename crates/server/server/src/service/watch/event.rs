//! Watch events. Each is encoded once and shared by all watchers.

use super::previous::PreviousVersions;
use super::shared_bytes::SharedBytes;
use crate::convert;
use crate::status::Status;
use bytes::{BufMut, Bytes, BytesMut};
use driftless_etcd_api as pb;
use driftless_kv::{Event, EventKind, KeyValue, RevisionEvents};
use prost::Message;
use std::sync::{Arc, OnceLock};

/// The range of keys of a watcher.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Range {
    pub(super) key: Bytes,
    pub(super) end: End,
}

/// The end of a range. Later ends are greater.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum End {
    /// Only the range of a single key includes its end.
    At { key: Bytes, is_included: bool },
    /// The range has all keys from the first one on.
    Open,
}

impl Range {
    /// Interprets `key` and `range_end` like etcd; `None` for an empty range.
    pub(super) fn new(key: Bytes, range_end: Bytes) -> Option<Self> {
        // The smallest key.
        let key = if key.is_empty() { Bytes::from_static(b"\0") } else { key };
        let end = match &range_end[..] {
            b"" => End::At { key: key.clone(), is_included: true },
            b"\0" => End::Open,
            end if end <= &key[..] => return None,
            _ => End::At { key: range_end, is_included: false },
        };
        Some(Self { key, end })
    }

    /// The first key, and the `range_end` of a range request for the same keys.
    pub(super) fn as_request(&self) -> (&[u8], &[u8]) {
        let range_end = match &self.end {
            End::At { is_included: true, .. } => &b""[..],
            End::At { key, .. } => key,
            End::Open => b"\0",
        };
        (&self.key, range_end)
    }
}

impl End {
    pub(super) fn is_after(&self, other: &[u8]) -> bool {
        match self {
            Self::At { key, is_included } => (other, true) <= (key, *is_included),
            Self::Open => true,
        }
    }
}

/// The encoded events of a revision.
#[derive(Debug)]
pub(super) struct SharedRevision {
    pub(super) revision: i64,
    pub(super) events: Vec<SharedEvent>,
    /// Whether the previous versions are missing, because they are too large.
    pub(super) lacks_previous: bool,
}

impl SharedRevision {
    /// Takes the next of `previous` for each of the events with the numbers `with_previous`.
    pub(super) async fn read(
        revision: &RevisionEvents,
        with_previous: Option<&[usize]>,
        previous: &mut PreviousVersions<'_>,
        bytes: &Arc<SharedBytes>,
    ) -> Result<Self, Status> {
        let events = revision.events.iter().map(|event| SharedEvent {
            event: event.clone(),
            bytes: Arc::clone(bytes),
            previous: None,
            plain: OnceLock::new(),
            with_previous: OnceLock::new(),
        });
        let mut events: Vec<SharedEvent> = events.collect();
        for &n in with_previous.unwrap_or_default() {
            events[n].previous = previous.next().await?;
        }
        Ok(Self { revision: revision.revision, events, lacks_previous: with_previous.is_none() })
    }
}

#[derive(Debug)]
pub(super) struct SharedEvent {
    event: Event,
    bytes: Arc<SharedBytes>,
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
        self.bytes.share(self.event.kv.mod_revision, &self.event.kv.key, field.freeze())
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
        assert_eq!(all.as_request(), (&b"\0"[..], &b"\0"[..]));
        assert_eq!(Range::new(bytes(b"b"), bytes(b"a")), None);
        assert_eq!(Range::new(bytes(b"b"), bytes(b"b")), None);
    }
}
