//! Certificates in the form that `webpki` reads.
//!
//! `webpki` keeps to the profile of the web. It refuses version 1, leaves with `CA:TRUE`, critical
//! policies and `anyExtendedKeyUsage`, which Go accepts. So it gets a *stand-in* for each certificate:
//! the same names, key, validity and signature, and only the extensions that it needs for paths. The
//! signature is verified over the original, and [`rules`](super::rules) checks the original's fields.

use crate::certificate::Certificate;
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::asn1_rs::{Any, FromDer};
use x509_parser::oid_registry as id;

// The tags of DER (X.690), and of the fields of a certificate (RFC 5280, section 4.1).
const INTEGER: u8 = 0x02;
const OCTET_STRING: u8 = 0x04;
const OBJECT_IDENTIFIER: u8 = 0x06;
const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

/// A certificate and its stand-in.
#[derive(Debug)]
pub(crate) struct StandIn<'a> {
    pub(crate) der: CertificateDer<'static>,
    pub(super) original: &'a CertificateDer<'a>,
    /// The part of the stand-in that its signature seems to cover.
    signed: Vec<u8>,
    /// The part of the original that the signature covers.
    original_signed: &'a [u8],
}

impl<'a> StandIn<'a> {
    /// `None` if the certificate is invalid.
    pub(crate) fn of_leaf(leaf: &'a CertificateDer<'a>) -> Option<Self> {
        Self::new(leaf, 0)
    }

    /// `position` is 0 for the leaf, and different for each certificate that comes with it. It becomes
    /// the serial number, so that no certificate can borrow the signature of another one.
    pub(super) fn new(original: &'a CertificateDer<'a>, position: usize) -> Option<Self> {
        let parsed = Certificate::parse(original)?;
        let [original_signed, algorithm, signature] = elements(original)?[..] else { return None };
        let fields = elements(original_signed)?;
        let after_serial_number = if fields.first()?.starts_with(&[VERSION]) { 2 } else { 1 };
        // The algorithm, the issuer, the validity, the subject and its key.
        let copied = fields.get(after_serial_number..after_serial_number + 5)?.concat();
        let needed = parsed.0.extensions().iter().filter(|extension| {
            extension.oid == id::OID_X509_EXT_SUBJECT_ALT_NAME
                || extension.oid == id::OID_X509_EXT_NAME_CONSTRAINTS
                || extension.oid == id::OID_X509_EXT_BASIC_CONSTRAINTS && position > 0
        });
        let extensions = needed.flat_map(|extension| {
            let name = encode(OBJECT_IDENTIFIER, extension.oid.as_bytes());
            encode(SEQUENCE, &[name, encode(OCTET_STRING, extension.value)].concat())
        });
        let fields = [
            encode(VERSION, &encode(INTEGER, &[2])),
            encode(INTEGER, &[&[1], &position.to_be_bytes()[..]].concat()),
            copied,
            encode(EXTENSIONS, &encode(SEQUENCE, &extensions.collect::<Vec<u8>>())),
        ];
        let signed = encode(SEQUENCE, &fields.concat());
        let der = encode(SEQUENCE, &[&signed, algorithm, signature].concat()).into();
        Some(Self { der, original, signed, original_signed })
    }
}

/// An algorithm that verifies the signature of a stand-in over its original.
#[derive(Debug)]
pub(super) struct OverOriginals<'a> {
    pub(super) algorithm: &'a dyn SignatureVerificationAlgorithm,
    pub(super) stand_ins: &'a [StandIn<'a>],
}

impl SignatureVerificationAlgorithm for OverOriginals<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let stand_in = self.stand_ins.iter().find(|it| it.signed == message);
        let message = stand_in.ok_or(InvalidSignature)?.original_signed;
        self.algorithm.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.algorithm.signature_alg_id()
    }
}

/// The elements of a sequence, each with its tag and length.
fn elements(sequence: &[u8]) -> Option<Vec<&[u8]>> {
    let mut rest = Any::from_der(sequence).ok()?.1.data;
    let mut elements = Vec::new();
    while !rest.is_empty() {
        let (after, _) = Any::from_der(rest).ok()?;
        elements.push(&rest[..rest.len() - after.len()]);
        rest = after;
    }
    Some(elements)
}

/// A value with its tag and length (X.690, section 8.1.3).
fn encode(tag: u8, content: &[u8]) -> Vec<u8> {
    if content.len() < 0x80 {
        return [&[tag, content.len() as u8], content].concat();
    }
    let length = &content.len().to_be_bytes()[content.len().leading_zeros() as usize / 8..];
    [&[tag, 0x80 | length.len() as u8], length, content].concat()
}
