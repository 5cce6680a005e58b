//! The statements that a command cannot simply run, because their effect or their result depends on the member.

/// What the member does instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Special {
    /// It may create the tables for statistics, and the connection is reset after the command.
    Analyze,
    /// The member shortens its file after the batch. A real `VACUUM` would change row IDs.
    ReturnFreePages,
    Refused(&'static str),
}

impl Special {
    pub(crate) fn of(statement: &str) -> Option<Self> {
        let is_separator = |it: char| !it.is_ascii_alphanumeric() && it != '_';
        let mut words = without_comments(statement)
            .flat_map(|part| part.split(is_separator))
            .filter(|word| !word.is_empty());
        let is = |word: &str, keyword: &str| word.eq_ignore_ascii_case(keyword);

        let first = words.next()?;
        let mut rest = words.filter(|word| !is(word, "main"));
        if is(first, "analyze") {
            Some(Self::Analyze)
        } else if is(first, "vacuum") {
            rest.next().is_none().then_some(Self::ReturnFreePages)
        } else if is(first, "explain") {
            Some(Self::Refused("EXPLAIN differs between the members: use it in a query"))
        } else if is(first, "pragma") {
            match rest.next()?.to_ascii_lowercase().as_str() {
                "incremental_vacuum" => Some(Self::ReturnFreePages),
                "optimize" => {
                    Some(Self::Refused("PRAGMA optimize differs between the members: use ANALYZE"))
                }
                "data_version" => {
                    Some(Self::Refused("PRAGMA data_version differs between the members"))
                }
                _ => None,
            }
        } else {
            None
        }
    }
}

/// The parts of a statement between its comments. Only its first words matter, so literals need no care.
fn without_comments(mut rest: &str) -> impl Iterator<Item = &str> {
    std::iter::from_fn(move || {
        for (begin, end) in [("--", "\n"), ("/*", "*/")] {
            if let Some(comment) = rest.strip_prefix(begin) {
                rest = comment.split_once(end).map_or("", |(_, after)| after);
                return Some("");
            }
        }
        let length = rest.char_indices().skip(1).find(|(_, it)| matches!(it, '-' | '/' | ' '));
        let part;
        (part, rest) = rest.split_at(length.map_or(rest.len(), |(length, _)| length));
        (!part.is_empty()).then_some(part)
    })
}

/// What the special statements of a command have left to do.
#[derive(Clone, Copy, Default)]
pub(crate) struct Upkeep {
    pub(crate) has_analyzed: bool,
    pub(crate) returns_free_pages: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_the_case_of_letters_do_not_matter() {
        for start in ["", "\n  ", "; ", "/* vacuum */", "-- explain\n", "/**/-- é\n/* - */"] {
            let of = |text| Special::of(&format!("{start}{text}"));
            assert_eq!(of("Analyze t"), Some(Special::Analyze), "{start}");
            assert_eq!(of("VACUUM main; -- nightly"), Some(Special::ReturnFreePages));
            assert_eq!(of("pragma main.incremental_vacuum(9)"), Some(Special::ReturnFreePages));
            assert!(matches!(of("PRAGMA/**/main.data_version"), Some(Special::Refused(_))));
            for ordinary in
                ["VACUUM INTO 'copy'", "SELECT 'analyze'", "PRAGMA user_version", "/* analyze", ""]
            {
                assert_eq!(of(ordinary), None, "{start}{ordinary}");
            }
        }
    }
}
