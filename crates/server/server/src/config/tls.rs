//! The TLS options, with etcd's rules for their combination (`client/pkg/transport/listener.go` and
//! `server/embed/config.go`).

use super::flag::{Flag, Setting};
use super::given::Given;
use super::values::TlsVersion::{Tls12, Tls13};
use super::{ConfigError, options, unsupported};
use driftless_server_data::elements;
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
    pub(crate) self_signed_years: Option<u32>,
}

type FileOption = Setting<Option<PathBuf>>;

/// The options of one port.
pub(crate) struct TlsOptionNames {
    certificate: &'static FileOption,
    key: &'static FileOption,
    client_certificate: &'static FileOption,
    client_key: &'static FileOption,
    trusted_ca: &'static FileOption,
    client_authentication: &'static Setting<bool>,
    revocations: &'static FileOption,
    common_names: &'static Setting<Option<Vec<String>>>,
    host_names: &'static Setting<Option<Vec<String>>>,
    self_signed: &'static Setting<bool>,
}

pub(crate) const CLIENT_OPTIONS: TlsOptionNames = TlsOptionNames {
    certificate: &options::CERT_FILE,
    key: &options::KEY_FILE,
    client_certificate: &unsupported::CLIENT_CERT_FILE,
    client_key: &unsupported::CLIENT_KEY_FILE,
    trusted_ca: &options::TRUSTED_CA_FILE,
    client_authentication: &options::CLIENT_CERT_AUTH,
    revocations: &options::CLIENT_CRL_FILE,
    common_names: &options::ALLOWED_CN,
    host_names: &options::CLIENT_CERT_ALLOWED_HOSTNAME,
    self_signed: &options::AUTO_TLS,
};

pub(crate) const PEER_OPTIONS: TlsOptionNames = TlsOptionNames {
    certificate: &options::PEER_CERT_FILE,
    key: &options::PEER_KEY_FILE,
    client_certificate: &options::PEER_CLIENT_CERT_FILE,
    client_key: &options::PEER_CLIENT_KEY_FILE,
    trusted_ca: &options::PEER_TRUSTED_CA_FILE,
    client_authentication: &options::PEER_CLIENT_CERT_AUTH,
    revocations: &options::PEER_CRL_FILE,
    common_names: &options::PEER_CERT_ALLOWED_CN,
    host_names: &options::PEER_CERT_ALLOWED_HOSTNAME,
    self_signed: &options::PEER_AUTO_TLS,
};

impl TlsOptionNames {
    /// The name of the option for a file.
    pub(crate) fn of_file(&self, role: FileRole) -> &'static str {
        let option = match role {
            FileRole::Key => self.key,
            FileRole::ClientCertificate => self.client_certificate,
            FileRole::ClientKey => self.client_key,
            FileRole::TrustedCa => self.trusted_ca,
            FileRole::Revocations => self.revocations,
            _ => self.certificate,
        };
        option.name
    }

    fn is_for_peers(&self) -> bool {
        self.certificate.name == options::PEER_CERT_FILE.name
    }

    fn needs_ca(&self, requirement: &str) -> ConfigError {
        ConfigError::Contradiction(format!(
            "--{requirement} requires --{}, the CA whose certificates this member accepts",
            self.trusted_ca.name
        ))
    }

    /// The error for a file that cannot be used.
    pub(crate) fn error(&self, error: LoadError) -> ConfigError {
        match error {
            LoadError::File { role, path, problem } => {
                let path = path.display().to_string();
                ConfigError::BadTlsFile { name: self.of_file(role), path, why: problem.to_string() }
            }
            LoadError::NoClientCa => self.needs_ca(self.client_authentication.name),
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
        let is_peer = names.is_for_peers();
        let is_set =
            |flag: &&Flag| given.text(flag).is_some_and(|text| !text.eq_ignore_ascii_case("false"));
        let requirements: [&Flag; 3] = [names.revocations, names.common_names, names.host_names];
        let identity = identity(given, names.certificate, names.key)?;
        let mut options = TlsOptions::default();
        (options.versions, options.cipher_suites) = protocol(given, is_peer, warnings)?;
        let authentication: [&Flag; 2] = [names.client_authentication, names.trusted_ca];
        let requirement = authentication.into_iter().chain(requirements).find(is_set);

        let mut self_signed_years = None;
        if given.get(names.self_signed)? && identity.is_none() {
            options.accept_any_server = true;
            self_signed_years = Some(given.get(&options::SELF_SIGNED_CERT_VALIDITY)?);
        } else if given.get(names.self_signed)? {
            warnings.push(format!(
                "--{} has no effect, because --{} is given",
                names.self_signed.name, names.certificate.name
            ));
        }
        // The other members have self-signed certificates too, which no CA vouches for.
        if is_peer && self_signed_years.is_some() {
            warnings.extend(requirement.map(|Flag { name, .. }| {
                format!(
                    "--{} accepts connections without a certificate: --{name} has no effect",
                    names.self_signed.name
                )
            }));
            return Ok(Self { options, self_signed_years });
        }

        options.identity = identity;
        if is_peer {
            options.client_identity =
                self::identity(given, names.client_certificate, names.client_key)?;
            let skips_address = given.get(&options::PEER_SKIP_CLIENT_SAN_VERIFICATION)?;
            options.check_client_address = options.identity.is_some() && !skips_address;
        }
        options.trusted_ca_file = given.get(names.trusted_ca)?;
        if let Some(Flag { name, .. }) =
            requirement.filter(|_| !is_peer && options.trusted_ca_file.is_none())
        {
            return Err(names.needs_ca(name));
        }
        options.require_client_certificate =
            given.get(names.client_authentication)? || options.trusted_ca_file.is_some();
        if !options.require_client_certificate
            && options.identity.is_some()
            && let Some(Flag { name, .. }) = requirements.into_iter().find(is_set)
        {
            warnings.push(format!(
                "--{name} refuses no connection to this member, because a certificate is not \
                 required: set --{}",
                names.client_authentication.name
            ));
        }
        options.revocation_file = given.get(names.revocations)?;
        options.allowed_names = allowed_names(given, names)?;
        Ok(Self { options, self_signed_years })
    }

    /// Whether connections with TLS can be accepted.
    pub(crate) fn has_certificate(&self) -> bool {
        self.options.identity.is_some() || self.self_signed_years.is_some()
    }
}

/// The files of a certificate and its key. Both may be in one file.
fn identity(
    given: &Given,
    certificate: &FileOption,
    key: &FileOption,
) -> Result<Option<IdentityFiles>, ConfigError> {
    match (given.get(certificate)?, given.get(key)?) {
        (None, None) => Ok(None),
        (Some(certificate), key) => {
            Ok(Some(IdentityFiles { key: key.unwrap_or_else(|| certificate.clone()), certificate }))
        }
        (None, Some(_)) => Err(ConfigError::Contradiction(format!(
            "--{} requires --{}, the certificate of this key",
            key.name, certificate.name
        ))),
    }
}

fn allowed_names(given: &Given, names: &TlsOptionNames) -> Result<AllowedNames, ConfigError> {
    match (given.get(names.common_names)?, given.get(names.host_names)?) {
        (None, None) => Ok(AllowedNames::Any),
        (Some(common_names), None) => Ok(AllowedNames::CommonNames(common_names)),
        (None, Some(host_names)) => Ok(AllowedNames::HostNames(host_names)),
        (Some(_), Some(_)) => Err(ConfigError::Contradiction(format!(
            "--{} and --{} exclude each other",
            names.common_names.name, names.host_names.name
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
    let versions =
        match (given.get(&options::TLS_MIN_VERSION)?, given.get(&options::TLS_MAX_VERSION)?) {
            (Tls12, None | Some(Tls13)) => Versions::All,
            (Tls12, Some(Tls12)) => Versions::Only12,
            (Tls13, None | Some(Tls13)) => Versions::Only13,
            (Tls13, Some(Tls12)) => {
                return Err(ConfigError::Contradiction(
                    "--tls-min-version is higher than --tls-max-version".to_owned(),
                ));
            }
        };
    let Some(suites) = given.text(&options::CIPHER_SUITES) else {
        return Ok((versions, Vec::new()));
    };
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
        (true, _) => Err(options::CIPHER_SUITES.invalid(
            suites,
            "a list with a supported suite, such as TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256",
        )),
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
            names.certificate.name, names.key.name, names.self_signed.name
        )));
    }
    // The peers need this combination while they change to TLS.
    if encrypted.is_empty() && tls.options.require_client_certificate && !names.is_for_peers() {
        return Err(ConfigError::Contradiction(format!(
            "--{} asks clients for certificates, but no URL in --listen-client-urls begins with https:// or unixs://, \
             so every client would be admitted: change the URLs, or remove that option and --{}",
            names.trusted_ca.name, names.client_authentication.name
        )));
    }
    let plain: Vec<&str> =
        plain.iter().map(|(_, url)| &**url).filter(|url| url.starts_with("http:")).collect();
    if encrypted.is_empty() && tls.has_certificate() {
        warnings.push(format!(
            "--{} has no effect, because no URL to listen on begins with https://",
            if tls.self_signed_years.is_some() {
                names.self_signed.name
            } else {
                names.certificate.name
            }
        ));
    } else if tls.options.require_client_certificate && !plain.is_empty() {
        warnings.push(format!(
            "{} can be used without a certificate, although --{} or --{} is set",
            plain.join(", "),
            names.client_authentication.name,
            names.trusted_ca.name
        ));
    }
    Ok(())
}
