//! The rules of the paper and the thesis, and the line of code that carries out each rule.

mod generated;

pub(crate) use generated::RULES;

/// A rule of `docs/learners/paper.tsv`.
pub(crate) struct Rule {
    /// For example `RV.2`.
    pub(crate) id: &'static str,
    pub(crate) part: &'static str,
    pub(crate) text: &'static str,
    pub(crate) file: &'static str,
    pub(crate) line: usize,
    pub(crate) code: &'static str,
}
