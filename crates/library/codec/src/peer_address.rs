//! The address of a member for its peers: the payload of an entry of kind
//! [`PeerAddress`](crate::EntryKind), and a field of frames.

use crate::wire::{DecodeError, Reader, put_bytes};
use bytes::{BufMut, Bytes, BytesMut};
use driftless_raft::NodeId;

/// Maximum length of an address.
pub const ADDRESS_BYTES_MAX: usize = 4096;

/// The address of a member for its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerAddress {
    /// The member.
    pub node_id: NodeId,
    /// `host:port` or a URL, or several of them separated by commas. Only the code that
    /// connects to it interprets it.
    pub address: String,
}

impl PeerAddress {
    /// The payload of its entry.
    pub fn encode(&self) -> Bytes {
        let mut out = BytesMut::with_capacity(12 + self.address.len());
        self.put(&mut out);
        out.freeze()
    }

    pub(crate) fn put(&self, out: &mut BytesMut) {
        out.put_u64_le(self.node_id.0);
        put_bytes(out, self.address.as_bytes());
    }

    /// Decodes the result of [`PeerAddress::encode`].
    pub fn decode(payload: &Bytes) -> Result<Self, DecodeError> {
        let mut reader = Reader::new(payload.clone());
        let peer_address = Self::read(&mut reader)?;
        reader.end()?;
        Ok(peer_address)
    }

    pub(crate) fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
        let node_id = NodeId(reader.u64("the member")?);
        Ok(Self { node_id, address: reader.address("its address")? })
    }
}

impl Reader {
    /// An address: text of limited length.
    pub fn address(&mut self, what: &'static str) -> Result<String, DecodeError> {
        let bytes = self.bytes(what)?;
        let invalid = DecodeError::Invalid { what, value: bytes.len() as u64 };
        if bytes.len() > ADDRESS_BYTES_MAX {
            return Err(invalid);
        }
        std::str::from_utf8(&bytes).map(str::to_owned).map_err(|_| invalid)
    }
}
