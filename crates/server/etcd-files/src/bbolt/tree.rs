//! Builds the B+tree of a bucket from sorted entries.
//!
//! Each level has one incomplete page. A page is complete when the next element does not fit, and
//! is written at once. Its parent then gets an element with its first key. So the memory does not
//! depend on the number of entries, and pages are written in the order of their numbers.
//!
//! bbolt needs two children in each branch page. So a branch page grows beyond a page if its keys are
//! long, and its last child moves to the next page, which may get only one more.
//!
//! The layout depends only on the lengths of keys and values. So the same code first counts the
//! pages, without the values, and then writes them.

use super::{BRANCH, ELEMENT_BYTES, LEAF, PAGE_BYTES, PAGE_HEADER_BYTES};

/// Receives complete pages. `bytes` is empty if the pages are only counted.
pub(super) type PageOutput<'a> = &'a mut dyn FnMut(&PageContent);

/// A page that is being filled.
#[derive(Default)]
pub(super) struct PageContent {
    /// The number of the page. Set when it is complete.
    pub(super) id: u64,
    flags: u16,
    elements: Vec<Element>,
    first_key: Vec<u8>,
    /// The keys and values. Without the values if the pages are only counted.
    data: Vec<u8>,
    data_bytes: usize,
}

struct Element {
    flags: u32,
    key_bytes: u32,
    value_bytes: u32,
    /// In a branch page.
    child: u64,
}

impl PageContent {
    pub(super) fn new(flags: u16) -> Self {
        Self { flags, ..Self::default() }
    }

    fn bytes(&self) -> usize {
        PAGE_HEADER_BYTES + self.elements.len() * ELEMENT_BYTES + self.data_bytes
    }

    /// The number of pages that it occupies.
    pub(super) fn pages(&self) -> u64 {
        self.bytes().div_ceil(PAGE_BYTES) as u64
    }

    fn has_space_for(&self, bytes: usize) -> bool {
        let elements_min = if self.flags == LEAF { 1 } else { 3 };
        self.elements.len() < elements_min || self.bytes() + ELEMENT_BYTES + bytes <= PAGE_BYTES
    }

    /// Adds an element to a leaf page. `value` is `None` if the pages are only counted.
    pub(super) fn push_value(
        &mut self,
        flags: u32,
        key: &[u8],
        value: Option<&[u8]>,
        value_bytes: usize,
    ) {
        let element = Element {
            flags,
            key_bytes: key.len() as u32,
            value_bytes: value_bytes as u32,
            child: 0,
        };
        self.push(element, key);
        self.data.extend_from_slice(value.unwrap_or_default());
        self.data_bytes += value_bytes;
    }

    fn push_child(&mut self, key: &[u8], child: u64) {
        self.push(Element { flags: 0, key_bytes: key.len() as u32, value_bytes: 0, child }, key);
    }

    /// Removes the last element of a branch page. Returns its key and its child.
    fn pop_child(&mut self) -> (Vec<u8>, u64) {
        let last = self.elements.pop().expect("a complete page has elements");
        self.data_bytes -= last.key_bytes as usize;
        (self.data.split_off(self.data_bytes), last.child)
    }

    fn push(&mut self, element: Element, key: &[u8]) {
        if self.elements.is_empty() {
            self.first_key.extend_from_slice(key);
        }
        self.elements.push(element);
        self.data.extend_from_slice(key);
        self.data_bytes += key.len();
    }

    /// Appends the page to `out`, padded to complete pages.
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        let end = out.len() + self.pages() as usize * PAGE_BYTES;
        let overflow = self.pages() as u32 - 1;
        out.extend_from_slice(&self.id.to_le_bytes());
        out.extend_from_slice(&self.flags.to_le_bytes());
        out.extend_from_slice(&(self.elements.len() as u16).to_le_bytes());
        out.extend_from_slice(&overflow.to_le_bytes());
        // The position of the next key, from the start of its element.
        let mut position = (self.elements.len() * ELEMENT_BYTES) as u32;
        for Element { flags, key_bytes, value_bytes, child } in &self.elements {
            if self.flags == LEAF {
                for word in [*flags, position, *key_bytes, *value_bytes] {
                    out.extend_from_slice(&word.to_le_bytes());
                }
            } else {
                for word in [position, *key_bytes] {
                    out.extend_from_slice(&word.to_le_bytes());
                }
                out.extend_from_slice(&child.to_le_bytes());
            }
            position = position + key_bytes + value_bytes - ELEMENT_BYTES as u32;
        }
        out.extend_from_slice(&self.data);
        out.resize(end, 0);
    }
}

/// The tree of one bucket.
pub(super) struct Tree {
    /// The incomplete page of each level, from the leaves up.
    levels: Vec<PageContent>,
    next_page: u64,
    last_key: Option<Vec<u8>>,
}

impl Tree {
    /// An empty tree whose first page has this number.
    pub(super) fn new(next_page: u64) -> Self {
        Self { levels: vec![PageContent::new(LEAF)], next_page, last_key: None }
    }

    /// Adds an entry. Its key must be greater than the previous one.
    pub(super) fn push(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        value_bytes: usize,
        output: PageOutput<'_>,
    ) -> Result<(), WriteError> {
        if key.is_empty() || self.last_key.as_ref().is_some_and(|last| **last >= *key) {
            return Err(WriteError::NotSorted);
        }
        let last = self.last_key.get_or_insert_default();
        last.clear();
        last.extend_from_slice(key);
        if !self.levels[0].has_space_for(key.len() + value_bytes) {
            self.complete(0, output);
        }
        self.levels[0].push_value(0, key, value, value_bytes);
        Ok(())
    }

    /// Writes the incomplete page of a level, and adds it to its parent.
    fn complete(&mut self, level: usize, output: PageOutput<'_>) {
        let (first_key, id) = self.write(level, output);
        if level + 1 == self.levels.len() {
            self.levels.push(PageContent::new(BRANCH));
        } else if !self.levels[level + 1].has_space_for(first_key.len()) {
            let (key, child) = self.levels[level + 1].pop_child();
            self.complete(level + 1, output);
            self.levels[level + 1].push_child(&key, child);
        }
        self.levels[level + 1].push_child(&first_key, id);
    }

    fn write(&mut self, level: usize, output: PageOutput<'_>) -> (Vec<u8>, u64) {
        let flags = self.levels[level].flags;
        let mut page = std::mem::replace(&mut self.levels[level], PageContent::new(flags));
        page.id = self.next_page;
        self.next_page += page.pages();
        output(&page);
        (page.first_key, page.id)
    }

    /// Writes the remaining pages. Returns the number of the root page and that of the next free one.
    pub(super) fn finish(mut self, output: PageOutput<'_>) -> (u64, u64) {
        let mut level = 0;
        // Completing a level may add another one above.
        while level + 1 < self.levels.len() {
            self.complete(level, output);
            level += 1;
        }
        let (_, root) = self.write(level, output);
        (root, self.next_page)
    }
}

/// Why a database cannot be written. Each is an error of the caller.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WriteError {
    /// A key is empty, or not greater than the previous one.
    #[error("the keys of a bucket are not in ascending order")]
    NotSorted,
    /// The bucket exists already, or there is an entry without a bucket.
    #[error("a bucket is missing or repeated")]
    NoNewBucket,
    /// The entries are not those that were counted.
    #[error("the entries differ from those that were counted before")]
    DiffersFromPlan,
}
