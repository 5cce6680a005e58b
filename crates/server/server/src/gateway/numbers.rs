//! Integers in JSON's other notations, such as `5.0` and `5e0`. `serde_json` reads these as floating-point
//! numbers, which have too few digits for an ID.

use serde_json::Number;

/// The exact value of a JSON number, if it is an integer.
pub(super) fn integer(text: &str) -> Option<i128> {
    if let Some(plain) = text.parse::<Number>().ok()?.as_i128() {
        return Some(plain);
    }
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let significant = digits.trim_end_matches('0');
    if matches!(significant, "" | "-") {
        return Some(0);
    }
    let shift = whole.len() as i64 - significant.len() as i64;
    let zeros = exponent.parse::<i64>().ok()?.checked_add(shift)?.try_into().ok()?;
    significant.parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(zeros)?)
}

/// Rewrites a JSON text with all integers of up to 64 bits in the plain notation.
pub(super) fn with_plain_integers(mut json: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(json.len());
    while let Some(first) = json.first() {
        let is_in_number =
            |byte: &&u8| matches!(byte, b'0'..=b'9' | b'-' | b'+' | b'.' | b'e' | b'E');
        let length = match first {
            b'"' => string_length(json),
            _ => json.iter().take_while(is_in_number).count().max(1),
        };
        let (token, rest) = json.split_at(length);
        let number = str::from_utf8(token).ok().filter(|_| matches!(first, b'0'..=b'9' | b'-'));
        match number.and_then(integer).filter(|it| u64::try_from(it.unsigned_abs()).is_ok()) {
            Some(integer) => out.extend(integer.to_string().bytes()),
            None => out.extend_from_slice(token),
        }
        json = rest;
    }
    out
}

/// The length of the string at the beginning of `json`, with its quotes.
fn string_length(json: &[u8]) -> usize {
    let mut length = 1;
    while let Some(byte) = json.get(length) {
        length += if *byte == b'\\' { 2 } else { 1 };
        if *byte == b'"' {
            break;
        }
    }
    length.min(json.len())
}

#[cfg(test)]
mod tests {
    use super::super::to_protobuf;
    use driftless_etcd_api::{RangeRequest, json};
    use prost::Message as _;

    #[test]
    fn integers_are_exact_in_every_notation() {
        for (text, expected) in [
            ("9007199254740993.0", Some(9_007_199_254_740_993)),
            ("9.007199254740993e15", Some(9_007_199_254_740_993)),
            ("92233720368547758070E-1", Some(i64::MAX)),
            ("-9.223372036854775808e+18", Some(i64::MIN)),
            ("0.05e3", Some(50)),
            ("-0", Some(0)),
            ("-9223372036854775809", None),
            ("1.00000000000000000001", None),
            ("1e-400", None),
            ("01.0", None),
        ] {
            for quote in ["", "\""] {
                let json = format!(r#"{{"\"":"\\","key":"1e10","limit":{quote}{text}{quote}}}"#);
                let found = to_protobuf(&json::RangeRequest, json.as_bytes()).ok();
                let found = found.map(|bytes| RangeRequest::decode(&bytes[..]).unwrap());
                let found = found.map(|range| (range.key.len(), range.limit));
                assert_eq!(found, expected.map(|limit| (3, limit)), "{json}");
            }
        }
    }
}
