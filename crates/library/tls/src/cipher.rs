//! Protocol versions and cipher suites.

use rustls::SupportedProtocolVersion;
use rustls::crypto::CryptoProvider;
use rustls::crypto::aws_lc_rs::{ALL_CIPHER_SUITES, default_provider};
use rustls::version::{TLS12, TLS13};
use std::sync::Arc;

/// The enabled versions of the protocol. Older versions are insecure and not supported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Versions {
    /// TLS 1.2 and 1.3.
    #[default]
    All,
    /// TLS 1.2.
    Only12,
    /// TLS 1.3.
    Only13,
}

/// A cipher suite for TLS 1.2.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct CipherSuite(rustls::CipherSuite);

impl CipherSuite {
    /// All supported cipher suites.
    pub fn all() -> impl Iterator<Item = Self> {
        let suites = ALL_CIPHER_SUITES.iter().filter(|suite| suite.tls13().is_none());
        suites.map(|suite| Self(suite.suite()))
    }

    /// Finds a suite by its standard name, such as `TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256`.
    pub fn find(name: &str) -> Option<Self> {
        // etcd also accepts two older names that lack the hash.
        let is_named = |suite: &Self| {
            suite.name() == name || suite.name().strip_suffix("_SHA256") == Some(name)
        };
        Self::all().find(is_named)
    }

    /// The standard name.
    pub fn name(self) -> &'static str {
        self.0.as_str().unwrap_or_default()
    }
}

static VERSIONS: [&SupportedProtocolVersion; 2] = [&TLS12, &TLS13];

impl Versions {
    pub(crate) fn supported(self) -> &'static [&'static SupportedProtocolVersion] {
        match self {
            Self::All => &VERSIONS,
            Self::Only12 => &VERSIONS[..1],
            Self::Only13 => &VERSIONS[1..],
        }
    }
}

/// The cryptography, with these suites for TLS 1.2. If there are none, all are enabled.
pub(crate) fn provider(suites: &[CipherSuite]) -> Arc<CryptoProvider> {
    let mut provider = default_provider();
    if !suites.is_empty() {
        provider.cipher_suites.retain(|suite| {
            suite.tls13().is_some() || suites.contains(&CipherSuite(suite.suite()))
        });
    }
    Arc::new(provider)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn suites_are_found_by_both_names() {
        let suite = CipherSuite::find("TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256").unwrap();
        assert_eq!(suite.name(), "TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256");
        let old_name = CipherSuite::find("TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305").unwrap();
        assert_eq!(old_name.name(), "TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256");
        assert_eq!(CipherSuite::find("TLS_AES_128_GCM_SHA256"), None, "it is for TLS 1.3");
        assert_eq!(CipherSuite::find("TLS_RSA_WITH_RC4_128_SHA"), None);
        let of = |suites: &[CipherSuite]| provider(suites).cipher_suites.len();
        assert_eq!(of(&[]), ALL_CIPHER_SUITES.len());
        assert_eq!(of(&[suite]), ALL_CIPHER_SUITES.len() - CipherSuite::all().count() + 1);
    }
}
