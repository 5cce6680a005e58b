//! Estimates of the memory that a connection holds, for its [`Account`](crate::service::auth::Account) and for
//! the [budget](crate::service::budget).

/// A connection without calls: its task, its socket and the tables for headers.
pub(super) const CONNECTION_BYTES: usize = 12 << 10;

/// The keys and buffers of TLS.
pub(super) const TLS_BYTES: usize = 12 << 10;

/// The buffers of HTTP/1.1.
pub(super) const HTTP1_BYTES: usize = 24 << 10;

/// A call of HTTP/2 without its headers and its body.
pub(super) const CALL_BYTES: usize = 12 << 10;

/// The memory that is reserved for a partly received message.
pub(super) const PARTIAL_MESSAGE_BYTES: usize = 64 << 10;

/// Memory for each byte of input: a buffer doubles when it grows, and a message is decoded into a copy.
pub(super) const INPUT_FACTOR: usize = 2;

/// A connection without calls.
pub(super) fn idle_bytes(is_encrypted: bool) -> usize {
    CONNECTION_BYTES + if is_encrypted { TLS_BYTES } else { 0 }
}
