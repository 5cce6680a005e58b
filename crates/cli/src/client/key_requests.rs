//! The options that make up a `get`, a `put` or a `del`, on the command line and in a transaction.

use super::leases::parse_lease_id;
use crate::failure::Failure;
use bytes::Bytes;
use clap::{Args, ValueEnum};
use driftless_etcd_api as pb;
use driftless_etcd_client::range_end_of_prefix;
use std::ffi::{OsStr, OsString};
use std::os::unix::ffi::OsStrExt as _;

/// In etcd's requests: the smallest key, and the end of a range without an end.
const UNBOUNDED: Bytes = Bytes::from_static(b"\0");

#[derive(Args)]
pub(super) struct KeyRange {
    /// The key, or the first key of a range
    key: OsString,
    /// The end of the range, exclusive
    range_end: Option<OsString>,
    /// All keys that start with KEY; all keys if it is empty
    #[arg(long, conflicts_with_all = ["range_end", "from_key"])]
    prefix: bool,
    /// All keys from KEY on
    #[arg(long, conflicts_with = "range_end")]
    from_key: bool,
}

impl KeyRange {
    pub(super) fn of_prefix(key: OsString) -> Self {
        Self { key, range_end: None, prefix: true, from_key: false }
    }

    /// `key` and `range_end` of a request.
    pub(super) fn bounds(&self) -> (Bytes, Bytes) {
        let key = bytes_of(&self.key);
        let end = match &self.range_end {
            Some(end) => return (key, bytes_of(end)),
            None if self.prefix => range_end_of_prefix(&key),
            None if self.from_key => UNBOUNDED,
            None => return (key, Bytes::new()),
        };
        (if key.is_empty() { UNBOUNDED } else { key }, end)
    }

    /// Refuses a range that can contain no key.
    pub(super) fn check_order(&self) -> Result<(), Failure> {
        if self.range_end.as_ref().is_some_and(|end| !end.is_empty() && *end <= self.key) {
            return Err(Failure::usage("the end of the range must come after its first key"));
        }
        Ok(())
    }

    /// Whether a key is in the range.
    pub(super) fn contains(&self) -> impl Fn(&[u8]) -> bool + use<> {
        let (first, end) = self.bounds();
        move |key| match &end[..] {
            [] => key == first,
            [0] => key >= &first[..],
            end => (&first[..]..end).contains(&key),
        }
    }

    /// The first key, for messages.
    pub(super) fn name(&self) -> String {
        self.key.to_string_lossy().into_owned()
    }

    pub(super) fn has_end(&self) -> bool {
        self.range_end.is_some()
    }

    pub(super) fn is_one_key(&self) -> bool {
        self.bounds().1.is_empty()
    }
}

#[derive(Args)]
#[expect(clippy::struct_excessive_bools, reason = "these are independent options")]
pub(super) struct Get {
    #[command(flatten)]
    pub(super) keys: KeyRange,
    /// Read an old revision
    #[arg(long, value_name = "REVISION")]
    rev: Option<i64>,
    /// At most this many keys
    #[arg(long)]
    limit: Option<i64>,
    /// Omit the values
    #[arg(long)]
    pub(super) keys_only: bool,
    /// Print only the number of keys
    #[arg(long, visible_alias = "count-only", conflicts_with_all = ["keys_only", "limit"])]
    pub(super) count: bool,
    /// Print only the bytes of each value, each followed by a newline
    #[arg(long, visible_alias = "print-value-only", conflicts_with_all = ["keys_only", "count"])]
    pub(super) value_only: bool,
    /// Read what this member has, which may be outdated. Faster, and works without a majority
    #[arg(long)]
    serializable: bool,
    /// `s` is --serializable; `l` is linearizable, the default
    #[arg(long, value_parser = ["l", "s"], conflicts_with = "serializable")]
    consistency: Option<String>,
    /// Sort by this field
    #[arg(long, value_name = "FIELD", ignore_case = true)]
    sort_by: Option<SortBy>,
    /// The direction of the order
    #[arg(long, ignore_case = true)]
    order: Option<Order>,
    /// Only keys that were created at this revision or later
    #[arg(long, value_name = "REVISION")]
    min_create_rev: Option<i64>,
    /// Only keys that were created at this revision or earlier
    #[arg(long, value_name = "REVISION")]
    max_create_rev: Option<i64>,
    /// Only keys that were last changed at this revision or later
    #[arg(long, value_name = "REVISION")]
    min_mod_rev: Option<i64>,
    /// Only keys that were last changed at this revision or earlier
    #[arg(long, value_name = "REVISION")]
    max_mod_rev: Option<i64>,
}

#[derive(Clone, Copy, ValueEnum)]
enum SortBy {
    Key,
    Version,
    Create,
    Modify,
    Value,
}

#[derive(Clone, Copy, ValueEnum)]
enum Order {
    Ascend,
    Descend,
}

impl Get {
    pub(super) fn request(&self) -> pb::RangeRequest {
        let (key, range_end) = self.keys.bounds();
        let sort_target = match self.sort_by {
            None | Some(SortBy::Key) => pb::SortTarget::Key,
            Some(SortBy::Version) => pb::SortTarget::Version,
            Some(SortBy::Create) => pb::SortTarget::Create,
            Some(SortBy::Modify) => pb::SortTarget::Mod,
            Some(SortBy::Value) => pb::SortTarget::Value,
        };
        let sort_order = match self.order {
            None => pb::SortOrder::None,
            Some(Order::Ascend) => pb::SortOrder::Ascend,
            Some(Order::Descend) => pb::SortOrder::Descend,
        };
        pb::RangeRequest {
            key,
            range_end,
            limit: self.limit.unwrap_or(0),
            revision: self.rev.unwrap_or(0),
            sort_order: sort_order.into(),
            sort_target: sort_target.into(),
            serializable: self.serializable || self.consistency.as_deref() == Some("s"),
            keys_only: self.keys_only,
            count_only: self.count,
            min_mod_revision: self.min_mod_rev.unwrap_or(0),
            max_mod_revision: self.max_mod_rev.unwrap_or(0),
            min_create_revision: self.min_create_rev.unwrap_or(0),
            max_create_revision: self.max_create_rev.unwrap_or(0),
        }
    }

    /// Whether keys in the range may be omitted, although the response counts them.
    pub(super) fn has_filter(&self) -> bool {
        let filters =
            [self.min_create_rev, self.max_create_rev, self.min_mod_rev, self.max_mod_rev];
        filters.iter().any(Option::is_some)
    }
}

#[derive(Args)]
pub(super) struct Put {
    /// The key
    pub(super) key: OsString,
    /// The value. If it is `-` or missing, it is read from standard input
    pub(super) value: Option<OsString>,
    /// Delete the key when this lease ends; see `driftless lease`
    #[arg(long, value_name = "ID", value_parser = parse_lease_id)]
    lease: Option<i64>,
    /// Print the previous value
    #[arg(long)]
    prev_kv: bool,
    /// Keep the value of the key, and change only its lease
    #[arg(long, conflicts_with = "value")]
    ignore_value: bool,
    /// Keep the lease of the key
    #[arg(long, conflicts_with = "lease")]
    ignore_lease: bool,
}

impl Put {
    pub(super) fn lacks_value(&self) -> bool {
        self.value.is_none() && !self.ignore_value
    }

    pub(super) fn request(&self) -> pb::PutRequest {
        pb::PutRequest {
            key: bytes_of(&self.key),
            value: self.value.as_deref().map_or_default(bytes_of),
            lease: self.lease.unwrap_or(0),
            prev_kv: self.prev_kv,
            ignore_value: self.ignore_value,
            ignore_lease: self.ignore_lease,
        }
    }
}

#[derive(Args)]
pub(super) struct Del {
    #[command(flatten)]
    pub(super) keys: KeyRange,
    /// Print what was deleted
    #[arg(long)]
    pub(super) prev_kv: bool,
    /// Delete from KEY to RANGE_END at once, without a warning and its delay
    #[arg(long)]
    pub(super) range: bool,
}

impl Del {
    pub(super) fn request(&self) -> pb::DeleteRangeRequest {
        let (key, range_end) = self.keys.bounds();
        pb::DeleteRangeRequest { key, range_end, prev_kv: self.prev_kv }
    }
}

fn bytes_of(text: &OsStr) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

#[cfg(test)]
mod tests {
    use super::{KeyRange, UNBOUNDED, range_end_of_prefix};

    #[test]
    fn the_range_end_of_a_prefix_is_its_successor() {
        assert_eq!(range_end_of_prefix(b"app/"), b"app0".as_slice());
        assert_eq!(range_end_of_prefix(&[b'a', 0xff, 0xff]), b"b".as_slice());
        assert_eq!(range_end_of_prefix(&[0xff, 0xff]), b"\0".as_slice());
        let range = |prefix| KeyRange { key: "".into(), range_end: None, prefix, from_key: false };
        assert_eq!(range(true).bounds(), (UNBOUNDED, UNBOUNDED));
        assert!(range(false).is_one_key());
    }
}
