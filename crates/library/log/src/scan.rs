//! Reads all segments in order, and distinguishes a torn tail from damage.
//!
//! The log ends where the next record of the chain (sequence number and checksum of the
//! previous record) is missing. If a valid record further on confirms by `synced_through` that
//! the missing one was durable, this is damage. Otherwise a crash interrupted a write that was
//! never acknowledged, and the rest is discarded.

use crate::disk::{Disk, DiskFile};
use crate::error::{Damage, OpenError};
use crate::mutation::{Mutation, on};
use crate::options::PAGE;
use crate::segment::{Segment, segment_name};
use driftless_codec::record::{
    HEAD_BYTES_MIN, Head, HeadContent, HeadError, RECORD_ALIGNMENT, Salt, Stamp, find_head,
    head_len_claimed, record_len_claimed,
};

/// A record in the chain.
pub(crate) struct Found<'a> {
    pub(crate) segment: u64,
    pub(crate) offset: u64,
    pub(crate) head: &'a Head<'a>,
    /// The head after its fixed part.
    pub(crate) tables: &'a [u8],
    /// The payloads. If one of them is damaged although the record is reported, a later record
    /// confirms that it was durable.
    pub(crate) body: &'a [u8],
    pub(crate) body_verifies: bool,
}

/// The end of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct End {
    /// The position in the list of segments.
    pub(crate) segment_at: usize,
    /// The offset of the next record.
    pub(crate) offset: u64,
    /// The sequence number of the last record.
    pub(crate) sequence: u64,
    /// The checksum of the last record.
    pub(crate) previous: u32,
    /// Whether an incomplete write was found here.
    pub(crate) torn: bool,
}

/// Reads the segments, oldest first. Their IDs must be consecutive.
pub(crate) fn scan<F: DiskFile>(
    segments: &[Segment<F>],
    salt: Salt,
    mut visit: impl FnMut(&Found<'_>) -> Result<(), Damage>,
) -> Result<End, OpenError> {
    let mut part = Part::default();
    let mut chain: Option<(u64, u32)> = None;
    let mut end = End { segment_at: 0, offset: PAGE, sequence: 0, previous: 0, torn: false };
    let mut proof: Option<Proof> = None;
    let mut at = 0;
    loop {
        let segment = &segments[at];
        let mut offset = PAGE;
        part.begin(offset);
        // Follow the chain through this segment.
        let broken = loop {
            match next_in_chain(part.record_at(segment, offset)?, salt, segment.id, chain) {
                Next::Record { head, tables, body, body_verifies } => {
                    if !body_verifies {
                        let known = match proof {
                            Some(proof) => proof,
                            None => *proof.insert(prove(&segments[at..], offset, salt)?),
                        };
                        if known.synced_through < head.stamp.sequence {
                            break Some("a payload is damaged");
                        }
                    }
                    let found = Found {
                        segment: segment.id,
                        offset,
                        head: &head,
                        tables,
                        body,
                        body_verifies,
                    };
                    visit(&found)?;
                    chain = Some((head.stamp.sequence, head.checksum));
                    offset += head.total_len() as u64;
                    end = End {
                        segment_at: at,
                        offset,
                        sequence: head.stamp.sequence,
                        previous: head.checksum,
                        torn: false,
                    };
                }
                Next::None(why) => break why,
            }
        };
        let Some((sequence, checksum)) = chain else {
            // This segment is empty: it was too short for a record, and the segments before it
            // were recycled. The marks tell whether the log may start later.
            if at + 1 < segments.len() && !prove(&segments[at..=at], offset, salt)?.any {
                at += 1;
                continue;
            }
            let what = broken.unwrap_or("the first record of the log is missing");
            let file = segment_name(segment.id);
            return Err(Damage { file, offset, what }.into());
        };
        // The chain continues at the start of a later segment (a segment that is too short for
        // the next record stays empty), or ends here.
        if let Some(next) = continuation(&segments[at + 1..], salt, (sequence, checksum))? {
            at += 1 + next;
            continue;
        }
        let proof = prove(&segments[at..], offset, salt)?;
        if proof.synced_through > sequence {
            let what = broken.unwrap_or("a durable record is missing");
            let file = segment_name(segment.id);
            return Err(Damage { file, offset, what }.into());
        }
        end.torn = broken.is_some() || proof.any;
        return Ok(end);
    }
}

/// The part of a segment that is in memory. Records are read in order, all into the same buffer.
#[derive(Default)]
struct Part {
    buffer: Vec<u8>,
    /// The offset of the buffer in the segment.
    from: u64,
    /// The number of bytes that were read.
    len: usize,
}

/// How much of a segment is read at a time: little enough to be in the CPU's cache when it is
/// verified.
const PART_BYTES: u64 = 256 << 10;

impl Part {
    /// Continues at an offset in another segment.
    fn begin(&mut self, offset: u64) {
        (self.from, self.len) = (offset, 0);
    }

    /// The bytes from `offset` on. They include the whole record that begins there, if the segment
    /// does. `offset` must not decrease.
    fn record_at<F: DiskFile>(
        &mut self,
        segment: &Segment<F>,
        offset: u64,
    ) -> Result<&[u8], OpenError> {
        let head = self.load(segment, offset, HEAD_BYTES_MIN as u64)?;
        match record_len_claimed(head) {
            Some(length) => self.load(segment, offset, length),
            None => self.load(segment, offset, 0),
        }
    }

    /// The bytes from `offset` on: at least `wanted`, or else the rest of the segment.
    fn load<F: DiskFile>(
        &mut self,
        segment: &Segment<F>,
        offset: u64,
        wanted: u64,
    ) -> Result<&[u8], OpenError> {
        // A damaged file can end before its first record, or within the padding of its last one.
        let rest = segment.len.saturating_sub(offset);
        let start = ((offset - self.from) as usize).min(self.len);
        if ((self.len - start) as u64) < wanted.min(rest) {
            // Keep what was already read of the record.
            self.buffer.copy_within(start..self.len, 0);
            let kept = self.len - start;
            let len = wanted.max(PART_BYTES).min(rest) as usize;
            if self.buffer.len() < len {
                self.buffer.resize(len, 0);
            }
            segment.file.read_at(&mut self.buffer[kept..len], offset + kept as u64)?;
            (self.from, self.len) = (offset, len);
        }
        let start = ((offset - self.from) as usize).min(self.len);
        Ok(&self.buffer[start..self.len])
    }
}

#[expect(clippy::large_enum_variant, reason = "made and taken apart in one place, per record")]
enum Next<'a> {
    Record { head: Head<'a>, tables: &'a [u8], body: &'a [u8], body_verifies: bool },
    None(Option<&'static str>),
}

/// Parses the record at the start of `rest`, which is the rest of the segment or a part of it that
/// includes the record.
fn next_in_chain(rest: &[u8], salt: Salt, segment: u64, chain: Option<(u64, u32)>) -> Next<'_> {
    let segment = if on(Mutation::RecycledWithoutIncarnation) {
        rest.get(16..24).map_or(0, |id| u64::from_le_bytes(id.try_into().expect("eight bytes")))
    } else {
        segment
    };
    let head = match Head::parse(rest, salt, segment) {
        Ok(head) => head,
        Err(HeadError::Absent) => return Next::None(None),
        Err(HeadError::Damaged(what)) => return Next::None(Some(what)),
    };
    if !continues(chain, &head.stamp) {
        return Next::None(None);
    }
    let Some(body) = rest.get(head.head_len..head.head_len + head.body_len) else {
        return Next::None(Some("a record is longer than the rest of its segment"));
    };
    let body_verifies = match &head.content {
        HeadContent::Mark { .. } => true,
        HeadContent::State(state) => state
            .entries()
            .all(|entry| entry.verifies(&body[entry.offset..entry.offset + entry.length])),
    };
    Next::Record { tables: &rest[HEAD_BYTES_MIN..head.head_len], head, body, body_verifies }
}

fn continuation<F: DiskFile>(
    later: &[Segment<F>],
    salt: Salt,
    chain: (u64, u32),
) -> Result<Option<usize>, OpenError> {
    let mut bytes = Vec::new();
    for (at, segment) in later.iter().enumerate() {
        let space = segment.len.saturating_sub(PAGE);
        bytes.resize(space.min(PAGE) as usize, 0);
        segment.file.read_at(&mut bytes, PAGE)?;
        if let Some(head_len) = head_len_claimed(&bytes)
            && head_len > bytes.len()
        {
            bytes.resize(head_len.min(space as usize), 0);
            segment.file.read_at(&mut bytes, PAGE)?;
        }
        if Head::parse(&bytes, salt, segment.id)
            .is_ok_and(|head| continues(Some(chain), &head.stamp))
        {
            return Ok(Some(at));
        }
    }
    Ok(None)
}

fn continues(chain: Option<(u64, u32)>, stamp: &Stamp) -> bool {
    on(Mutation::RecycledWithoutIncarnation)
        || chain.is_none_or(|(sequence, checksum)| {
            (stamp.sequence, stamp.previous) == (sequence + 1, checksum)
        })
}

/// The valid records after an offset in the first of the segments, in the chain or not.
#[derive(Clone, Copy)]
struct Proof {
    /// The highest `synced_through`.
    synced_through: u64,
    /// Whether there are any.
    any: bool,
}

fn prove<F: DiskFile>(
    segments: &[Segment<F>],
    offset: u64,
    salt: Salt,
) -> Result<Proof, OpenError> {
    let mut proof = Proof { synced_through: 0, any: false };
    if on(Mutation::EveryDamageIsATornTail) {
        return Ok(proof);
    }
    let mut bytes = Vec::new();
    let mut from = offset;
    for segment in segments {
        let mut wanted = PROOF_BYTES;
        while from + HEAD_BYTES_MIN as u64 <= segment.len {
            read(segment, from, wanted, &mut bytes)?;
            let is_last = from + bytes.len() as u64 == segment.len;
            // Heads that begin after this position were not complete.
            let mut next = (bytes.len() + 1 - HEAD_BYTES_MIN).next_multiple_of(RECORD_ALIGNMENT);
            wanted = PROOF_BYTES;
            let mut at = 0;
            while let Some(start) = find_head(&bytes[at..], segment.id) {
                at += start;
                let head_len = head_len_claimed(&bytes[at..]).unwrap_or(HEAD_BYTES_MIN);
                if at + head_len > bytes.len() && !is_last {
                    next = at;
                    // The search continues at an aligned position after the head.
                    wanted = head_len.next_multiple_of(RECORD_ALIGNMENT).max(PROOF_BYTES);
                    break;
                }
                at += match Head::parse(&bytes[at..], salt, segment.id) {
                    Ok(head) => {
                        proof.any = true;
                        proof.synced_through = proof.synced_through.max(head.stamp.synced_through);
                        // Do not skip the body: its length may be from an earlier use of the
                        // segment.
                        head.head_len.next_multiple_of(RECORD_ALIGNMENT)
                    }
                    Err(_) => RECORD_ALIGNMENT,
                };
                next = next.max(at);
            }
            from += next as u64;
        }
        from = PAGE;
    }
    Ok(proof)
}

/// How much is searched for records at a time.
const PROOF_BYTES: usize = 256 << 10;

/// Reads up to `length` bytes from an offset in a segment.
fn read<F: DiskFile>(
    segment: &Segment<F>,
    from: u64,
    length: usize,
    bytes: &mut Vec<u8>,
) -> Result<(), OpenError> {
    bytes.resize((length as u64).min(segment.len - from) as usize, 0);
    segment.file.read_at(bytes, from)?;
    Ok(())
}

/// The IDs of all segment files, ascending.
pub(crate) fn segment_ids<D: Disk>(disk: &D) -> Result<Vec<u64>, OpenError> {
    let mut ids: Vec<u64> =
        disk.list("")?.iter().filter_map(|name| crate::segment::segment_id(name)).collect();
    ids.sort_unstable();
    Ok(ids)
}
