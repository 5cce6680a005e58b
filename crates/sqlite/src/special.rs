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
        let mut words = statement.split(is_separator).filter(|word| !word.is_empty());
        let is = |word: &str, keyword: &str| word.eq_ignore_ascii_case(keyword);
        // The text of a comment is no keyword.
        if !statement.trim_start().starts_with(|it: char| it.is_ascii_alphabetic()) {
            return None;
        }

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

/// What the special statements of a command have left to do.
#[derive(Clone, Copy, Default)]
pub(crate) struct Upkeep {
    pub(crate) has_analyzed: bool,
    pub(crate) returns_free_pages: bool,
}
