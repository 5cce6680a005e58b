//! Reads the tokens of MessagePack from any bytes. It checks each length, and allocates nothing.

use super::error::Error;
use super::{LARGE_WIDE, NIL, SOME};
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

/// A value without parts, apart from its type: 5 and 5.0 are equal, and so are a text and its bytes.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) enum Leaf<'de> {
    Nil,
    Bool(bool),
    Integer(i128),
    /// The bits of an `f64` that is no integer.
    Float(u64),
    Bytes(&'de [u8]),
    Extension(i8, &'de [u8]),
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

    pub(super) fn i128(&mut self) -> Result<i128, Error> {
        match self.wide()? {
            (LARGE_WIDE, ..0) => Err(Error::new("a number is too large for i128")),
            (_, number) => Ok(number),
        }
    }

    pub(super) fn u128(&mut self) -> Result<u128, Error> {
        match self.wide()? {
            // Release 0.2.0 has written all numbers of 128 bits with the first marker.
            (0xc4 | LARGE_WIDE, number) | (_, number @ 0..) => Ok(number as u128),
            _ => Err(Error::new("a negative number does not fit u128")),
        }
    }

    /// Reads a binary of 16 bytes or any integer. Returns its marker and its bits.
    fn wide(&mut self) -> Result<(u8, i128), Error> {
        let marker = *self.rest.first().ok_or_else(truncated)?;
        let token = self.token()?;
        let number = match token {
            Token::Binary(bytes) => bytes.try_into().ok().map(i128::from_be_bytes),
            Token::Scalar(scalar) => scalar.integer(),
            _ => None,
        };
        Ok((marker, number.ok_or_else(|| token.refused(&"a number of 128 bits"))?))
    }

    /// Skips `count` values with their parts.
    pub(super) fn skip(&mut self, mut count: u64) -> Result<(), Error> {
        while count > 0 {
            let parts = match self.token()? {
                Token::Some => 1,
                Token::Array(length) => length.into(),
                Token::Map(length) => 2 * u64::from(length),
                _ => 0,
            };
            count = (count - 1).saturating_add(parts);
        }
        Ok(())
    }

    /// Takes the bytes of the next value.
    pub(super) fn value(&mut self) -> Result<&'de [u8], Error> {
        let start = self.rest;
        self.skip(1)?;
        Ok(&start[..start.len() - self.rest.len()])
    }

    pub(super) fn values(&mut self, count: u32) -> Result<Vec<&'de [u8]>, Error> {
        (0..count).map(|_| self.value()).collect()
    }
}

#[cold]
fn truncated() -> Error {
    Error::new("the bytes end in the middle of a value")
}

impl<'de> Token<'de> {
    /// `None` for a value with parts.
    pub(super) fn leaf(self) -> Option<Leaf<'de>> {
        Some(match self {
            Self::Scalar(Scalar::Nil) => Leaf::Nil,
            Self::Scalar(Scalar::Bool(value)) => Leaf::Bool(value),
            Self::Scalar(Scalar::F32(value)) => leaf_of_float(value.into()),
            Self::Scalar(Scalar::F64(value)) => leaf_of_float(value),
            Self::Scalar(scalar) => Leaf::Integer(scalar.integer()?),
            Self::Text(bytes) | Self::Binary(bytes) => match bytes.try_into() {
                Ok(wide) => Leaf::Integer(i128::from_be_bytes(wide)),
                Err(_) => Leaf::Bytes(bytes),
            },
            Self::Extension(tag, bytes) => Leaf::Extension(tag, bytes),
            Self::Some | Self::Array(_) | Self::Map(_) => return None,
        })
    }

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

fn leaf_of_float(value: f64) -> Leaf<'static> {
    if value.is_nan() {
        Leaf::Float(u64::MAX)
    } else if (value as i128 as f64).to_bits() == value.to_bits() {
        Leaf::Integer(value as i128)
    } else {
        Leaf::Float(value.to_bits())
    }
}

impl Scalar {
    fn integer(self) -> Option<i128> {
        Some(match self {
            Self::U8(value) => value.into(),
            Self::U16(value) => value.into(),
            Self::U32(value) => value.into(),
            Self::U64(value) => value.into(),
            Self::I8(value) => value.into(),
            Self::I16(value) => value.into(),
            Self::I32(value) => value.into(),
            Self::I64(value) => value.into(),
            Self::Nil | Self::Bool(_) | Self::F32(_) | Self::F64(_) => return None,
        })
    }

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
