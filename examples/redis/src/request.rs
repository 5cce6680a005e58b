//! Requests in RESP: arrays of bulk strings, and the inline form that people type.
//!
//! This file uses nothing else of the package, so the fuzz target includes it as it is.

use bytes::{Buf, BufMut, Bytes};
use std::fmt;
use std::ops::Range;

/// The size of the largest request.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// Its bytes, as they are sent.
    pub bytes: usize,
    /// Its arguments, with the name of the command.
    pub arguments: usize,
}

impl Limits {
    /// For a client that may send commands.
    pub const AUTHENTICATED: Self = Self { bytes: 4 << 20, arguments: 100_000 };
    /// For a client that has not sent the password yet.
    pub const UNAUTHENTICATED: Self = Self { bytes: 16 << 10, arguments: 10 };
}

const INLINE_BYTES_MAX: usize = 64 << 10;
/// A type, a sign, 19 digits and the end of the line.
const HEADER_BYTES_MAX: usize = 23;

/// Why the input is not a request. The connection cannot continue after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProtocolError {
    /// The length of an array is not a number.
    ArrayLength,
    /// The length of a string is not a number, or not its length.
    StringLength,
    /// An argument has this type, and not that of a string. Requests cannot be nested.
    Type(u8),
    /// A quote of an inline request is not closed.
    Quotes,
    /// The request has more bytes than this.
    Bytes(usize),
    /// The request has more arguments than this.
    Arguments(usize),
}

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::ArrayLength => write!(f, "invalid multibulk length"),
            Self::StringLength => write!(f, "invalid bulk length"),
            Self::Type(found) => write!(f, "expected '$', got '{}'", found.escape_ascii()),
            Self::Quotes => write!(f, "unbalanced quotes in request"),
            Self::Bytes(limit) => write!(f, "the request has more than {limit} bytes"),
            Self::Arguments(limit) => write!(f, "the request has more than {limit} arguments"),
        }
    }
}

/// Reads requests from input that arrives in pieces. It continues where it has stopped, so the time
/// is linear in the input.
#[derive(Debug, Default)]
pub struct Parser {
    /// The bytes of the current request that were read.
    offset: usize,
    /// Its number of arguments, once that was read.
    count: Option<usize>,
    arguments: Vec<Range<usize>>,
}

impl Parser {
    /// Removes the first request from `input`, if it is complete. A request has at least one argument.
    pub fn next(
        &mut self,
        input: &mut (impl Buf + AsRef<[u8]>),
        limits: Limits,
    ) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        loop {
            let request = match input.as_ref().first() {
                None => None,
                Some(b'*') => self.array(input.as_ref(), limits)?.map(|()| {
                    let request = input.copy_to_bytes(self.offset);
                    self.arguments.drain(..).map(|range| request.slice(range)).collect()
                }),
                Some(_) => {
                    self.inline(input.as_ref(), limits)?.inspect(|_| input.advance(self.offset))
                }
            };
            let Some(request) = request else { return Ok(None) };
            (self.offset, self.count) = (0, None);
            if !request.is_empty() {
                return Ok(Some(request));
            }
        }
    }

    fn array(&mut self, input: &[u8], limits: Limits) -> Result<Option<()>, ProtocolError> {
        if self.count.is_none() {
            let Some((count, bytes)) = header(input, ProtocolError::ArrayLength)? else {
                return Ok(None);
            };
            if count > limits.arguments as i64 {
                return Err(ProtocolError::Arguments(limits.arguments));
            }
            (self.count, self.offset) = (Some(count.max(0) as usize), bytes);
        }
        while Some(self.arguments.len()) < self.count {
            let rest = &input[self.offset..];
            let length = match rest.first() {
                None => None,
                Some(b'$') => header(rest, ProtocolError::StringLength)?,
                Some(&other) => return Err(ProtocolError::Type(other)),
            };
            let Some((length, bytes)) = length else { return Ok(None) };
            let from = self.offset + bytes;
            let until = from + usize::try_from(length).or(Err(ProtocolError::StringLength))?;
            if until + 2 > limits.bytes {
                return Err(ProtocolError::Bytes(limits.bytes));
            }
            match input.get(until..until + 2) {
                None => return Ok(None),
                Some(b"\r\n") => self.arguments.push(from..until),
                Some(_) => return Err(ProtocolError::StringLength),
            }
            self.offset = until + 2;
        }
        Ok(Some(()))
    }

    fn inline(
        &mut self,
        input: &[u8],
        limits: Limits,
    ) -> Result<Option<Vec<Bytes>>, ProtocolError> {
        let bytes_max = limits.bytes.min(INLINE_BYTES_MAX);
        let input = &input[..input.len().min(bytes_max)];
        let Some(rest) = input[self.offset..].iter().position(|&byte| byte == b'\n') else {
            self.offset = input.len();
            return if self.offset < bytes_max {
                Ok(None)
            } else {
                Err(ProtocolError::Bytes(bytes_max))
            };
        };
        self.offset += rest + 1;
        let words = split_words(&input[..self.offset]).ok_or(ProtocolError::Quotes)?;
        if words.len() > limits.arguments {
            return Err(ProtocolError::Arguments(limits.arguments));
        }
        Ok(Some(words))
    }
}

/// The number in a line such as `$5`, and the length of that line.
fn header(input: &[u8], invalid: ProtocolError) -> Result<Option<(i64, usize)>, ProtocolError> {
    let Some(end) = input.iter().take(HEADER_BYTES_MAX).position(|&byte| byte == b'\n') else {
        return if input.len() < HEADER_BYTES_MAX { Ok(None) } else { Err(invalid) };
    };
    let number = input[1..end].strip_suffix(b"\r").and_then(parse_integer);
    Ok(Some((number.ok_or(invalid)?, end + 1)))
}

/// An integer in its one form: without a plus sign, leading zeros or spaces.
pub fn parse_integer(text: &[u8]) -> Option<i64> {
    match text {
        b"0" => Some(0),
        [b'1'..=b'9', ..] | [b'-', b'1'..=b'9', ..] if text.len() <= 20 => {
            str::from_utf8(text).ok()?.parse().ok()
        }
        _ => None,
    }
}

/// Splits a line at its spaces. `None` if a quote is not closed, or not at the end of its word.
fn split_words(mut line: &[u8]) -> Option<Vec<Bytes>> {
    let mut words = Vec::new();
    while let [_, ..] = line.trim_ascii_start() {
        line = line.trim_ascii_start();
        let (mut word, mut quote) = (Vec::new(), None);
        loop {
            let (byte, rest) = match (quote, line) {
                (Some(_), []) => return None,
                (None, _) if line.first().is_none_or(u8::is_ascii_whitespace) => break,
                (None, [opening @ (b'"' | b'\''), rest @ ..]) => {
                    quote = Some(*opening);
                    (None, rest)
                }
                (Some(closing), [byte, rest @ ..]) if *byte == closing => {
                    rest.first().is_none_or(u8::is_ascii_whitespace).then_some(())?;
                    quote = None;
                    (None, rest)
                }
                (Some(b'"'), [b'\\', b'x', high, low, rest @ ..])
                    if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
                {
                    (u8::from_str_radix(str::from_utf8(&line[2..4]).ok()?, 16).ok(), rest)
                }
                (Some(b'"'), [b'\\', escaped, rest @ ..]) => {
                    let named = b"nrtba".iter().position(|name| name == escaped);
                    (Some(named.map_or(*escaped, |index| b"\n\r\t\x08\x07"[index])), rest)
                }
                (Some(b'\''), [b'\\', b'\'', rest @ ..]) => (Some(b'\''), rest),
                _ => (Some(line[0]), &line[1..]),
            };
            word.extend(byte);
            line = rest;
        }
        words.push(word.into());
    }
    Some(words)
}

/// Appends a request as an array.
pub fn encode(arguments: &[impl AsRef<[u8]>], out: &mut Vec<u8>) {
    put_header(b'*', arguments.len() as i64, out);
    for argument in arguments {
        put_string(argument.as_ref(), out);
    }
}

/// Appends a bulk string.
pub fn put_string(string: &[u8], out: &mut Vec<u8>) {
    put_header(b'$', string.len() as i64, out);
    out.put_slice(string);
    out.put_slice(b"\r\n");
}

/// Appends a line with a type and a number.
pub fn put_header(kind: u8, number: i64, out: &mut Vec<u8>) {
    out.push(kind);
    if number < 0 {
        out.push(b'-');
    }
    let (from, mut rest) = (out.len(), number.unsigned_abs());
    while out.len() == from || rest > 0 {
        out.push(b'0' + (rest % 10) as u8);
        rest /= 10;
    }
    out[from..].reverse();
    out.put_slice(b"\r\n");
}
