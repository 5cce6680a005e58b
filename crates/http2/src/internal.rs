//! Items for our other crates. They may change in any version.

use crate::{Connection, RequestFields, StreamKey, WindowBudget};

/// See `Connection::allowing_cancellations`.
pub fn allowing_cancellations<F: RequestFields>(connection: Connection<F>) -> Connection<F> {
    connection.allowing_cancellations()
}

/// See `Connection::responds_at_once`.
pub fn responds_at_once<F: RequestFields>(
    connection: &Connection<F>,
    key: StreamKey,
    bytes: usize,
) -> bool {
    connection.responds_at_once(key, bytes)
}

/// See `Connection::check_unread`.
pub fn check_unread<F: RequestFields>(
    connection: &mut Connection<F>,
    progress_bytes: usize,
) -> Vec<(StreamKey, usize, u8)> {
    connection.check_unread(progress_bytes)
}

/// See `WindowBudget::is_unused`.
pub fn is_unused(budget: &WindowBudget) -> bool {
    budget.is_unused()
}
