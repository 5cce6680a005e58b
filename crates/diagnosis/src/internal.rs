//! Items for our other crates. They may change in any version.

use crate::Problem;

pub use crate::judge::judge_with;
pub use crate::migration::{Program, Programs, StatusPage};
pub use crate::verdict::kind::{ProblemKind, not_compared};

/// The name of the kind of a problem in JSON and in metrics.
pub fn problem_name(problem: &Problem) -> &str {
    problem.name()
}
