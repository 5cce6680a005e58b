//! Replies, and their bytes in RESP2 and RESP3.

use crate::request::{put_header, put_string};
use bytes::Bytes;
use serde::{Deserialize, Serialize};

/// The size of the largest reply. That of a transaction counts as one.
pub(crate) const REPLY_BYTES_MAX: usize = 64 << 20;

/// The version of RESP that a client has chosen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    /// Without maps, doubles and a single null.
    #[default]
    Resp2,
    /// After `HELLO 3`.
    Resp3,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Reply {
    Null,
    NullArray,
    Status(Bytes),
    Error(Error),
    Integer(i64),
    Double(f64),
    String(Bytes),
    /// A string that `redis-cli` prints without quotes.
    Text(String),
    Array(Vec<Reply>),
    Set(Vec<Reply>),
    /// A message to a subscriber, or the confirmation of a subscription.
    Push(Vec<Reply>),
    /// Keys and values in turn.
    Map(Vec<Reply>),
    /// Members and scores in turn. RESP3 has an array for each pair.
    Pairs(Vec<Reply>),
}

/// The text of an error. Its first word is its kind.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Error(pub(crate) Bytes);

pub(crate) type Result<T = Reply> = std::result::Result<T, Error>;

pub(crate) const SYNTAX: Error = Error::new("ERR syntax error");
pub(crate) const WRONG_TYPE: Error =
    Error::new("WRONGTYPE Operation against a key holding the wrong kind of value");

impl Error {
    pub(crate) const fn new(text: &'static str) -> Self {
        Self(Bytes::from_static(text.as_bytes()))
    }

    /// An error that quotes the beginning of an argument.
    pub(crate) fn quoting(before: &str, argument: &[u8], after: &str) -> Self {
        let argument = &argument[..argument.len().min(128)];
        Self([before.as_bytes(), argument, after.as_bytes()].concat().into())
    }

    pub(crate) fn arity(command: &str) -> Self {
        format!("ERR wrong number of arguments for '{command}' command").into()
    }
}

impl From<String> for Error {
    fn from(text: String) -> Self {
        Self(text.into())
    }
}

impl Reply {
    pub(crate) const OK: Self = Self::status("OK");

    pub(crate) const fn status(text: &'static str) -> Self {
        Self::Status(Bytes::from_static(text.as_bytes()))
    }

    pub(crate) fn string(text: impl Into<Bytes>) -> Self {
        Self::String(text.into())
    }

    /// Appends the reply, or an error if `out` would then be longer than `until`.
    pub(crate) fn encode(&self, protocol: Protocol, out: &mut Vec<u8>, until: usize) {
        let from = out.len();
        if self.put(protocol == Protocol::Resp3, out, until).is_none() {
            out.truncate(from);
            let text =
                format!("ERR the command was run, but its reply exceeds {REPLY_BYTES_MAX} bytes");
            put_line(b'-', text.as_bytes(), out);
        }
    }

    fn put(&self, is_resp3: bool, out: &mut Vec<u8>, until: usize) -> Option<()> {
        let put_all = |kind, count: usize, replies: &[Self], out: &mut Vec<u8>| {
            put_header(kind, count as i64, out);
            replies.iter().try_for_each(|reply| reply.put(is_resp3, out, until))
        };
        match self {
            Self::Null | Self::NullArray if is_resp3 => put_line(b'_', b"", out),
            Self::Null => put_header(b'$', -1, out),
            Self::NullArray => put_header(b'*', -1, out),
            Self::Status(text) => put_line(b'+', text, out),
            Self::Error(Error(text)) => put_line(b'-', text, out),
            Self::Integer(number) => put_header(b':', *number, out),
            Self::Double(number) if is_resp3 => {
                put_line(b',', format_double(*number).as_bytes(), out);
            }
            Self::Double(number) => put_string(format_double(*number).as_bytes(), out),
            Self::String(string) if out.len() + string.len() > until => return None,
            Self::String(string) => put_string(string, out),
            Self::Text(text) if is_resp3 => {
                out.extend(format!("={}\r\ntxt:{text}\r\n", text.len() + 4).bytes());
            }
            Self::Text(text) => put_string(text.as_bytes(), out),
            Self::Map(replies) if is_resp3 => put_all(b'%', replies.len() / 2, replies, out)?,
            Self::Set(replies) if is_resp3 => put_all(b'~', replies.len(), replies, out)?,
            Self::Push(replies) if is_resp3 => put_all(b'>', replies.len(), replies, out)?,
            Self::Pairs(replies) if is_resp3 => {
                put_header(b'*', replies.len() as i64 / 2, out);
                replies.chunks(2).try_for_each(|pair| put_all(b'*', 2, pair, out))?;
            }
            Self::Array(replies)
            | Self::Set(replies)
            | Self::Push(replies)
            | Self::Map(replies)
            | Self::Pairs(replies) => {
                put_all(b'*', replies.len(), replies, out)?;
            }
        }
        (out.len() <= until).then_some(())
    }
}

/// The text may quote a client, so line breaks become spaces.
fn put_line(kind: u8, text: &[u8], out: &mut Vec<u8>) {
    out.push(kind);
    out.extend(text.iter().map(|&byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { byte }));
    out.extend_from_slice(b"\r\n");
}

impl From<Result> for Reply {
    fn from(result: Result) -> Self {
        result.unwrap_or_else(Self::Error)
    }
}

impl From<usize> for Reply {
    fn from(count: usize) -> Self {
        Self::Integer(count as i64)
    }
}

impl From<bool> for Reply {
    fn from(is_true: bool) -> Self {
        Self::Integer(is_true.into())
    }
}

impl From<&Bytes> for Reply {
    fn from(string: &Bytes) -> Self {
        Self::String(string.clone())
    }
}

impl<T: Into<Self>> From<Option<T>> for Reply {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, T::into)
    }
}

impl<T: Into<Self>> FromIterator<T> for Reply {
    fn from_iter<I: IntoIterator<Item = T>>(elements: I) -> Self {
        Self::Array(elements.into_iter().map(T::into).collect())
    }
}

/// The shortest digits that give the number again, with an exponent where Redis has one.
pub(crate) fn format_double(number: f64) -> String {
    let scientific = format!("{number:e}");
    let Some((digits, exponent)) = scientific.split_once('e') else {
        return scientific.to_lowercase();
    };
    if number.fract() == 0.0 && number != 0.0 && number.abs() <= (i64::MAX / 2) as f64 {
        return (number as i64).to_string();
    }
    let exponent: i32 = exponent.parse().expect("it was just printed");
    let zeros = exponent + 1 - digits.bytes().filter(u8::is_ascii_digit).count() as i32;
    if (-6..=7).contains(&zeros) || (zeros < 0 && exponent.abs() < 4) {
        number.to_string()
    } else {
        format!("{digits}e{exponent:+}")
    }
}
