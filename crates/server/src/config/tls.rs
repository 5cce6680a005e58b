//! The TLS options, with etcd's rules for their combination (`client/pkg/transport/listener.go` and
//! `server/embed/config.go`).

use super::ConfigError;
use super::given::Given;
use super::values::{is_on, within};
use driftless_member::elements;
use driftless_tls::{
    AllowedNames, CipherSuite, FileRole, IdentityFiles, LoadError, TlsOptions, Versions,
};
use std::path::PathBuf;

/// The certificates for the client port or the peer port.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct TlsConfig {
    /// The files and the requirements.
    pub options: TlsOptions,
    /// The validity in years of a self-signed certificate, which is created if `options` names no
    /// certificate. `None`: none is created.
    pub self_signed_years: Option<u32>,
}

/// The names of the options of one port.
#[derive(Debug)]
pub(crate) struct TlsOptionNames {
    certificate: &'static str,
    key: &'static str,
    client_certificate: &'static str,
    client_key: &'static str,
    trusted_ca: &'static str,
    client_authentication: &'static str,
    revocations: &'static str,
    common_names: &'static str,
    host_names: &'static str,
    self_signed: &'static str,
}

pub(crate) const CLIENT_OPTIONS: TlsOptionNames = TlsOptionNames {
    certificate: "cert-file",
    key: "key-file",
    client_certificate: "client-cert-file",
    client_key: "client-key-file",
    trusted_ca: "trusted-ca-file",
    client_authentication: "client-cert-auth",
    revocations: "client-crl-file",
    common_names: "allowed-cn",
    host_names: "client-cert-allowed-hostname",
    self_signed: "auto-tls",
};

pub(crate) const PEER_OPTIONS: TlsOptionNames = TlsOptionNames {
    certificate: "peer-cert-file",
    key: "peer-key-file",
    client_certificate: "peer-client-cert-file",
    client_key: "peer-client-key-file",
    trusted_ca: "peer-trusted-ca-file",
    client_authentication: "peer-client-cert-auth",
    revocations: "peer-crl-file",
    common_names: "peer-cert-allowed-cn",
    host_names: "peer-cert-allowed-hostname",
    self_signed: "peer-auto-tls",
};

const YEARS: &str = "a number of years from 1 to 1000";
const VERSION: &str = "TLS1.2 or TLS1.3";

impl TlsOptionNames {
    /// The error for a file that cannot be used.
    pub(crate) fn error(&self, error: LoadError) -> ConfigError {
        match error {
            LoadError::File { role, path, problem } => {
                let name = match role {
                    FileRole::Key => self.key,
                    FileRole::ClientCertificate => self.client_certificate,
                    FileRole::ClientKey => self.client_key,
                    FileRole::TrustedCa => self.trusted_ca,
                    FileRole::Revocations => self.revocations,
                    _ => self.certificate,
                };
                let path = path.display().to_string();
                ConfigError::BadTlsFile { name, path, why: problem.to_string() }
            }
            LoadError::NoTrustedCa => ConfigError::Contradiction(format!(
                "--{} requires --{}, because this machine has no trusted CA certificates",
                self.client_authentication, self.trusted_ca
            )),
            error => ConfigError::Contradiction(error.to_string()),
        }
    }
}

impl TlsConfig {
    pub(super) fn from_given(
        given: &Given,
        names: &TlsOptionNames,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        let is_peer = names.certificate == PEER_OPTIONS.certificate;
        let file = |name| given.text(name).map(PathBuf::from);
        let is_set =
            |name: &&str| given.text(name).is_some_and(|text| !text.eq_ignore_ascii_case("false"));
        let requirements = [names.revocations, names.common_names, names.host_names];
        let identity = identity(given, names.certificate, names.key)?;
        let mut options = TlsOptions::default();
        (options.versions, options.cipher_suites) = protocol(given, is_peer, warnings)?;
        if is_on(given, names.self_signed)? {
            if identity.is_none() {
                let authentication = [names.trusted_ca, names.client_authentication];
                if let Some(name) = authentication.into_iter().chain(requirements).find(is_set) {
                    warnings.push(format!(
                        "--{} accepts connections without a certificate: --{name} has no effect",
                        names.self_signed
                    ));
                }
                options.accept_any_server = true;
                let validity = "self-signed-cert-validity";
                let years = within(given, validity, 1..=1000, YEARS)?.unwrap_or(1);
                return Ok(Self { options, self_signed_years: Some(years) });
            }
            warnings.push(format!(
                "--{} has no effect, because --{} is given",
                names.self_signed, names.certificate
            ));
        }
        options.identity = identity;
        if is_peer {
            options.client_identity =
                self::identity(given, names.client_certificate, names.client_key)?;
            let skips_address = is_on(given, "peer-skip-client-san-verification")?;
            options.check_client_address = options.identity.is_some() && !skips_address;
        }
        options.trusted_ca_file = file(names.trusted_ca);
        options.require_client_certificate =
            is_on(given, names.client_authentication)? || options.trusted_ca_file.is_some();
        if !options.require_client_certificate
            && options.identity.is_some()
            && let Some(name) = requirements.into_iter().find(is_set)
        {
            warnings.push(format!(
                "--{name} refuses no connection to this member, because a certificate is not \
                 required: set --{}",
                names.client_authentication
            ));
        }
        options.revocation_file = file(names.revocations);
        options.allowed_names = allowed_names(given, names)?;
        Ok(Self { options, self_signed_years: None })
    }

    /// Whether connections with TLS can be accepted.
    pub(crate) fn has_certificate(&self) -> bool {
        self.options.identity.is_some() || self.self_signed_years.is_some()
    }
}

/// The files of a certificate and its key. Both may be in one file.
fn identity(
    given: &Given,
    certificate: &'static str,
    key: &'static str,
) -> Result<Option<IdentityFiles>, ConfigError> {
    match (given.text(certificate), given.text(key)) {
        (None, None) => Ok(None),
        (Some(file), key) => Ok(Some(IdentityFiles {
            certificate: PathBuf::from(file),
            key: PathBuf::from(key.unwrap_or(file)),
        })),
        (None, Some(_)) => Err(ConfigError::Contradiction(format!(
            "--{key} requires --{certificate}, the certificate of this key"
        ))),
    }
}

fn allowed_names(given: &Given, names: &TlsOptionNames) -> Result<AllowedNames, ConfigError> {
    let list = |name| -> Option<Vec<String>> {
        given.text(name).map(|text| elements(text).map(str::to_owned).collect())
    };
    match (list(names.common_names), list(names.host_names)) {
        (None, None) => Ok(AllowedNames::Any),
        (Some(common_names), None) => Ok(AllowedNames::CommonNames(common_names)),
        (None, Some(host_names)) => Ok(AllowedNames::HostNames(host_names)),
        (Some(_), Some(_)) => Err(ConfigError::Contradiction(format!(
            "--{} and --{} exclude each other",
            names.common_names, names.host_names
        ))),
    }
}

/// The versions and cipher suites, which both ports share. `is_repeated`: the warnings were given for
/// the other port.
fn protocol(
    given: &Given,
    is_repeated: bool,
    warnings: &mut Vec<String>,
) -> Result<(Versions, Vec<CipherSuite>), ConfigError> {
    let is_13 = |name, default| match given.text(name) {
        None => Ok(default),
        Some(version) if version.eq_ignore_ascii_case("TLS1.2") => Ok(false),
        Some(version) if version.eq_ignore_ascii_case("TLS1.3") => Ok(true),
        Some(version) => {
            Err(ConfigError::BadValue { name, value: version.to_owned(), expected: VERSION })
        }
    };
    let versions = match (is_13("tls-min-version", false)?, is_13("tls-max-version", true)?) {
        (false, true) => Versions::All,
        (false, false) => Versions::Only12,
        (true, true) => Versions::Only13,
        (true, false) => {
            return Err(ConfigError::Contradiction(
                "--tls-min-version is higher than --tls-max-version".to_owned(),
            ));
        }
    };
    let Some(suites) = given.text("cipher-suites") else { return Ok((versions, Vec::new())) };
    if versions == Versions::Only13 {
        return Err(ConfigError::Contradiction(
            "--cipher-suites are for TLS 1.2, which --tls-min-version disables".to_owned(),
        ));
    }
    let supported: Vec<CipherSuite> = elements(suites).filter_map(CipherSuite::find).collect();
    // Those of TLS 1.3 are always enabled.
    let is_unknown = |name: &&str| {
        CipherSuite::find(name).is_none() && (name.contains("_WITH_") || !name.starts_with("TLS_"))
    };
    let unknown: Vec<&str> = elements(suites).filter(is_unknown).collect();
    if !unknown.is_empty() && !is_repeated {
        let names: Vec<&str> = CipherSuite::all().map(CipherSuite::name).collect();
        warnings.push(format!(
            "--cipher-suites: {} are not supported and not used. Supported are {}",
            unknown.join(", "),
            names.join(", ")
        ));
    }
    match (supported.is_empty(), versions) {
        (false, versions) => Ok((versions, supported)),
        (true, Versions::All) => Ok((Versions::Only13, Vec::new())),
        (true, _) => Err(ConfigError::BadValue {
            name: "cipher-suites",
            value: suites.to_owned(),
            expected: "a list with a supported suite, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        }),
    }
}

/// Checks that the certificates and the URLs of a port fit together. Each URL has a flag that says
/// whether it requires TLS.
pub(super) fn check_urls(
    urls: impl Iterator<Item = (bool, String)>,
    tls: &TlsConfig,
    names: &TlsOptionNames,
    warnings: &mut Vec<String>,
) -> Result<(), ConfigError> {
    let (encrypted, plain): (Vec<_>, Vec<_>) = urls.partition(|(is_tls, _)| *is_tls);
    if let Some((_, url)) = encrypted.first()
        && !tls.has_certificate()
    {
        return Err(ConfigError::Contradiction(format!(
            "{url} requires a certificate: set --{} and --{}, or --{}",
            names.certificate, names.key, names.self_signed
        )));
    }
    let plain: Vec<&str> =
        plain.iter().map(|(_, url)| &**url).filter(|url| url.starts_with("http:")).collect();
    if encrypted.is_empty() && tls.has_certificate() {
        warnings.push(format!(
            "--{} has no effect, because no URL to listen on begins with https://",
            if tls.self_signed_years.is_some() { names.self_signed } else { names.certificate }
        ));
    } else if tls.options.require_client_certificate && !plain.is_empty() {
        warnings.push(format!(
            "{} can be used without a certificate, although --{} or --{} is set",
            plain.join(", "),
            names.client_authentication,
            names.trusted_ca
        ));
    }
    Ok(())
}
