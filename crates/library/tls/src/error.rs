//! Errors of files with certificates.

use std::path::PathBuf;
use std::{fmt, io};

/// The reason for the refusal of a certificate whose key Go accepts and `rustls` does not.
pub(crate) const SHORT_KEY: &str = "has an RSA key of fewer than 2048 bits: issue it again for a new \
                                    key, from `openssl req -new -newkey rsa:2048`";

/// Why the certificates cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LoadError {
    /// A file is unusable.
    #[error("the {role} {path} cannot be used: {problem}")]
    File {
        /// The purpose of the file.
        role: FileRole,
        /// The file.
        path: PathBuf,
        /// The cause.
        problem: FileProblem,
    },
    /// No trusted authorities are given, and the operating system has none either.
    #[error("there are no trusted CA certificates: neither in the options nor on this machine")]
    NoTrustedCa,
    /// Clients must present a certificate, but no trusted authorities are given.
    #[error("client certificates are required, but no file of trusted CA certificates is given")]
    NoClientCa,
    /// The options cannot be used together.
    #[error("the TLS options cannot be used: {0}")]
    Options(rustls::Error),
}

/// The purpose of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum FileRole {
    /// The certificate of this side.
    Certificate,
    /// The private key of this side's certificate.
    Key,
    /// The certificate for opening connections.
    ClientCertificate,
    /// The private key of the client certificate.
    ClientKey,
    /// The certificates of the trusted authorities.
    TrustedCa,
    /// The list of revoked certificates.
    Revocations,
}

/// Why a file cannot be used.
#[derive(Debug)]
#[non_exhaustive]
pub enum FileProblem {
    /// The file cannot be read.
    Unreadable(io::Error),
    /// The file's PEM data is damaged.
    Damaged,
    /// The file contains no certificate.
    NoCertificate,
    /// A certificate cannot be parsed. The first certificate has the number 1.
    InvalidCertificate(usize),
    /// No longer reported: certificates of version 1 of X.509 are accepted.
    Version1,
    /// The certificate with this subject has an RSA key of fewer than 2048 bits.
    ShortKey(String),
    /// The file contains no private key.
    NoKey,
    /// The private key is encrypted.
    EncryptedKey,
    /// The private key has an unknown algorithm, or is invalid.
    InvalidKey,
    /// The private key does not belong to the first certificate.
    KeyMismatch,
    /// The file contains no list of revoked certificates.
    NoRevocations,
}

impl fmt::Display for FileRole {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Certificate => "certificate",
            Self::Key => "private key",
            Self::ClientCertificate => "client certificate",
            Self::ClientKey => "private key of the client certificate",
            Self::TrustedCa => "trusted CA file",
            Self::Revocations => "revocation list",
        })
    }
}

impl fmt::Display for FileProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unreadable(error) => write!(f, "{error}"),
            Self::Damaged => f.write_str("its PEM data is damaged or incomplete"),
            Self::NoCertificate => {
                f.write_str("it contains no certificate (-----BEGIN CERTIFICATE-----)")
            }
            Self::InvalidCertificate(number) => {
                write!(f, "certificate {number} in it cannot be parsed")
            }
            Self::Version1 => f.write_str("it has version 1 of X.509"),
            Self::ShortKey(subject) => write!(f, "the certificate of `{subject}` {SHORT_KEY}"),
            Self::NoKey => f.write_str("it contains no private key (-----BEGIN PRIVATE KEY-----)"),
            Self::EncryptedKey => f.write_str(
                "the private key is encrypted: decrypt it, for example with `openssl pkey`",
            ),
            Self::InvalidKey => {
                f.write_str("the private key is invalid, or its algorithm is not supported")
            }
            Self::KeyMismatch => f.write_str(
                "the private key does not belong to the certificate, which must be the first one \
                 in its file",
            ),
            Self::NoRevocations => {
                f.write_str("it contains no certificate revocation list, in PEM or DER format")
            }
        }
    }
}
