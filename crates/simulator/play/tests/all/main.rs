//! The engine of the page.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod limits;
mod lost_writes;
mod moments;
mod scenes;
