//! The keys of the v2 API, which etcd 3.5 keeps in its `.snap` files and its log, not in its database.

use super::writer::v2_store_in;
use super::{LogEntry, WalError, read_with};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// The keys of clients begin with this. Others describe the cluster.
const KEYS: &str = "/1/";
/// The fields of `etcdserverpb.Request`.
const METHOD: u32 = 2;
const PATH: u32 = 3;

/// The keys of the v2 API, as clients name them. `snap` is the folder of the database.
pub fn keys(snap: &Path, log: &Path) -> Result<Vec<String>, WalError> {
    let failed = |error| WalError::Io { path: snap.to_owned(), error };
    let files = fs::read_dir(snap).map_err(failed)?.flatten().map(|file| file.path());
    let mut files: Vec<_> = files.filter(|it| it.extension() == Some("snap".as_ref())).collect();
    files.sort();
    // As in etcd, a damaged file is passed over.
    let newest = files.iter().rev().find_map(|file| v2_store_in(&fs::read(file).ok()?));
    let (index, store) = newest.unwrap_or_default();
    let (mut keys, mut nodes) = (BTreeSet::new(), vec![&store["Root"]]);
    while let Some(node) = nodes.pop() {
        match &node["Children"] {
            Value::Object(children) => nodes.extend(children.values()),
            _ => keys.extend(node["Path"].as_str().map(str::to_owned)),
        }
    }
    let entries = read_with(log, index, |entry| change(entry).is_some())?.entries;
    for (is_deletion, path) in entries.iter().filter_map(change) {
        if is_deletion {
            let below = format!("{path}/")..format!("{path}0");
            let below: Vec<String> = keys.range(below).cloned().collect();
            below.iter().chain([&path]).for_each(|key| _ = keys.remove(key));
        } else {
            keys.insert(path);
        }
    }
    Ok(keys.iter().filter_map(|path| Some(format!("/{}", path.strip_prefix(KEYS)?))).collect())
}

/// Whether an entry deletes a key or sets it, and its path.
fn change(entry: &LogEntry) -> Option<(bool, String)> {
    let fields = entry.requests().filter(|_| entry.kind == 0)?;
    let field = |wanted| fields.iter().find(|(number, _)| *number == wanted).map(|(_, it)| it);
    let is_deletion = match &**field(METHOD)? {
        b"PUT" | b"POST" => false,
        b"DELETE" => true,
        _ => return None,
    };
    Some((is_deletion, String::from_utf8_lossy(field(PATH)?).into_owned()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::wal::writer::{FIRST_FILE, Snapshot, Writer};
    use crate::wal::{HardState, Metadata};

    #[test]
    fn keys_in_the_log_count_until_they_are_deleted() {
        let changes =
            [("PUT", "/0/version"), ("PUT", "/1/a/b"), ("POST", "/1/ab"), ("DELETE", "/1/a")];
        let expected: [&[&str]; 5] = [&[], &[], &["/a/b"], &["/a/b", "/ab"], &["/ab"]];
        for (count, expected) in expected.into_iter().enumerate() {
            let folder = tempfile::tempdir().unwrap();
            let snapshot = Snapshot { term: 1, index: 7, members: Vec::new(), removed: vec![1] };
            fs::write(folder.path().join(snapshot.file_name()), snapshot.file()).unwrap();
            let file = fs::File::create(folder.path().join(FIRST_FILE)).unwrap();
            let mut log = Writer::new(file, Metadata::default(), &snapshot).unwrap();
            for (index, (method, path)) in (8..).zip(&changes[..count]) {
                let field =
                    |tag: u8, text: &str| [&[tag, text.len() as u8], text.as_bytes()].concat();
                let data = [field(0x12, method), field(0x1a, path)].concat().into();
                log.entry(&LogEntry { kind: 0, term: 1, index, data }).unwrap();
            }
            log.finish(HardState::default()).unwrap();
            assert_eq!(keys(folder.path(), folder.path()).unwrap(), expected);
        }
    }
}
