//! The errors of commands and queries.

/// Why a command or a query has failed. Its caller gets the text, as `CallError::Failed`.
pub type Error = Box<dyn std::error::Error + Send + Sync>;

/// The result of a command or a query.
pub type Result<T> = std::result::Result<T, Error>;
