//! The patterns of Lua (section 5.4.1 of its manual).
//!
//! Lua's own matcher can backtrack for years without one instruction, and overflow the stack of its
//! thread. This one counts its steps and its depth.

use super::{INSTRUCTIONS_MAX, Meter};
use mlua::{IntoLuaMulti, Lua, MultiValue, Value};

const CAPTURES_MAX: usize = 32;
const DEPTH_MAX: usize = 200;

/// The results of `string.find`, or `false` and a message. `from` counts from 0, and is within the subject.
pub(super) fn find(
    lua: &Lua,
    subject: &[u8],
    pattern: &[u8],
    from: usize,
    is_plain: bool,
    meter: &Meter,
) -> mlua::Result<MultiValue> {
    let mut matcher = Matcher { subject, captures: Vec::new(), steps: 0 };
    let found = matcher.search(pattern, from, is_plain);
    meter.charge(matcher.steps)?;
    let (from, until) = match found {
        Ok(Some(range)) => range,
        Ok(None) => return Value::Nil.into_lua_multi(lua),
        Err(message) => return (false, message).into_lua_multi(lua),
    };
    let mut results = (from + 1, until).into_lua_multi(lua)?;
    for capture in matcher.captures {
        results.push_back(match capture {
            Capture::Open(_) => return (false, "unfinished capture").into_lua_multi(lua),
            Capture::Position(at) => Value::Integer(at as i64 + 1),
            Capture::Text(text) => {
                meter.charge(text.len() / 8)?;
                Value::String(lua.create_string(text)?)
            }
        });
    }
    Ok(results)
}

#[derive(Clone, Copy)]
enum Capture<'a> {
    Open(usize),
    Position(usize),
    Text(&'a [u8]),
}

struct Matcher<'a> {
    subject: &'a [u8],
    captures: Vec<Capture<'a>>,
    steps: usize,
}

type Found<T = usize> = Result<Option<T>, &'static str>;

impl Matcher<'_> {
    fn step(&mut self, steps: usize) -> Result<(), &'static str> {
        self.steps += steps;
        if self.steps as u64 > INSTRUCTIONS_MAX { Err("too many steps") } else { Ok(()) }
    }

    fn search(&mut self, pattern: &[u8], from: usize, is_plain: bool) -> Found<(usize, usize)> {
        let anchored = pattern.strip_prefix(b"^").filter(|_| !is_plain);
        for at in from..=if anchored.is_some() { from } else { self.subject.len() } {
            let until = if is_plain {
                self.literal(pattern, at)?
            } else {
                self.rest(anchored.unwrap_or(pattern), at, 0)?
            };
            if let Some(until) = until {
                return Ok(Some((at, until)));
            }
        }
        Ok(None)
    }

    fn literal(&mut self, text: &[u8], at: usize) -> Found {
        let equal =
            text.iter().zip(&self.subject[at..]).take_while(|(one, other)| one == other).count();
        self.step(1 + equal / 8)?;
        Ok((equal == text.len()).then_some(at + equal))
    }

    /// Where a match of `pattern` that begins at `at` ends. Without one, the captures are unchanged.
    fn rest(&mut self, mut pattern: &[u8], mut at: usize, depth: usize) -> Found {
        if depth > DEPTH_MAX {
            return Err("pattern too complex");
        }
        loop {
            self.step(1)?;
            let (next, rest) = match pattern {
                [] => return Ok(Some(at)),
                b"$" => return Ok((at == self.subject.len()).then_some(at)),
                [b'(', b')', rest @ ..] => {
                    return self.open(Capture::Position(at), rest, at, depth);
                }
                [b'(', rest @ ..] => return self.open(Capture::Open(at), rest, at, depth),
                [b')', rest @ ..] => return self.close(rest, at, depth),
                [b'%', b'b', opening, closing, rest @ ..] => {
                    (self.balanced(*opening, *closing, at)?, rest)
                }
                [b'%', b'b', ..] => return Err("unbalanced pattern"),
                [b'%', b'f', set @ ..] if set.starts_with(b"[") => {
                    let (set, rest) = self.split_class(set)?;
                    let is_in = |at| contains(set, self.subject.get(at).copied().unwrap_or(0));
                    ((!is_in(at.wrapping_sub(1)) && is_in(at)).then_some(at), rest)
                }
                [b'%', b'f', ..] => return Err("missing '[' after '%f' in pattern"),
                [b'%', digit @ b'0'..=b'9', rest @ ..] => {
                    match self.captures.get(usize::from(digit.wrapping_sub(b'1'))) {
                        Some(&Capture::Text(text)) => (self.literal(text, at)?, rest),
                        Some(Capture::Position(_)) => return Ok(None),
                        _ => return Err("invalid capture index"),
                    }
                }
                _ => match self.split_class(pattern)? {
                    (class, [repeat @ (b'?' | b'*' | b'+' | b'-'), rest @ ..]) => {
                        return self.repeated(class, *repeat, rest, at, depth);
                    }
                    (class, rest) => (self.one(class, at)?.then_some(at + 1), rest),
                },
            };
            let Some(next) = next else { return Ok(None) };
            (pattern, at) = (rest, next);
        }
    }

    fn one(&mut self, class: &[u8], at: usize) -> Result<bool, &'static str> {
        self.step(1 + class.len() / 8)?;
        Ok(self.subject.get(at).is_some_and(|byte| contains(class, *byte)))
    }

    fn repeated(
        &mut self,
        class: &[u8],
        repeat: u8,
        rest: &[u8],
        from: usize,
        depth: usize,
    ) -> Found {
        let mut until = from;
        loop {
            if repeat == b'-'
                && let Some(end) = self.rest(rest, until, depth + 1)?
            {
                return Ok(Some(end));
            }
            if (repeat == b'?' && until > from) || !self.one(class, until)? {
                break;
            }
            until += 1;
        }
        for at in (from + usize::from(repeat == b'+')..=until).rev().take_while(|_| repeat != b'-')
        {
            if let Some(end) = self.rest(rest, at, depth + 1)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn open(&mut self, capture: Capture<'static>, rest: &[u8], at: usize, depth: usize) -> Found {
        if self.captures.len() == CAPTURES_MAX {
            return Err("too many captures");
        }
        self.captures.push(capture);
        let end = self.rest(rest, at, depth + 1)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close(&mut self, rest: &[u8], at: usize, depth: usize) -> Found {
        let open =
            self.captures.iter().enumerate().rev().find_map(|(index, capture)| match capture {
                Capture::Open(from) => Some((index, *from)),
                _ => None,
            });
        let (index, from) = open.ok_or("invalid pattern capture")?;
        self.captures[index] = Capture::Text(&self.subject[from..at]);
        let end = self.rest(rest, at, depth + 1)?;
        if end.is_none() {
            self.captures[index] = Capture::Open(from);
        }
        Ok(end)
    }

    fn balanced(&mut self, opening: u8, closing: u8, from: usize) -> Found {
        let mut open = usize::from(self.subject.get(from) == Some(&opening));
        let mut at = from;
        while open > 0 && at + 1 < self.subject.len() {
            at += 1;
            let byte = self.subject[at];
            open = if byte == closing { open - 1 } else { open + usize::from(byte == opening) };
        }
        self.step(at - from)?;
        Ok((open == 0 && at > from).then_some(at + 1))
    }

    /// The first class of a pattern, such as `a`, `%d` or `[^a-z]`, and the rest.
    fn split_class<'p>(&mut self, pattern: &'p [u8]) -> Result<(&'p [u8], &'p [u8]), &'static str> {
        let length = match pattern {
            b"%" => return Err("malformed pattern (ends with '%')"),
            [b'%', ..] => 2,
            [b'[', set @ ..] => {
                // A bracket at the beginning is a member.
                let first = 1 + usize::from(set.starts_with(b"^"));
                let mut at = first;
                loop {
                    match pattern.get(at).ok_or("malformed pattern (missing ']')")? {
                        b']' if at > first => break at + 1,
                        byte => at += 1 + usize::from(*byte == b'%'),
                    }
                }
            }
            _ => 1,
        };
        self.step(length / 8)?;
        Ok(pattern.split_at(length))
    }
}

fn contains(class: &[u8], byte: u8) -> bool {
    match class {
        b"." => true,
        [b'%', letter] => is_in_named_class(*letter, byte),
        [b'[', b'^', set @ .., b']'] => !is_in_set(set, byte),
        [b'[', set @ .., b']'] => is_in_set(set, byte),
        _ => class == [byte],
    }
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        let (is_found, rest) = match set {
            [] => return false,
            [b'%', letter, rest @ ..] => (is_in_named_class(*letter, byte), rest),
            [first, b'-', last, rest @ ..] => ((*first..=*last).contains(&byte), rest),
            [member, rest @ ..] => (*member == byte, rest),
        };
        if is_found {
            return true;
        }
        set = rest;
    }
}

fn is_in_named_class(letter: u8, byte: u8) -> bool {
    let is_in = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => byte.is_ascii_whitespace() || byte == 0x0b,
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_in == letter.is_ascii_lowercase()
}
