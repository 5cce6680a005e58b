//! The path from a certificate to a trusted authority (RFC 5280, section 6).
//!
//! `webpki` builds paths, and checks their signatures and name constraints. It takes only the name and
//! the key from a trusted certificate, and ignores the key usage of issuers and all policies. Go's
//! `crypto/x509`, and so etcd, checks these fields in every certificate of a path. [`rules`] does the
//! same for each path that `webpki` offers. Where `webpki` is stricter than Go, [`stand_in`] leaves the
//! decision to these rules.

mod rules;
mod stand_in;

pub(crate) use stand_in::StandIn;

use crate::certificate::{Certificate, Usage};
use crate::refusal::{Flaw, Refusal};
use rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm, TrustAnchor, UnixTime};
use rustls::{CertificateError, DistinguishedName, Error, OtherError};
use stand_in::OverOriginals;
use std::cell::Cell;
use std::collections::HashSet;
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

    /// A sentence for each authority of which Go accepts more certificates.
    pub(crate) fn differences_from_go(&self) -> Vec<String> {
        let describe = |authority: Certificate<'_>| {
            let difference = rules::difference_from_go(&authority)?;
            Some(format!("the trusted CA `{}` {difference}", authority.0.subject()))
        };
        self.certificates.iter().filter_map(|der| describe(Certificate::parse(der)?)).collect()
    }

    pub(crate) fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    /// The names by which a client chooses its certificate.
    pub(crate) fn subjects(&self) -> &[DistinguishedName] {
        &self.subjects
    }

    /// Checks that there is a valid path from `leaf` to a trusted certificate. As in Go, a leaf that is
    /// itself trusted needs no issuer.
    pub(crate) fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        usage: Usage,
        now: UnixTime,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> Result<(), Error> {
        if Certificate::parse(leaf).ok_or(Refusal::Invalid)?.has_short_key() {
            return Err(Refusal::Path { issuer: None, flaw: Flaw::ShortKey }.into());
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
        let presented = || std::iter::once(leaf).chain(intermediates);
        let stand_ins = presented().enumerate().map(|(position, der)| StandIn::new(der, position));
        let stand_ins: Vec<_> = stand_ins.collect::<Option<_>>().ok_or(Refusal::Invalid)?;
        // `webpki` continues with other paths, and cannot return our reason.
        let refusal = Cell::new(None);
        let check = |path: &VerifiedPath<'_>| {
            let anchor = self.anchors.iter().position(|it| std::ptr::eq(it, path.anchor()));
            let trusted = anchor.map(|anchor| &self.certificates[anchor]);
            let issuers = path.intermediate_certificates().map(|issuer| {
                stand_ins.iter().find(|it| it.der == issuer.der()).map(|it| it.original)
            });
            let path = [Some(leaf)].into_iter().chain(issuers).chain([trusted]);
            let path: Vec<_> = path.collect::<Option<_>>().ok_or(webpki::Error::UnknownIssuer)?;
            rules::check(&path, usage, now).map_err(|why| {
                refusal.set(Some(why));
                webpki::Error::UnknownIssuer
            })
        };
        let algorithms: Vec<_> = algorithms
            .iter()
            .map(|&algorithm| OverOriginals { algorithm, stand_ins: &stand_ins })
            .collect();
        let algorithms: Vec<_> = algorithms.iter().map(|it| it as _).collect();
        let issuers: Vec<_> = stand_ins[1..].iter().map(|it| it.der[..].into()).collect();
        // No stand-in has an extended key usage.
        let any_usage = KeyUsage::client_auth();
        let leaf = EndEntityCert::try_from(&stand_ins[0].der).map_err(translate)?;
        let anchors = &self.anchors;
        leaf.verify_for_usage(&algorithms, anchors, &issuers, now, any_usage, None, Some(&check))
            .map(drop)
            .map_err(|error| {
                // The signature of a short key only seems to be wrong.
                let short_key = || {
                    let issuer = Some(self.issuer_with_short_key(presented())?);
                    Some(Refusal::Path { issuer, flaw: Flaw::ShortKey })
                };
                refusal.take().or_else(short_key).map_or_else(|| translate(error), Error::from)
            })
    }

    /// The name of an issuer of these certificates whose key is too short. It is one of them, or trusted.
    pub(crate) fn issuer_with_short_key<'a>(
        &self,
        chain: impl Iterator<Item = &'a CertificateDer<'a>>,
    ) -> Option<String> {
        let chain: Vec<_> = chain.filter_map(|der| Certificate::parse(der)).collect();
        let issuers: HashSet<_> = chain.iter().map(|it| it.0.issuer().as_raw()).collect();
        let name_if_short = |it: &Certificate<'_>| {
            let is_short = issuers.contains(it.0.subject().as_raw()) && it.has_short_key();
            is_short.then(|| it.0.subject().to_string())
        };
        let trusted = self.subjects.iter().zip(&self.certificates);
        let mut trusted = trusted.filter(|(subject, _)| issuers.contains(subject.as_ref()));
        let presented = chain.iter().find_map(name_if_short);
        presented.or_else(|| trusted.find_map(|(_, der)| name_if_short(&Certificate::parse(der)?)))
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
        webpki::Error::UnsupportedSignatureAlgorithmContext(_)
        | webpki::Error::UnsupportedSignatureAlgorithmForPublicKeyContext(_) => {
            return Refusal::Algorithm.into();
        }
        webpki::Error::NameConstraintViolation
        | webpki::Error::MalformedNameConstraint
        | webpki::Error::MalformedDnsIdentifier => return Refusal::NameConstraints.into(),
        webpki::Error::BadDerTime => return Refusal::Time.into(),
        webpki::Error::BadDer => return Refusal::Encoding.into(),
        other => CertificateError::Other(OtherError(Arc::new(other))),
    })
}
