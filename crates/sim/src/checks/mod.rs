//! The checks that end a run.

pub(crate) mod final_checks;
