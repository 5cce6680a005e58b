//! Creates self-signed certificates.

use crate::certificate::seconds_since_1970;
use rcgen::{
    CertificateParams, DistinguishedName, DnType, Error, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose, PKCS_ECDSA_P256_SHA256,
};
use std::time::{Duration, SystemTime};
use x509_parser::time::ASN1Time;

const YEAR: Duration = Duration::from_hours(365 * 24);

/// A certificate and its private key, in PEM format.
pub struct SelfSigned {
    /// The certificate.
    pub certificate: String,
    /// The private key.
    pub key: String,
}

/// Creates a certificate for these host names and IP addresses.
pub fn self_signed(hosts: Vec<String>, years: u32) -> Result<SelfSigned, Error> {
    let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256)?;
    let mut parameters = CertificateParams::new(hosts)?;
    parameters.distinguished_name = DistinguishedName::new();
    parameters.distinguished_name.push(DnType::OrganizationName, "driftless");
    // Not an authority: some clients refuse such a certificate even if they trust it.
    parameters.is_ca = IsCa::ExplicitNoCa;
    parameters.key_usages =
        vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    parameters.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let now = SystemTime::now();
    let end = now.checked_add(YEAR.saturating_mul(years)).unwrap_or(now + YEAR);
    for (field, time) in [(&mut parameters.not_before, now), (&mut parameters.not_after, end)] {
        // The format ends with the year 9999.
        if let Ok(time) = ASN1Time::from_timestamp(seconds_since_1970(time)) {
            let date = time.to_datetime();
            *field = rcgen::date_time_ymd(date.year(), date.month().into(), date.day());
        }
    }
    let certificate = parameters.self_signed(&key)?;
    Ok(SelfSigned { certificate: certificate.pem(), key: key.serialize_pem() })
}
