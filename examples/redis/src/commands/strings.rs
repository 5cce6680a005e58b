//! Commands for strings and counters.

use super::expiry::{Unit, persist};
use super::{keyword, pairs};
use crate::number::{LongDouble, add_integers, integer};
use crate::reply::{Error, Reply, Result, SYNTAX};
use crate::request::Limits;
use crate::store::{Deadline, Value, View, Writer, owned};
use bytes::Bytes;

const STRING_BYTES_MAX: usize = Limits::AUTHENTICATED.bytes;

/// The options of `SET` and `GETEX`.
#[derive(Default)]
struct Options<'a> {
    must_exist: Option<bool>,
    returns_old: bool,
    expiry: Option<Expiry>,
    time: &'a [u8],
}

#[derive(Clone, Copy, PartialEq)]
enum Expiry {
    Keep,
    Persist,
    At(Unit),
}

impl<'a> Options<'a> {
    fn parse(arguments: &'a [Bytes], is_set: bool) -> Result<Self> {
        /// An option may be repeated, but not contradicted.
        fn choose<T: PartialEq + Copy>(option: &mut Option<T>, choice: T) -> Result<()> {
            if *option.get_or_insert(choice) == choice { Ok(()) } else { Err(SYNTAX) }
        }
        let (mut options, mut arguments) = (Self::default(), arguments.iter());
        while let Some(argument) = arguments.next() {
            match keyword(argument).as_str() {
                "nx" if is_set => choose(&mut options.must_exist, false)?,
                "xx" if is_set => choose(&mut options.must_exist, true)?,
                "get" if is_set => options.returns_old = true,
                "keepttl" if is_set => choose(&mut options.expiry, Expiry::Keep)?,
                "persist" if !is_set => choose(&mut options.expiry, Expiry::Persist)?,
                name => {
                    let unit = match name {
                        "ex" => Unit::Seconds,
                        "px" => Unit::Milliseconds,
                        "exat" => Unit::UnixSeconds,
                        "pxat" => Unit::UnixMilliseconds,
                        _ => return Err(SYNTAX),
                    };
                    choose(&mut options.expiry, Expiry::At(unit))?;
                    options.time = arguments.next().ok_or(SYNTAX)?;
                }
            }
        }
        Ok(options)
    }

    fn deadline(&self, writer: &Writer, command: &str) -> Result<Option<Deadline>> {
        let Some(Expiry::At(unit)) = self.expiry else { return Ok(None) };
        unit.positive_deadline(self.time, writer.now(), command).map(Some)
    }
}

fn string(argument: &[u8]) -> Value {
    Value::String(owned(argument))
}

fn get(writer: &Writer, key: &Bytes) -> Result<Option<Bytes>> {
    Ok(writer.view().get::<Bytes>(key)?.cloned())
}

pub(super) fn set(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let (key, options) = (&arguments[0], Options::parse(&arguments[2..], true)?);
    let deadline = options.deadline(writer, "set")?;
    let old = options.returns_old.then(|| get(writer, key)).transpose()?;
    let exists = || writer.view().keys().get(key).is_some();
    let is_set = options.must_exist.is_none_or(|must_exist| must_exist == exists());
    if is_set && options.expiry == Some(Expiry::Keep) {
        writer.replace(key, string(&arguments[1]));
    } else if is_set {
        writer.set(key, string(&arguments[1]), deadline);
    }
    Ok(old.map_or(is_set.then_some(Reply::OK).into(), |old| old.as_ref().into()))
}

pub(super) fn set_expiring(
    writer: &mut Writer,
    arguments: &[Bytes],
    unit: Unit,
    command: &str,
) -> Result {
    let deadline = unit.positive_deadline(&arguments[1], writer.now(), command)?;
    writer.set(&arguments[0], string(&arguments[2]), Some(deadline));
    Ok(Reply::OK)
}

pub(super) fn set_many(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    for [key, value] in pairs(arguments, "mset")? {
        writer.set(key, string(value), None);
    }
    Ok(Reply::OK)
}

pub(super) fn set_missing(writer: &mut Writer, arguments: &[Bytes], command: &str) -> Result {
    if pairs(arguments, command)?.iter().any(|[key, _]| writer.view().keys().get(key).is_some()) {
        return Ok(false.into());
    }
    set_many(writer, arguments).and(Ok(true.into()))
}

pub(super) fn get_and_set(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let old = get(writer, &arguments[0])?;
    set_many(writer, arguments).and(Ok(old.as_ref().into()))
}

pub(super) fn get_and_delete(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let old = get(writer, &arguments[0])?;
    writer.remove(&arguments[0]);
    Ok(old.as_ref().into())
}

pub(super) fn get_and_expire(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let options = Options::parse(&arguments[1..], false)?;
    let Some(value) = get(writer, &arguments[0])? else { return Ok(Reply::Null) };
    if let Some(deadline) = options.deadline(writer, "getex")? {
        writer.set_deadline(&arguments[0], Some(deadline));
    } else if options.expiry == Some(Expiry::Persist) {
        persist(writer, arguments)?;
    }
    Ok(Reply::String(value))
}

pub(super) fn increment(writer: &mut Writer, key: &Bytes, increment: i64) -> Result {
    let old = writer.view().get::<Bytes>(key)?.map_or(Ok(0), |text| integer(text))?;
    let new = add_integers(old, increment)?;
    writer.replace(key, string(new.to_string().as_bytes()));
    Ok(Reply::Integer(new))
}

pub(super) fn decrement_by(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let negated = integer(&arguments[1])?.checked_neg();
    increment(writer, &arguments[0], negated.ok_or(Error::new("ERR decrement would overflow"))?)
}

pub(super) fn increment_by_float(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let old =
        get(writer, &arguments[0])?.map_or(Ok(LongDouble::ZERO), |old| LongDouble::parse(&old))?;
    let new = old.add(LongDouble::parse(&arguments[1])?)?;
    writer.replace(&arguments[0], string(new.as_bytes()));
    Ok(Reply::string(new))
}

pub(super) fn append(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let length = get(writer, &arguments[0])?.map_or(0, |old| old.len());
    overwrite(writer, &arguments[0], length, &arguments[1])
}

pub(super) fn set_range(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let offset = usize::try_from(integer(&arguments[1])?);
    let offset = offset.or(Err(Error::new("ERR offset is out of range")))?;
    if arguments[2].is_empty() {
        return Ok(get(writer, &arguments[0])?.map_or(0, |old| old.len()).into());
    }
    overwrite(writer, &arguments[0], offset, &arguments[2])
}

fn overwrite(writer: &mut Writer, key: &Bytes, offset: usize, part: &[u8]) -> Result {
    let (work, until) = (writer.work, offset + part.len());
    writer.change(key, |string: &mut Bytes| {
        if until > STRING_BYTES_MAX {
            return Err(
                format!("ERR string exceeds maximum allowed size ({STRING_BYTES_MAX})").into()
            );
        }
        // The conversions copy nothing, unless a reply still shares the string.
        let mut bytes = Vec::from(std::mem::take(string));
        bytes.resize(bytes.len().max(until), 0);
        bytes[offset..until].copy_from_slice(part);
        work.add_bytes(bytes.len());
        *string = bytes.into();
        Ok((string.len().into(), true))
    })
}

pub(super) fn get_range(view: View, arguments: &[Bytes]) -> Result {
    let (first, last) = (integer(&arguments[1])?, integer(&arguments[2])?);
    let string = view.get::<Bytes>(&arguments[0])?.cloned().unwrap_or_default();
    let length = string.len() as i64;
    let resolve = |index: i64| if index < 0 { (length + index).max(0) } else { index };
    let (from, until) = (resolve(first), resolve(last).min(length - 1) + 1);
    let is_empty = from >= until || (last < first && first < 0);
    Ok(Reply::String(if is_empty {
        Bytes::new()
    } else {
        string.slice(from as usize..until as usize)
    }))
}
