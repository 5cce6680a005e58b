//! Items for our other crates. They may change in any version.

use crate::{Connection, RequestFields, StreamKey, WindowBudget};

/// See `Connection::allowing_cancellations`.
pub fn allowing_cancellations<F: RequestFields>(connection: Connection<F>) -> Connection<F> {
    connection.allowing_cancellations()
}

/// See `Connection::check_unread`.
pub fn check_unread<F: RequestFields>(connection: &mut Connection<F>) -> Vec<(StreamKey, u8)> {
    connection.check_unread()
}

/// See `WindowBudget::is_unused`.
pub fn is_unused(budget: &WindowBudget) -> bool {
    budget.is_unused()
}
