//! Encodes the store's response to a range, which is the most frequent message and the largest one.
//! prost would need a converted copy of each key, and compute each length four times.

use bytes::Bytes;
use driftless_etcd_api::ResponseHeader;
use driftless_etcd_api::field::{key_value, range_response, response_header};
use driftless_http2::grpc::PREFIX_BYTES;
use driftless_kv::{KeyValue, KeyValueRef, PointResponse, RangeResponse};

/// A [`pb::RangeResponse`](driftless_etcd_api::RangeResponse) that is not encoded yet.
pub(crate) struct RangeFrame<'a, K> {
    header: &'a ResponseHeader,
    kvs: &'a [K],
    more: bool,
    count: i64,
    message_bytes: usize,
}

impl<'a> RangeFrame<'a, KeyValue> {
    pub(crate) fn new(header: &'a ResponseHeader, response: &'a RangeResponse) -> Self {
        Self::of_parts(header, &response.kvs, response.more, response.count)
    }
}

impl<'a> RangeFrame<'a, KeyValueRef<'a>> {
    pub(crate) fn of_point(header: &'a ResponseHeader, response: &'a PointResponse<'a>) -> Self {
        Self::of_parts(header, response.kv.as_slice(), false, response.count)
    }
}

impl<'a, K: Fields> RangeFrame<'a, K> {
    fn of_parts(header: &'a ResponseHeader, kvs: &'a [K], more: bool, count: i64) -> Self {
        let frame = Self { header, kvs, more, count, message_bytes: 0 };
        Self { message_bytes: frame.length(), ..frame }
    }

    pub(crate) fn message_bytes(&self) -> usize {
        self.message_bytes
    }

    /// The message in its gRPC frame. It must be smaller than 4 GiB.
    pub(crate) fn encode(&self) -> Bytes {
        let mut frame = Vec::with_capacity(PREFIX_BYTES + self.message_bytes);
        frame.push(0);
        frame.extend_from_slice(&(self.message_bytes as u32).to_be_bytes());
        self.put(&mut frame);
        frame.into()
    }
}

/// The fields of the message before its keys.
pub(crate) fn put_range_head(out: &mut impl Sink, header: &ResponseHeader) {
    out.message(range_response::HEADER, header);
}

/// The fields after the keys.
pub(crate) fn put_range_tail(out: &mut impl Sink, more: bool, count: i64) {
    out.number(range_response::MORE, more.into());
    out.number(range_response::COUNT, count.cast_unsigned());
}

/// A key with its value.
pub(crate) fn put_key_value(out: &mut impl Sink, kv: &impl Fields) {
    out.message(range_response::KVS, kv);
}

/// The field of a key, up to its value of `value_bytes`. That and [`put_after_value`] must follow.
pub(crate) fn put_before_value(out: &mut impl Sink, kv: KeyValueRef<'_>, value_bytes: usize) {
    let beginning = KeyValueRef { value: &[], lease: 0, ..kv };
    let mut length = Length(beginning.length() + value_bytes);
    put_value_head(&mut length, value_bytes);
    put_after_value(&mut length, kv.lease);
    out.head(range_response::KVS << 3 | LENGTH_DELIMITED, length.0 as u64);
    beginning.put(out);
    put_value_head(out, value_bytes);
}

fn put_value_head(out: &mut impl Sink, value_bytes: usize) {
    if value_bytes > 0 {
        out.head(key_value::VALUE << 3 | LENGTH_DELIMITED, value_bytes as u64);
    }
}

pub(crate) fn put_after_value(out: &mut impl Sink, lease: i64) {
    out.number(key_value::LEASE, lease.cast_unsigned());
}

/// A protobuf message.
pub(crate) trait Fields {
    fn put(&self, out: &mut impl Sink);

    fn length(&self) -> usize {
        let mut length = Length(0);
        self.put(&mut length);
        length.0
    }
}

impl<K: Fields> Fields for RangeFrame<'_, K> {
    fn put(&self, out: &mut impl Sink) {
        put_range_head(out, self.header);
        self.kvs.iter().for_each(|kv| put_key_value(out, kv));
        put_range_tail(out, self.more, self.count);
    }
}

impl Fields for ResponseHeader {
    fn put(&self, out: &mut impl Sink) {
        out.number(response_header::CLUSTER_ID, self.cluster_id);
        out.number(response_header::MEMBER_ID, self.member_id);
        out.number(response_header::REVISION, self.revision.cast_unsigned());
        out.number(response_header::RAFT_TERM, self.raft_term);
    }
}

impl Fields for KeyValue {
    fn put(&self, out: &mut impl Sink) {
        KeyValueRef::from(self).put(out);
    }
}

impl Fields for KeyValueRef<'_> {
    #[inline]
    fn put(&self, out: &mut impl Sink) {
        out.bytes(key_value::KEY, self.key);
        out.number(key_value::CREATE_REVISION, self.create_revision.cast_unsigned());
        out.number(key_value::MOD_REVISION, self.mod_revision.cast_unsigned());
        out.number(key_value::VERSION, self.version.cast_unsigned());
        out.bytes(key_value::VALUE, self.value);
        out.number(key_value::LEASE, self.lease.cast_unsigned());
    }
}

/// The wire type of bytes and messages.
pub(crate) const LENGTH_DELIMITED: u32 = 2;

/// Receives fields with numbers below 16. Default values are omitted.
pub(crate) trait Sink {
    /// Adds a tag and a varint.
    fn head(&mut self, tag: u32, value: u64);
    fn raw(&mut self, bytes: &[u8]);
    fn message(&mut self, field: u32, message: &impl Fields);

    #[inline]
    fn number(&mut self, field: u32, value: u64) {
        if value != 0 {
            self.head(field << 3, value);
        }
    }

    #[inline]
    fn bytes(&mut self, field: u32, bytes: &[u8]) {
        if !bytes.is_empty() {
            self.head(field << 3 | LENGTH_DELIMITED, bytes.len() as u64);
            self.raw(bytes);
        }
    }
}

/// Only counts the bytes.
pub(crate) struct Length(pub(crate) usize);

impl Sink for Length {
    #[inline]
    fn head(&mut self, _: u32, value: u64) {
        self.0 += 2 + ((value | 1).ilog2() / 7) as usize;
    }

    #[inline]
    fn raw(&mut self, bytes: &[u8]) {
        self.0 += bytes.len();
    }

    fn message(&mut self, field: u32, message: &impl Fields) {
        let length = message.length();
        self.head(field << 3 | LENGTH_DELIMITED, length as u64);
        self.0 += length;
    }
}

impl Sink for Vec<u8> {
    #[inline]
    fn head(&mut self, tag: u32, mut value: u64) {
        self.push(tag as u8);
        while value >= 0x80 {
            self.push(value as u8 | 0x80);
            value >>= 7;
        }
        self.push(value as u8);
    }

    #[inline]
    fn raw(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    fn message(&mut self, field: u32, message: &impl Fields) {
        self.head(field << 3 | LENGTH_DELIMITED, message.length() as u64);
        message.put(self);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{convert, grpc};

    #[test]
    fn frames_equal_those_of_prost() {
        for seed in 0..2_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            // Numbers of all lengths, including 0 and negative ones.
            let mut number = || random.i64(..) >> random.u32(..64);
            let bytes = |length: i64| Bytes::from(vec![length as u8; length as usize % 17_000]);
            let header = ResponseHeader {
                cluster_id: number().cast_unsigned(),
                member_id: number().cast_unsigned(),
                revision: number(),
                raft_term: number().cast_unsigned(),
            };
            let kv = |_| KeyValue {
                key: bytes(number() & 255),
                create_revision: number(),
                mod_revision: number(),
                version: number(),
                value: bytes(number()),
                lease: number(),
            };
            let kvs = (0..seed % 4).map(kv).collect();
            let response = RangeResponse { revision: 0, kvs, more: number() < 0, count: number() };
            let frame = RangeFrame::new(&header, &response).encode();
            if response.kvs.len() <= 1 && !response.more {
                let kv = response.kvs.first().map(KeyValueRef::from);
                let point = PointResponse { revision: 0, kv, count: response.count };
                assert_eq!(RangeFrame::of_point(&header, &point).encode(), frame, "{seed}");
            }
            assert_eq!(frame, grpc::encode(&convert::range_response(response, header)), "{seed}");
        }
    }
}
