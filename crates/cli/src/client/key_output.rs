//! The responses to `get`, `put` and `del`, and the events of keys, as text and as JSON.

use super::key_requests::{Del, Get};
use crate::failure::Failure;
use crate::output::{LongTable, insert_bytes, json_bytes, print, print_each, readable};
use crate::write_out::is_simple;
use driftless_etcd_api as pb;
use driftless_etcd_api::escape::escape_within_lines;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};
use std::io::IsTerminal as _;

const HEADINGS: [&str; 5] = ["KEY", "VALUE", "CREATE REVISION", "MOD REVISION", "VERSION"];

pub(super) fn print_get(get: &Get, answer: &pb::RangeResponse) -> Result<(), Failure> {
    let mut output = GetOutput::new(get);
    output.print_keys(&answer.kvs)?;
    output.finish(answer)
}

/// The text of a response to `get`, whose keys can arrive in parts.
pub(super) struct GetOutput<'a> {
    get: &'a Get,
    form: Form,
}

enum Form {
    Count,
    Values,
    Simple,
    Keys,
    Table(LongTable<5>),
}

impl<'a> GetOutput<'a> {
    pub(super) fn new(get: &'a Get) -> Self {
        let form = match () {
            () if get.count => Form::Count,
            () if get.value_only => Form::Values,
            () if is_simple() => Form::Simple,
            () if get.keys_only => Form::Keys,
            () => Form::Table(LongTable::new("", HEADINGS)),
        };
        Self { get, form }
    }

    pub(super) fn print_keys(&mut self, kvs: &[pb::KeyValue]) -> Result<(), Failure> {
        match &mut self.form {
            Form::Count => Ok(()),
            Form::Values => print_each(kvs, |kv| [&kv.value[..], b"\n"].concat()),
            Form::Simple => print_simple(kvs),
            Form::Keys => print_each(kvs, |kv| format!("{}\n", shown(&kv.key)).into_bytes()),
            Form::Table(table) => table.print(kvs, cells),
        }
    }

    /// `last` is the last part, whose keys are printed.
    pub(super) fn finish(self, last: &pb::RangeResponse) -> Result<(), Failure> {
        let rows = match self.form {
            Form::Count => return print(&format!("{}\n", last.count)),
            Form::Values | Form::Simple | Form::Keys => return Ok(()),
            Form::Table(table) => table.rows() as i64,
        };

        if rows == 0 {
            if self.get.keys.is_one_key() { Ok(()) } else { print("no keys\n") }
        } else if !last.more {
            Ok(())
        } else if self.get.has_filter() {
            print("and more keys (--limit)\n")
        } else {
            print(&format!("and {} more keys (--limit)\n", last.count - rows))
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
        previous => {
            print("previous value:\n")?;
            print_table(previous)
        }
    }
}

pub(super) fn print_del(answer: &pb::DeleteRangeResponse, revision: i64) -> Result<(), Failure> {
    if is_simple() {
        print(&format!("{}\n", answer.deleted))?;
        return print_simple(&answer.prev_kvs);
    }
    print(&format!("{} deleted at revision {revision}\n", answer.deleted))?;
    print_table(&answer.prev_kvs)
}

/// A line for each key and each value. A program gets their bytes, and a terminal only text.
pub(super) fn print_simple<'a>(
    kvs: impl IntoIterator<Item = &'a pb::KeyValue>,
) -> Result<(), Failure> {
    let is_terminal = std::io::stdout().is_terminal();
    print_each(kvs, |kv| {
        if is_terminal {
            format!("{}\n{}\n", shown(&kv.key), shown(&kv.value)).into_bytes()
        } else {
            [&kv.key[..], b"\n", &kv.value, b"\n"].concat()
        }
    })
}

/// Bytes as text that cannot control a terminal.
pub(super) fn shown(bytes: &[u8]) -> String {
    escape_within_lines(&readable(bytes))
}

/// Its keys are encoded one at a time.
#[derive(Serialize)]
pub(super) struct GetJson<'a> {
    count: i64,
    #[serde(serialize_with = "serialize_kvs")]
    kvs: &'a [pb::KeyValue],
    more: bool,
    revision: i64,
}

fn serialize_kvs<S: Serializer>(kvs: &[pb::KeyValue], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_seq(kvs.iter().map(kv_json))
}

pub(super) fn get_json(answer: &pb::RangeResponse, revision: i64) -> GetJson<'_> {
    GetJson { count: answer.count, kvs: &answer.kvs, more: answer.more, revision }
}

/// The fields of [`GetJson`] for a response in parts. The keys come first, because only the last part has the others.
pub(super) struct JsonInParts {
    separator: &'static [u8],
}

impl JsonInParts {
    pub(super) fn begin() -> Result<Self, Failure> {
        print(r#"{"kvs":["#)?;
        Ok(Self { separator: b"" })
    }

    pub(super) fn print_keys(&mut self, kvs: &[pb::KeyValue]) -> Result<(), Failure> {
        print_each(kvs, |kv| {
            [std::mem::replace(&mut self.separator, b","), &json_bytes(&kv_json(kv))].concat()
        })
    }

    pub(super) fn finish(last: &pb::RangeResponse, revision: i64) -> Result<(), Failure> {
        let pb::RangeResponse { count, more, .. } = last;
        print(&format!("],\"count\":{count},\"more\":{more},\"revision\":{revision}}}\n"))
    }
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

pub(super) fn event_json(event: &pb::Event) -> Value {
    let is_put = event.r#type == pb::EventType::Put as i32;
    let mut object = json!({ "type": if is_put { "put" } else { "delete" } });
    for (name, kv) in [("kv", &event.kv), ("prev_kv", &event.prev_kv)] {
        if let Some(kv) = kv {
            object[name] = kv_json(kv);
        }
    }
    object
}

/// PUT or DELETE, the revision, the key and its values.
pub(super) fn event_line(event: &pb::Event) -> String {
    let pb::KeyValue { key, value, mod_revision, .. } = event.kv.clone().unwrap_or_default();
    let change = if event.r#type == pb::EventType::Put as i32 {
        format!("PUT     {mod_revision}  {}  {}", shown(&key), shown(&value))
    } else {
        format!("DELETE  {mod_revision}  {}", shown(&key))
    };
    match &event.prev_kv {
        Some(previous) => format!("{change}  (was {})", shown(&previous.value)),
        None => change,
    }
}

fn print_table(kvs: &[pb::KeyValue]) -> Result<(), Failure> {
    LongTable::new("  ", HEADINGS).print(kvs, cells)
}

fn cells(kv: &pb::KeyValue) -> [String; 5] {
    [
        readable(&kv.key),
        readable(&kv.value),
        kv.create_revision.to_string(),
        kv.mod_revision.to_string(),
        kv.version.to_string(),
    ]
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
