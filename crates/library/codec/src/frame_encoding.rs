//! The bytes of frames: [`PeerFrame::encode`] and [`PeerFrame::decode`].

use crate::append::{APPEND_KIND, HEAD_BYTES, decode_append, kind_of};
use crate::change::{answer, changes, put_answer, put_changes};
use crate::entry::EntryKind;
use crate::frame::{
    AppendHead, FRAME_VERSION, ForwardRefusal, FrameError, HEADER_BYTES, Hello, HelloReply,
    PeerFrame, RepairReply, frame_len,
};
use crate::frame_parts::{Parts, SHARE_FROM_BYTES};
use crate::leader_requests::{
    REPLY_HEAD_BYTES, REQUEST_HEAD_BYTES, decode_replies, decode_requests, encode_replies,
    encode_requests,
};
use crate::lookup::{decode_lookup, decode_lookup_reply, encode_lookup, encode_lookup_reply};
use crate::message::{decode_message, encode_message};
use crate::outcomes::Outcomes;
use crate::version::Version;
use crate::wire::{DecodeError, Reader, put_membership, put_position};
use bytes::{BufMut, Bytes};
use driftless_raft::{GroupId, Index, NodeId, Term};

/// A member of the first release that is too old for the cluster gets a reply in this format. It
/// then reports that the frame has format 2, and to run matching versions.
const REFUSED_FRAME_VERSION: u8 = 2;
/// Capacity for the body of a usual frame.
const BODY_BYTES: usize = 96;

impl PeerFrame {
    /// Encodes the frame as a list of buffers, to be written in order. Small payloads are copied
    /// into one buffer, and large payloads are shared.
    pub fn encode(&self, group: GroupId) -> Vec<Bytes> {
        if let &Self::Append { term, prev_log, leader_commit, round, ref entries } = self {
            let head = AppendHead { term, prev_log, leader_commit, round };
            return head.encode(group, entries.iter());
        }
        let mut out = Parts::new(self.copied_bytes());
        let kind = self.encode_body(&mut out);
        out.finish(kind, group)
    }

    /// The approximate length of the body without shared payloads.
    fn copied_bytes(&self) -> usize {
        match self {
            Self::Forward { entries } => {
                let payloads = entries.iter().map(|(_, payload)| payload);
                BODY_BYTES + entries.len() * HEAD_BYTES + copied(payloads)
            }
            Self::LeaderRequests { requests } => {
                let payloads = requests.iter().map(|(_, request)| request);
                BODY_BYTES + requests.len() * REQUEST_HEAD_BYTES + copied(payloads)
            }
            Self::LeaderReplies { replies } => {
                let payloads = replies.iter().filter_map(|(_, reply)| reply.as_ref().ok());
                BODY_BYTES + replies.len() * REPLY_HEAD_BYTES + copied(payloads)
            }
            Self::ForwardRefused { sequences, .. } => BODY_BYTES + sequences.len() * 8,
            Self::SnapshotChunk { membership, bytes, .. } => {
                BODY_BYTES + membership.voters.len() * 8 + bytes.len().min(SHARE_FROM_BYTES)
            }
            _ => BODY_BYTES,
        }
    }

    fn encode_body(&self, parts: &mut Parts) -> u8 {
        let out = &mut parts.open;
        match self {
            Self::Hello(hello) => {
                hello.encode(out);
                parts.announced = hello.version;
                1
            }
            Self::HelloReply(reply) => {
                reply.encode(out);
                parts.announced = reply.version;
                if reply.is_too_old && reply.machine_version.is_none() {
                    parts.frame_version = REFUSED_FRAME_VERSION;
                }
                2
            }
            Self::Raft(message) => {
                encode_message(message, out);
                3
            }
            Self::Append { .. } => unreachable!("encoded by its head"),
            Self::Forward { entries } => {
                out.put_u32_le(entries.len() as u32);
                for (kind, payload) in entries {
                    parts.open.put_u8(*kind as u8);
                    parts.open.put_u32_le(payload.len() as u32);
                    parts.payload(payload);
                }
                5
            }
            Self::ForwardRefused { refusal, sequences } => {
                out.put_u8(*refusal as u8);
                out.put_u32_le(sequences.len() as u32);
                for sequence in sequences {
                    out.put_u64_le(*sequence);
                }
                6
            }
            Self::SnapshotChunk { term, leader, last, membership, maker, offset, done, bytes } => {
                out.put_u64_le(term.0);
                out.put_u64_le(leader.0);
                put_position(out, *last);
                put_membership(out, membership);
                out.put_u64_le(*maker);
                out.put_u64_le(*offset);
                out.put_u8(u8::from(*done));
                out.put_u32_le(bytes.len() as u32);
                parts.payload(bytes);
                7
            }
            Self::SnapshotAck { term, last, received, done } => {
                out.put_u64_le(term.0);
                put_position(out, *last);
                out.put_u64_le(*received);
                out.put_u8(u8::from(*done));
                8
            }
            Self::AskChange { request, changes, forced } => {
                out.put_u64_le(*request);
                put_changes(out, changes);
                out.put_u8(u8::from(*forced));
                9
            }
            Self::ChangeAnswer { request, answer } => {
                out.put_u64_le(*request);
                put_answer(out, *answer);
                10
            }
            Self::Lookup { address } => {
                encode_lookup(out, address);
                11
            }
            Self::LookupReply { cluster_id, member, membership, addresses } => {
                encode_lookup_reply(out, *cluster_id, *member, membership, addresses);
                12
            }
            Self::AskEntries { first, last } => {
                put_position(out, *first);
                out.put_u64_le(last.0);
                13
            }
            Self::GiveEntries { first, given } => {
                put_position(out, *first);
                given.encode(parts);
                14
            }
            Self::AskSnapshot { term, least } => {
                out.put_u64_le(term.0);
                out.put_u64_le(least.0);
                15
            }
            Self::LeaderRequests { requests } => {
                encode_requests(parts, requests);
                16
            }
            Self::LeaderReplies { replies } => {
                encode_replies(parts, replies);
                17
            }
            Self::Outcomes(outcomes) => {
                outcomes.put(out);
                18
            }
            Self::Migrations(digest) => {
                out.put_u64_le(*digest);
                19
            }
            Self::CompleteUpgrade => 20,
            Self::ApplyProbe(_)
            | Self::SnapshotClaim(_)
            | Self::Disputed
            | Self::DiskFull
            | Self::Fitness(_)
            | Self::Bootstrap(_)
            | Self::Ping(_)
            | Self::Pong(_) => self.carrier().encode_body(parts),
        }
    }

    /// Decodes a complete frame, including its header.
    pub fn decode(frame: &Bytes) -> Result<(GroupId, Self), FrameError> {
        Self::decode_owned(frame.clone())
    }

    /// Decodes a frame that the caller does not keep. This saves sharing its buffer.
    pub fn decode_owned(frame: Bytes) -> Result<(GroupId, Self), FrameError> {
        decode_frame(frame, |kind, announced, body| {
            Self::decode_body(kind, announced, body).map(Self::unwrap_carried)
        })
    }

    /// `announced` is the version in the header.
    fn decode_body(kind: u8, announced: Version, reader: &mut Reader) -> Result<Self, DecodeError> {
        Ok(match kind {
            1 => Self::Hello(Hello { version: announced, ..Hello::decode(reader)? }),
            2 => Self::HelloReply(HelloReply { version: announced, ..HelloReply::decode(reader)? }),
            3 => Self::Raft(decode_message(reader)?),
            APPEND_KIND => {
                let (AppendHead { term, prev_log, leader_commit, round }, entries) =
                    decode_append(reader)?;
                Self::Append { term, prev_log, leader_commit, round, entries }
            }
            5 => {
                let count = reader.count(5, "the number of commands")?;
                reader.own_rest();
                let mut entries = Vec::with_capacity(count);
                for _ in 0..count {
                    let kind = entry_kind(reader)?;
                    entries.push((kind, reader.bytes("a command")?));
                }
                Self::Forward { entries }
            }
            6 => {
                let byte = reader.u8("the refusal")?;
                let refusal = ForwardRefusal::from_byte(byte)
                    .ok_or(DecodeError::Invalid { what: "the refusal", value: u64::from(byte) })?;
                let count = reader.count(8, "the number of sequence numbers")?;
                let sequences = (0..count)
                    .map(|_| reader.u64("a sequence number"))
                    .collect::<Result<_, _>>()?;
                Self::ForwardRefused { refusal, sequences }
            }
            7 => Self::SnapshotChunk {
                term: Term(reader.u64("the term")?),
                leader: NodeId(reader.u64("the leader")?),
                last: reader.position("the snapshot's last entry")?,
                membership: reader.membership("the membership")?,
                maker: reader.u64("the maker")?,
                offset: reader.u64("the offset")?,
                done: reader.bool("the end mark")?,
                bytes: reader.bytes("the chunk")?,
            },
            8 => Self::SnapshotAck {
                term: Term(reader.u64("the term")?),
                last: reader.position("the snapshot's last entry")?,
                received: reader.u64("the bytes received")?,
                done: reader.bool("the end mark")?,
            },
            9 => Self::AskChange {
                request: reader.u64("the request")?,
                changes: changes(reader)?,
                forced: reader.bool("whether it is forced")?,
            },
            10 => {
                Self::ChangeAnswer { request: reader.u64("the request")?, answer: answer(reader)? }
            }
            11 => decode_lookup(reader)?,
            12 => decode_lookup_reply(reader)?,
            13 => Self::AskEntries {
                first: reader.position("the first entry")?,
                last: Index(reader.u64("the last entry")?),
            },
            14 => Self::GiveEntries {
                first: reader.position("the first entry")?,
                given: RepairReply::decode(reader)?,
            },
            15 => Self::AskSnapshot {
                term: Term(reader.u64("the term")?),
                least: Index(reader.u64("the damaged entry")?),
            },
            16 => Self::LeaderRequests { requests: decode_requests(reader)? },
            17 => Self::LeaderReplies { replies: decode_replies(reader)? },
            18 => Self::Outcomes(Outcomes::take(reader)?),
            19 => Self::Migrations(reader.u64("the hash of the migrations")?),
            20 => Self::CompleteUpgrade,
            other => {
                return Err(DecodeError::Invalid { what: "the kind", value: u64::from(other) });
            }
        })
    }
}

/// Checks the header of a complete frame. `decode_body` gets the kind and the version from that header, and must
/// read the whole body.
pub(crate) fn decode_frame<T>(
    frame: Bytes,
    decode_body: impl FnOnce(u8, Version, &mut Reader) -> Result<T, DecodeError>,
) -> Result<(GroupId, T), FrameError> {
    let length = frame_len(&frame)?;
    if length != frame.len() || frame.len() < HEADER_BYTES {
        return Err(FrameError::Length(frame.len()));
    }
    let computed = crc32c::crc32c(&frame[8..]);
    let mut reader = Reader::new(frame);
    reader.u32("the length")?;
    if reader.u32("the checksum")? != computed {
        return Err(FrameError::Checksum);
    }
    let version = reader.u8("the version")?;
    if version != FRAME_VERSION {
        return Err(FrameError::Version(version));
    }
    let kind = reader.u8("the kind")?;
    let announced = Version(reader.u16("the sender's version")?);
    let group = GroupId(reader.u64("the group")?);
    let body = decode_body(kind, announced, &mut reader)?;
    reader.end()?;
    Ok((group, body))
}

/// The total length of the payloads that are copied into a frame.
fn copied<'a>(payloads: impl Iterator<Item = &'a Bytes>) -> usize {
    payloads.map(Bytes::len).filter(|length| *length < SHARE_FROM_BYTES).sum()
}

fn entry_kind(reader: &mut Reader) -> Result<EntryKind, DecodeError> {
    kind_of(reader.u8("an entry's kind")?)
}
