//! Items for our other crates. They may change in any version.

pub use crate::config::variables::{CLIENT_VARIABLES, variable_warnings};
