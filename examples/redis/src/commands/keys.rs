//! Commands for databases and for keys of any type, and what the scans have in common.

use super::{is, keyword};
use crate::glob::Glob;
use crate::number::integer;
use crate::reply::{Error, Reply, Result, SYNTAX};
use crate::store::{DATABASES, Table, View, Work, Writer};
use bytes::Bytes;

pub(super) fn delete(writer: &mut Writer, keys: &[Bytes]) -> Result {
    Ok(keys.iter().filter_map(|key| writer.remove(key)).count().into())
}

pub(super) fn exists(view: View, keys: &[Bytes]) -> Result {
    Ok(keys.iter().filter_map(|key| view.keys().get(key)).count().into())
}

pub(super) fn type_of(view: View, arguments: &[Bytes]) -> Result {
    let entry = view.keys().get(&arguments[0]);
    Ok(Reply::status(entry.map_or("none", |entry| entry.value.type_name())))
}

pub(super) fn flush(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    check_flush_mode(arguments).ok_or(SYNTAX)?;
    let keys: Vec<Bytes> = writer.view().keys().iter().map(|(key, _)| key.clone()).collect();
    delete(writer, &keys).and(Ok(Reply::OK))
}

pub(super) fn flush_all(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    (0..DATABASES).try_fold(Reply::OK, |_, it| writer.within(it, |writer| flush(writer, arguments)))
}

/// The number of a database. Version 0 has only one.
pub(crate) fn database(text: &[u8], version: u32) -> Result<u8> {
    let number = u8::try_from(integer(text)?).ok();
    let number = number.filter(|it| *it < if version == 0 { 1 } else { DATABASES });
    number.ok_or(Error::new("ERR DB index is out of range"))
}

pub(super) fn select(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    writer.database = database(&arguments[0], writer.context.version())?;
    Ok(Reply::OK)
}

pub(super) fn move_to(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let (key, target) = (&arguments[0], database(&arguments[1], writer.context.version())?);
    if target == writer.database {
        return Err(Error::new("ERR source and destination objects are the same"));
    }
    let exists_in = |database| writer.view().store.keys(database).get(key).is_some();
    let is_moved = exists_in(writer.database) && !exists_in(target);
    if is_moved {
        writer.rename(key, target, key);
    }
    Ok(is_moved.into())
}

pub(super) fn check_flush_mode(arguments: &[Bytes]) -> Option<()> {
    let is_mode = |mode: &Bytes| is(mode, "sync") || is(mode, "async");
    (arguments.len() <= 1 && arguments.iter().all(is_mode)).then_some(())
}

pub(super) fn rename(writer: &mut Writer, arguments: &[Bytes], replaces: bool) -> Result {
    let (key, new_key) = (&arguments[0], &arguments[1]);
    writer.view().keys().get(key).ok_or(Error::new("ERR no such key"))?;
    let is_moved = key != new_key && (replaces || writer.view().keys().get(new_key).is_none());
    if is_moved {
        writer.rename(key, writer.database, new_key);
    }
    Ok(if replaces { Reply::OK } else { is_moved.into() })
}

pub(super) fn keys(view: View, arguments: &[Bytes]) -> Result {
    let glob = Glob::new(&arguments[0])?;
    Ok(view.keys().iter().map(|(key, _)| key).filter(|key| glob.matches(key, view.work)).collect())
}

pub(super) fn scan(view: View, arguments: &[Bytes]) -> Result {
    let scan = Scan::parse(cursor(&arguments[0])?, &arguments[1..], "scan")?;
    Ok(scan.run(view.keys(), view.work, |key, entry, found| {
        if scan.type_name.is_none_or(|name| is(name, entry.value.type_name())) {
            found.push(key.into());
        }
    }))
}

pub(super) fn cursor(text: &[u8]) -> Result<u64> {
    let cursor = str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    cursor.ok_or(Error::new("ERR invalid cursor"))
}

/// One call of `SCAN`, `HSCAN`, `SSCAN` or `ZSCAN`.
pub(super) struct Scan<'a> {
    cursor: u64,
    count: usize,
    glob: Glob<'a>,
    type_name: Option<&'a Bytes>,
    pub(super) has_values: bool,
}

impl<'a> Scan<'a> {
    pub(super) fn parse(cursor: u64, mut options: &'a [Bytes], command: &str) -> Result<Self> {
        let mut scan =
            Self { cursor, count: 10, glob: Glob::ANY, type_name: None, has_values: true };
        while let [option, rest @ ..] = options {
            options = rest.get(1..).unwrap_or_default();
            match (keyword(option).as_str(), rest.first()) {
                ("count", Some(count)) => {
                    let count = usize::try_from(integer(count)?).ok();
                    scan.count = count.filter(|count| *count > 0).ok_or(SYNTAX)?;
                }
                ("match", Some(pattern)) => scan.glob = Glob::new(pattern)?,
                ("type", Some(name)) if command == "scan" => scan.type_name = Some(name),
                ("novalues", _) if command == "hscan" => (scan.has_values, options) = (false, rest),
                ("novalues", _) => {
                    return Err(Error::new("ERR NOVALUES option can only be used in HSCAN"));
                }
                _ => return Err(SYNTAX),
            }
        }
        Ok(scan)
    }

    /// `add` gets each name that matches, and adds its part of the reply.
    pub(super) fn run<V>(
        &self,
        table: &Table<V>,
        work: &Work,
        add: impl Fn(&Bytes, &V, &mut Vec<Reply>),
    ) -> Reply {
        let mut found = Vec::new();
        let next = table.scan(self.cursor, self.count, |name, value| {
            if self.glob.matches(name, work) {
                add(name, value, &mut found);
            }
        });
        scanned(next, found)
    }
}

pub(super) fn scanned(next_cursor: u64, found: Vec<Reply>) -> Reply {
    Reply::Array(vec![Reply::string(next_cursor.to_string()), Reply::Array(found)])
}
