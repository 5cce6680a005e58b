//! Commands for hashes.

use super::keys::{Scan, cursor, scanned};
use super::pairs;
use crate::number::{LongDouble, add_integers, integer};
use crate::reply::{Error, Reply, Result};
use crate::store::{Table, View, Writer, owned};
use bytes::Bytes;

type Hash = Table<Bytes>;

pub(super) fn field<'a>(view: View<'a>, arguments: &[Bytes]) -> Result<Option<&'a Bytes>> {
    Ok(view.get::<Hash>(&arguments[0])?.and_then(|hash| hash.get(&arguments[1])))
}

pub(super) fn fields<'a>(
    view: View<'a>,
    arguments: &[Bytes],
) -> Result<impl Iterator<Item = (&'a Bytes, &'a Bytes)>> {
    Ok(view.get::<Hash>(&arguments[0])?.into_iter().flat_map(Hash::iter))
}

pub(super) fn length(view: View, arguments: &[Bytes]) -> Result {
    Ok(view.get(&arguments[0])?.map_or(0, Hash::len).into())
}

pub(super) fn get_all(view: View, arguments: &[Bytes]) -> Result {
    let both = fields(view, arguments)?.flat_map(|(field, value)| [field.into(), value.into()]);
    Ok(Reply::Map(both.collect()))
}

pub(super) fn get_many(view: View, arguments: &[Bytes]) -> Result {
    let hash = view.get::<Hash>(&arguments[0])?;
    Ok(arguments[1..].iter().map(|field| hash?.get(field)).collect())
}

pub(super) fn scan(view: View, arguments: &[Bytes]) -> Result {
    let cursor = cursor(&arguments[1])?;
    let Some(hash) = view.get::<Hash>(&arguments[0])? else { return Ok(scanned(0, Vec::new())) };
    let scan = Scan::parse(cursor, &arguments[2..], "hscan")?;
    Ok(scan.run(hash, view.work, |field, value, found| {
        found.push(field.into());
        found.extend(scan.has_values.then(|| value.into()));
    }))
}

pub(super) fn set(writer: &mut Writer, arguments: &[Bytes], command: &str) -> Result {
    let pairs = pairs(&arguments[1..], command)?;
    writer.change(&arguments[0], |hash: &mut Hash| {
        let added =
            pairs.iter().filter(|[field, value]| hash.insert(field, owned(value)).is_none());
        Ok((added.count().into(), true))
    })
}

pub(super) fn set_missing(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    match field(writer.view(), arguments)? {
        Some(_) => Ok(false.into()),
        None => set(writer, arguments, "hsetnx"),
    }
}

pub(super) fn delete(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    writer.change(&arguments[0], |hash: &mut Hash| {
        let count = arguments[1..].iter().filter_map(|field| hash.remove(field)).count();
        Ok((count.into(), count > 0))
    })
}

pub(super) fn increment(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let increment = integer(&arguments[2])?;
    writer.change(&arguments[0], |hash: &mut Hash| {
        let old = hash.get(&arguments[1]).map_or(Ok(0), |text| integer(text));
        let new =
            add_integers(old.or(Err(Error::new("ERR hash value is not an integer")))?, increment)?;
        hash.insert(&arguments[1], owned(new.to_string().as_bytes()));
        Ok((Reply::Integer(new), true))
    })
}

pub(super) fn increment_by_float(writer: &mut Writer, arguments: &[Bytes]) -> Result {
    let increment = LongDouble::parse(&arguments[2])?;
    if !increment.is_finite() {
        return Err(Error::new("ERR value is NaN or Infinity"));
    }
    writer.change(&arguments[0], |hash: &mut Hash| {
        let old =
            hash.get(&arguments[1]).map_or(Ok(LongDouble::ZERO), |text| LongDouble::parse(text));
        let new = old.or(Err(Error::new("ERR hash value is not a float")))?.add(increment)?;
        hash.insert(&arguments[1], owned(new.as_bytes()));
        Ok((Reply::string(new), true))
    })
}
