//! The lookup that a joining member sends in place of a hello, and its reply.

use crate::frame::PeerFrame;
use crate::hello::{MAGIC, check_magic};
use crate::wire::{DecodeError, Reader, put_bytes, put_membership};
use bytes::{BufMut, BytesMut};
use driftless_raft::{Membership, NodeId};
use std::collections::BTreeMap;

pub(crate) fn encode_lookup(out: &mut BytesMut, address: &str) {
    out.put_u32_le(MAGIC);
    put_bytes(out, address.as_bytes());
}

pub(crate) fn decode_lookup(reader: &mut Reader) -> Result<PeerFrame, DecodeError> {
    check_magic(reader)?;
    Ok(PeerFrame::Lookup { address: reader.address("the caller's address")? })
}

pub(crate) fn encode_lookup_reply(
    out: &mut BytesMut,
    cluster_id: u64,
    member: Option<NodeId>,
    membership: &Membership,
    addresses: &BTreeMap<NodeId, String>,
) {
    out.put_u32_le(MAGIC);
    out.put_u64_le(cluster_id);
    out.put_u8(u8::from(member.is_some()));
    out.put_u64_le(member.unwrap_or_default().0);
    put_membership(out, membership);
    out.put_u32_le(addresses.len() as u32);
    for (id, address) in addresses {
        out.put_u64_le(id.0);
        put_bytes(out, address.as_bytes());
    }
}

pub(crate) fn decode_lookup_reply(reader: &mut Reader) -> Result<PeerFrame, DecodeError> {
    check_magic(reader)?;
    let cluster_id = reader.u64("the cluster")?;
    let is_known = reader.bool("whether the caller is known")?;
    let member = is_known.then_some(NodeId(reader.u64("the member")?));
    let membership = reader.membership("the membership")?;
    let mut addresses = BTreeMap::new();
    for _ in 0..reader.count(12, "the number of addresses")? {
        let id = NodeId(reader.u64("a member")?);
        addresses.insert(id, reader.address("a member's address")?);
    }
    Ok(PeerFrame::LookupReply { cluster_id, member, membership, addresses })
}
