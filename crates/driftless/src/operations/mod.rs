//! The operations on a running cluster, most of which are methods of [`Handle`](crate::Handle). The
//! manual describes them in `docs/library/operating.md`.

pub(crate) mod choice;
pub(crate) mod inquiries;
pub(crate) mod join;
mod leadership;
pub(crate) mod leave;
pub(crate) mod prometheus;
pub(crate) mod readiness;
pub(crate) mod snapshots;
pub(crate) mod stop;
mod upgrade;
