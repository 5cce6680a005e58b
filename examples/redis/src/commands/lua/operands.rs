//! Lets the limit of a script count the sizes of operands.
//!
//! One instruction of Lua can compare, join or convert strings of any length, or copy thousands of
//! arguments. Lua has no hook for this, so `a < b` in the source becomes `size(a) < size(b)`, and `...`
//! becomes `count(...)`. Both functions return their arguments.
//!
//! The source is valid Lua, so only its expressions are parsed. Other tokens are skipped.

use super::guard::{comment, long_string, short_string};
use std::ops::Range;

/// These names begin with that of the guard, so a script cannot use them.
const SIZE: &[u8] = b" __guard__size(";
const COUNT: &[u8] = b" __guard__count(...)";
const PREFIX: &[u8] = b"local __guard__, __guard__size, __guard__count = ... ";
/// A literal of up to this length is not counted.
const SHORT_BYTES: usize = 32;
const UNARY_PRIORITY: u8 = 8;
const KEYWORDS: &str =
    "and break do else elseif end for function if in local not or repeat return then until while";

/// A chunk like the guarded one, which takes `size` and `count` after the guard. Lines keep their numbers.
pub(super) fn metered(source: &[u8]) -> Vec<u8> {
    let mut parser = Parser { source, tokens: tokens(source), at: 0 };
    parser.block();
    let (mut out, mut copied, mut ends_with_call) = (PREFIX.to_vec(), 0, false);
    for Token { range, opens, closes, is_varargs } in parser.tokens {
        // The next statement must not become the arguments of another call.
        out.extend((ends_with_call && source[range.start] == b'(').then_some(b';'));
        ends_with_call = closes > 0 || is_varargs;
        out.extend(&source[copied..range.start]);
        out.extend(SIZE.repeat(opens));
        out.extend(if is_varargs { COUNT } else { &source[range.clone()] });
        out.extend(b")".repeat(closes));
        copied = range.end;
    }
    out
}

struct Token {
    range: Range<usize>,
    /// The number of operands that begin with it, and that end with it.
    opens: usize,
    closes: usize,
    is_varargs: bool,
}

fn is_in_name(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || byte == b'_'
}

fn tokens(source: &[u8]) -> Vec<Token> {
    let (mut tokens, mut at) = (Vec::new(), 0);
    let skip = |from: usize, holds: fn(u8) -> bool| {
        from + source[from..].iter().take_while(|byte| holds(**byte)).count()
    };
    while at < source.len() {
        let (from, rest) = (at, &source[at..]);
        at = match rest {
            [b' ' | b'\t'..=b'\r', ..] => from + 1,
            [b'-', b'-', text @ ..] => from + 2 + comment(text),
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] => {
                let digits = skip(from, |byte| byte.is_ascii_digit() || byte == b'.');
                let has_sign = matches!(source[digits..], [b'e' | b'E', b'+' | b'-', ..]);
                skip(digits + 2 * usize::from(has_sign), is_in_name)
            }
            [b'"' | b'\'', ..] => from + short_string(rest),
            [b'.', b'.', b'.', ..] => from + 3,
            [b'.', b'.', ..] | [b'<' | b'>' | b'=' | b'~', b'=', ..] => from + 2,
            _ => skip(from, is_in_name).max(from + long_string(rest).unwrap_or(1)),
        };
        if !matches!(rest, [b' ' | b'\t'..=b'\r', ..] | [b'-', b'-', ..]) {
            tokens.push(Token { range: from..at, opens: 0, closes: 0, is_varargs: false });
        }
    }
    tokens
}

fn is_string(token: &[u8]) -> bool {
    matches!(token, [b'"' | b'\'' | b'[', _, ..])
}

fn is_literal(token: &[u8]) -> bool {
    is_string(token)
        || matches!(
            token,
            [b'0'..=b'9', ..] | [b'.', b'0'..=b'9', ..] | b"nil" | b"true" | b"false"
        )
}

fn is_name(token: &[u8]) -> bool {
    token.first().is_some_and(|first| is_in_name(*first))
        && !is_literal(token)
        && KEYWORDS.split(' ').all(|keyword| keyword.as_bytes() != token)
}

/// The priorities of an operator towards its left and its right, and whether sizes matter to it.
fn binary(token: &[u8]) -> Option<(u8, u8, bool)> {
    Some(match token {
        b"or" => (1, 1, false),
        b"and" => (2, 2, false),
        b"==" | b"~=" => (3, 3, false),
        b"<" | b"<=" | b">" | b">=" => (3, 3, true),
        b".." => (5, 4, true),
        b"+" | b"-" => (6, 6, true),
        b"*" | b"/" | b"%" => (7, 7, true),
        b"^" => (10, 9, true),
        _ => return None,
    })
}

struct Parser<'a> {
    source: &'a [u8],
    tokens: Vec<Token>,
    at: usize,
}

impl<'a> Parser<'a> {
    /// The text of a token, or nothing after the last one.
    fn text(&self, at: usize) -> &'a [u8] {
        self.tokens.get(at).map_or(&[], |token| &self.source[token.range.clone()])
    }

    /// Goes to the token that closes a block or a bracket. Lua has limited their depth.
    fn block(&mut self) {
        loop {
            match self.text(self.at) {
                b"" | b"end" | b")" | b"]" | b"}" => return,
                b"do" | b"if" | b"[" => self.nested(),
                b"for" if self.text(self.at + 2) == b"=" => {
                    self.at += 2;
                    while matches!(self.text(self.at), b"=" | b",") {
                        self.operand(0, true);
                    }
                }
                b"function" | b"not" | b"-" | b"#" | b"(" | b"{" | b"..." => self.expression(0),
                token if is_name(token) || is_literal(token) => self.expression(0),
                _ => self.at += 1,
            }
        }
    }

    /// Passes an opening token, its content and its closing token.
    fn nested(&mut self) {
        self.at += 1;
        self.block();
        self.at += 1;
    }

    /// Passes an expression whose operators have a priority above `limit`.
    fn expression(&mut self, limit: u8) {
        let from = self.at;
        match self.text(from) {
            operator @ (b"not" | b"#" | b"-") => self.operand(UNARY_PRIORITY, operator == b"-"),
            _ => self.primary(),
        }
        while let Some((left, right, is_counted)) = binary(self.text(self.at))
            && left > limit
        {
            self.count(from, is_counted);
            self.operand(right, is_counted);
        }
    }

    /// Passes an operator and the operand after it.
    fn operand(&mut self, limit: u8, is_counted: bool) {
        self.at += 1;
        let from = self.at;
        self.expression(limit);
        self.count(from, is_counted);
    }

    /// Marks the tokens since `from` as an operand.
    fn count(&mut self, from: usize, is_counted: bool) {
        let first = self.text(from);
        let is_short = self.at == from + 1 && is_literal(first) && first.len() <= SHORT_BYTES;
        if is_counted && !is_short && self.at <= self.tokens.len() {
            self.tokens[from].opens += 1;
            self.tokens[self.at - 1].closes += 1;
        }
    }

    fn primary(&mut self) {
        let first = self.text(self.at);
        match first {
            b"function" => {
                // The parameters are no expressions.
                while !matches!(self.text(self.at), b")" | b"") {
                    self.at += 1;
                }
                self.nested();
            }
            b"{" | b"(" => self.nested(),
            b"..." => {
                self.tokens[self.at].is_varargs = true;
                self.at += 1;
            }
            _ => self.at += 1,
        }
        while first == b"(" || is_name(first) {
            match self.text(self.at) {
                b"." | b":" => self.at += 2,
                b"[" | b"(" | b"{" => self.nested(),
                token if is_string(token) => self.at += 1,
                _ => return,
            }
        }
    }
}
