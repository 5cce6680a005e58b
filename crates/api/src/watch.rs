//! The messages of `etcdserverpb.Watch`.

use super::{Event, ResponseHeader};
use bytes::Bytes;

/// A client's message on a watch stream.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchRequest {
    /// The message.
    #[prost(oneof = "watch_request::RequestUnion", tags = "1, 2, 3")]
    pub request_union: Option<watch_request::RequestUnion>,
}

/// The messages in a [`WatchRequest`].
pub mod watch_request {
    /// A client's message on a watch stream.
    #[derive(Clone, PartialEq, Eq, Hash, prost::Oneof)]
    pub enum RequestUnion {
        /// Create a watcher.
        #[prost(message, tag = "1")]
        CreateRequest(super::WatchCreateRequest),
        /// Cancel a watcher.
        #[prost(message, tag = "2")]
        CancelRequest(super::WatchCancelRequest),
        /// Request the progress of the stream.
        #[prost(message, tag = "3")]
        ProgressRequest(super::WatchProgressRequest),
    }
}

/// A filter for events.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, prost::Enumeration)]
#[repr(i32)]
pub enum FilterType {
    /// Omit puts.
    Noput = 0,
    /// Omit deletions.
    Nodelete = 1,
}

/// Creates a watcher for a key or a range of keys.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchCreateRequest {
    /// The first key.
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
    /// As in [`RangeRequest::range_end`](super::RangeRequest::range_end).
    #[prost(bytes = "bytes", tag = "2")]
    pub range_end: Bytes,
    /// The first revision to watch, inclusive; 0: the next one.
    #[prost(int64, tag = "3")]
    pub start_revision: i64,
    /// Send progress notifications.
    #[prost(bool, tag = "4")]
    pub progress_notify: bool,
    /// [`FilterType`]s.
    #[prost(enumeration = "FilterType", repeated, tag = "5")]
    pub filters: Vec<i32>,
    /// Include the previous value in each event.
    #[prost(bool, tag = "6")]
    pub prev_kv: bool,
    /// The ID for the watcher; 0: chosen by the server.
    #[prost(int64, tag = "7")]
    pub watch_id: i64,
    /// Allow large revisions to be split into several responses.
    #[prost(bool, tag = "8")]
    pub fragment: bool,
}

/// Cancels a watcher.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchCancelRequest {
    /// The watcher.
    #[prost(int64, tag = "1")]
    pub watch_id: i64,
}

/// Requests the progress of the stream.
#[derive(Clone, Copy, PartialEq, Eq, Hash, prost::Message)]
pub struct WatchProgressRequest {}

/// A server's message on a watch stream.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WatchResponse {
    /// See [`ResponseHeader`].
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The watcher; −1: the whole stream.
    #[prost(int64, tag = "2")]
    pub watch_id: i64,
    /// The watcher was created.
    #[prost(bool, tag = "3")]
    pub created: bool,
    /// Whether the watcher was cancelled; no events follow.
    #[prost(bool, tag = "4")]
    pub canceled: bool,
    /// If the watcher was cancelled because its next events were compacted: the oldest
    /// remaining revision.
    #[prost(int64, tag = "5")]
    pub compact_revision: i64,
    /// Why it was cancelled.
    #[prost(string, tag = "6")]
    pub cancel_reason: String,
    /// Whether more events of the same revision follow.
    #[prost(bool, tag = "7")]
    pub fragment: bool,
    /// The events in order.
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
}
