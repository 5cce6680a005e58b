//! Compares texts in SQL apart from their layout: white space and comments make no difference, unless they are within quotes.

use std::hash::Hasher;
use twox_hash::XxHash64;

pub(crate) fn is_same_sql(one: &str, other: &str) -> bool {
    tokens(one).eq(tokens(other))
}

/// Members of all releases compare this hash, so it can never change.
pub(crate) fn digest_of(texts: &[&str]) -> u64 {
    let mut hasher = XxHash64::with_seed(0);
    for text in texts {
        // No text in UTF-8 has these bytes.
        for token in tokens(text) {
            hasher.write(token.as_bytes());
            hasher.write(&[0xfe]);
        }
        hasher.write(&[0xff]);
    }
    hasher.finish()
}

/// The words, the quoted texts and the other single characters of `text`.
fn tokens(mut text: &str) -> impl Iterator<Item = &str> {
    let all = std::iter::from_fn(move || {
        let (token, rest) = text.split_at(first_length(text)?);
        text = rest;
        Some(token)
    });
    all.filter(|token| {
        !token.trim_ascii().is_empty() && !token.starts_with("--") && !token.starts_with("/*")
    })
}

fn first_length(text: &str) -> Option<usize> {
    let through = |start: usize, end: &str| {
        text[start..].find(end).map_or(text.len(), |at| start + at + end.len())
    };
    let is_in_word = |it: char| it.is_ascii_alphanumeric() || "_$".contains(it) || !it.is_ascii();
    Some(match text.as_bytes() {
        [] => return None,
        [b'-', b'-', ..] => through(2, "\n"),
        [b'/', b'*', ..] => through(2, "*/"),
        [b'[', ..] => through(1, "]"),
        [b'x' | b'X', b'\'', ..] => through(2, "'"),
        [b'\'' | b'"' | b'`', ..] => {
            // Two quotes stand for one.
            let quote = &text[..1];
            let mut length = through(1, quote);
            while text[length..].starts_with(quote) {
                length = through(length + 1, quote);
            }
            length
        }
        _ => text.find(|it| !is_in_word(it)).unwrap_or(text.len()).max(1),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use fastrand::Rng;

    const TOKENS: [&str; 18] = [
        "a", "b", "ab", "é", "x", "1", "(", ",", "'a'", "'b'", "'a''b'", "'a b'", "'a  b'", "'--'",
        "x'ab'", "'ab'", "\"a b\"", "[a b]",
    ];

    fn laid_out(tokens: &[&str], random: &mut Rng) -> String {
        let mut text = String::new();
        for token in tokens {
            let gaps = [" ", "\r\n\t", " -- it's a comment\n", "/* ' */", ""];
            let needs_no_gap = [&text, *token].iter().any(|it| it.ends_with(['(', ',']));
            text += gaps[random.usize(..4 + usize::from(needs_no_gap))];
            text += token;
        }
        text
    }

    #[test]
    fn texts_are_the_same_exactly_if_their_tokens_are() {
        let mut random = Rng::with_seed(1);
        for _ in 0..20_000 {
            let one =
                Vec::from_iter((0..random.usize(1..4)).map(|_| random.choice(TOKENS).unwrap()));
            let mut other = one.clone();
            let at = random.usize(..one.len());
            let replacement = [(); 2].map(|()| random.choice(TOKENS).unwrap());
            if random.bool() {
                other.splice(at..=at, replacement[random.usize(..=2)..].iter().copied());
            }

            let texts = [&one, &other].map(|tokens| laid_out(tokens, &mut random));
            assert_eq!(is_same_sql(&texts[0], &texts[1]), one == other, "{texts:?}");
            assert_eq!(
                digest_of(&[&texts[0]]) == digest_of(&[&texts[1]]),
                one == other,
                "{texts:?}"
            );
        }
        assert_ne!(digest_of(&["a", ""]), digest_of(&["", "a"]));
    }

    #[test]
    fn any_text_has_tokens() {
        let mut random = Rng::with_seed(2);
        for _ in 0..20_000 {
            let characters = ['\'', '"', '`', '[', ']', '-', '/', '*', 'x', 'é', ' ', '\n', '\0'];
            let text =
                String::from_iter((0..random.usize(..9)).filter_map(|_| random.choice(characters)));
            assert!(tokens(&text).all(|token| !token.is_empty()), "{text:?}");
        }
    }
}
