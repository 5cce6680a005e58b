//! The frame of a record in the log of a backup, and how an incomplete write differs from damage.
//!
//! ```text
//! length    4 bytes  of the message, little-endian, as the next number
//! checksum  4 bytes  CRC-32C of all lengths and messages so far
//! message            a protocol buffer that begins with a number
//! ```
//!
//! An interrupted write leaves the beginning of a record, and after a power failure perhaps zeros. A
//! record with a damaged length also seems to end after the file. But its message is complete, so
//! the checksum matches with a shorter length.

use prost::encoding::{WireType, decode_key, decode_varint};

/// The size of the length and the checksum.
pub(super) const HEAD_BYTES: usize = 8;

/// The checksum of a record, from that of the record before it.
pub(super) fn checksum(previous: u32, message: &[u8]) -> u32 {
    let length = (message.len() as u32).to_le_bytes();
    crc32c::crc32c_append(crc32c::crc32c_append(previous, &length), message)
}

/// The length and the checksum of a record.
pub(super) fn parse_head(head: [u8; HEAD_BYTES]) -> (u32, u32) {
    let head = u64::from_le_bytes(head);
    (head as u32, (head >> 32) as u32)
}

/// Whether the rest of a file, which does not begin with a valid record, is an incomplete write.
pub(super) fn is_incomplete(previous_checksum: u32, rest: &[u8]) -> bool {
    // A single zero may be a damaged last byte.
    let zeros = rest.iter().rev().take_while(|byte| **byte == 0).count();
    let written = &rest[..rest.len() - if zeros > 1 { zeros } else { 0 }];
    let Some((head, message)) = written.split_first_chunk() else { return true };
    let (length, expected) = parse_head(*head);
    if length as usize <= message.len() {
        return false;
    }
    // The zeros may belong to a complete message.
    let whole = &rest[HEAD_BYTES..];
    let is_true_length = |candidate: usize| {
        let difference = (candidate as u32 ^ length).to_le_bytes();
        difference.iter().filter(|byte| **byte != 0).count() == 1
            && whole.get(..candidate).is_some_and(|it| checksum(previous_checksum, it) == expected)
    };
    let mut at = 0;
    while at < message.len() {
        let mut field = &message[at..];
        let Ok((_, wire_type)) = decode_key(&mut field) else { return false };
        let is_bytes = wire_type == WireType::LengthDelimited && at > 0;
        if wire_type != WireType::Varint && !is_bytes {
            return false;
        }
        // The write has ended within the number.
        if field.len() < 10 && field.iter().all(|byte| *byte >= 0x80) {
            return true;
        }
        let Ok(number) = decode_varint(&mut field) else { return false };
        let content_bytes = if is_bytes { number } else { 0 };
        let end = content_bytes.saturating_add((message.len() - field.len()) as u64);
        if end > u64::from(length) || is_true_length(end as usize) {
            return false;
        }
        at = end as usize;
    }
    true
}
