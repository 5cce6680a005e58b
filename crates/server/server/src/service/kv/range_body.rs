//! Encodes a range in the order of its keys part by part, as its client reads.
//!
//! A gRPC message begins with its length. So the range is first measured, which copies nothing, and then
//! read at the same pinned revision. Between two parts, it holds only its position.

use crate::grpc::PREFIX_BYTES;
use crate::grpc::range_frame::{
    Length, put_after_value, put_before_value, put_key_value, put_range_head, put_range_tail,
};
use crate::service::budget::{Budget, Kind, UNCOUNTED_BYTES};
use crate::service::call::load;
use crate::status::{Code, Status};
use bytes::Bytes;
use driftless_etcd_api::ResponseHeader;
use driftless_kv::{Interrupted, KeyValue, KeysPart, PinnedRange, RangeResponse};
use std::ops::Range;
use std::sync::Arc;

/// The approximate size of a part. Smaller ones cost more for each key, larger ones more memory for each slow
/// client.
const PART_BYTES: usize = 64 << 10;

const UNPINNED: Status = Status::new(
    Code::Unavailable,
    "driftless: the member has dropped the revision of this read before its end: repeat the read",
);

/// The encoded keys of a range.
pub(super) struct Keys {
    range: PinnedRange,
    budget: Arc<Budget>,
    /// The key whose value is partly encoded, and the rest of that value.
    unfinished: Option<(KeyValue, Range<usize>)>,
}

/// The first pass over a range.
pub(super) struct Measurement {
    range: PinnedRange,
    keys: Length,
}

/// The frame of a `RangeResponse`.
pub(crate) struct RangeBody {
    /// The bytes before the keys, until they are sent, and those after the keys.
    head: Vec<u8>,
    tail: Vec<u8>,
    keys: Keys,
    bytes: usize,
    bytes_left: usize,
}

impl Keys {
    pub(super) fn new(range: PinnedRange, budget: Arc<Budget>) -> Self {
        Self { range, budget, unfinished: None }
    }

    /// The response without its keys, once all of them are encoded.
    pub(super) fn summary(&self) -> Result<Option<RangeResponse>, Status> {
        let has_ended = self.range.has_ended() && self.unfinished.is_none();
        Ok(has_ended.then(|| self.range.summary()).transpose()?)
    }

    pub(super) fn is_within_value(&self) -> bool {
        self.unfinished.is_some()
    }

    /// Appends the next part, which may be empty. With `splits_values`, it may end within its last key. Returns
    /// how many bytes of that key are left for the next parts, which have nothing else.
    pub(super) async fn put_part(
        &mut self,
        out: &mut Vec<u8>,
        splits_values: bool,
    ) -> Result<usize, Status> {
        let is_short = self.budget.is_full(Kind::Stream);
        let part_bytes = if is_short { UNCOUNTED_BYTES / 2 } else { PART_BYTES };
        if let Some((kv, rest)) = &mut self.unfinished {
            let until = rest.end.min(rest.start + part_bytes);
            let value = load(self.range.value(&kv.key, rest.start..until)?).await?;
            out.reserve_exact(value.len() + PREFIX_BYTES + size_of::<i64>());
            out.extend_from_slice(&value);
            rest.start = until;
            if until == rest.end {
                put_after_value(out, kv.lease);
                self.unfinished = None;
            }
        } else {
            let value_bytes_max = if splits_values { part_bytes } else { usize::MAX };
            let part = load(self.range.next_part(part_bytes, value_bytes_max)?).await?;
            self.put_keys(out, part);
        }
        Ok(self.unfinished.as_ref().map_or(0, |(kv, rest)| {
            let mut length = Length(rest.len());
            put_after_value(&mut length, kv.lease);
            length.0
        }))
    }

    fn put_keys(&mut self, out: &mut Vec<u8>, KeysPart { mut kvs, omitted_bytes }: KeysPart) {
        /// The most bytes of a key besides its name and value.
        const NUMBERS_BYTES: usize = 64;
        out.reserve_exact(kvs.iter().map(|kv| NUMBERS_BYTES + kv.key.len() + kv.value.len()).sum());
        let without_value = kvs.pop_if(|_| omitted_bytes > 0);
        for kv in &kvs {
            put_key_value(out, kv);
        }
        if let Some(kv) = without_value {
            put_before_value(out, (&kv).into(), omitted_bytes);
            // A copy, because the keys and values of a part share their memory.
            let key = Bytes::copy_from_slice(&kv.key);
            self.unfinished = Some((KeyValue { key, value: Bytes::new(), ..kv }, 0..omitted_bytes));
        }
    }
}

impl Measurement {
    pub(super) fn new(range: PinnedRange) -> Self {
        Self { range, keys: Length(0) }
    }

    pub(super) fn has_ended(&self) -> bool {
        self.range.has_ended()
    }

    /// Measures some hundreds of keys.
    pub(super) fn step(&mut self) -> Result<(), Status> {
        let length = &mut self.keys;
        Ok(self.range.skip(&mut |kv, value_bytes| {
            put_before_value(length, kv, value_bytes);
            length.0 += value_bytes;
            put_after_value(length, kv.lease);
        })?)
    }

    /// The body with these keys, which are those that were measured.
    pub(super) fn into_body(
        self,
        keys: Keys,
        header: impl FnOnce(i64) -> ResponseHeader,
    ) -> Result<RangeBody, Status> {
        let RangeResponse { revision, more, count, .. } = self.range.summary()?;
        let (mut head, mut tail) = (vec![0; PREFIX_BYTES], Vec::new());
        put_range_head(&mut head, &header(revision));
        put_range_tail(&mut tail, more, count);
        let bytes = head.len() + self.keys.0 + tail.len();
        super::check_response_size(bytes - PREFIX_BYTES)?;
        head[1..PREFIX_BYTES].copy_from_slice(&((bytes - PREFIX_BYTES) as u32).to_be_bytes());
        Ok(RangeBody { head, tail, keys, bytes, bytes_left: bytes })
    }
}

impl RangeBody {
    /// The size of the frame.
    pub(crate) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn has_ended(&self) -> bool {
        self.bytes_left == 0
    }

    /// The next part of the frame. The first one has the whole prefix.
    pub(crate) async fn next_part(&mut self) -> Result<Bytes, Status> {
        let mut part = std::mem::take(&mut self.head);
        while part.len() + self.tail.len() < self.bytes_left {
            assert!(self.keys.is_within_value() || !self.keys.range.has_ended());
            self.keys.put_part(&mut part, true).await?;
            if !part.is_empty() {
                break;
            }
            // A filter has excluded all keys of the step.
            tokio::task::yield_now().await;
        }
        if part.len() + self.tail.len() == self.bytes_left {
            part.append(&mut self.tail);
        }
        self.bytes_left -= part.len();
        Ok(self.keys.budget.hold(Kind::Stream, part.into()))
    }

    pub(crate) async fn into_frame(mut self) -> Result<Bytes, Status> {
        let mut frame = Vec::with_capacity(self.bytes);
        loop {
            frame.extend_from_slice(&self.next_part().await?);
            if self.has_ended() {
                return Ok(frame.into());
            }
            tokio::task::yield_now().await;
        }
    }
}

impl From<Interrupted> for Status {
    fn from(interrupted: Interrupted) -> Self {
        match interrupted {
            Interrupted::Unpinned => UNPINNED,
            Interrupted::Refused(error) => error.into(),
        }
    }
}
