//! The optional file `reached`: names a record that was durable.
//!
//! Each record confirms that the earlier ones are durable, but nothing confirms the newest
//! ones. If the newest segment is lost, the remaining log looks complete. So this file names
//! the first record of each new segment, and the end of the log at each start. That is one
//! small write in place for each segment.

use crate::cluster::is_absent;
use crate::disk::Disk;
use crate::error::{Damage, OpenError};
use crate::mirrored_file;
use crate::segment::segment_name;

pub(crate) const REACHED: &str = "reached";

/// A record that was durable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Reached {
    pub(crate) segment: u64,
    pub(crate) sequence: u64,
}

impl Reached {
    /// Refuses a log that ends with record `last`, before this record. `is_there` tells whether
    /// the segment of this record exists.
    pub(crate) fn check(self, last: u64, is_there: bool) -> Result<(), Damage> {
        if last >= self.sequence {
            return Ok(());
        }
        let what = if is_there {
            "durable records are missing at the end of the file"
        } else {
            "the file is missing, and it held the newest part of the log"
        };
        Err(Damage { file: segment_name(self.segment), offset: 0, what })
    }

    pub(crate) fn encode(self) -> Vec<u8> {
        [self.segment, self.sequence].into_iter().flat_map(u64::to_le_bytes).collect()
    }
}

/// Reads the file. Directories of the first release have none, and a damaged one proves nothing.
pub(crate) fn read<D: Disk>(disk: &D) -> Result<Option<Reached>, OpenError> {
    let content = match mirrored_file::read(disk, REACHED) {
        Ok(content) => content,
        Err(OpenError::Io(error)) if !is_absent(&error) => return Err(OpenError::Io(error)),
        Err(_) => return Ok(None),
    };
    let Ok(words) = <[u8; 16]>::try_from(content) else { return Ok(None) };
    let word = |at: usize| u64::from_le_bytes(words[at..at + 8].try_into().expect("eight bytes"));
    Ok(Some(Reached { segment: word(0), sequence: word(8) }))
}
