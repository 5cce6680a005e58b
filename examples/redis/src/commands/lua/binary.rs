//! The libraries `bit` and `struct`, as Redis has them on a 64-bit machine that is little-endian.

use super::Meter;
use mlua::{IntoLuaMulti, Lua, MultiValue, Table, Value};

/// The cost of converting one field, without its bytes.
const FIELD_INSTRUCTIONS: usize = 20;

/// An operation of `bit`. Its operands are rounded, and taken modulo 2^32.
pub(super) fn bit(name: &[u8], one: f64, other: f64) -> i32 {
    let [one, other] = [one, other].map(|it| it.round_ties_even().rem_euclid(2f64.powi(32)) as u32);
    (match name {
        b"bnot" => !one,
        b"bswap" => one.swap_bytes(),
        b"band" => one & other,
        b"bor" => one | other,
        b"bxor" => one ^ other,
        b"lshift" => one.wrapping_shl(other),
        b"rshift" => one.wrapping_shr(other),
        b"arshift" => (one as i32).wrapping_shr(other) as u32,
        b"rol" => one.rotate_left(other),
        b"ror" => one.rotate_right(other),
        _ => one,
    }) as i32
}

enum Failure {
    /// The script may catch it.
    Mistake(&'static str),
    Limit(mlua::Error),
}

impl From<mlua::Error> for Failure {
    fn from(error: mlua::Error) -> Self {
        Self::Limit(error)
    }
}

type Result<T> = std::result::Result<T, Failure>;

/// A function of `struct`. Returns a table with its results, or `false` and a message.
pub(super) fn structure(
    lua: &Lua,
    name: &[u8],
    arguments: &Table,
    meter: &Meter,
) -> mlua::Result<MultiValue> {
    let results = lua.create_table()?;
    let done = text(lua, arguments, 1).and_then(|format| {
        let rest = &format.as_bytes();
        meter.charge(rest.len() * FIELD_INSTRUCTIONS)?;
        let format = Format { rest, is_big_endian: false, alignment: 1 };
        match name {
            b"pack" => {
                Ok(results.raw_push(lua.create_string(format.pack(lua, arguments, meter)?)?)?)
            }
            b"unpack" => format.unpack(lua, arguments, &results, meter),
            _ => Ok(results.raw_push(format.size()?)?),
        }
    });
    match done {
        Ok(()) => results.into_lua_multi(lua),
        Err(Failure::Mistake(message)) => (false, message).into_lua_multi(lua),
        Err(Failure::Limit(error)) => Err(error),
    }
}

fn text(lua: &Lua, arguments: &Table, index: usize) -> Result<mlua::LuaString> {
    let text = lua.coerce_string(arguments.raw_get(index)?)?;
    text.ok_or(Failure::Mistake("bad argument (string expected)"))
}

fn number(lua: &Lua, value: Value, meter: &Meter) -> Result<f64> {
    meter.charge(value.as_string().map_or(0, |text| text.as_bytes().len() / 8))?;
    lua.coerce_number(value)?.ok_or(Failure::Mistake("bad argument (number expected)"))
}

struct Format<'a> {
    rest: &'a [u8],
    is_big_endian: bool,
    alignment: usize,
}

/// The letter of a field, its size, and the number of bytes that align it.
struct Field(u8, usize, usize);

impl Format<'_> {
    /// The next field, which begins at `offset` or after it.
    fn next(&mut self, offset: usize) -> Result<Option<Field>> {
        while let [letter, rest @ ..] = self.rest {
            self.rest = rest;
            let size = match letter {
                b'b' | b'B' | b'x' => 1,
                b'h' | b'H' => 2,
                b'f' => 4,
                b'l' | b'L' | b'T' | b'd' => 8,
                b'i' | b'I' => Some(self.digits(4)?)
                    .filter(|size| (1..=8).contains(size))
                    .ok_or(Failure::Mistake("an integer must have 1 to 8 bytes"))?,
                b'c' => return Ok(Some(Field(b'c', self.digits(1)?, 0))),
                b's' => return Ok(Some(Field(b's', 0, 0))),
                b' ' => continue,
                b'<' | b'>' => {
                    self.is_big_endian = *letter == b'>';
                    continue;
                }
                b'!' => {
                    self.alignment = Some(self.digits(8)?)
                        .filter(|it| it.is_power_of_two())
                        .ok_or(Failure::Mistake("the alignment is not a power of 2"))?;
                    continue;
                }
                _ => return Err(Failure::Mistake("invalid format option")),
            };
            let unit = self.alignment.min(size);
            return Ok(Some(Field(*letter, size, (unit - (offset & (unit - 1))) & (unit - 1))));
        }
        Ok(None)
    }

    fn digits(&mut self, default: usize) -> Result<usize> {
        let count = self.rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        let digits;
        (digits, self.rest) = self.rest.split_at(count);
        let parsed = String::from_utf8_lossy(digits).parse::<i32>().map(|size| size as usize);
        if count == 0 {
            Ok(default)
        } else {
            parsed.or(Err(Failure::Mistake("integral size overflow")))
        }
    }

    fn size(mut self) -> Result<usize> {
        let mut total = 0;
        while let Some(Field(_, size, padding)) = self.next(total)? {
            if size == 0 {
                return Err(Failure::Mistake("the options 'c0' and 's' have no fixed size"));
            }
            total += padding + size;
        }
        Ok(total)
    }

    fn pack(mut self, lua: &Lua, arguments: &Table, meter: &Meter) -> Result<Vec<u8>> {
        let (mut out, mut index) = (Vec::new(), 1);
        while let Some(Field(letter, size, padding)) = self.next(out.len())? {
            out.resize(out.len() + padding, 0);
            index += usize::from(letter != b'x');
            let bits = match letter {
                b'x' => 0,
                b'c' | b's' => {
                    let string = text(lua, arguments, index)?.as_bytes();
                    let part = string.get(..if size == 0 { string.len() } else { size });
                    let part = part.ok_or(Failure::Mistake("string too short"))?;
                    meter.charge(part.len() / 8)?;
                    out.extend_from_slice(part);
                    out.extend((letter == b's').then_some(0));
                    continue;
                }
                _ => match (letter, number(lua, arguments.raw_get(index)?, meter)?) {
                    (b'f', number) => (number as f32).to_bits().into(),
                    (b'd', number) => number.to_bits(),
                    (_, number @ ..0.0) => number as i64 as u64,
                    (_, number) => number as u64,
                },
            };
            let from = out.len();
            out.extend(&bits.to_le_bytes()[..size]);
            if self.is_big_endian {
                out[from..].reverse();
            }
        }
        Ok(out)
    }

    fn unpack(
        mut self,
        lua: &Lua,
        arguments: &Table,
        results: &Table,
        meter: &Meter,
    ) -> Result<()> {
        let data = text(lua, arguments, 2)?.as_bytes();
        let first =
            arguments.raw_get::<Option<Value>>(3)?.map_or(Ok(1.0), |it| number(lua, it, meter))?;
        let at = (first as u32 as usize).checked_sub(1);
        let mut at = at.ok_or(Failure::Mistake("offset must be 1 or greater"))?;
        while let Some(Field(letter, mut size, padding)) = self.next(at)? {
            at += padding;
            let rest = data.get(at..).ok_or(Failure::Mistake("data string too short"))?;
            if letter == b's' {
                let end = rest.iter().position(|byte| *byte == 0);
                size = end.ok_or(Failure::Mistake("unfinished string in data"))?;
            } else if size == 0 {
                let previous = number(lua, results.raw_pop()?, meter)?;
                size = if previous < 0.0 { usize::MAX } else { previous as usize };
            }
            let bytes = rest.get(..size).ok_or(Failure::Mistake("data string too short"))?;
            meter.charge(size / 8)?;
            at += size + usize::from(letter == b's');
            let shift_in = |bits: u64, byte: &u8| bits << 8 | u64::from(*byte);
            let bits = || {
                if self.is_big_endian {
                    bytes.iter().fold(0, shift_in)
                } else {
                    bytes.iter().rev().fold(0, shift_in)
                }
            };
            results.raw_push(match letter {
                b'x' => continue,
                b'c' | b's' => Value::String(lua.create_string(bytes)?),
                b'f' => Value::Number(f32::from_bits(bits() as u32).into()),
                b'd' => Value::Number(f64::from_bits(bits())),
                b'A'..=b'Z' => Value::Number(bits() as f64),
                _ => Value::Number(((bits() << (64 - 8 * size)) as i64 >> (64 - 8 * size)) as f64),
            })?;
        }
        Ok(results.raw_push(at + 1)?)
    }
}
