//! The items for the other packages of Driftless. They may change in any version.

pub use crate::bootstrap_id::{is_successor_address, successor_address};
pub use crate::host_frame::{HostFrame, HostHeartbeat};
pub use crate::peer_message::{ApplyProbe, Fitness, PeerMessage, SnapshotClaim};

use crate::record::{Content, Salt, Stamp, encode_with_notes};

/// Appends a mark to `out` that has `notes` as its tables, and returns its checksum.
pub fn encode_notes(
    out: &mut Vec<u8>,
    salt: Salt,
    stamp: &Stamp,
    first_segment: u64,
    notes: &[u8],
) -> u32 {
    encode_with_notes(out, salt, stamp, &Content::Mark { first_segment }, notes)
}
