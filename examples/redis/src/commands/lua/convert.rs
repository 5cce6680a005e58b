//! Replies, requests and JSON as values of Lua, and back. The rules are those of Redis for RESP2.

use super::Meter;
use crate::reply::{Error, Reply, Result, format_double};
use crate::request::Limits;
use crate::store::owned;
use bytes::Bytes;
use mlua::{Lua, Table, Value};
use serde_json::Value as Json;

/// The deepest nesting of a reply. A table may contain itself.
const LEVELS_MAX: usize = 100;
/// The cost of converting one value, without its bytes.
const VALUE_INSTRUCTIONS: usize = 10;
/// The cost, since version 1, of finding out which kind of reply a table is.
const TABLE_INSTRUCTIONS: usize = 50;

pub(super) fn strings(lua: &Lua, strings: &[Bytes]) -> mlua::Result<Value> {
    list(lua, strings.iter().map(|string| lua.create_string(string).map(Value::String)))
}

/// Takes one value after the other, because mlua can refer to only a few thousand at once.
fn list(
    lua: &Lua,
    values: impl ExactSizeIterator<Item = mlua::Result<Value>>,
) -> mlua::Result<Value> {
    let table = lua.create_table_with_capacity(values.len(), 0)?;
    for (index, value) in values.enumerate() {
        table.raw_set(index + 1, value?)?;
    }
    Ok(Value::Table(table))
}

/// The arguments of `redis.call`.
pub(super) fn request(
    words: &Table,
    count: usize,
    meter: &Meter,
) -> mlua::Result<Result<Vec<Bytes>>> {
    if count == 0 {
        return Ok(Err(Error::new(
            "ERR Please specify at least one argument for this redis lib call",
        )));
    }
    let (mut request, mut bytes_left) = (Vec::with_capacity(count), Limits::AUTHENTICATED.bytes);
    for index in 1..=count {
        let word = match words.raw_get(index)? {
            Value::String(string) => owned(&string.as_bytes()),
            Value::Integer(number) => format_double(number as f64).into(),
            Value::Number(number) => format_double(number).into(),
            _ => {
                return Ok(Err(Error::new(
                    "ERR Lua redis lib command arguments must be strings or integers",
                )));
            }
        };
        meter.charge(VALUE_INSTRUCTIONS + word.len() / 8)?;
        let Some(rest) = bytes_left.checked_sub(word.len()) else {
            let limit = Limits::AUTHENTICATED.bytes;
            return Ok(Err(format!("ERR the request has more than {limit} bytes").into()));
        };
        bytes_left = rest;
        request.push(word);
    }
    Ok(Ok(request))
}

pub(super) fn to_lua(lua: &Lua, reply: &Reply, meter: &Meter) -> mlua::Result<Value> {
    meter.charge(VALUE_INSTRUCTIONS)?;
    let string = |bytes: &[u8]| {
        meter.charge(bytes.len() / 8)?;
        lua.create_string(bytes).map(Value::String)
    };
    let field = |name, text| lua.create_table_from([(name, string(text)?)]).map(Value::Table);
    match reply {
        Reply::Null | Reply::NullArray => Ok(Value::Boolean(false)),
        Reply::Status(text) => field("ok", text),
        Reply::Error(Error(text)) => field("err", text),
        Reply::Integer(number) => Ok(Value::Number(*number as f64)),
        Reply::Double(number) => string(format_double(*number).as_bytes()),
        Reply::String(bytes) => string(bytes),
        Reply::Text(text) => string(text.as_bytes()),
        Reply::Array(replies)
        | Reply::Set(replies)
        | Reply::Push(replies)
        | Reply::Map(replies)
        | Reply::Pairs(replies) => list(lua, replies.iter().map(|reply| to_lua(lua, reply, meter))),
    }
}

pub(super) fn to_reply(value: &Value, meter: &Meter, level: usize) -> mlua::Result<Reply> {
    let is_table = value.is_table() && meter.version >= 1;
    meter.charge(if is_table { TABLE_INSTRUCTIONS } else { VALUE_INSTRUCTIONS })?;
    let bytes = |string: &mlua::LuaString| {
        meter.charge(string.as_bytes().len() / 8).map(|()| owned(&string.as_bytes()))
    };
    Ok(match value {
        Value::Boolean(true) => Reply::Integer(1),
        Value::Integer(number) => Reply::Integer(*number),
        Value::Number(number) => Reply::Integer(*number as i64),
        Value::String(string) => Reply::String(bytes(string)?),
        Value::Table(_) if level == LEVELS_MAX => {
            Reply::Error(Error::new("ERR reached lua stack limit"))
        }
        Value::Table(table) => match (table.raw_get("err")?, table.raw_get("ok")?) {
            (Value::String(text), _) => Reply::Error(Error(bytes(&text)?)),
            (_, Value::String(text)) => Reply::Status(bytes(&text)?),
            _ => table_to_reply(table, meter, level + 1)?,
        },
        _ => Reply::Null,
    })
}

fn table_to_reply(table: &Table, meter: &Meter, level: usize) -> mlua::Result<Reply> {
    let mut replies = Vec::new();
    let mut push = |value: Value| to_reply(&value, meter, level).map(|reply| replies.push(reply));
    Ok(match (table.raw_get("double")?, table.raw_get("map")?) {
        (Value::Integer(number), _) => Reply::Double(number as f64),
        (Value::Number(number), _) => Reply::Double(number),
        (_, Value::Table(map)) => {
            map.for_each(|key, value| push(key).and_then(|()| push(value)))?;
            Reply::Map(replies)
        }
        _ => {
            table.sequence_values().try_for_each(|value| push(value?))?;
            Reply::Array(replies)
        }
    })
}

pub(super) fn from_json(lua: &Lua, json: Json) -> mlua::Result<Value> {
    match json {
        Json::Null => Ok(Value::NULL),
        Json::Bool(is_true) => Ok(Value::Boolean(is_true)),
        Json::Number(number) => Ok(number.as_f64().map_or(Value::NULL, Value::Number)),
        Json::String(text) => lua.create_string(text).map(Value::String),
        Json::Array(values) => list(lua, values.into_iter().map(|value| from_json(lua, value))),
        Json::Object(mut fields) => {
            // Their order depends on the features of `serde_json`, and affects that of `pairs`.
            fields.sort_keys();
            let table = lua.create_table()?;
            for (name, value) in fields {
                table.raw_set(name, from_json(lua, value)?)?;
            }
            Ok(Value::Table(table))
        }
    }
}
