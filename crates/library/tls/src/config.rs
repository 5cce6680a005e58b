//! The configuration of `rustls`, from the options and the content of their files.

use crate::address::VerifiedAddresses;
use crate::certificate::{Certificate, Usage, seconds_since_1970};
use crate::cipher::provider;
use crate::error::{FileProblem, FileRole, LoadError};
use crate::options::{IdentityFiles, TlsOptions};
use crate::path::{Authorities, StandIn};
use crate::pem::PemFile;
use crate::verify::{Requirements, Verifier};
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::Ticketer;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, InconsistentKeys, ServerConfig};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::{Arc, OnceLock};
use std::time::SystemTime;

/// The configuration for new connections. It is replaced when a file changes, which also ends the
/// sessions that clients could resume: their certificates may be revoked.
pub(crate) struct Config {
    /// For accepting connections. `None` without a certificate.
    pub(crate) server: Option<Arc<ServerConfig>>,
    /// The last second in which that certificate is valid, since 1970.
    end: Option<i64>,
    /// When the certificates in the files are valid.
    pub(crate) validities: Vec<Validity>,
    pub(crate) verified_addresses: VerifiedAddresses,
    /// For opening connections. It is created when it is needed, because a server may need none, and
    /// the certificates of the operating system are many.
    client: OnceLock<Arc<ClientConfig>>,
    material: Material,
}

/// When the certificates of a file are valid, in seconds since 1970.
#[derive(Clone, Copy, Debug)]
pub struct Validity {
    /// The file.
    pub role: FileRole,
    /// The first second.
    pub start: i64,
    /// The last second.
    pub end: i64,
}

/// The content of the files.
struct Material {
    provider: Arc<CryptoProvider>,
    client_identity: Option<Arc<CertifiedKey>>,
    /// Without a file, those of the operating system are loaded when they are needed.
    authorities: OnceLock<Arc<Authorities>>,
    requirements: Arc<Requirements>,
}

impl Config {
    pub(crate) fn load(options: &TlsOptions) -> Result<Self, LoadError> {
        let provider = provider(&options.cipher_suites);
        let load = |files, certificate, key| identity(files, certificate, key, &provider);
        let identity = match &options.identity {
            Some(files) => Some(load(files, FileRole::Certificate, FileRole::Key)?),
            None => None,
        };
        let client_identity = match &options.client_identity {
            Some(files) => Some(load(files, FileRole::ClientCertificate, FileRole::ClientKey)?),
            None => identity.clone(),
        };
        let authorities = match &options.trusted_ca_file {
            Some(path) => {
                let own = [&identity, &client_identity].into_iter().flatten();
                let own = own.flat_map(|identity| &identity.cert);
                trusted(path, own).map_err(in_file(FileRole::TrustedCa, path))?.into()
            }
            None => OnceLock::new(),
        };
        let revoked = match &options.revocation_file {
            Some(path) => revoked(path).map_err(in_file(FileRole::Revocations, path))?,
            None => BTreeSet::new(),
        };
        let chain = |role, identity: Option<&Arc<CertifiedKey>>| {
            validities(role, &identity?.cert).min_by_key(|it| it.end)
        };
        let own_client = client_identity.as_ref().filter(|_| options.client_identity.is_some());
        // While an authority is being replaced, the file has the old one and the new one.
        let trusted = authorities.get().and_then(|it: &Arc<Authorities>| {
            validities(FileRole::TrustedCa, it.certificates()).max_by_key(|it| it.end)
        });
        let validities = [
            chain(FileRole::Certificate, identity.as_ref()),
            chain(FileRole::ClientCertificate, own_client),
            trusted,
        ];
        let validities = validities.into_iter().flatten().collect();
        let allowed_names = options.allowed_names.clone();
        let material = Material {
            provider,
            client_identity,
            authorities,
            requirements: Arc::new(Requirements { revoked, allowed_names }),
        };
        let end = identity.as_ref().and_then(|it| Some(Certificate::parse(&it.cert[0])?.end()));
        let server = match identity {
            Some(identity) => Some(material.server(options, identity)?),
            None => None,
        };
        let verified_addresses = VerifiedAddresses::default();
        Ok(Self { server, end, validities, verified_addresses, client: OnceLock::new(), material })
    }

    /// Whether the certificate for accepting connections has expired.
    pub(crate) fn has_expired(&self) -> bool {
        self.end.is_some_and(|end| end < seconds_since_1970(SystemTime::now()))
    }

    /// Whether a certificate that `other` accepts could also lead to an authority in this file, because both files have an
    /// authority with one key, or an authority in this file has issued one in the other.
    pub(crate) fn trusts_authority_of(&self, other: &Self) -> bool {
        self.authorities().any(|own| {
            other.authorities().any(|its| {
                let is_issued =
                    its.0.issuer() == own.0.subject() && its.0.issuer() != its.0.subject();
                is_issued || its.0.public_key().raw == own.0.public_key().raw
            })
        })
    }

    fn authorities(&self) -> impl Iterator<Item = Certificate<'_>> {
        let certificates =
            self.material.authorities.get().into_iter().flat_map(|it| it.certificates());
        certificates.filter_map(|der| Certificate::parse(der))
    }

    /// Whether the revocation list has one of these certificates.
    pub(crate) fn revokes(&self, presented: &[CertificateDer<'_>]) -> bool {
        let mut parsed = presented.iter().filter_map(|der| Certificate::parse(der));
        parsed.any(|it| self.material.requirements.revoked.contains(it.serial_number()))
    }

    pub(crate) fn differences_from_go(&self) -> Vec<String> {
        self.material.authorities.get().map_or_else(Vec::new, |it| it.differences_from_go())
    }

    /// The configuration for opening connections.
    pub(crate) fn client(&self, options: &TlsOptions) -> Result<Arc<ClientConfig>, LoadError> {
        if let Some(client) = self.client.get() {
            return Ok(client.clone());
        }
        let client = self.material.client(options)?;
        // Another thread may have created it meanwhile. Then both are equal.
        Ok(self.client.get_or_init(|| client).clone())
    }

    /// Checks the certificates of a resumed session, which `rustls` does not do. One of them, or their
    /// authority, may have expired since the session began.
    pub(crate) fn verify_again(
        &self,
        presented: &[CertificateDer<'_>],
        usage: Usage,
    ) -> Result<(), rustls::Error> {
        match (self.material.authorities.get(), presented) {
            (Some(authorities), [leaf, intermediates @ ..]) => {
                let algorithms = self.material.provider.signature_verification_algorithms;
                authorities.verify(leaf, intermediates, usage, UnixTime::now(), algorithms.all)
            }
            _ => Ok(()),
        }
    }
}

impl Material {
    fn server(
        &self,
        options: &TlsOptions,
        identity: Arc<CertifiedKey>,
    ) -> Result<Arc<ServerConfig>, LoadError> {
        let verifier: Arc<dyn ClientCertVerifier> = if options.require_client_certificate {
            // Anybody can get a certificate of an authority of the operating system.
            if options.trusted_ca_file.is_none() {
                return Err(LoadError::NoClientCa);
            }
            self.verifier(Some(self.authorities()?))
        } else {
            WebPkiClientVerifier::no_client_auth()
        };
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(options.versions.supported())
            .map_err(LoadError::Options)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(identity)));
        config.alpn_protocols = protocols(options);
        // A client that reconnects resumes its session, which needs no signatures.
        config.ticketer = Ticketer::new().map_err(LoadError::Options)?;
        Ok(Arc::new(config))
    }

    fn client(&self, options: &TlsOptions) -> Result<Arc<ClientConfig>, LoadError> {
        let authorities = if options.accept_any_server { None } else { Some(self.authorities()?) };
        let builder = ClientConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(options.versions.supported())
            .map_err(LoadError::Options)?
            .dangerous()
            .with_custom_certificate_verifier(self.verifier(authorities));
        let mut config = match &self.client_identity {
            Some(identity) => builder
                .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(identity.clone()))),
            None => builder.with_no_client_auth(),
        };
        config.alpn_protocols = protocols(options);
        Ok(Arc::new(config))
    }

    fn verifier(&self, authorities: Option<Arc<Authorities>>) -> Arc<Verifier> {
        let algorithms = self.provider.signature_verification_algorithms;
        Arc::new(Verifier { authorities, requirements: self.requirements.clone(), algorithms })
    }

    fn authorities(&self) -> Result<Arc<Authorities>, LoadError> {
        if let Some(authorities) = self.authorities.get() {
            return Ok(authorities.clone());
        }
        let mut authorities = Authorities::default();
        for certificate in rustls_native_certs::load_native_certs().certs {
            // Operating systems also have certificates that are not supported.
            let _ = authorities.add(certificate);
        }
        if authorities.subjects().is_empty() {
            return Err(LoadError::NoTrustedCa);
        }
        Ok(self.authorities.get_or_init(|| Arc::new(authorities)).clone())
    }
}

fn validities(role: FileRole, all: &[CertificateDer<'_>]) -> impl Iterator<Item = Validity> {
    let validity = move |it: Certificate<'_>| Validity { role, start: it.start(), end: it.end() };
    all.iter().filter_map(|der| Certificate::parse(der)).map(validity)
}

fn protocols(options: &TlsOptions) -> Vec<Vec<u8>> {
    options.application_protocols.iter().map(|name| name.as_bytes().to_vec()).collect()
}

fn in_file(role: FileRole, path: &Path) -> impl Fn(FileProblem) -> LoadError {
    move |problem| LoadError::File { role, path: path.to_owned(), problem }
}

/// Loads a certificate and its key. An expired certificate is accepted with a warning.
fn identity(
    files: &IdentityFiles,
    certificate_role: FileRole,
    key_role: FileRole,
    provider: &CryptoProvider,
) -> Result<Arc<CertifiedKey>, LoadError> {
    let in_certificate = in_file(certificate_role, &files.certificate);
    let in_key = in_file(key_role, &files.key);
    let chain = PemFile::read(&files.certificate).and_then(|file| file.certificates());
    let chain = chain.map_err(&in_certificate)?;
    let (Some(first), Some(stand_in)) =
        (Certificate::parse(&chain[0]), StandIn::of_leaf(&chain[0]))
    else {
        return Err(in_certificate(FileProblem::InvalidCertificate(1)));
    };
    if first.has_short_key() {
        return Err(in_certificate(FileProblem::ShortKey(first.0.subject().to_string())));
    }
    let has_expired = first.end() < seconds_since_1970(SystemTime::now());
    let key = PemFile::read(&files.key).and_then(|file| file.private_key()).map_err(&in_key)?;
    let key = provider.key_provider.load_private_key(key);
    let key = key.map_err(|_| in_key(FileProblem::InvalidKey))?;
    match CertifiedKey::new(vec![stand_in.der], key.clone()).keys_match() {
        Ok(()) | Err(rustls::Error::InconsistentKeys(InconsistentKeys::Unknown)) => {}
        Err(rustls::Error::InconsistentKeys(_)) => return Err(in_key(FileProblem::KeyMismatch)),
        Err(_) => return Err(in_certificate(FileProblem::InvalidCertificate(1))),
    }
    if has_expired {
        log::warn!(
            "the {certificate_role} {} has expired: replace it, because others refuse it",
            files.certificate.display()
        );
    }
    Ok(Arc::new(CertifiedKey::new(chain, key)))
}

/// Loads the trusted certificates. Fails if a side that trusts the same ones could not verify `own`.
fn trusted<'a>(
    path: &Path,
    own: impl Iterator<Item = &'a CertificateDer<'a>>,
) -> Result<Arc<Authorities>, FileProblem> {
    let mut authorities = Authorities::default();
    for (number, certificate) in (1..).zip(PemFile::read(path)?.certificates()?) {
        authorities.add(certificate).ok_or(FileProblem::InvalidCertificate(number))?;
    }
    match authorities.issuer_with_short_key(own) {
        Some(issuer) => Err(FileProblem::ShortKey(issuer)),
        None => Ok(Arc::new(authorities)),
    }
}

/// The serial numbers in a revocation list. As in etcd, they count for certificates of all
/// authorities: serial numbers are random, and the file is from the operator.
fn revoked(path: &Path) -> Result<BTreeSet<Vec<u8>>, FileProblem> {
    let mut revoked = BTreeSet::new();
    for der in PemFile::read(path)?.revocation_lists()? {
        let (_, list) =
            x509_parser::parse_x509_crl(&der).map_err(|_| FileProblem::NoRevocations)?;
        revoked.extend(list.iter_revoked_certificates().map(|it| it.raw_serial().to_vec()));
    }
    Ok(revoked)
}
