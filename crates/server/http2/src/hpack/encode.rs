//! The encoder, RFC 7541 section 6.

use super::TABLE_BYTES;
use super::table::{ENTRY_OVERHEAD, STATIC_TABLE};

/// A header field of a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseField<'a> {
    /// `:status`.
    Status(u16),
    /// `content-type: application/grpc`.
    GrpcContentType,
    /// `grpc-status: 0`.
    GrpcStatusOk,
    /// Any other field. The name must be in lower case.
    Other(&'static str, &'a [u8]),
}

/// The fields that we add to the dynamic table of the peer, once each.
const INDEXED: [(&str, &str); 2] = [("content-type", "application/grpc"), ("grpc-status", "0")];

/// Their size in the table.
const INDEXED_BYTES: usize = {
    let [(a, b), (c, d)] = INDEXED;
    a.len() + b.len() + c.len() + d.len() + 2 * ENTRY_OVERHEAD
};

/// The index of the newest entry of the dynamic table.
const FIRST_DYNAMIC: usize = STATIC_TABLE.len() + 1;

/// Encodes the header blocks that a peer receives, in their order.
#[derive(Debug)]
pub struct Encoder {
    /// How much we use of the dynamic table of the peer.
    table_bytes: usize,
    /// Whether that has changed since the last header block.
    is_resized: bool,
    /// For each of [`INDEXED`]: how many entries were in the table before it was added.
    added_at: [Option<usize>; INDEXED.len()],
    /// How many entries are in the table.
    entries: usize,
}

impl Default for Encoder {
    fn default() -> Self {
        let added_at = [None; INDEXED.len()];
        Self { table_bytes: TABLE_BYTES, is_resized: false, added_at, entries: 0 }
    }
}

impl Encoder {
    /// Sets the `SETTINGS_HEADER_TABLE_SIZE` of the peer.
    pub fn set_table_bytes_max(&mut self, bytes: u32) {
        let bytes = usize::try_from(bytes).unwrap_or(TABLE_BYTES).min(TABLE_BYTES);
        self.is_resized |= bytes != self.table_bytes;
        self.table_bytes = bytes;
    }

    /// Appends a header block with these fields.
    pub fn encode(&mut self, fields: &[ResponseField<'_>], out: &mut Vec<u8>) {
        if std::mem::take(&mut self.is_resized) {
            // Section 4.2: the smallest size since the last block must be sent too. A size of 0 is
            // always correct, and empties the table.
            put_integer(out, 0x20, 5, 0);
            put_integer(out, 0x20, 5, self.table_bytes);
            (self.added_at, self.entries) = ([None; INDEXED.len()], 0);
        }
        for field in fields {
            match field {
                ResponseField::Status(200) => out.push(0x88),
                ResponseField::Status(status) => {
                    put_integer(out, 0, 4, 8);
                    put_string(out, status.to_string().as_bytes());
                }
                ResponseField::GrpcContentType => self.put_indexed(0, out),
                ResponseField::GrpcStatusOk => self.put_indexed(1, out),
                ResponseField::Other(name, value) => {
                    out.push(0);
                    put_string(out, name.as_bytes());
                    put_string(out, value);
                }
            }
        }
    }

    fn put_indexed(&mut self, which: usize, out: &mut Vec<u8>) {
        if let Some(added_at) = self.added_at[which] {
            put_integer(out, 0x80, 7, FIRST_DYNAMIC + self.entries - 1 - added_at);
            return;
        }
        let (name, value) = INDEXED[which];
        if self.table_bytes >= INDEXED_BYTES {
            out.push(0x40);
            self.added_at[which] = Some(self.entries);
            self.entries += 1;
        } else {
            out.push(0);
        }
        put_string(out, name.as_bytes());
        put_string(out, value.as_bytes());
    }
}

/// Section 5.1: an integer with a prefix of `prefix_bits`, below the other bits of `first`.
pub(super) fn put_integer(out: &mut Vec<u8>, first: u8, prefix_bits: u32, value: usize) {
    let mask = (1_usize << prefix_bits) - 1;
    if value < mask {
        out.push(first | value as u8);
        return;
    }
    out.push(first | mask as u8);
    let mut rest = value - mask;
    while rest >= 0x80 {
        out.push(0x80 | rest as u8);
        rest >>= 7;
    }
    out.push(rest as u8);
}

/// Section 5.2, without Huffman coding: it would save little, because our strings are short.
fn put_string(out: &mut Vec<u8>, text: &[u8]) {
    put_integer(out, 0, 7, text.len());
    out.extend_from_slice(text);
}
