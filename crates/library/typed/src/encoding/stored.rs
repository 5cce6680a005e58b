//! Values that another program may decode: no stored data may get lost or change on the way.

use super::decoder::{Decoder, Mode};
use super::error::{Error, Loss};
use super::kept::{Comparison, Direction};
use super::layout::Layout;
use super::writer::Writer;
use super::{STORED_LEVELS_MAX, Summary, decode_request, encode, fingerprint, run_with};
use crate::error::CallError;
use crate::failures::EncodingError;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

#[cfg(test)]
mod tests;

/// The program that has encoded a value, compared with the one that decodes it.
#[derive(Clone, Copy)]
pub(crate) enum Source {
    /// It has the same version, so its types differ only by mistake.
    Same,
    /// Only these of its fields may be dropped. Each has the form `Type.field`.
    Other { dropped: &'static [&'static str] },
    /// It has further fields, which have no effect yet.
    Unagreed,
}

/// Why a stored value cannot be decoded.
pub(crate) struct Undecodable {
    pub(crate) why: String,
    pub(crate) loss: Option<Loss>,
}

/// Follows a state. Programs that were built with 0.2.0 neither write nor read it.
#[derive(Serialize, Deserialize)]
struct Trailer<'a> {
    /// If the decoded state has this fingerprint too, it needs no comparison.
    fingerprint: u64,
    /// The names of the fields that the writer drops or has skipped. Its types may have other names than those of the reader.
    #[serde(borrow)]
    omitted: Vec<&'a str>,
}

/// Appends a state and its trailer to `out`. `dropped` has the fields of earlier versions that this program lacks.
pub(crate) fn encode_state(
    state: &impl Serialize,
    dropped: &[&str],
    out: &mut Vec<u8>,
) -> Result<Summary, EncodingError> {
    let mut layout = Layout::default();
    let summary = run_with(state, Writer::new(Some(out)), STORED_LEVELS_MAX, &mut layout)?;
    let dropped = dropped.iter().filter_map(|it| it.split_once('.')).map(|(_, field)| field);
    let omitted = dropped.chain(layout.skipped).collect();
    encode(&Trailer { fingerprint: summary.fingerprint, omitted }, out).map(|()| summary)
}

/// Decodes a value of the log or of a snapshot, and fails unless it has kept the stored data.
pub(crate) fn decode_stored<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
    source: Source,
) -> Result<T, Undecodable> {
    let (mode, dropped) = match source {
        Source::Same => (Mode::Strict, [].as_slice()),
        Source::Other { dropped } => (Mode::Dropping(dropped), dropped),
        Source::Unagreed => (Mode::Tolerant, [].as_slice()),
    };
    let mut decoder = Decoder::new(bytes, mode, STORED_LEVELS_MAX);
    decoder.enums = (!matches!(source, Source::Same)).then(Vec::new);
    let value = T::deserialize(&mut decoder)?;
    if matches!(source, Source::Same) && !decoder.may_have_lost_data {
        return Ok(value);
    }

    let trailer = Decoder::new(decoder.reader.rest, Mode::Tolerant, 2).decode::<Trailer<'_>>().ok();
    if trailer.as_ref().is_some_and(|trailer| fingerprint(&value) == Ok(trailer.fingerprint)) {
        return Ok(value);
    }
    let direction = match source {
        Source::Unagreed => {
            Direction::Backward { omitted: trailer.as_ref().map(|it| it.omitted.as_slice()) }
        }
        Source::Same | Source::Other { .. } => Direction::Forward { dropped },
    };
    check_kept(bytes, &value, &decoder.enums.unwrap_or_default(), direction)?;
    Ok(value)
}

/// Decodes a command that a member of the same version has checked with [`decode_command`].
#[inline]
pub(crate) fn decode_own_command<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Undecodable> {
    Ok(T::deserialize(&mut Decoder::new(bytes, Mode::Strict, STORED_LEVELS_MAX))?)
}

/// Decodes a command from outside. The log gets its bytes, so this refuses a command on which another version would stop.
pub(crate) fn decode_command<T: Serialize + DeserializeOwned>(
    bytes: &[u8],
) -> Result<T, CallError> {
    let command = decode_request(bytes)?;
    let mut own = Vec::with_capacity(bytes.len());
    if encode(&command, &mut own).is_ok() && own == bytes {
        return Ok(command);
    }
    decode_stored(bytes, Source::Other { dropped: &[] })
        .map_err(|error| CallError::Invalid(error.why))
}

/// Encodes `value` again, and compares the result with `stored`.
fn check_kept(
    stored: &[u8],
    value: &impl Serialize,
    enums: &[&[&str]],
    direction: Direction<'_>,
) -> Result<(), Error> {
    let mut own = Vec::with_capacity(stored.len() + stored.len() / 4);
    let writer = Writer::new(Some(&mut own)).without_fingerprint();
    let mut layout = Layout::with_places();
    run_with(value, writer, STORED_LEVELS_MAX, &mut layout).map_err(Error::new)?;
    if stored.starts_with(&own) {
        return Ok(());
    }
    Comparison { own: &own, layout: &layout, enums, direction, is_exact: false }.check(stored)
}

impl From<Error> for Undecodable {
    fn from(error: Error) -> Self {
        Self { why: error.to_string(), loss: error.loss() }
    }
}
