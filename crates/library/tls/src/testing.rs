//! A certificate authority for tests. Keys are created at run time, so that none is in a repository.

use rcgen::{
    BasicConstraints, CertificateParams, CertificateRevocationListParams, CertifiedIssuer,
    DistinguishedName, DnType, IsCa, KeyIdMethod, KeyPair, KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
    RevokedCertParams, SerialNumber, date_time_ymd,
};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

const CREATED: &str = "the parameters are valid";
const WRITTEN: &str = "the directory is writable";

/// An authority whose files are in one directory.
pub struct Authority {
    issuer: CertifiedIssuer<'static, KeyPair>,
    directory: PathBuf,
    next_serial: AtomicU64,
}

/// An issued certificate and its files.
pub struct Issued {
    /// The certificate.
    pub certificate: PathBuf,
    /// The certificate's private key.
    pub key: PathBuf,
    serial: u64,
}

/// A new private key and its public key, in PEM format.
pub fn key_pair() -> (String, String) {
    let key = new_key();
    (key.serialize_pem(), key.public_key_pem())
}

impl Authority {
    /// Creates an authority, and writes its certificate to `ca.crt` in `directory`. It is also valid
    /// for `localhost`, like many self-signed certificates.
    pub fn new(directory: &Path) -> Self {
        Self::create(directory, "test CA", |parameters, key| {
            CertifiedIssuer::self_signed(parameters, key).expect(CREATED)
        })
    }

    fn create(
        directory: &Path,
        common_name: &str,
        sign: impl FnOnce(CertificateParams, KeyPair) -> CertifiedIssuer<'static, KeyPair>,
    ) -> Self {
        let mut parameters = CertificateParams::new(vec!["localhost".to_owned()]).expect(CREATED);
        parameters.distinguished_name = name(common_name);
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        parameters.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let (directory, key) = (directory.to_owned(), new_key());
        std::fs::create_dir_all(&directory).expect(WRITTEN);
        std::fs::write(directory.join("ca.key"), key.serialize_pem()).expect(WRITTEN);
        let issuer = sign(parameters, key);
        std::fs::write(directory.join("ca.crt"), issuer.pem()).expect(WRITTEN);
        Self { issuer, directory, next_serial: AtomicU64::new(1) }
    }

    /// Creates an authority that this one has issued, like [`Authority::new`].
    #[must_use]
    pub fn intermediate(&self, directory: &Path) -> Self {
        Self::create(directory, "intermediate test CA", |parameters, key| {
            CertifiedIssuer::signed_by(parameters, key, &self.issuer).expect(CREATED)
        })
    }

    /// The certificate of the authority.
    pub fn certificate(&self) -> PathBuf {
        self.directory.join("ca.crt")
    }

    /// The private key of the authority.
    pub fn key(&self) -> PathBuf {
        self.directory.join("ca.key")
    }

    /// Issues a certificate with this common name, for these host names and addresses. It is
    /// written to `NAME.crt`, and its key to `NAME.key`.
    pub fn issue(&self, common_name: &str, hosts: &[&str]) -> Issued {
        let serial = self.next_serial.fetch_add(1, Ordering::Relaxed);
        let hosts: Vec<String> = hosts.iter().map(|host| (*host).to_owned()).collect();
        let mut parameters = CertificateParams::new(hosts).expect(CREATED);
        parameters.distinguished_name = name(common_name);
        parameters.serial_number = Some(SerialNumber::from(serial));
        let key = new_key();
        let certificate = parameters.signed_by(&key, &self.issuer).expect(CREATED);
        let issued = Issued {
            certificate: self.directory.join(format!("{common_name}.crt")),
            key: self.directory.join(format!("{common_name}.key")),
            serial,
        };
        std::fs::write(&issued.certificate, certificate.pem()).expect(WRITTEN);
        std::fs::write(&issued.key, key.serialize_pem()).expect(WRITTEN);
        issued
    }

    /// Writes a list of revoked certificates to `ca.crl`, and returns its path.
    pub fn revoke(&self, revoked: &[&Issued]) -> PathBuf {
        let revoked = revoked.iter().map(|issued| RevokedCertParams {
            serial_number: SerialNumber::from(issued.serial),
            revocation_time: date_time_ymd(2024, 1, 1),
            reason_code: None,
            invalidity_date: None,
        });
        let parameters = CertificateRevocationListParams {
            this_update: date_time_ymd(2024, 1, 1),
            next_update: date_time_ymd(2100, 1, 1),
            crl_number: SerialNumber::from(1),
            issuing_distribution_point: None,
            revoked_certs: revoked.collect(),
            key_identifier_method: KeyIdMethod::Sha256,
        };
        let list = parameters.signed_by(&self.issuer).expect(CREATED);
        let path = self.directory.join("ca.crl");
        std::fs::write(&path, list.pem().expect(CREATED)).expect(WRITTEN);
        path
    }
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).expect("the system has random numbers")
}

fn name(common_name: &str) -> DistinguishedName {
    let mut name = DistinguishedName::new();
    name.push(DnType::CommonName, common_name);
    name
}
