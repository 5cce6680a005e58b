//! Verifies the certificate of the other side: its [path](crate::path) to an authority, the name of a
//! server, and the requirements of the options.

use crate::certificate::{Certificate, Hosts, Usage};
use crate::options::AllowedNames;
use crate::path::{Authorities, StandIn};
use crate::refusal::Refusal;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{CertificateError, DigitallySignedStruct, DistinguishedName, Error, SignatureScheme};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Verifies the certificates of clients or of servers.
#[derive(Debug)]
pub(crate) struct Verifier {
    /// `None`: any certificate of a server is accepted, and none of a client.
    pub(crate) authorities: Option<Arc<Authorities>>,
    pub(crate) requirements: Arc<Requirements>,
    pub(crate) algorithms: WebPkiSupportedAlgorithms,
}

/// The requirements in addition to a valid path.
#[derive(Debug, Default)]
pub(crate) struct Requirements {
    /// The serial numbers of revoked certificates.
    pub(crate) revoked: BTreeSet<Vec<u8>>,
    pub(crate) allowed_names: AllowedNames,
}

impl Requirements {
    fn check(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
    ) -> Result<(), Error> {
        if !self.revoked.is_empty() {
            for der in std::iter::once(certificate).chain(intermediates) {
                let parsed = Certificate::parse(der).ok_or(Refusal::Invalid)?;
                if self.revoked.contains(parsed.serial_number()) {
                    return Err(CertificateError::Revoked.into());
                }
            }
        }
        match &self.allowed_names {
            AllowedNames::Any => Ok(()),
            AllowedNames::CommonNames(allowed) => {
                let parsed = Certificate::parse(certificate).ok_or(Refusal::Invalid)?;
                match parsed.common_name() {
                    Some(name) if allowed.contains(&name) => Ok(()),
                    name => Err(Refusal::CommonName(name).into()),
                }
            }
            AllowedNames::HostNames(allowed) => {
                let hosts = hosts(certificate)?;
                let is_allowed = allowed.iter().any(|name| hosts.matches(name));
                if is_allowed { Ok(()) } else { Err(Refusal::HostName.into()) }
            }
        }
    }
}

fn hosts(certificate: &CertificateDer<'_>) -> Result<Hosts, Refusal> {
    Certificate::parse(certificate).and_then(|it| it.hosts()).ok_or(Refusal::Invalid)
}

/// A certificate with the same key, which `rustls` can parse.
fn stand_in(certificate: &CertificateDer<'_>) -> Result<CertificateDer<'static>, Refusal> {
    Ok(StandIn::of_leaf(certificate).ok_or(Refusal::Invalid)?.der)
}

impl ClientCertVerifier for Verifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.authorities.as_deref().map_or(&[], Authorities::subjects)
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let authorities = self.authorities.as_ref().ok_or(CertificateError::UnknownIssuer)?;
        authorities.verify(end_entity, intermediates, Usage::Client, now, self.algorithms.all)?;
        self.requirements.check(end_entity, intermediates)?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &stand_in(certificate)?, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &stand_in(certificate)?, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(authorities) = &self.authorities else {
            return Ok(ServerCertVerified::assertion());
        };
        authorities.verify(end_entity, intermediates, Usage::Server, now, self.algorithms.all)?;
        let hosts = hosts(end_entity)?;
        if !hosts.matches(&server_name.to_str()) {
            let addresses = hosts.addresses.iter().map(ToString::to_string);
            let presented = hosts.names.into_iter().chain(addresses).collect();
            let expected = server_name.to_owned();
            return Err(CertificateError::NotValidForNameContext { expected, presented }.into());
        }
        self.requirements.check(end_entity, intermediates)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, &stand_in(certificate)?, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, &stand_in(certificate)?, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
