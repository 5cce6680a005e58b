//! The path from a certificate to a trusted authority (RFC 5280, section 6).
//!
//! `webpki` builds paths, and checks their signatures and name constraints. It takes only the name and
//! the key from a trusted certificate, and ignores the key usage of issuers and all policies. Go's
//! `crypto/x509`, and so etcd, checks these fields in every certificate of a path. [`rules`] does the
//! same for each path that `webpki` offers.

mod rules;

use crate::certificate::{Certificate, Usage};
use crate::refusal::Refusal;
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, Error, OtherError};
use std::cell::Cell;
use std::sync::Arc;
use webpki::{EndEntityCert, KeyUsage, VerifiedPath};

/// The trusted certificates. The lists have the same order.
#[derive(Debug, Default)]
pub(crate) struct Authorities {
    certificates: Vec<CertificateDer<'static>>,
    anchors: Vec<TrustAnchor<'static>>,
    subjects: Vec<DistinguishedName>,
}

impl Authorities {
    /// Trusts a certificate. `None` if it is invalid.
    pub(crate) fn add(&mut self, certificate: CertificateDer<'static>) -> Option<()> {
        Certificate::parse(&certificate)?;
        let anchor = webpki::anchor_from_trusted_cert(&certificate).ok()?.to_owned();
        self.subjects.push(DistinguishedName::in_sequence(&anchor.subject));
        self.anchors.push(anchor);
        self.certificates.push(certificate);
        Some(())
    }

    /// The names by which a client chooses its certificate.
    pub(crate) fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    /// Checks that there is a valid path from `leaf` to a trusted certificate. As in Go, a leaf that is
    /// itself trusted needs no issuer, and may be marked as an authority.
    pub(crate) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), Error> {
        if !Certificate::parse(leaf).ok_or(Refusal::Invalid)?.is_version_3() {
            return Err(Refusal::Version1.into());
        }
        // As in Go, this includes certificates that no path needs.
        let is_well_formed =
            |der| Certificate::parse(der).is_some_and(|it| rules::is_well_formed(&it));
        if !intermediates.iter().all(|der| is_well_formed(der)) {
            return Err(Refusal::InvalidIssuer.into());
        }
        if self.certificates.contains(leaf) {
            return Ok(rules::check(&[leaf], usage, now)?);
        }
        // `webpki` continues with other paths, and cannot return our reason.
        let refusal = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            let anchor = self.anchors.iter().position(|it| std::ptr::eq(it, path.anchor()));
            let trusted = &self.certificates[anchor.ok_or(webpki::Error::UnknownIssuer)?];
            let issuers: Vec<_> = path.intermediate_certificates().map(webpki::Cert::der).collect();
            let path: Vec<_> = [leaf].into_iter().chain(&issuers).chain([trusted]).collect();
            rules::check(&path, usage, now).map_err(|why| {
                refusal.set(Some(why));
                webpki::Error::UnknownIssuer
            })
        };
        let key_usage = match usage {
            Usage::Server => KeyUsage::server_auth(),
            Usage::Client => KeyUsage::client_auth(),
        };
        let leaf = EndEntityCert::try_from(leaf).map_err(translate)?;
        let anchors = &self.anchors;
        leaf.verify_for_usage(
            algorithms,
            anchors,
            intermediates,
            now,
            key_usage,
            None,
            Some(&check),
        )
        .map(drop)
        .map_err(|error| refusal.take().map_or_else(|| translate(error), Error::from))
    }
}

/// The error of `rustls`, which decides the alert for the other side.
fn translate(error: webpki::Error) -> Error {
    Error::InvalidCertificate(match error {
        webpki::Error::UnknownIssuer => CertificateError::UnknownIssuer,
        webpki::Error::InvalidSignatureForPublicKey => CertificateError::BadSignature,
        webpki::Error::CertExpired { time, not_after } => {
            CertificateError::ExpiredContext { time, not_after }
        }
        webpki::Error::CertNotValidYet { time, not_before } => {
            CertificateError::NotValidYetContext { time, not_before }
        }
        webpki::Error::RequiredEkuNotFoundContext(_) => CertificateError::InvalidPurpose,
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}
