//! The options of one side of a connection.

use crate::cipher::{CipherSuite, Versions};
use std::path::PathBuf;

/// The certificates that this side presents, and the requirements for the other side.
///
/// Files are in PEM format. They may contain several certificates and other text. A certificate and
/// its key may be in one file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsOptions {
    /// The certificate of this side. It is required for accepting connections.
    pub identity: Option<IdentityFiles>,
    /// A separate certificate for opening connections. `None`: `identity`.
    pub client_identity: Option<IdentityFiles>,
    /// The certificates of the trusted authorities. `None`: servers may have those of the operating system,
    /// and no client certificate can be required.
    pub trusted_ca_file: Option<PathBuf>,
    /// Whether clients must present a certificate of a trusted authority.
    pub require_client_certificate: bool,
    /// A list of revoked certificates (CRL), in PEM or DER format.
    pub revocation_file: Option<PathBuf>,
    /// The names that the certificate of the other side must have.
    pub allowed_names: AllowedNames,
    /// Whether the certificate of a client must be valid for the address from which it connects. A
    /// certificate without host names and addresses is valid everywhere.
    pub check_client_address: bool,
    /// Whether to accept any certificate of a server. The connection is then encrypted, but the
    /// server may be an impostor.
    pub accept_any_server: bool,
    /// The name for which the certificate of every server must be valid. `None`: its host name.
    pub server_name: Option<String>,
    /// The versions of the protocol.
    pub versions: Versions,
    /// The cipher suites for TLS 1.2. Empty: all that are supported. Those of TLS 1.3 are always
    /// enabled.
    pub cipher_suites: Vec<CipherSuite>,
    /// The application protocols, such as `h2`, in order of preference (ALPN). Empty: the protocol
    /// is not negotiated.
    pub application_protocols: Vec<&'static str>,
}

/// The files of a certificate, followed by intermediate certificates, and of its private key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdentityFiles {
    /// The certificates.
    pub certificate: PathBuf,
    /// The private key.
    pub key: PathBuf,
}

/// Names of which the certificate of the other side must have one.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum AllowedNames {
    /// Any name is allowed.
    #[default]
    Any,
    /// Common names of the subject.
    CommonNames(Vec<String>),
    /// Host names or IP addresses for which the certificate is valid.
    HostNames(Vec<String>),
}

impl TlsOptions {
    /// For a server that presents a certificate, and asks its clients for none.
    pub fn server(certificate: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        let identity = IdentityFiles { certificate: certificate.into(), key: key.into() };
        Self { identity: Some(identity), ..Self::default() }
    }

    /// Mutual authentication: both sides present a certificate of an authority in
    /// `trusted_ca_file`.
    pub fn mutual(
        certificate: impl Into<PathBuf>,
        key: impl Into<PathBuf>,
        trusted_ca_file: impl Into<PathBuf>,
    ) -> Self {
        Self {
            trusted_ca_file: Some(trusted_ca_file.into()),
            require_client_certificate: true,
            ..Self::server(certificate, key)
        }
    }

    /// All files.
    pub(crate) fn files(&self) -> Vec<PathBuf> {
        let identities = [&self.identity, &self.client_identity].into_iter().flatten();
        let mut files: Vec<PathBuf> =
            identities.flat_map(|files| [files.certificate.clone(), files.key.clone()]).collect();
        files.extend(self.trusted_ca_file.clone());
        files.extend(self.revocation_file.clone());
        files
    }
}
