//! Control of the kernel's page cache. Only speed and disk space depend on it, so other systems than
//! Linux work without it.

#![cfg_attr(
    not(target_os = "linux"),
    expect(unused_variables, reason = "only Linux has the calls")
)]

#[cfg(target_os = "linux")]
use rustix::{
    fs::{Advice, FallocateFlags, fadvise, fallocate},
    io::{Errno, ReadWriteFlags, preadv2},
};
use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;

/// Fills `buffer`. Fails instead of waiting for the disk, if the file system supports that.
pub(super) fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    #[cfg(target_os = "linux")]
    match preadv2(file, &mut [io::IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) {
        Ok(length) if length == buffer.len() => return Ok(()),
        Ok(_) | Err(Errno::AGAIN) => return Err(io::ErrorKind::WouldBlock.into()),
        Err(_) => {}
    }
    file.read_exact_at(buffer, offset)
}

/// Starts to write a range to the disk. It stays in the cache.
pub(super) fn start_write_back(file: &File, range: &Range<u64>) {
    // The first advice writes dirty pages and drops clean ones. The second one reads those again.
    #[cfg(target_os = "linux")]
    for advice in [Advice::DontNeed, Advice::WillNeed] {
        let _ = fadvise(file, range.start, std::num::NonZero::new(range.end - range.start), advice);
    }
}

/// Releases the disk space of a range.
pub(super) fn discard(file: &File, range: &Range<u64>) {
    #[cfg(target_os = "linux")]
    {
        let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let _ = fallocate(file, mode, range.start, range.end - range.start);
    }
}
