//! `usage`: shows the largest prefixes and keys.

use super::Connection;
use super::key_output::shown;
use super::key_requests::KeyRange;
use super::pages::{Pages, Source};
use crate::failure::Failure;
use crate::output::{Table, human_bytes, insert_bytes, print, print_json};
use clap::Args;
use driftless_etcd_api as pb;
use driftless_etcd_api::client::MaintenanceClient;
use driftless_etcd_client::Cluster;
use serde_json::{Map, Value, json};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ffi::OsString;

const WHAT: &str = "usage";

/// Show the prefixes and keys that use the most space
#[derive(Args)]
#[command(after_help = "\
A size is that of the current keys and their values. The command reads all of them, at most
500 at a time.

Examples:
  driftless usage
  driftless usage /registry/secrets/ --top 50
  driftless usage --separator :")]
pub(crate) struct UsageArguments {
    /// Only the keys that start with this
    #[arg(default_value = "", hide_default_value = true)]
    key: OsString,
    /// Has no effect, because KEY is always a prefix
    #[arg(long, hide = true)]
    prefix: bool,
    /// The number of prefixes, and of keys
    #[arg(long, value_name = "COUNT", default_value_t = 10)]
    top: usize,
    /// The character at the end of a prefix
    #[arg(long, value_name = "CHARACTER", default_value = "/", value_parser = parse_separator)]
    separator: u8,
    #[command(flatten)]
    connection: Connection,
}

fn parse_separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        [byte] => Ok(*byte),
        _ => Err("specify one ASCII character, such as / or :"),
    }
}

pub(super) async fn run(arguments: &UsageArguments) -> Result<(), Failure> {
    let cluster = arguments.connection.cluster()?;
    let source = Source::Cluster { cluster: &cluster, revision: 0, what: WHAT };
    let mut pages = Pages::new(source, &KeyRange::of_prefix(arguments.key.clone()));
    let mut usage = Usage::new(arguments.separator, arguments.top);
    while let Some(kv) = pages.take().await? {
        usage.add(&kv.key, kv.value.len());
    }
    usage.close_prefixes(0);

    let in_use = if arguments.key.is_empty() { store_bytes(&cluster).await } else { None };
    if arguments.connection.json {
        print_json(&usage.json(in_use))
    } else {
        print(&usage.text(in_use))
    }
}

/// What counts against the quota. A user may lack the permission to see it.
async fn store_bytes(cluster: &Cluster) -> Option<u64> {
    let status = cluster.read(WHAT, async |channel| {
        MaintenanceClient::new(channel).status(cluster.request(pb::StatusRequest {})).await
    });
    status.await.ok()?.into_inner().db_size_in_use.try_into().ok()
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Size {
    bytes: u64,
    keys: u64,
}

/// The largest of the sizes that it has seen, with their names.
struct Largest {
    count_max: usize,
    entries: BTreeSet<(Reverse<Size>, Vec<u8>)>,
}

impl Largest {
    fn add(&mut self, name: &[u8], size: Size) {
        let is_larger = self.entries.last().is_some_and(|(Reverse(least), _)| size > *least);
        if self.entries.len() < self.count_max || is_larger {
            self.entries.insert((Reverse(size), name.to_vec()));
        }
        if self.entries.len() > self.count_max {
            self.entries.pop_last();
        }
    }

    fn iter(&self) -> impl Iterator<Item = (&[u8], Size)> {
        self.entries.iter().map(|(Reverse(size), name)| (&name[..], *size))
    }
}

/// Sums up keys that arrive in their order. The keys of a prefix then follow each other, so only the prefixes of the
/// last key are open.
struct Usage {
    separator: u8,
    total: Size,
    last_key: Vec<u8>,
    /// The length of each open prefix, and the total before its first key.
    open: Vec<(usize, Size)>,
    prefixes: Largest,
    keys: Largest,
}

impl Usage {
    fn new(separator: u8, count_max: usize) -> Self {
        let largest = || Largest { count_max, entries: BTreeSet::new() };
        let total = Size::default();
        Self {
            separator,
            total,
            last_key: Vec::new(),
            open: Vec::new(),
            prefixes: largest(),
            keys: largest(),
        }
    }

    fn add(&mut self, key: &[u8], value_bytes: usize) {
        let shared = key.iter().zip(&self.last_key).take_while(|(new, last)| new == last).count();
        self.close_prefixes(shared);
        let ends = (shared..key.len()).filter(|at| key[*at] == self.separator);
        self.open.extend(ends.map(|at| (at + 1, self.total)));
        key.clone_into(&mut self.last_key);

        let bytes = (key.len() + value_bytes) as u64;
        self.keys.add(key, Size { bytes, keys: 1 });
        self.total.bytes += bytes;
        self.total.keys += 1;
    }

    /// Closes the prefixes that are longer than `length`. Of those that have the same keys, only the longest is listed.
    fn close_prefixes(&mut self, length: usize) {
        let mut keys_of_longer = 1;
        while let Some((end, before)) = self.open.pop_if(|(end, _)| *end > length) {
            let size = Size {
                bytes: self.total.bytes - before.bytes,
                keys: self.total.keys - before.keys,
            };
            if size.keys > keys_of_longer {
                self.prefixes.add(&self.last_key[..end], size);
            }
            keys_of_longer = size.keys;
        }
    }

    fn json(&self, in_use: Option<u64>) -> Value {
        let list = |largest: &Largest, field| -> Vec<Map<String, Value>> {
            let entry = |(name, size): (&[u8], Size)| {
                let mut object = Map::from_iter([
                    ("bytes".into(), size.bytes.into()),
                    ("keys".into(), size.keys.into()),
                ]);
                insert_bytes(&mut object, field, name);
                object
            };
            largest.iter().map(entry).collect()
        };
        json!({
            "bytes": self.total.bytes,
            "keys": self.total.keys,
            "store_bytes": in_use,
            "largest_prefixes": list(&self.prefixes, "prefix"),
            "largest_keys": list(&self.keys, "key"),
        })
    }

    fn text(&self, in_use: Option<u64>) -> String {
        let mut parts =
            vec![format!("Keys: {}, with {}.\n", self.total.keys, human_bytes(self.total.bytes))];
        if let Some(in_use) = in_use {
            parts.push(format!(
                "With its index and its history, the store uses {}. A compaction frees the history.\n",
                human_bytes(in_use)
            ));
        }
        if !self.prefixes.entries.is_empty() {
            let mut table = Table::new(["SIZE", "KEYS", "PREFIX"]);
            for (prefix, size) in self.prefixes.iter() {
                table.row([human_bytes(size.bytes), size.keys.to_string(), shown(prefix)]);
            }
            parts.push(table.render(""));
        }
        if !self.keys.entries.is_empty() {
            let mut table = Table::new(["SIZE", "KEY"]);
            for (key, size) in self.keys.iter() {
                table.row([human_bytes(size.bytes), shown(key)]);
            }
            parts.push(table.render(""));
        }
        parts.join("\n")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_sim::random::Random;
    use std::collections::BTreeMap;

    #[test]
    fn the_largest_prefixes_are_those_of_a_naive_sum() {
        for seed in 0..200 {
            let mut random = Random::new(seed);
            let mut store = BTreeMap::new();
            for _ in 0..random.below(60) {
                let key: Vec<u8> =
                    (0..=random.below(6)).map(|_| b"a/.b/"[random.below(5) as usize]).collect();
                store.insert(key, random.below(1000) as usize);
            }
            let mut usage = Usage::new(b'/', 5);
            for (key, bytes) in &store {
                usage.add(key, *bytes);
            }
            usage.close_prefixes(0);

            let mut sums = BTreeMap::<&[u8], Size>::new();
            for (key, bytes) in &store {
                for end in (1..=key.len()).filter(|end| key[end - 1] == b'/') {
                    let sum = sums.entry(&key[..end]).or_default();
                    *sum =
                        Size { bytes: sum.bytes + (key.len() + bytes) as u64, keys: sum.keys + 1 };
                }
            }
            let has_longer_twin = |prefix: &[u8], size: Size| {
                sums.iter()
                    .any(|(other, of)| *other != prefix && other.starts_with(prefix) && *of == size)
            };
            let listed = sums
                .iter()
                .filter(|(prefix, size)| size.keys > 1 && !has_longer_twin(prefix, **size));
            let mut expected: Vec<Size> = listed.map(|(_, size)| *size).collect();
            expected.sort_by_key(|size| Reverse(*size));
            expected.truncate(5);

            assert_eq!(
                usage.prefixes.iter().map(|(_, size)| size).collect::<Vec<_>>(),
                expected,
                "seed {seed}"
            );
            assert!(
                usage.prefixes.iter().all(|(prefix, size)| sums[prefix] == size),
                "seed {seed}"
            );
        }
    }
}
