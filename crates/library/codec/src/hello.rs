//! The handshake between two members, and the lookup of a caller that knows only an address.

use crate::version::Version;
use crate::wire::{DecodeError, Reader, put_bytes, put_position};
use bytes::{BufMut, BytesMut};
use driftless_raft::{Index, NodeId, Position, Term, Zone};

/// "DRFT" at the start of every hello, to recognise connections of other programs.
pub(crate) const MAGIC: u32 = 0x5446_5244;

/// Identifies a member's data directory and the current start of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskId {
    /// The incarnation of the data directory.
    pub incarnation: u64,
    /// How often the directory was opened.
    pub boots: u64,
    /// The random number that the process drew when it opened the directory.
    pub nonce: u64,
    /// Digests of the last starts.
    pub boot_history: BootHistory,
    /// Whether the directory replaces a lost directory.
    pub origin: DiskOrigin,
}

/// Digests of the log's end at the last starts of a data directory. They distinguish the
/// newest directory from a copy that was started equally often.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BootHistory(pub [u64; Self::KEPT]);

impl BootHistory {
    /// The number of starts that are kept.
    pub const KEPT: usize = 16;

    /// Adds a start at which the log ended with `log_end`.
    pub fn begin(&mut self, log_end: u64) {
        let before = self.0[0];
        self.0.rotate_right(1);
        // Mixes all bits (the last step of SplitMix64).
        let word = before.rotate_left(23) ^ log_end;
        let word = (word ^ word >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let word = (word ^ word >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
        self.0[0] = word ^ word >> 31;
    }

    /// The digest of an earlier start; `None` if it is no longer kept.
    pub fn before(&self, starts: u64) -> Option<u64> {
        self.0.get(usize::try_from(starts).ok()?).copied()
    }
}

/// Whether a data directory is the member's first directory.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum DiskOrigin {
    /// The directory is the first, as far as the member knows.
    #[default]
    First,
    /// The directory replaces a lost directory, and the cluster has not re-admitted the member yet.
    Replacement,
    /// The directory replaces a lost directory, and the cluster has re-admitted the member with it.
    Readmitted {
        /// The member knows that the log is committed up to this entry, and that no other disk
        /// of it was re-admitted up to there.
        as_of: Position,
    },
}

/// The first message of the member that opens a connection.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Hello {
    /// The caller's cluster.
    pub cluster_id: u64,
    /// The caller.
    pub node_id: NodeId,
    /// The caller's data directory.
    pub disk: DiskId,
    /// The member that the caller wants to reach.
    pub to: NodeId,
    /// The caller's address, if it knows it.
    pub address: String,
    /// The caller's settings that matter to others.
    pub setup: Setup,
    /// The caller's current term.
    pub term: Term,
    /// The last index of the caller's log.
    pub last: Index,
    /// The newest version that the caller supports. It is in the frame's header.
    pub version: Version,
}

/// The settings of a member that matter to its peers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Setup {
    /// How long the member votes for no other candidate after it heard from a leader, in
    /// microseconds of true time. Leases depend on it. 0: it does not promise this.
    pub promise_us: u64,
    /// The member's zone.
    pub zone: Zone,
}

/// Why a hello was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum HelloRefusal {
    /// The caller belongs to another cluster.
    Cluster = 1,
    /// The caller reached another member than it wanted to.
    NotMe = 2,
    /// The caller is not a member.
    NotAMember = 3,
    /// The member has used another data directory before.
    Incarnation = 4,
    /// The caller was removed from the cluster.
    Removed = 5,
    /// The data directory is an older copy of the member's newest directory.
    OlderDisk = 6,
    /// Too many callers that are not members are connected already.
    Crowded = 7,
}

impl HelloRefusal {
    fn from_byte(byte: u8) -> Option<Self> {
        Some(match byte {
            1 => Self::Cluster,
            2 => Self::NotMe,
            3 => Self::NotAMember,
            4 => Self::Incarnation,
            5 => Self::Removed,
            6 => Self::OlderDisk,
            7 => Self::Crowded,
            _ => return None,
        })
    }
}

/// The reply to a [`Hello`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HelloReply {
    /// The replying member's cluster.
    pub cluster_id: u64,
    /// The replying member.
    pub node_id: NodeId,
    /// The sender's data directory.
    pub disk: DiskId,
    /// `None`: the hello was accepted.
    pub refusal: Option<HelloRefusal>,
    /// The caller's version is older than the version that the cluster has agreed on. (This is not
    /// a [`HelloRefusal`], because a member of the first release cannot decode an unknown refusal.)
    pub is_too_old: bool,
    /// The newest version that the replying member supports. It is in the frame's header.
    pub version: Version,
    /// The newest version that its state machine supports. Sent only to callers that support
    /// [`Version::AGREEMENT`].
    pub machine_version: Option<u32>,
    /// The bootstrap ID of the replying member; 0 if it does not know. Sent
    /// together with `machine_version`.
    pub founding: u64,
}

impl Hello {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(MAGIC);
        out.put_u64_le(self.cluster_id);
        out.put_u64_le(self.node_id.0);
        put_disk(out, &self.disk);
        out.put_u64_le(self.to.0);
        put_bytes(out, self.address.as_bytes());
        out.put_u64_le(self.setup.promise_us);
        out.put_u64_le(self.setup.zone.0);
        out.put_u64_le(self.term.0);
        out.put_u64_le(self.last.0);
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        check_magic(reader)?;
        Ok(Self {
            cluster_id: reader.u64("the cluster")?,
            node_id: NodeId(reader.u64("the caller")?),
            disk: disk(reader)?,
            to: NodeId(reader.u64("the callee")?),
            address: reader.address("the caller's address")?,
            setup: Setup {
                promise_us: reader.u64("the caller's promise")?,
                zone: Zone(reader.u64("the caller's zone")?),
            },
            term: Term(reader.u64("the caller's term")?),
            last: Index(reader.u64("the end of the caller's log")?),
            version: Version::FIRST,
        })
    }
}

/// Encodes [`HelloReply::is_too_old`] in place of a refusal.
const TOO_OLD: u8 = 8;

impl HelloReply {
    pub(crate) fn encode(&self, out: &mut BytesMut) {
        out.put_u32_le(MAGIC);
        out.put_u64_le(self.cluster_id);
        out.put_u64_le(self.node_id.0);
        put_disk(out, &self.disk);
        let refusal = self.refusal.map_or(0, |refusal| refusal as u8);
        out.put_u8(if self.is_too_old { TOO_OLD } else { refusal });
        if let Some(version) = self.machine_version {
            out.put_u32_le(version);
            out.put_u64_le(self.founding);
        }
    }

    pub(crate) fn decode(reader: &mut Reader) -> Result<Self, DecodeError> {
        check_magic(reader)?;
        let (cluster_id, node_id) =
            (reader.u64("the cluster")?, NodeId(reader.u64("the replying member")?));
        let disk = disk(reader)?;
        let byte = reader.u8("the refusal")?;
        let refusal = HelloRefusal::from_byte(byte);
        if refusal.is_none() && byte != 0 && byte != TOO_OLD {
            return Err(DecodeError::Invalid { what: "the refusal", value: u64::from(byte) });
        }
        let mut reply = Self {
            cluster_id,
            node_id,
            disk,
            refusal,
            is_too_old: byte == TOO_OLD,
            version: Version::FIRST,
            machine_version: None,
            founding: 0,
        };
        if reader.remaining() > 0 {
            reply.machine_version = Some(reader.u32("the version of its state machine")?);
            reply.founding = reader.u64("its founding")?;
        }
        Ok(reply)
    }
}

fn put_disk(out: &mut BytesMut, disk: &DiskId) {
    out.put_u64_le(disk.incarnation);
    out.put_u64_le(disk.boots);
    out.put_u64_le(disk.nonce);
    disk.boot_history.0.iter().for_each(|boot_digest| out.put_u64_le(*boot_digest));
    match disk.origin {
        DiskOrigin::First => out.put_u8(0),
        DiskOrigin::Replacement => out.put_u8(1),
        DiskOrigin::Readmitted { as_of } => {
            out.put_u8(2);
            put_position(out, as_of);
        }
    }
}

fn disk(reader: &mut Reader) -> Result<DiskId, DecodeError> {
    let incarnation = reader.u64("the incarnation")?;
    let (boots, nonce) = (reader.u64("the boots")?, reader.u64("the nonce")?);
    let mut boot_history = BootHistory::default();
    for boot_digest in &mut boot_history.0 {
        *boot_digest = reader.u64("a boot digest")?;
    }
    let origin = match reader.u8("the disk's origin")? {
        0 => DiskOrigin::First,
        1 => DiskOrigin::Replacement,
        2 => DiskOrigin::Readmitted { as_of: reader.position("the position of the readmission")? },
        other => {
            let value = u64::from(other);
            return Err(DecodeError::Invalid { what: "the disk's origin", value });
        }
    };
    Ok(DiskId { incarnation, boots, nonce, boot_history, origin })
}

pub(crate) fn check_magic(reader: &mut Reader) -> Result<(), DecodeError> {
    match reader.u32("the magic number")? {
        MAGIC => Ok(()),
        other => Err(DecodeError::Invalid { what: "the magic number", value: u64::from(other) }),
    }
}
