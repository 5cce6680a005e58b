//! A copy of the state that has no file. It is encoded while it is sent, so a follower need not wait for it.

use crate::port::SnapshotChunk;
use bytes::Bytes;
use driftless_log::SnapshotMeta;
use driftless_machine::internal::Forkable;
use driftless_raft::NodeId;
use std::collections::BTreeMap;
use std::io;

/// The distance between the places from which an interrupted transfer can continue without encoding more than this.
const MARK_BYTES: u64 = 8 << 20;
/// The number of bytes to skip at once.
const SKIP_BYTES: u64 = 256 << 10;

/// The bytes of a snapshot file, at any offset.
pub(super) struct StreamedCopy {
    pub(super) meta: SnapshotMeta,
    maker: u64,
    /// Readers that stay at their offsets. The first one is at 0.
    marks: Vec<Reader>,
    /// The reader of each receiver.
    readers: BTreeMap<NodeId, Reader>,
}

struct Reader {
    offset: u64,
    /// The next bytes, which the state has returned already.
    ahead: Bytes,
    state: Box<dyn Forkable>,
}

impl StreamedCopy {
    /// The file consists of `start` and `state`.
    pub(super) fn new(
        meta: SnapshotMeta,
        maker: u64,
        start: Bytes,
        state: Box<dyn Forkable>,
    ) -> Self {
        let marks = vec![Reader { offset: 0, ahead: start, state }];
        Self { meta, maker, marks, readers: BTreeMap::new() }
    }

    pub(super) fn read_chunk(
        &mut self,
        to: NodeId,
        offset: u64,
        bytes_max: usize,
    ) -> io::Result<SnapshotChunk> {
        let mut reader =
            self.readers.remove(&to).filter(|it| it.offset == offset).unwrap_or_else(|| {
                self.marks[self.marks.partition_point(|mark| mark.offset <= offset) - 1].fork()
            });
        while reader.offset < offset {
            let skipped = SKIP_BYTES.min(offset - reader.offset) as usize;
            if self.read(&mut reader, skipped)?.len() < skipped {
                return Err(io::Error::other("the receiver has more than the whole snapshot"));
            }
        }

        let bytes = self.read(&mut reader, bytes_max)?;
        let done = reader.ahead.is_empty();
        if !done {
            self.readers.insert(to, reader);
        }
        Ok(SnapshotChunk { meta: self.meta.clone(), maker: self.maker, offset, bytes, done })
    }

    /// Returns `length` bytes, or fewer at the end. Unless they are the last ones, some bytes stay ahead.
    fn read(&mut self, reader: &mut Reader, length: usize) -> io::Result<Bytes> {
        if reader.offset >= self.marks.last().map_or(0, |mark| mark.offset) + MARK_BYTES {
            self.marks.push(reader.fork());
        }

        let mut bytes = Vec::with_capacity(length + 1);
        bytes.extend_from_slice(&reader.ahead);
        while bytes.len() <= length {
            let before = bytes.len();
            reader.state.read_chunk(length + 1 - before, &mut bytes)?;
            if bytes.len() == before {
                break;
            }
        }

        // A slice would keep the whole chunk in memory.
        reader.ahead = bytes.split_off(length.min(bytes.len())).into();
        reader.offset += bytes.len() as u64;
        Ok(bytes.into())
    }
}

impl Reader {
    fn fork(&self) -> Self {
        Self { offset: self.offset, ahead: self.ahead.clone(), state: self.state.fork() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_machine::Snapshot;
    use driftless_raft::{Membership, Position};
    use std::sync::Arc;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    /// The rest of a snapshot, and the number of bytes that all of its forks have returned.
    #[derive(Clone)]
    struct Rest(Bytes, Arc<AtomicUsize>);

    impl Snapshot for Rest {
        fn read_chunk(&mut self, bytes_max: usize, out: &mut Vec<u8>) -> io::Result<()> {
            // A state machine may return more or less than it is asked for.
            let piece = self.0.split_to(self.0.len().min(bytes_max / 2 + 3));
            self.1.fetch_add(piece.len(), Relaxed);
            out.extend_from_slice(&piece);
            Ok(())
        }
    }

    impl Forkable for Rest {
        fn fork(&self) -> Box<dyn Forkable> {
            Box::new(self.clone())
        }
    }

    fn copy_of(file: &Bytes, encoded: &Arc<AtomicUsize>) -> StreamedCopy {
        let meta = SnapshotMeta { last: Position::new(1, 1), membership: Membership::default() };
        StreamedCopy::new(
            meta,
            1,
            file.slice(..20),
            Box::new(Rest(file.slice(20..), Arc::clone(encoded))),
        )
    }

    #[test]
    fn each_receiver_gets_the_bytes_at_its_offset() {
        let mut random = fastrand::Rng::with_seed(1);
        let file: Bytes = (0..100).map(|_| random.u8(..)).collect();
        let (mut copy, mut offsets) = (copy_of(&file, &Arc::default()), [0; 3]);
        for _ in 0..3000 {
            let (to, length) = (random.u64(..3), random.usize(1..=30));
            let offset = &mut offsets[to as usize];
            if random.u8(..4) == 0 {
                *offset = random.usize(..=100);
            }
            let chunk = copy.read_chunk(NodeId(to), *offset as u64, length).unwrap();
            assert_eq!(chunk.bytes, file[*offset..file.len().min(*offset + length)]);
            *offset += chunk.bytes.len();
            assert_eq!(chunk.done, *offset == file.len());
        }
        assert!(copy.read_chunk(NodeId(0), 101, 1).is_err());
    }

    #[test]
    fn an_interrupted_transfer_does_not_encode_the_state_again() {
        let (file, encoded) = (Bytes::from(vec![0; 40 << 20]), Arc::default());
        let mut copy = copy_of(&file, &encoded);
        for offset in (0..40).chain([35]) {
            copy.read_chunk(NodeId(1), offset << 20, 1 << 20).unwrap();
        }
        assert!(encoded.load(Relaxed) < 45 << 20);
    }
}
