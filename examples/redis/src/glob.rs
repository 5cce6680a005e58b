//! The patterns of `KEYS` and `MATCH`: `*`, `?`, `[a-c]`, `[^a]` and `\`.

use crate::reply::Result;
use crate::store::Work;

/// A match takes at most this many steps for each byte of a name.
const PATTERN_BYTES_MAX: usize = 256;

pub(crate) struct Glob<'a>(&'a [u8]);

impl<'a> Glob<'a> {
    pub(crate) const ANY: Self = Self(b"*");

    pub(crate) fn new(pattern: &'a [u8]) -> Result<Self> {
        if pattern.len() > PATTERN_BYTES_MAX {
            return Err(format!("ERR the pattern has more than {PATTERN_BYTES_MAX} bytes").into());
        }
        Ok(Self(pattern))
    }

    pub(crate) fn matches(&self, mut name: &[u8], work: &Work) -> bool {
        work.add(1);
        // As in Redis, `**` does not match an empty name.
        if name.is_empty() {
            return matches!(self.0, b"" | b"*");
        }
        // After a mismatch, the last star takes one more byte. Earlier stars need not.
        let (mut pattern, mut after_star) = (self.0, None);
        while let [byte, name_rest @ ..] = name {
            work.add(1);
            match pattern {
                b"*" => return true,
                [b'*', rest @ ..] => (pattern, after_star) = (rest, Some((rest, name))),
                _ => match (match_one(pattern, *byte), after_star) {
                    (Some(rest), _) => (pattern, name) = (rest, name_rest),
                    (None, Some((rest, from))) => {
                        (pattern, name) = (rest, &from[1..]);
                        after_star = Some((pattern, name));
                    }
                    (None, None) => return false,
                },
            }
        }
        pattern.iter().all(|&byte| byte == b'*')
    }
}

/// The rest of the pattern, if its first element matches the byte.
fn match_one(pattern: &[u8], byte: u8) -> Option<&[u8]> {
    let (mut class, is_negated) = match pattern {
        [] => return None,
        [b'?', rest @ ..] => return Some(rest),
        [b'[', b'^', class @ ..] => (class, true),
        [b'[', class @ ..] => (class, false),
        [b'\\', literal, rest @ ..] | [literal, rest @ ..] => {
            return (*literal == byte).then_some(rest);
        }
    };
    let mut is_found = false;
    loop {
        let (one, other, rest) = match class {
            [b'\\', literal, rest @ ..] => (literal, literal, rest),
            [b']', rest @ ..] | rest @ [] => return (is_found != is_negated).then_some(rest),
            [one, b'-', other, rest @ ..] => (one, other, rest),
            [literal, rest @ ..] => (literal, literal, rest),
        };
        is_found |= (one.min(other)..=one.max(other)).contains(&&byte);
        class = rest;
    }
}
