//! The fields that the encodings of this package have in common.

use bytes::{BufMut, BytesMut};
use driftless_node::codec::wire::{DecodeError, Reader};
use driftless_node::raft::NodeId;

pub(crate) const ID_BYTES: usize = 8;

pub(crate) fn put_ids<'a>(out: &mut BytesMut, ids: impl ExactSizeIterator<Item = &'a NodeId>) {
    out.put_u32_le(ids.len() as u32);
    for id in ids {
        out.put_u64_le(id.0);
    }
}

pub(crate) fn read_ids<C: FromIterator<NodeId>>(reader: &mut Reader) -> Result<C, DecodeError> {
    let count = reader.count(ID_BYTES, "the number of IDs")?;
    (0..count).map(|_| reader.u64("an ID").map(NodeId)).collect()
}

pub(crate) fn put_optional(out: &mut BytesMut, number: Option<u64>) {
    out.put_u8(number.is_some().into());
    if let Some(number) = number {
        out.put_u64_le(number);
    }
}

pub(crate) fn read_optional(reader: &mut Reader) -> Result<Option<u64>, DecodeError> {
    if reader.bool("whether a number follows")? {
        reader.u64("a number").map(Some)
    } else {
        Ok(None)
    }
}
