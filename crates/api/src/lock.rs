//! The messages of `v3lockpb`.

use super::ResponseHeader;
use bytes::Bytes;

/// Acquires a lock.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct LockRequest {
    /// The name of the lock.
    #[prost(bytes = "bytes", tag = "1")]
    pub name: Bytes,
    /// The lease of the client. The lock is released when it ends. 0: a new lease of 60 seconds.
    #[prost(int64, tag = "2")]
    pub lease: i64,
}

/// The response to a [`LockRequest`], when the client holds the lock.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct LockResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
    /// The key that exists as long as the client holds the lock.
    #[prost(bytes = "bytes", tag = "2")]
    pub key: Bytes,
    /// The create revision of the key, which is higher for each later holder. etcd has no such field.
    #[prost(int64, tag = "1001")]
    pub fencing_token: i64,
}

/// Releases a lock.
#[derive(Clone, PartialEq, Eq, Hash, prost::Message)]
pub struct UnlockRequest {
    /// The key of the [`LockResponse`].
    #[prost(bytes = "bytes", tag = "1")]
    pub key: Bytes,
}

/// The response to an [`UnlockRequest`].
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct UnlockResponse {
    /// The header.
    #[prost(message, optional, tag = "1")]
    pub header: Option<ResponseHeader>,
}
