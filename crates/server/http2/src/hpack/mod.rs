//! HPACK, the compression of header fields (RFC 7541).
//!
//! The decoder is complete. The encoder uses a part of the format: the fields that all gRPC responses
//! share enter the dynamic table of the peer once and take one byte each from then on; all others are
//! sent as literals.

mod decode;
mod encode;
mod huffman;
mod table;
#[cfg(test)]
mod tests;

pub use decode::{DecodeError, Decoder, Field};
pub use encode::{Encoder, ResponseField};

/// The initial size of both dynamic tables (`SETTINGS_HEADER_TABLE_SIZE`). The server does not change
/// the size of its own, and uses no more of the peer's.
const TABLE_BYTES: usize = 4096;
