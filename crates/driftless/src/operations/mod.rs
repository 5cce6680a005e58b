//! What an application needs in operation, as methods of [`Builder`](crate::Builder) and
//! [`Handle`](crate::Handle). The manual describes them in `docs/library/operating.md`.

pub(crate) mod join;
pub(crate) mod leadership;
mod leave;
mod options;
mod prometheus;
pub(crate) mod snapshots;
pub(crate) mod start_from;
