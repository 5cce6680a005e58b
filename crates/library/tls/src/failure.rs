//! Why a connection with TLS failed, for people who have to correct it.

use crate::error::LoadError;
use rustls::{AlertDescription, CertificateError, Error};
use std::net::IpAddr;
use std::{fmt, io};

/// Why a connection with TLS failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsFailure {
    /// The other side sends data without TLS.
    #[error("the other side does not use TLS")]
    NotTls,
    /// The other side closed the connection.
    #[error("the other side closed the connection")]
    Closed,
    /// The connection failed.
    #[error("the connection failed: {0}")]
    Socket(io::ErrorKind),
    /// One side refused the other.
    #[error(fmt = refused)]
    Refused(Error),
    /// The certificate of the client is not valid for its address.
    #[error("the certificate is not valid for {0}, the address of the other side")]
    Address(IpAddr),
    /// The host name of the server is invalid.
    #[error("`{0}` is not a valid host name")]
    HostName(String),
    /// There is no certificate for accepting connections.
    #[error("this side has no certificate")]
    NoCertificate,
    /// There are no trusted authorities.
    #[error("{0}")]
    Load(LoadError),
}

impl From<io::Error> for TlsFailure {
    fn from(error: io::Error) -> Self {
        match error.get_ref().and_then(|cause| cause.downcast_ref::<Error>()) {
            Some(Error::InvalidMessage(_)) => Self::NotTls,
            Some(cause) => Self::Refused(cause.clone()),
            None if error.kind() == io::ErrorKind::UnexpectedEof => Self::Closed,
            None => Self::Socket(error.kind()),
        }
    }
}

impl TlsFailure {
    /// The error of an open connection. Only the refusal of a certificate has the kind
    /// [`io::ErrorKind::InvalidData`], after which a client sends its request to another member. A damaged
    /// record may be the response to a write that was executed.
    pub(crate) fn after_handshake(self) -> io::Error {
        use AlertDescription::{
            AccessDenied, BadCertificate, CertificateExpired, CertificateRequired,
            CertificateRevoked, CertificateUnknown, DecryptError, HandshakeFailure, UnknownCA,
            UnsupportedCertificate,
        };
        match self {
            Self::Closed
            | Self::Socket(_)
            | Self::Refused(Error::AlertReceived(
                AccessDenied
                | BadCertificate
                | CertificateExpired
                | CertificateRequired
                | CertificateRevoked
                | CertificateUnknown
                | DecryptError
                | HandshakeFailure
                | UnknownCA
                | UnsupportedCertificate,
            )) => self.into(),
            _ => io::Error::new(io::ErrorKind::ConnectionAborted, self),
        }
    }
}

impl From<TlsFailure> for io::Error {
    /// A refusal has the kind [`io::ErrorKind::InvalidData`].
    fn from(failure: TlsFailure) -> Self {
        let kind = match &failure {
            TlsFailure::Closed => io::ErrorKind::UnexpectedEof,
            TlsFailure::Socket(kind) => *kind,
            _ => io::ErrorKind::InvalidData,
        };
        Self::new(kind, failure)
    }
}

/// Describes the usual errors from the point of view of this side.
fn refused(error: &Error, f: &mut fmt::Formatter<'_>) -> fmt::Result {
    use AlertDescription::{
        BadCertificate, CertificateExpired, CertificateRequired, CertificateRevoked,
        CertificateUnknown, DecryptError, UnknownCA,
    };
    match error {
        Error::NoCertificatesPresented => {
            f.write_str("the other side presents no certificate, which is required")
        }
        // The signature is wrong if a CA was replaced by another one with the same name.
        Error::InvalidCertificate(
            CertificateError::UnknownIssuer | CertificateError::BadSignature,
        ) => f.write_str("the certificate of the other side is not from a trusted CA"),
        // The text of `CertificateError` shows only the type of the reason.
        Error::InvalidCertificate(CertificateError::Other(why)) => {
            write!(f, "the certificate of the other side is refused: {why}")
        }
        Error::InvalidCertificate(why) => {
            write!(f, "the certificate of the other side is refused: {why}")
        }
        Error::AlertReceived(CertificateRequired) => {
            f.write_str("the other side requires a certificate")
        }
        Error::AlertReceived(UnknownCA | DecryptError) => {
            f.write_str("the other side does not trust the CA of this side's certificate")
        }
        Error::AlertReceived(
            alert @ (BadCertificate | CertificateExpired | CertificateRevoked | CertificateUnknown),
        ) => write!(f, "the other side refuses the certificate of this side ({alert:?})"),
        error => write!(f, "{error}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_damaged_record_is_no_refusal() {
        for (error, is_refusal) in [
            (Error::AlertReceived(AlertDescription::CertificateRequired), true),
            (Error::AlertReceived(AlertDescription::BadRecordMac), false),
            (Error::DecryptError, false),
            (Error::InvalidMessage(rustls::InvalidMessage::InvalidContentType), false),
        ] {
            let failure = TlsFailure::from(io::Error::new(io::ErrorKind::InvalidData, error));
            assert_eq!(failure.after_handshake().kind() == io::ErrorKind::InvalidData, is_refusal);
        }
    }
}
