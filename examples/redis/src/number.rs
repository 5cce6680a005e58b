//! Numbers as Redis reads, adds and prints them.

use crate::reply::{Error, Result};
use crate::request::parse_integer;
use rustc_apfloat::Float;
use rustc_apfloat::ieee::X87DoubleExtended as Extended;

pub(crate) const NOT_INTEGER: Error = Error::new("ERR value is not an integer or out of range");
pub(crate) const NOT_FLOAT: Error = Error::new("ERR value is not a valid float");
pub(crate) const NOT_POSITIVE: &str = "ERR value is out of range, must be positive";
pub(crate) const NO_KEYS: &str = "ERR numkeys should be greater than 0";

const FLOAT_BYTES_MAX: usize = 400;

pub(crate) fn integer(text: &[u8]) -> Result<i64> {
    parse_integer(text).ok_or(NOT_INTEGER)
}

/// An integer of at least `least`. Redis has one message for any other text.
pub(crate) fn count(text: &[u8], least: usize, error: &'static str) -> Result<usize> {
    let count = parse_integer(text).and_then(|count| usize::try_from(count).ok());
    count.filter(|count| *count >= least).ok_or(Error::new(error))
}

pub(crate) fn add_integers(value: i64, increment: i64) -> Result<i64> {
    value.checked_add(increment).ok_or(Error::new("ERR increment or decrement would overflow"))
}

/// A decimal number within the range of `f64`, or an infinity.
pub(crate) fn double(text: &[u8]) -> Result<f64> {
    let text = str::from_utf8(text).ok().filter(|text| text.len() <= FLOAT_BYTES_MAX);
    let text = text.ok_or(NOT_FLOAT)?;
    let number: f64 = text.parse().or(Err(NOT_FLOAT))?;
    let digits = text.split(['e', 'E']).next().unwrap_or_default();
    let is_rounded_away = (number == 0.0 || number.is_infinite())
        && digits.contains(|digit| matches!(digit, '1'..='9'));
    if number.is_nan() || is_rounded_away { Err(NOT_FLOAT) } else { Ok(number) }
}

/// An operand of `INCRBYFLOAT`. Redis adds 80-bit numbers on x86, so 0.1 and 0.2 give 0.3.
#[derive(Clone, Copy)]
pub(crate) struct LongDouble(Extended);

impl LongDouble {
    pub(crate) const ZERO: Self = Self(Extended::ZERO);

    pub(crate) fn parse(text: &[u8]) -> Result<Self> {
        if double(text)?.is_infinite() {
            return Ok(Self(Extended::INFINITY));
        }
        String::from_utf8_lossy(text).parse().map(Self).or(Err(NOT_FLOAT))
    }

    pub(crate) fn is_finite(self) -> bool {
        self.0.is_finite()
    }

    /// The sum, rounded to 17 decimals, and without trailing zeros.
    pub(crate) fn add(self, other: Self) -> Result<String> {
        const SCALE: u128 = 10u128.pow(17);
        let sum = (self.0 + other.0).value;
        if !sum.is_finite() {
            return Err(Error::new("ERR increment would produce NaN or Infinity"));
        }
        // The value is the significand times two to the power of `shift`.
        let significand = sum.to_bits() & u128::from(u64::MAX);
        let shift = ((sum.to_bits() >> 64) & 0x7fff) as i32 - 16383 - 63;
        let (whole, decimals) = match shift {
            65.. => return Err(Error::new("ERR increment would produce a number above 3.4e38")),
            0.. => (significand << shift, 0),
            ..=-127 => (0, 0),
            _ => {
                let (scaled, unit) = (significand * SCALE, 1u128 << -shift);
                let rounded = (scaled + unit / 2 - 1 + scaled / unit % 2) / unit;
                (rounded / SCALE, rounded % SCALE)
            }
        };
        let sign = if sum.is_negative() && (whole, decimals) != (0, 0) { "-" } else { "" };
        let text = format!("{sign}{whole}.{decimals:017}");
        Ok(text.trim_end_matches('0').trim_end_matches('.').to_owned())
    }
}
