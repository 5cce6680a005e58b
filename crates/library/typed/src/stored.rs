//! Decodes the commands and states that any version of the program has stored. No data is dropped or changed in silence.

use crate::backend_types::BackendTypes;
use crate::encoding::{Field, Loss, Source, Undecodable, decode_own_command, decode_stored};
use crate::failures::MemberError;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::cmp::Ordering;
use std::fmt;

/// The kinds of stored data. An export is a snapshot, and timers are a part of it.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Stored {
    Command,
    InitialState,
    Snapshot,
    /// A timer in a database.
    Timer,
}

/// Decodes what version `writer` has encoded, or says which program can.
pub(crate) fn decode<A: BackendTypes, T: Serialize + DeserializeOwned>(
    what: Stored,
    bytes: &[u8],
    writer: u32,
) -> Result<T, MemberError> {
    let decoded = match (writer.cmp(&A::RULES.version), what) {
        (Ordering::Less, _) => {
            decode_stored(bytes, Source::Other { dropped: A::RULES.dropped_fields })
        }
        (Ordering::Equal, Stored::Command) => decode_own_command(bytes),
        (Ordering::Equal, _) => decode_stored(bytes, Source::Same),
        (Ordering::Greater, Stored::Command) => {
            decode_stored(bytes, Source::Other { dropped: &[] })
        }
        (Ordering::Greater, _) => decode_stored(bytes, Source::Unagreed),
    };
    decoded.map_err(|error| explain(what, &error, writer, A::RULES.version).into())
}

pub(crate) fn foreign(what: &str) -> MemberError {
    MemberError(format!(
        "the {what} is not one of a typed state machine, or needs a newer version of Driftless: run \
         the program that wrote it"
    ))
}

pub(crate) fn needs_newer_program(what: &str, needed: u32, own: u32) -> MemberError {
    MemberError(format!(
        "the {what} needs version {needed} of the program, and this is version {own}: upgrade this member"
    ))
}

#[cold]
fn explain(what: Stored, error: &Undecodable, writer: u32, own: u32) -> String {
    let remedy = match (writer.cmp(&own), &error.loss) {
        (Ordering::Greater, _) => format!("upgrade this member to version {writer}"),
        (Ordering::Equal, None) => {
            "run the program that wrote it, and increase `VERSION` whenever a type changes".into()
        }
        (Ordering::Equal, Some(loss)) => format!(
            "run the program that wrote it, and increase `VERSION` whenever a type changes. {}",
            keep_or_drop(loss)
        ),
        (Ordering::Less, None) => format!(
            "run version {writer}, or a program that still reads its types (`#[serde(default)]` \
             for a new field, `#[serde(rename)]` for a new name)"
        ),
        (Ordering::Less, Some(loss)) => {
            format!("the data of that field would be lost. {}", keep_or_drop(loss))
        }
    };
    format!(
        "version {own} of the program cannot decode the {what} of version {writer} ({}): {remedy}",
        error.why
    )
}

fn keep_or_drop(loss: &Loss) -> String {
    let (Loss::Dropped(Field { owner, name }) | Loss::Changed(Field { owner, name })) = loss;
    let keep = match loss {
        Loss::Dropped(_) => format!(
            "If the field has a new name, keep the stored name with `#[serde(rename = \"{name}\")]`. To drop its data"
        ),
        Loss::Changed(_) => {
            "Keep the type of the field, and the stored names of its variants. To accept the change"
                .into()
        }
    };
    format!("{keep}, add `const DROPPED_FIELDS: &[&str] = &[\"{owner}.{name}\"];` to your `App`")
}

impl fmt::Display for Stored {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Command => "command",
            Self::InitialState => "initial state",
            Self::Snapshot => "snapshot",
            Self::Timer => "timer",
        })
    }
}
