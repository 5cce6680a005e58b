//! Writes a database as a stream, in constant memory.
//!
//! The meta pages at the start of the file contain the root page and the number of pages. Both depend
//! on all entries. So there are two passes over the same entries: [`Planner`] counts the pages, and
//! [`Writer`] writes them in order.
//!
//! ```
//! # use driftless_etcd_files::bbolt::{Database, Planner, Writer};
//! let mut planner = Planner::default();
//! planner.bucket("fruit")?;
//! planner.entry(b"apple", b"red".len())?;
//! let mut writer = Writer::new(planner.finish());
//! writer.bucket("fruit")?;
//! writer.entry(b"apple", b"red")?;
//! writer.finish()?;
//! let file = writer.take_output();
//! let database = Database::open(file)?;
//! assert_eq!(database.bucket("fruit")?.unwrap().get(b"apple")?.unwrap(), "red");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

use super::tree::{PageContent, Tree, WriteError};
use super::{FREE_LIST, IS_BUCKET, LEAF, META, Meta, PAGE_BYTES};
use std::collections::BTreeMap;
use std::fmt;

/// Pages 0 and 1 are the meta pages.
const FREE_LIST_PAGE: u64 = 2;
const ROOT_PAGE: u64 = 3;

/// The layout of a database.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The root page of each bucket, as if page 0 were the first one of a tree.
    roots: BTreeMap<String, u64>,
    /// The number of pages of all trees.
    tree_pages: u64,
}

impl Plan {
    /// The size of the file.
    pub fn file_bytes(&self) -> u64 {
        self.pages() * PAGE_BYTES as u64
    }

    fn pages(&self) -> u64 {
        self.first_tree_page() + self.tree_pages
    }

    fn first_tree_page(&self) -> u64 {
        ROOT_PAGE + self.root_content().pages()
    }

    /// The page that contains the buckets. Its size does not depend on the page numbers in it.
    fn root_content(&self) -> PageContent {
        self.root_content_from(0)
    }

    fn root_content_from(&self, first_tree_page: u64) -> PageContent {
        let mut content = PageContent::new(LEAF);
        content.id = ROOT_PAGE;
        for (name, root) in &self.roots {
            let sequence = 0_u64;
            let mut bucket = (first_tree_page + root).to_le_bytes().to_vec();
            bucket.extend_from_slice(&sequence.to_le_bytes());
            content.push_value(IS_BUCKET, name.as_bytes(), Some(&bucket), bucket.len());
        }
        content
    }
}

/// The trees that are complete, and the current one.
#[derive(Default)]
struct Trees {
    roots: BTreeMap<String, u64>,
    next_page: u64,
    current: Option<(String, Tree)>,
}

impl Trees {
    fn begin(
        &mut self,
        name: &str,
        output: &mut dyn FnMut(&PageContent),
    ) -> Result<(), WriteError> {
        self.end(output);
        if self.roots.contains_key(name) {
            return Err(WriteError::NoNewBucket);
        }
        self.current = Some((name.to_owned(), Tree::new(self.next_page)));
        Ok(())
    }

    fn push(
        &mut self,
        key: &[u8],
        value: Option<&[u8]>,
        value_bytes: usize,
        output: &mut dyn FnMut(&PageContent),
    ) -> Result<(), WriteError> {
        let (_, tree) = self.current.as_mut().ok_or(WriteError::NoNewBucket)?;
        tree.push(key, value, value_bytes, output)
    }

    fn end(&mut self, output: &mut dyn FnMut(&PageContent)) {
        if let Some((name, tree)) = self.current.take() {
            let (root, next_page) = tree.finish(output);
            self.roots.insert(name, root);
            self.next_page = next_page;
        }
    }
}

/// The first pass: counts the pages of a database.
#[derive(Default)]
pub struct Planner {
    trees: Trees,
}

impl Planner {
    /// Begins the next bucket.
    pub fn bucket(&mut self, name: &str) -> Result<(), WriteError> {
        self.trees.begin(name, &mut |_| {})
    }

    /// Adds an entry to the current bucket, in ascending order of the keys.
    pub fn entry(&mut self, key: &[u8], value_bytes: usize) -> Result<(), WriteError> {
        self.trees.push(key, None, value_bytes, &mut |_| {})
    }

    /// Returns the layout.
    pub fn finish(mut self) -> Plan {
        self.trees.end(&mut |_| {});
        Plan { roots: self.trees.roots, tree_pages: self.trees.next_page }
    }
}

impl fmt::Debug for Planner {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Planner").field("pages", &self.trees.next_page).finish_non_exhaustive()
    }
}

/// The second pass: writes the pages of a database in order.
pub struct Writer {
    plan: Plan,
    trees: Trees,
    output: Vec<u8>,
}

impl Writer {
    /// Writes the first pages. The entries of the second pass must follow.
    pub fn new(plan: Plan) -> Self {
        let mut output = Vec::new();
        let first_tree_page = plan.first_tree_page();
        // Both meta pages describe the same state. bbolt expects consecutive transaction IDs.
        for transaction in [0, 1] {
            let meta = Meta {
                page_bytes: PAGE_BYTES as u32,
                root: ROOT_PAGE,
                free_list: FREE_LIST_PAGE,
                pages: plan.pages(),
                transaction,
            };
            write_page(&mut output, transaction, META, &meta.encode());
        }
        write_page(&mut output, FREE_LIST_PAGE, FREE_LIST, &[]);
        plan.root_content_from(first_tree_page).encode(&mut output);
        let trees = Trees { next_page: first_tree_page, ..Trees::default() };
        Self { plan, trees, output }
    }

    /// Begins the next bucket, in the order of the first pass.
    pub fn bucket(&mut self, name: &str) -> Result<(), WriteError> {
        self.trees.begin(name, &mut |page| page.encode(&mut self.output))
    }

    /// Adds an entry to the current bucket, as in the first pass.
    pub fn entry(&mut self, key: &[u8], value: &[u8]) -> Result<(), WriteError> {
        let output = &mut |page: &PageContent| page.encode(&mut self.output);
        self.trees.push(key, Some(value), value.len(), output)
    }

    /// The number of bytes that [`Writer::take_output`] returns.
    pub fn output_bytes(&self) -> usize {
        self.output.len()
    }

    /// Returns the next part of the file.
    pub fn take_output(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.output)
    }

    /// Writes the last pages, and checks that the database matches its plan.
    pub fn finish(&mut self) -> Result<(), WriteError> {
        self.trees.end(&mut |page| page.encode(&mut self.output));
        let first_tree_page = self.plan.first_tree_page();
        let planned = self.plan.roots.iter().map(|(name, root)| (name, first_tree_page + root));
        let written = self.trees.roots.iter().map(|(name, root)| (name, *root));
        if self.trees.next_page != self.plan.pages() || !planned.eq(written) {
            return Err(WriteError::DiffersFromPlan);
        }
        Ok(())
    }
}

impl fmt::Debug for Writer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Writer").field("plan", &self.plan).finish_non_exhaustive()
    }
}

/// Writes a page without elements.
fn write_page(out: &mut Vec<u8>, id: u64, flags: u16, content: &[u8]) {
    let end = out.len() + PAGE_BYTES;
    out.extend_from_slice(&id.to_le_bytes());
    out.extend_from_slice(&flags.to_le_bytes());
    // The number of elements, and that of further pages.
    out.extend_from_slice(&[0; 6]);
    out.extend_from_slice(content);
    out.resize(end, 0);
}
