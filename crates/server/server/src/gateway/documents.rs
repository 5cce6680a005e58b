//! Finds the JSON objects in a body. A client may send several, for a stream of requests.

use bytes::{Buf as _, BytesMut};

/// The part of a body that has not been processed.
#[derive(Debug, Default)]
pub(crate) struct Documents {
    buffer: BytesMut,
    /// How much of the buffer was searched for the end of the current object.
    searched: usize,
    /// How many objects and lists are open.
    depth: usize,
    string: Option<StringState>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum StringState {
    Plain,
    AfterBackslash,
}

/// A request must begin with a brace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NotAnObject;

impl Documents {
    /// Adds a piece of the body.
    pub(crate) fn push(&mut self, piece: &[u8]) {
        self.buffer.extend_from_slice(piece);
    }

    /// The next complete object, if there is one. Its content is not checked.
    pub(crate) fn next_document(&mut self) -> Result<Option<BytesMut>, NotAnObject> {
        if self.depth == 0 {
            let is_space = |byte: &u8| matches!(byte, b' ' | b'\t' | b'\r' | b'\n');
            let Some(start) = self.buffer.iter().position(|byte| !is_space(byte)) else {
                self.buffer.clear();
                return Ok(None);
            };
            if self.buffer[start] != b'{' {
                return Err(NotAnObject);
            }
            self.buffer.advance(start);
            self.searched = 0;
        }
        while let Some(byte) = self.buffer.get(self.searched) {
            self.searched += 1;
            match (self.string, byte) {
                (Some(StringState::Plain), b'\\') => {
                    self.string = Some(StringState::AfterBackslash);
                }
                (Some(StringState::Plain), b'"') => self.string = None,
                (Some(StringState::AfterBackslash), _) | (None, b'"') => {
                    self.string = Some(StringState::Plain);
                }
                (None, b'{' | b'[') => self.depth += 1,
                (None, b'}' | b']') => {
                    self.depth -= 1;
                    if self.depth == 0 {
                        return Ok(Some(self.buffer.split_to(self.searched)));
                    }
                }
                _ => {}
            }
        }
        Ok(None)
    }

    /// How many bytes are held.
    pub(crate) fn len(&self) -> usize {
        self.buffer.len()
    }

    /// Whether an object has begun and is not complete.
    pub(crate) fn is_mid_document(&self) -> bool {
        self.depth > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn split(body: &str, piece: usize) -> (Vec<String>, Documents) {
        let mut documents = Documents::default();
        let mut found = Vec::new();
        for piece in body.as_bytes().chunks(piece) {
            documents.push(piece);
            while let Some(document) = documents.next_document().unwrap() {
                found.push(String::from_utf8(document.to_vec()).unwrap());
            }
        }
        (found, documents)
    }

    #[test]
    fn objects_are_found_however_the_body_is_cut() {
        let expected = [r#"{"a":[{"b":"}\"]\\"}]}"#, "{}", r#"{"c":1}"#];
        let body = format!(" {}{}\r\n{} \n", expected[0], expected[1], expected[2]);
        for piece in 1..=body.len() {
            let (found, rest) = split(&body, piece);
            assert_eq!(found, expected);
            assert!(!rest.is_mid_document() && rest.len() == 0);
        }
    }

    #[test]
    fn an_incomplete_object_and_other_values_are_detected() {
        for body in ["{", r#"{"a":"}"#, r#"{"a":{}"#] {
            let (found, rest) = split(body, 2);
            assert_eq!(found, [] as [String; 0]);
            assert!(rest.is_mid_document());
        }
        for body in ["null", "[{}]", "}", "\"x\"", "\0"] {
            let mut documents = Documents::default();
            documents.push(body.as_bytes());
            assert_eq!(documents.next_document(), Err(NotAnObject));
        }
    }
}
