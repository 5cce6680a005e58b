//! Sizes and limits of a log.

/// Writes cover whole pages, so that the pages of a recycled segment need not be read from
/// disk before they are overwritten. Segments consist of whole pages too.
pub(crate) const PAGE: u64 = 4096;

/// Sizes and limits of a log. They may change each time that it is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// The length of a segment file. A longer record gets a longer segment of its own.
    pub segment_bytes: u64,
    /// The length of the very first segment. It is short so that the first start is fast.
    pub first_segment_bytes: u64,
    /// Space in the last segment that entries cannot use, if no further segment can be
    /// created. It is for votes, terms, the empty entries of new leaders, and compaction.
    pub reserve_bytes: u64,
    /// Disk space that new segments leave free for the next snapshot, without which a full log
    /// cannot shrink.
    pub keep_free_bytes: u64,
    /// With less space for entries than this, [`Log::low_space`](crate::Log::low_space)
    /// returns true.
    pub low_space_bytes: u64,
    /// How many recycled segments are made ready at once. Unless this is 0, others are kept for later,
    /// as long as the log is busy and the disk has plenty of space.
    pub ready_segments_max: usize,
    /// A random number drawn by the process. It distinguishes this start from those of a copy
    /// of the directory that was started equally often.
    pub drawn: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            segment_bytes: 64 << 20,
            first_segment_bytes: 8 << 20,
            reserve_bytes: 2 << 20,
            keep_free_bytes: 64 << 20,
            low_space_bytes: 32 << 20,
            ready_segments_max: 2,
            drawn: 0,
        }
    }
}

impl Options {
    /// Small segments for tests and simulations, with an eighth of a segment in reserve and no
    /// limit for free disk space.
    pub fn small(segment_bytes: u64) -> Self {
        Self {
            segment_bytes,
            first_segment_bytes: segment_bytes,
            reserve_bytes: segment_bytes / 8,
            keep_free_bytes: 0,
            low_space_bytes: segment_bytes / 4,
            ..Self::default()
        }
    }

    /// Whole pages: at least the header and one page for records.
    pub(crate) fn segment_len(&self) -> u64 {
        whole_pages(self.segment_bytes)
    }

    pub(crate) fn first_segment_len(&self) -> u64 {
        whole_pages(self.first_segment_bytes.min(self.segment_bytes))
    }
}

pub(crate) fn whole_pages(bytes: u64) -> u64 {
    bytes.max(2 * PAGE).next_multiple_of(PAGE)
}
