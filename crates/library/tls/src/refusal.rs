//! Why a certificate is refused, if `rustls` has no error for it.

use crate::error::SHORT_KEY;
use rustls::{CertificateError, Error, OtherError};
use std::fmt;
use std::sync::Arc;

#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    #[error("{}", match .0 {
        Some(name) => format!("its common name `{name}` is not allowed"),
        None => "it has no common name, and some are required".to_owned(),
    })]
    CommonName(Option<String>),
    #[error("it is not valid for any of the allowed host names")]
    HostName,
    #[error("it cannot be parsed")]
    Invalid,
    #[error("it comes with a malformed certificate of an issuer")]
    InvalidIssuer,
    #[error(
        "it or an issuer is signed with an algorithm that is not supported, such as SHA-1: issue it \
         again with `openssl x509 -req -sha256`"
    )]
    Algorithm,
    #[error(
        "its names violate the nameConstraints of an issuer, or cannot be compared with them: below \
         constraints, only valid host names and IP addresses are supported (docs/operators/tls.md)"
    )]
    NameConstraints,
    #[error("it or an issuer has a date that is invalid or before 1970: issue it again")]
    Time,
    #[error("it or an issuer has a field that is not supported, such as a pathlen above 255")]
    Encoding,
    /// A certificate of the path has a flaw. `issuer` is its subject; `None` for the leaf.
    #[error("{} {flaw}", .issuer.as_ref().map_or("it".to_owned(), |name| {
        format!("its issuer `{name}`")
    }))]
    Path { issuer: Option<String>, flaw: Flaw },
}

/// The defect of a certificate at its place in a path.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Flaw {
    Expired,
    NotValidYet,
    Malformed,
    CriticalExtension,
    ExtendedKeyUsage,
    NoAuthority,
    KeyUsage,
    PathLength,
    UncheckableName,
    Policy,
    ShortKey,
}

impl fmt::Display for Flaw {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Expired => "has expired",
            Self::NotValidYet => "is not valid yet",
            Self::Malformed => "has a malformed serial number or extension",
            Self::CriticalExtension => "has a critical extension that is not supported",
            Self::ExtendedKeyUsage => "does not allow this use in extendedKeyUsage",
            Self::NoAuthority => "is no CA: basicConstraints lacks CA:TRUE",
            Self::KeyUsage => "may not sign certificates: keyUsage lacks keyCertSign",
            Self::PathLength => "allows fewer intermediate CAs (pathlen)",
            Self::UncheckableName => "has a name that the name constraints cannot be applied to",
            Self::Policy => "has a policy constraint or mapping that the path does not satisfy",
            Self::ShortKey => SHORT_KEY,
        })
    }
}

impl From<Refusal> for Error {
    fn from(refusal: Refusal) -> Self {
        CertificateError::Other(OtherError(Arc::new(refusal))).into()
    }
}
