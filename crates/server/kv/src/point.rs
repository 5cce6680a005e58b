//! Range requests for a single key, which are the most frequent reads.

use crate::command::RangeRequest;
use crate::key_value::KeyValue;
use crate::range::matches_filters;
use crate::reply::RangeResponse;
use crate::store::value::Value;
use crate::store::{At, StoreState};
use bytes::Bytes;
use std::borrow::Cow;

/// A [`RangeResponse`] for a single key, which borrows from the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PointResponse<'a> {
    /// The revision of the store at the time of the response, not the one that was read.
    pub revision: i64,
    /// The key and its value, unless the request only counts or its filters exclude the key.
    pub kv: Option<KeyValueRef<'a>>,
    /// 1 if the key exists, otherwise 0.
    pub count: i64,
}

/// A [`KeyValue`] that borrows its bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the fields are those of `KeyValue`")]
pub struct KeyValueRef<'a> {
    pub key: &'a [u8],
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub value: &'a [u8],
    pub lease: i64,
}

impl<'a> From<&'a KeyValue> for KeyValueRef<'a> {
    #[inline]
    fn from(kv: &'a KeyValue) -> Self {
        let KeyValue { ref key, create_revision, mod_revision, version, ref value, lease } = *kv;
        Self { key, create_revision, mod_revision, version, value, lease }
    }
}

impl PointResponse<'_> {
    /// Copies the response to `request`.
    pub(crate) fn to_range_response(self, request: &RangeRequest) -> RangeResponse {
        let kv = self.kv.map(|kv| KeyValue {
            key: request.key.clone(),
            create_revision: kv.create_revision,
            mod_revision: kv.mod_revision,
            version: kv.version,
            value: Bytes::copy_from_slice(kv.value),
            lease: kv.lease,
        });
        let kvs = kv.into_iter().collect();
        RangeResponse { revision: self.revision, kvs, more: false, count: self.count }
    }
}

impl StoreState {
    /// Executes a request for a single key. This may wait for an evicted value.
    pub(crate) fn range_point(
        &self,
        request: &RangeRequest,
        at: At,
        header_revision: i64,
    ) -> RangeResponse {
        let copy = |point: PointResponse<'_>| point.to_range_response(request);
        self.point_with(request, at, header_revision, |value| Some(value.load()), copy)
            .expect("the value is always loaded")
    }

    /// Passes the response for a single key to `respond`. `None` if `load` does not return the value.
    #[inline]
    pub(crate) fn point_with<'a, R>(
        &'a self,
        request: &RangeRequest,
        at: At,
        header_revision: i64,
        load: impl FnOnce(Value<'a>) -> Option<Cow<'a, [u8]>>,
        respond: impl FnOnce(PointResponse<'_>) -> R,
    ) -> Option<R> {
        let record = self.get(&request.key, at);
        let count = i64::from(record.is_some());
        let value;
        let kv = match record {
            Some(record) if !request.count_only && matches_filters(request, &record) => {
                value = load(record.value.filter(|_| !request.keys_only).unwrap_or_default())?;
                Some(KeyValueRef {
                    key: record.key,
                    create_revision: record.create_revision,
                    mod_revision: record.main,
                    version: record.version,
                    value: &value,
                    lease: record.lease,
                })
            }
            _ => None,
        };
        Some(respond(PointResponse { revision: header_revision, kv, count }))
    }
}
