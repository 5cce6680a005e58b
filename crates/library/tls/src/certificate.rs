//! The fields of a certificate that `rustls` does not expose.

use std::net::IpAddr;
use std::time::{SystemTime, UNIX_EPOCH};
use x509_parser::asn1_rs::Tag;
use x509_parser::prelude::{GeneralName, X509Certificate, X509Version};
use x509_parser::public_key::PublicKey;

/// The purpose for which a certificate is presented.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usage {
    Server,
    Client,
}

/// A parsed certificate.
pub(crate) struct Certificate<'a>(pub(crate) X509Certificate<'a>);

/// The host names and addresses for which a certificate is valid.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Hosts {
    pub(crate) names: Vec<String>,
    pub(crate) addresses: Vec<IpAddr>,
}

impl Hosts {
    /// Whether one of them matches a host name or an address, as in Go's `VerifyHostname`. Unlike in
    /// `webpki`, one label after a wildcard is enough, as for the pods of a service in Kubernetes.
    pub(crate) fn matches(&self, host: &str) -> bool {
        if let Ok(address) = host.parse::<IpAddr>() {
            return self.addresses.iter().any(|it| it.to_canonical() == address.to_canonical());
        }
        let host = host.strip_suffix('.').unwrap_or(host);
        let domain = host.split_once('.').filter(|(first, _)| !first.is_empty()).map(|it| it.1);
        self.names.iter().any(|name| match (name.strip_prefix("*."), domain) {
            (Some(wildcard), Some(domain)) => wildcard.eq_ignore_ascii_case(domain),
            _ => !host.is_empty() && name.eq_ignore_ascii_case(host),
        })
    }
}

impl<'a> Certificate<'a> {
    /// `None` if it is invalid.
    pub(crate) fn parse(der: &'a [u8]) -> Option<Self> {
        let (rest, certificate) = x509_parser::parse_x509_certificate(der).ok()?;
        rest.is_empty().then_some(Self(certificate))
    }

    /// The common name of the subject. If there are several, the last one, as in Go.
    pub(crate) fn common_name(&self) -> Option<String> {
        let name = self.0.subject().iter_common_name().last()?;
        let bytes = name.as_slice();
        match name.attr_value().tag() {
            Tag::TeletexString => Some(bytes.iter().copied().map(char::from).collect()),
            Tag::BmpString => {
                let (units, []) = bytes.as_chunks() else { return None };
                let units = units.iter().copied().map(u16::from_be_bytes);
                char::decode_utf16(units).map(Result::ok).collect()
            }
            _ => name.as_str().ok().map(str::to_owned),
        }
    }

    /// Whether it may have extensions. `openssl x509 -req` creates certificates of version 1 by default.
    pub(crate) fn is_version_3(&self) -> bool {
        self.0.version() == X509Version::V3
    }

    /// Whether its key is one of RSA that is too short for `rustls`.
    pub(crate) fn has_short_key(&self) -> bool {
        let Ok(PublicKey::RSA(key)) = self.0.public_key().parsed() else { return false };
        let mut bytes = key.modulus.iter().skip_while(|byte| **byte == 0);
        let first_bits = bytes.next().map_or(0, |byte| 8 - byte.leading_zeros() as usize);
        first_bits + 8 * bytes.count() < 2048
    }

    pub(crate) fn serial_number(&self) -> &[u8] {
        self.0.raw_serial()
    }

    /// The last second in which it is valid, since 1970.
    pub(crate) fn end(&self) -> i64 {
        self.0.validity().not_after.timestamp()
    }

    /// The first second in which it is valid, since 1970.
    pub(crate) fn start(&self) -> i64 {
        self.0.validity().not_before.timestamp()
    }

    /// `None` if they are invalid.
    pub(crate) fn hosts(&self) -> Option<Hosts> {
        let mut hosts = Hosts::default();
        let extension = self.0.subject_alternative_name().ok()?;
        for name in extension.iter().flat_map(|extension| &extension.value.general_names) {
            match name {
                GeneralName::DNSName(name) => hosts.names.push((*name).to_owned()),
                GeneralName::IPAddress(bytes) => hosts.addresses.push(address(bytes)?),
                GeneralName::Invalid(..) => return None,
                _ => {}
            }
        }
        Some(hosts)
    }
}

/// The `SubjectPublicKeyInfo` of a certificate in DER format. `None` if it is none.
pub fn public_key(certificate: &[u8]) -> Option<&[u8]> {
    Some(Certificate::parse(certificate)?.0.tbs_certificate.subject_pki.raw)
}

pub(crate) fn seconds_since_1970(time: SystemTime) -> i64 {
    let seconds = time.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    seconds.try_into().unwrap_or(i64::MAX)
}

/// The address with these bytes, in network order.
fn address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}
