//! Reads the tokens of MessagePack from any bytes. It checks each length, and allocates nothing.

use super::error::Error;
use super::{NIL, SOME};
use serde::de::{self, Error as _, Unexpected, Visitor};

pub(super) struct Reader<'de> {
    /// The bytes that have not been read.
    pub(super) rest: &'de [u8],
}

/// A value without parts, or the header of a value with parts.
#[derive(Clone, Copy)]
pub(super) enum Token<'de> {
    Scalar(Scalar),
    Some,
    Text(&'de [u8]),
    Binary(&'de [u8]),
    Extension(i8, &'de [u8]),
    Array(u32),
    Map(u32),
}

/// A visitor gets a number in the width of its encoding, which decides between untagged variants.
#[derive(Clone, Copy)]
pub(super) enum Scalar {
    Nil,
    Bool(bool),
    U8(u8),
    U16(u16),
    U32(u32),
    U64(u64),
    I8(i8),
    I16(i16),
    I32(i32),
    I64(i64),
    F32(f32),
    F64(f64),
}

impl<'de> Reader<'de> {
    #[inline]
    pub(super) fn token(&mut self) -> Result<Token<'de>, Error> {
        let [marker] = self.array()?;
        match marker {
            0x00..=0x7f => Ok(Token::Scalar(Scalar::U8(marker))),
            0x80..=0x8f => Ok(Token::Map((marker - 0x80).into())),
            0x90..=0x9f => Ok(Token::Array((marker - 0x90).into())),
            0xa0..=0xbf => self.take((marker - 0xa0).into()).map(Token::Text),
            _ => self.other_token(marker),
        }
    }

    /// Reads the rest of a token whose marker is at least 0xc0. These tokens are less frequent.
    fn other_token(&mut self, marker: u8) -> Result<Token<'de>, Error> {
        let scalar = match marker {
            NIL => Scalar::Nil,
            SOME if matches!(self.rest, [NIL | SOME, ..]) => return Ok(Token::Some),
            SOME => return Err(Error::new("the prefix 0xc1 is not followed by nil")),
            0xc2 | 0xc3 => Scalar::Bool(marker == 0xc3),
            0xc4..=0xc6 => {
                let length = self.length(marker - 0xc4)?;
                return self.take(length).map(Token::Binary);
            }
            0xc7..=0xc9 => {
                let length = self.length(marker - 0xc7)?;
                return self.extension(length);
            }
            0xca => Scalar::F32(f32::from_be_bytes(self.array()?)),
            0xcb => Scalar::F64(f64::from_be_bytes(self.array()?)),
            0xcc => Scalar::U8(u8::from_be_bytes(self.array()?)),
            0xcd => Scalar::U16(u16::from_be_bytes(self.array()?)),
            0xce => Scalar::U32(u32::from_be_bytes(self.array()?)),
            0xcf => Scalar::U64(u64::from_be_bytes(self.array()?)),
            0xd0 => Scalar::I8(i8::from_be_bytes(self.array()?)),
            0xd1 => Scalar::I16(i16::from_be_bytes(self.array()?)),
            0xd2 => Scalar::I32(i32::from_be_bytes(self.array()?)),
            0xd3 => Scalar::I64(i64::from_be_bytes(self.array()?)),
            0xd4..=0xd8 => return self.extension(1 << (marker - 0xd4)),
            0xd9..=0xdb => {
                let length = self.length(marker - 0xd9)?;
                return self.take(length).map(Token::Text);
            }
            0xdc | 0xdd => return self.length(marker - 0xdb).map(Token::Array),
            0xde | 0xdf => return self.length(marker - 0xdd).map(Token::Map),
            _ => Scalar::I8(marker as i8),
        };
        Ok(Token::Scalar(scalar))
    }

    fn extension(&mut self, length: u32) -> Result<Token<'de>, Error> {
        Ok(Token::Extension(i8::from_be_bytes(self.array()?), self.take(length)?))
    }

    /// Reads a length of 1, 2 or 4 bytes, for the forms 0, 1 and 2.
    fn length(&mut self, form: u8) -> Result<u32, Error> {
        Ok(self.take(1 << form)?.iter().fold(0, |length, byte| length << 8 | u32::from(*byte)))
    }

    #[inline]
    fn take(&mut self, length: u32) -> Result<&'de [u8], Error> {
        self.rest.split_off(..length as usize).ok_or_else(truncated)
    }

    #[inline]
    fn array<const BYTES: usize>(&mut self) -> Result<[u8; BYTES], Error> {
        let (array, rest) = self.rest.split_first_chunk().ok_or_else(truncated)?;
        self.rest = rest;
        Ok(*array)
    }

    /// Reads a number of 128 bits, which is a binary of 16 bytes or any integer.
    pub(super) fn wide(&mut self) -> Result<i128, Error> {
        let token = self.token()?;
        let refused = || token.refused(&"a number of 128 bits");
        match token {
            Token::Binary(bytes) => {
                bytes.try_into().map(i128::from_be_bytes).map_err(|_| refused())
            }
            Token::Scalar(Scalar::U8(value)) => Ok(value.into()),
            Token::Scalar(Scalar::U16(value)) => Ok(value.into()),
            Token::Scalar(Scalar::U32(value)) => Ok(value.into()),
            Token::Scalar(Scalar::U64(value)) => Ok(value.into()),
            Token::Scalar(Scalar::I8(value)) => Ok(value.into()),
            Token::Scalar(Scalar::I16(value)) => Ok(value.into()),
            Token::Scalar(Scalar::I32(value)) => Ok(value.into()),
            Token::Scalar(Scalar::I64(value)) => Ok(value.into()),
            _ => Err(refused()),
        }
    }
}

#[cold]
fn truncated() -> Error {
    Error::new("the bytes end in the middle of a value")
}

impl Token<'_> {
    #[cold]
    pub(super) fn refused(self, expected: &dyn de::Expected) -> Error {
        let found = match self {
            Self::Scalar(Scalar::Nil) => "nil",
            Self::Scalar(Scalar::Bool(_)) => "boolean",
            Self::Scalar(_) => "number",
            Self::Some => "option",
            Self::Text(_) => "string",
            Self::Binary(_) => "byte array",
            Self::Extension(..) => "extension",
            Self::Array(_) => "sequence",
            Self::Map(_) => "map",
        };
        Error::invalid_type(Unexpected::Other(found), expected)
    }
}

impl Scalar {
    #[inline]
    pub(super) fn visit<'de, V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self {
            Self::Nil => visitor.visit_unit(),
            Self::Bool(value) => visitor.visit_bool(value),
            Self::U8(value) => visitor.visit_u8(value),
            Self::U16(value) => visitor.visit_u16(value),
            Self::U32(value) => visitor.visit_u32(value),
            Self::U64(value) => visitor.visit_u64(value),
            Self::I8(value) => visitor.visit_i8(value),
            Self::I16(value) => visitor.visit_i16(value),
            Self::I32(value) => visitor.visit_i32(value),
            Self::I64(value) => visitor.visit_i64(value),
            Self::F32(value) => visitor.visit_f32(value),
            Self::F64(value) => visitor.visit_f64(value),
        }
    }
}
