//! Text from clients and other members, such as names, on its way to a log or a terminal.

use std::borrow::Cow;
use std::fmt::Write as _;

/// The text as one line that cannot control a terminal. The escapes are those of JSON, so compact JSON
/// keeps its meaning.
pub fn escape_controls(text: &str) -> Cow<'_, str> {
    if is_plain_ascii(text) || !text.contains(is_control) {
        return text.into();
    }
    let mut escaped = String::with_capacity(text.len());
    for character in text.chars() {
        match character {
            '\n' => escaped.push_str("\\n"),
            '\r' => escaped.push_str("\\r"),
            '\t' => escaped.push_str("\\t"),
            _ if is_control(character) => {
                write!(escaped, "\\u{:04x}", u32::from(character)).expect("writing to a String");
            }
            _ => escaped.push(character),
        }
    }
    escaped.into()
}

/// Escapes all control characters but line breaks.
pub fn escape_within_lines(text: &str) -> String {
    text.split('\n').map(escape_controls).collect::<Vec<_>>().join("\n")
}

/// Bytes in readable form: text as it is, anything else escaped.
pub fn readable(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if is_plain_ascii(text) || !text.chars().any(char::is_control) => text.to_owned(),
        _ => bytes.escape_ascii().to_string(),
    }
}

/// It has no early exit, so it checks many bytes at once.
fn is_plain_ascii(text: &str) -> bool {
    text.bytes().fold(true, |is_plain, byte| is_plain & (b' '..=b'~').contains(&byte))
}

/// Besides the control characters, Unicode has separators of lines and paragraphs, and characters that
/// reverse the direction of the following text.
fn is_control(character: char) -> bool {
    character.is_control() || matches!(character, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_control_characters_are_escaped() {
        assert_eq!(escape_controls("grüß \"a\\b\""), "grüß \"a\\b\"");
        let text = "a\r\n\x1b[2J\x7f\u{9b}\u{2028}\u{202e}";
        assert_eq!(escape_controls(text), r"a\r\n\u001b[2J\u007f\u009b\u2028\u202e");
        let json = serde_json::to_string(text).unwrap();
        assert_eq!(serde_json::from_str::<String>(&escape_controls(&json)).unwrap(), text);
    }
}
