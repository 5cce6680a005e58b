//! Connections with TLS.
#![allow(clippy::unwrap_used, reason = "what fails here fails the test")]

mod connections;
mod forms;
mod reload;
