//! Reads PEM files as they occur in practice: with several sections, text between them, Windows
//! line ends and a byte order mark.

use crate::error::FileProblem;
use rustls::pki_types::pem::{PemObject, SectionKind};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::Path;

/// Some editors on Windows write it at the beginning of a file.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The first byte of a sequence in DER format, which no text begins with.
const DER_SEQUENCE: u8 = 0x30;

/// The content of a file.
pub(crate) struct PemFile(Vec<u8>);

impl PemFile {
    pub(crate) fn read(path: &Path) -> Result<Self, FileProblem> {
        std::fs::read(path).map(Self).map_err(FileProblem::Unreadable)
    }

    /// All certificates, at least one.
    pub(crate) fn certificates(&self) -> Result<Vec<CertificateDer<'static>>, FileProblem> {
        let certificates = self.sections()?.into_iter().filter_map(|(kind, der)| {
            (kind == SectionKind::Certificate).then(|| CertificateDer::from(der))
        });
        let certificates: Vec<_> = certificates.collect();
        if certificates.is_empty() { Err(FileProblem::NoCertificate) } else { Ok(certificates) }
    }

    /// The first private key.
    pub(crate) fn private_key(&self) -> Result<PrivateKeyDer<'static>, FileProblem> {
        let has = |text: &[u8]| self.0.windows(text.len()).any(|bytes| bytes == text);
        if has(b"BEGIN ENCRYPTED PRIVATE KEY") || has(b"Proc-Type: 4,ENCRYPTED") {
            return Err(FileProblem::EncryptedKey);
        }
        let mut sections = self.sections()?.into_iter();
        let key = sections.find_map(|(kind, der)| PrivateKeyDer::from_pem(kind, der));
        key.ok_or(FileProblem::NoKey)
    }

    /// All revocation lists in DER format, at least one.
    pub(crate) fn revocation_lists(&self) -> Result<Vec<Vec<u8>>, FileProblem> {
        // This is the only format that etcd accepts.
        if self.0.first() == Some(&DER_SEQUENCE) {
            return Ok(vec![self.0.clone()]);
        }
        let sections = self.sections()?.into_iter();
        let lists = sections.filter(|(kind, _)| *kind == SectionKind::Crl).map(|(_, der)| der);
        let lists: Vec<Vec<u8>> = lists.collect();
        if lists.is_empty() { Err(FileProblem::NoRevocations) } else { Ok(lists) }
    }

    fn sections(&self) -> Result<Vec<(SectionKind, Vec<u8>)>, FileProblem> {
        let text = self.0.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&self.0);
        let sections = <(SectionKind, Vec<u8>)>::pem_slice_iter(text);
        sections.collect::<Result<_, _>>().map_err(|_| FileProblem::Damaged)
    }
}
