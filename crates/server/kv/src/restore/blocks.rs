//! Splits a snapshot into its blocks, and verifies their checksums.

use crate::snapshot::{BLOCK_BYTES, BLOCK_HEAD_BYTES, MAGIC, VERSION, checksum};
use driftless_machine::RestoreError;
use std::io::{self, Read};

/// Reads the blocks of a snapshot.
pub(crate) struct Blocks {
    offset: u64,
    number: u64,
    /// Begins with the payload of the last block.
    buffer: Vec<u8>,
    length: usize,
}

impl Blocks {
    pub(crate) fn new() -> Self {
        // Nearly all blocks fit into this buffer.
        Self { offset: 0, number: 0, buffer: vec![0; 2 * BLOCK_BYTES], length: 0 }
    }

    /// The payload of the last block.
    pub(crate) fn payload(&self) -> &[u8] {
        &self.buffer[..self.length]
    }

    /// The number of bytes that were read.
    pub(crate) fn offset(&self) -> u64 {
        self.offset
    }

    /// Whether `bytes` begin with a whole block.
    pub(crate) fn is_complete(bytes: &[u8]) -> bool {
        bytes.split_first_chunk().is_some_and(|(head, payload)| {
            u64::from_le_bytes(length_in(head)) <= payload.len() as u64
        })
    }

    pub(crate) fn damaged(&self, what: &'static str) -> RestoreError {
        RestoreError::Damaged { offset: self.offset, what }
    }

    /// Reads the version.
    pub(crate) fn start(&mut self, input: &mut dyn Read) -> Result<u32, RestoreError> {
        let mut magic = [0; 8];
        self.read_exact(input, &mut magic)?;
        if magic != MAGIC {
            return Err(self.damaged("this is not a snapshot of a key-value store"));
        }
        let mut version = [0; 4];
        self.read_exact(input, &mut version)?;
        match u32::from_le_bytes(version) {
            0 => Err(self.damaged("format 0 does not exist")),
            found @ ..=VERSION => Ok(found),
            found => Err(RestoreError::NewerVersion { found, known: VERSION }),
        }
    }

    /// Reads the next block and returns its kind.
    pub(crate) fn next(&mut self, input: &mut dyn Read) -> Result<u8, RestoreError> {
        let mut head = [0; BLOCK_HEAD_BYTES];
        self.read_exact(input, &mut head)?;
        let kind = head[0];
        let length = length_in(&head);
        let expected: [u8; 4] = head[9..].try_into().expect("four bytes");
        let limit = u64::from_le_bytes(length);
        self.length = if limit <= self.buffer.len() as u64 {
            read_up_to(input, &mut self.buffer[..limit as usize])?
        } else {
            // Allocate memory while reading, and not by the length, which may be wrong.
            self.buffer.clear();
            input.take(limit).read_to_end(&mut self.buffer)?
        };
        self.offset += self.length as u64;
        if self.length as u64 != limit {
            return Err(self.damaged("the snapshot ends too early"));
        }
        if checksum(self.number, kind, length, self.payload()) != u32::from_le_bytes(expected) {
            return Err(self.damaged("a block does not match its checksum"));
        }
        self.number += 1;
        Ok(kind)
    }

    pub(crate) fn end(&mut self, input: &mut dyn Read) -> Result<(), RestoreError> {
        let mut byte = [0];
        match input.read(&mut byte)? {
            0 => Ok(()),
            _ => Err(self.damaged("there is data after the end")),
        }
    }

    fn read_exact(&mut self, input: &mut dyn Read, bytes: &mut [u8]) -> Result<(), RestoreError> {
        input.read_exact(bytes).map_err(|error| match error.kind() {
            io::ErrorKind::UnexpectedEof => self.damaged("the snapshot ends too early"),
            _ => RestoreError::Io(error),
        })?;
        self.offset += bytes.len() as u64;
        Ok(())
    }
}

fn length_in(head: &[u8; BLOCK_HEAD_BYTES]) -> [u8; 8] {
    head[1..9].try_into().expect("eight bytes")
}

/// Reads until `bytes` is full or the input ends. Returns the number of bytes.
fn read_up_to(input: &mut dyn Read, bytes: &mut [u8]) -> io::Result<usize> {
    let mut length = 0;
    while length < bytes.len() {
        match input.read(&mut bytes[length..]) {
            Ok(0) => break,
            Ok(read) => length += read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(length)
}
