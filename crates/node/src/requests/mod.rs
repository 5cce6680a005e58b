//! Requests that wait for their answers.

pub(crate) mod byte_limit;
pub(crate) mod forwarded;
pub(crate) mod leader_replies;
pub(crate) mod leader_requests;
pub(crate) mod proposals;
pub(crate) mod reads;
