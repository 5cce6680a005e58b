//! Part of the library: TLS for members, their clients and the `driftless` command.
//!
//! This crate is internal: its items may change in any version.
//!
//! This crate loads certificates, verifies those of the other side, and reloads replaced files while
//! connections are open.
//!
//! [`TlsOptions`] names the files and the requirements. [`Tls`] loads them, accepts and opens
//! connections. `rustls` implements the protocol.
//!
//! ```no_run
//! # fn example() -> Result<(), driftless_tls::LoadError> {
//! use driftless_tls::{Tls, TlsOptions};
//!
//! let tls = Tls::load(TlsOptions::mutual("member.crt", "member.key", "ca.crt"))?;
//! # Ok(()) }
//! ```

#![forbid(unsafe_code)]

mod address;
mod certificate;
mod cipher;
mod config;
pub mod dns;
mod error;
mod failure;
mod handshake;
mod options;
mod path;
mod pem;
mod refusal;
mod reload;
mod revocation;
#[cfg(feature = "self-signed")]
mod self_signed;
mod stream;
mod system;
#[cfg(feature = "testing")]
pub mod testing;
mod turns;
mod verify;

pub use certificate::public_key;
pub use cipher::{CipherSuite, Versions};
pub use config::Validity;
pub use error::{FileProblem, FileRole, LoadError};
pub use failure::TlsFailure;
pub use options::{AllowedNames, IdentityFiles, TlsOptions};
pub use reload::{Tls, accepts_clients_of, differences_from_go, limits_names};
pub use revocation::Revocable;
#[cfg(feature = "self-signed")]
pub use self_signed::{SelfSigned, self_signed};
pub use stream::{Stream, TlsStream, common_name};
pub use turns::in_turns;
