//! The scripts that `EVALSHA` can name. They are replicated, so a failover loses none.

use super::table::owned;
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use sha1::{Digest, Sha1};
use std::collections::{BTreeMap, VecDeque};
use std::fmt::Write;

/// Some clients put their arguments into the source. So only the last scripts of `EVAL` are kept.
const EVALUATED_MAX: usize = 500;

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Scripts {
    sources: BTreeMap<String, Bytes>,
    /// The digests of those that did not come from `SCRIPT LOAD`, the oldest first.
    evaluated: VecDeque<String>,
}

pub(crate) fn digest(source: &[u8]) -> String {
    Sha1::digest(source).iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

impl Scripts {
    pub(crate) fn get(&self, digest: &str) -> Option<&Bytes> {
        self.sources.get(digest)
    }

    pub(crate) fn load(&mut self, digest: String, source: &[u8]) {
        self.evaluated.retain(|other| *other != digest);
        self.sources.insert(digest, owned(source));
    }

    /// Adds a new script of `EVAL`.
    pub(crate) fn remember(&mut self, digest: String, source: &[u8]) {
        self.sources.insert(digest.clone(), owned(source));
        self.evaluated.push_back(digest);
        for oldest in self.evaluated.drain(..self.evaluated.len().saturating_sub(EVALUATED_MAX)) {
            self.sources.remove(&oldest);
        }
    }
}
