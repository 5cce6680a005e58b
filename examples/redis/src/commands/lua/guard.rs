//! Keeps tables and functions from becoming keys of tables.
//!
//! Lua hashes such a key by its address. The order of `pairs`, the length of a table with holes, and the
//! moment at which a table grows would then differ between members. Lua has no hook for this, so each
//! `[key]` in the source becomes `[guard(key)]`.

/// The name of the guard in the script, which must not use it.
const GUARD: &[u8] = b"__guard__";

/// A chunk that takes the guard, and returns the script as a function. Lines keep their numbers.
/// `source` must be valid Lua.
pub(super) fn guarded(mut source: &[u8]) -> mlua::Result<Vec<u8>> {
    let mut out = [b"local ", GUARD, b" = ... return function(...) "].concat();
    while let [first, rest @ ..] = source {
        let length = match (first, rest) {
            (b'-', [b'-', text @ ..]) => 2 + comment(text),
            (b'"' | b'\'', _) => short_string(source),
            (b'_', _) if source.starts_with(GUARD) => {
                return Err(mlua::Error::runtime("the name __guard__ is reserved"));
            }
            _ => long_string(source).unwrap_or(1),
        };
        let (token, rest) = source.split_at(length);
        match token {
            b"[" => out.extend([b"[", GUARD, b"("].concat()),
            b"]" => out.extend(b")]"),
            _ => out.extend(token),
        }
        source = rest;
    }
    out.extend(b"\nend");
    Ok(out)
}

/// The length of the comment that follows two dashes.
pub(super) fn comment(text: &[u8]) -> usize {
    let line = || text.iter().take_while(|byte| !b"\r\n".contains(byte)).count();
    long_string(text).unwrap_or_else(line)
}

/// The length of a string such as `[==[text]==]`, if one begins here.
pub(super) fn long_string(source: &[u8]) -> Option<usize> {
    let equals = |at: usize| source[at..].iter().take_while(|byte| **byte == b'=').count();
    let level = (source.first() == Some(&b'[')).then(|| equals(1))?;
    (source.get(level + 1) == Some(&b'[')).then_some(())?;
    let closes = |&at: &usize| {
        source[at] == b']' && equals(at + 1) == level && source.get(at + level + 1) == Some(&b']')
    };
    Some((level + 2..source.len()).find(closes).map_or(source.len(), |at| at + level + 2))
}

/// The length of the string in quotes that begins here.
pub(super) fn short_string(source: &[u8]) -> usize {
    let mut at = 1;
    while at < source.len() && source[at] != source[0] {
        at += if source[at] == b'\\' { 2 } else { 1 };
    }
    source.len().min(at + 1)
}
