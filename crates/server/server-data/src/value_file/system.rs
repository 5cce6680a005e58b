//! Control of the kernel's page cache. Only speed and disk space depend on it, so other systems than
//! Linux work without it.

#[cfg(target_os = "linux")]
pub(super) use linux::*;
#[cfg(not(target_os = "linux"))]
pub(super) use portable::*;

#[cfg(target_os = "linux")]
mod linux {
    use rustix::fs::{Advice, FallocateFlags, fadvise, fallocate};
    use rustix::io::{Errno, ReadWriteFlags, preadv2};
    use std::fs::File;
    use std::io;
    use std::num::NonZero;
    use std::ops::Range;
    use std::os::unix::fs::FileExt;

    /// Fills `buffer`. Fails instead of waiting for the disk, if the file system supports that.
    pub(crate) fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        match preadv2(file, &mut [io::IoSliceMut::new(buffer)], offset, ReadWriteFlags::NOWAIT) {
            Ok(length) if length == buffer.len() => Ok(()),
            Ok(_) | Err(Errno::AGAIN) => Err(io::ErrorKind::WouldBlock.into()),
            Err(_) => file.read_exact_at(buffer, offset),
        }
    }

    /// Lets the disk read a range into the cache.
    pub(crate) fn prefetch(file: &File, range: &Range<u64>) {
        let _ = fadvise(file, range.start, NonZero::new(range.end - range.start), Advice::WillNeed);
    }

    /// Lets the disk write a range that was just written. Dirty pages stay in the cache.
    pub(crate) fn begin_write_back(file: &File, range: &Range<u64>) {
        let _ = fadvise(file, range.start, NonZero::new(range.end - range.start), Advice::DontNeed);
    }

    /// Releases the disk space of a range.
    pub(crate) fn discard(file: &File, range: &Range<u64>) {
        let mode = FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE;
        let _ = fallocate(file, mode, range.start, range.end - range.start);
    }
}

#[cfg(any(test, not(target_os = "linux")))]
mod portable {
    use std::fs::File;
    use std::io;
    use std::ops::Range;
    use std::os::unix::fs::FileExt;

    /// Fills `buffer`, and may wait for the disk.
    pub(crate) fn read_cached(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
        file.read_exact_at(buffer, offset)
    }

    /// The range is read when it is needed.
    pub(crate) fn prefetch(_file: &File, _range: &Range<u64>) {}

    /// The next sync writes the range.
    pub(crate) fn begin_write_back(_file: &File, _range: &Range<u64>) {}

    /// The range keeps its disk space until it is written again.
    pub(crate) fn discard(_file: &File, _range: &Range<u64>) {}

    #[test]
    fn a_value_is_read_back_beside_a_discarded_one() {
        let file = tempfile::tempfile().unwrap();
        file.write_all_at(b"oldnew", 0).unwrap();
        begin_write_back(&file, &(0..6));
        discard(&file, &(0..3));
        prefetch(&file, &(3..6));
        let mut value = [0; 3];
        read_cached(&file, &mut value, 3).unwrap();
        assert_eq!(&value, b"new");
        assert!(read_cached(&file, &mut value, 4).is_err());
    }
}
