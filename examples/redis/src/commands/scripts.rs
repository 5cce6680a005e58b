//! `EVAL`, `EVALSHA` and `SCRIPT`.

use super::keys::check_flush_mode;
use super::lua::{self, Call};
use super::{keyword, unknown_subcommand};
use crate::number::integer;
use crate::reply::{Error, Reply, Result};
use crate::store::{Scripts, Writer, digest};
use bytes::Bytes;

const NO_SCRIPT: Error = Error::new("NOSCRIPT No matching script. Please use EVAL.");

pub(super) fn evaluate(writer: &mut Writer, arguments: &[Bytes], is_read_only: bool) -> Result {
    let (source, (keys, values)) = (&arguments[0], split(arguments)?);
    let digest = digest(source);
    if writer.scripts().get(&digest).is_none() {
        lua::check(source, writer.context.version())?;
        writer.scripts().remember(digest.clone(), source);
    }
    lua::run(writer, &Call { source, digest: &digest, keys, values, is_read_only })
}

pub(super) fn evaluate_known(
    writer: &mut Writer,
    arguments: &[Bytes],
    is_read_only: bool,
) -> Result {
    let digest = as_digest(&arguments[0]).ok_or(NO_SCRIPT)?;
    let (keys, values) = split(arguments)?;
    let source = &writer.scripts().get(&digest).ok_or(NO_SCRIPT)?.clone();
    lua::run(writer, &Call { source, digest: &digest, keys, values, is_read_only })
}

fn as_digest(argument: &[u8]) -> Option<String> {
    (argument.len() == 40).then(|| String::from_utf8_lossy(argument).to_ascii_lowercase())
}

/// `KEYS` and `ARGV`.
fn split(arguments: &[Bytes]) -> Result<(&[Bytes], &[Bytes])> {
    let count = usize::try_from(integer(&arguments[1])?);
    let count = count.or(Err(Error::new("ERR Number of keys can't be negative")))?;
    let parts = arguments[2..].split_at_checked(count);
    parts.ok_or(Error::new("ERR Number of keys can't be greater than number of args"))
}

pub(super) fn script(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let (version, scripts) = (writer.context.version(), writer.scripts());
    match (keyword(&arguments[0]).as_str(), &arguments[1..]) {
        ("load", [source]) => {
            lua::check(source, version)?;
            scripts.load(digest(source), source);
            Ok(Reply::string(digest(source)))
        }
        ("exists", digests @ [_, ..]) => {
            let exists = |digest| as_digest(digest).is_some_and(|it| scripts.get(&it).is_some());
            Ok(digests.iter().map(|digest| exists(digest)).collect())
        }
        ("flush", mode) => {
            check_flush_mode(mode)
                .ok_or(Error::new("ERR SCRIPT FLUSH only support SYNC|ASYNC option"))?;
            *scripts = Scripts::default();
            Ok(Reply::OK)
        }
        (name @ ("load" | "exists"), _) => Err(Error::arity(&format!("script|{name}"))),
        _ => Err(unknown_subcommand("SCRIPT", &arguments[0])),
    }
}
