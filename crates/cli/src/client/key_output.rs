//! The responses to `get`, `put` and `del`, as text and as JSON.

use super::key_requests::{Del, Get};
use crate::failure::Failure;
use crate::output::{Table, insert_bytes, print, print_bytes, readable};
use crate::write_out::is_simple;
use driftless_api as pb;
use serde_json::{Map, Value, json};
use std::io::IsTerminal as _;

pub(super) fn print_get(get: &Get, answer: &pb::RangeResponse) -> Result<(), Failure> {
    let kvs = &answer.kvs;
    if get.count {
        print(&format!("{}\n", answer.count))
    } else if get.value_only {
        kvs.iter().try_for_each(|kv| print_bytes(&[&kv.value[..], b"\n"].concat()))
    } else if is_simple() {
        print_simple(kvs)
    } else if get.keys_only {
        kvs.iter().try_for_each(|kv| print(&format!("{}\n", readable(&kv.key))))
    } else if kvs.is_empty() {
        if get.keys.is_one_key() { Ok(()) } else { print("no keys\n") }
    } else {
        print(&table(kvs).render(""))?;
        let left = answer.count - kvs.len() as i64;
        match answer.more {
            false => Ok(()),
            true if get.has_filter() => print("and more keys (--limit)\n"),
            true => print(&format!("and {left} more keys (--limit)\n")),
        }
    }
}

pub(super) fn print_put(answer: &pb::PutResponse, revision: i64) -> Result<(), Failure> {
    if is_simple() {
        print("OK\n")?;
        return print_simple(&answer.prev_kv);
    }
    print(&format!("stored at revision {revision}\n"))?;
    match answer.prev_kv.as_slice() {
        [] => Ok(()),
        previous => print(&format!("previous value:\n{}", table(previous).render("  "))),
    }
}

pub(super) fn print_del(answer: &pb::DeleteRangeResponse, revision: i64) -> Result<(), Failure> {
    if is_simple() {
        print(&format!("{}\n", answer.deleted))?;
        return print_simple(&answer.prev_kvs);
    }
    print(&format!("{} deleted at revision {revision}\n", answer.deleted))?;
    if answer.prev_kvs.is_empty() { Ok(()) } else { print(&table(&answer.prev_kvs).render("  ")) }
}

/// A line for each key and each value. A program gets their bytes, and a terminal only text.
pub(super) fn print_simple<'a>(
    kvs: impl IntoIterator<Item = &'a pb::KeyValue>,
) -> Result<(), Failure> {
    let is_terminal = std::io::stdout().is_terminal();
    kvs.into_iter().try_for_each(|kv| {
        if is_terminal {
            print(&format!("{}\n{}\n", readable(&kv.key), readable(&kv.value)))
        } else {
            print_bytes(&[&kv.key[..], b"\n", &kv.value, b"\n"].concat())
        }
    })
}

pub(super) fn get_json(answer: &pb::RangeResponse, revision: i64) -> Value {
    let kvs: Vec<Value> = answer.kvs.iter().map(kv_json).collect();
    json!({ "revision": revision, "count": answer.count, "more": answer.more, "kvs": kvs })
}

pub(super) fn put_json(answer: &pb::PutResponse, revision: i64) -> Value {
    let mut object = json!({ "revision": revision });
    if let Some(previous) = &answer.prev_kv {
        object["prev_kv"] = kv_json(previous);
    }
    object
}

pub(super) fn del_json(del: &Del, answer: &pb::DeleteRangeResponse, revision: i64) -> Value {
    let mut object = json!({ "revision": revision, "deleted": answer.deleted });
    if del.prev_kv {
        object["prev_kvs"] = answer.prev_kvs.iter().map(kv_json).collect();
    }
    object
}

fn table(kvs: &[pb::KeyValue]) -> Table {
    let mut table = Table::new(["KEY", "VALUE", "CREATE REVISION", "MOD REVISION", "VERSION"]);
    for kv in kvs {
        table.row([
            readable(&kv.key),
            readable(&kv.value),
            kv.create_revision.to_string(),
            kv.mod_revision.to_string(),
            kv.version.to_string(),
        ]);
    }
    table
}

pub(super) fn kv_json(kv: &pb::KeyValue) -> Value {
    let mut object = Map::new();
    insert_bytes(&mut object, "key", &kv.key);
    insert_bytes(&mut object, "value", &kv.value);
    object.insert("create_revision".to_owned(), kv.create_revision.into());
    object.insert("mod_revision".to_owned(), kv.mod_revision.into());
    object.insert("version".to_owned(), kv.version.into());
    if kv.lease != 0 {
        object.insert("lease".to_owned(), kv.lease.into());
    }
    object.into()
}
