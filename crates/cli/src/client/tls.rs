//! The TLS options of the client commands, which are those of `etcdctl`.

use crate::failure::{Context as _, Failure};
use clap::Args;
use driftless_etcd_client::Connector;
use driftless_tls::{IdentityFiles, TlsOptions};
use std::path::PathBuf;

/// The TLS options. Each has an environment variable, such as `DRIFTLESS_CACERT` or `ETCDCTL_CACERT`.
#[derive(Args)]
pub(crate) struct TlsArguments {
    /// Connect with TLS, and trust members whose certificates are from these CAs
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    cacert: Option<PathBuf>,
    /// The certificate of this client
    #[arg(long, value_name = "FILE", help_heading = "TLS")]
    cert: Option<PathBuf>,
    /// Its private key [default: the file of --cert]
    #[arg(id = "private_key", long = "key", value_name = "FILE", help_heading = "TLS")]
    key: Option<PathBuf>,
    /// Connect with TLS, and do not check the certificates of members. For tests only
    #[arg(long, help_heading = "TLS")]
    insecure_skip_tls_verify: bool,
    /// With `false`, connect with TLS also if no other option or endpoint asks for it
    #[arg(
        long,
        value_name = "BOOL",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "true",
        help_heading = "TLS"
    )]
    insecure_transport: Option<bool>,
}

/// The value of the environment variable of an option.
pub(crate) fn variable(option: &str) -> Option<String> {
    let value = |prefix| std::env::var(format!("{prefix}_{option}")).ok();
    ["DRIFTLESS", "ETCDCTL"].into_iter().filter_map(value).find(|value| !value.trim().is_empty())
}

impl TlsArguments {
    /// The options for the source of `follow`, where other files may be needed.
    pub(super) fn for_source(
        &self,
        cacert: Option<&PathBuf>,
        cert: Option<&PathBuf>,
        key: Option<&PathBuf>,
    ) -> Self {
        let (own_cert, own_key) = match cert {
            Some(_) => (cert, key),
            None => (self.cert.as_ref(), self.key.as_ref()),
        };
        Self {
            cacert: cacert.or(self.cacert.as_ref()).cloned(),
            cert: own_cert.cloned(),
            key: own_key.cloned(),
            ..*self
        }
    }

    /// Loads the certificates. When their files are replaced, new connections use the new ones.
    pub(crate) fn connector(&self) -> Result<Connector, Failure> {
        let file = |given: &Option<PathBuf>, option| {
            given.clone().or_else(|| variable(option).map(PathBuf::from))
        };
        let switch = |option| match variable(option) {
            Some(value) => value.trim().parse().map(Some).context(format!("ETCDCTL_{option}")),
            None => Ok(None),
        };
        let mut options = TlsOptions::default();
        options.trusted_ca_file = file(&self.cacert, "CACERT");
        options.identity = match (file(&self.cert, "CERT"), file(&self.key, "KEY")) {
            (Some(certificate), key) => {
                let key = key.unwrap_or_else(|| certificate.clone());
                Some(IdentityFiles { certificate, key })
            }
            (None, Some(_)) => {
                return Err(Failure::new("--key requires --cert, the certificate of this key"));
            }
            (None, None) => None,
        };
        options.accept_any_server =
            self.insecure_skip_tls_verify || switch("INSECURE_SKIP_TLS_VERIFY")?.unwrap_or(false);
        let insecure_transport = match self.insecure_transport {
            Some(given) => given,
            None => switch("INSECURE_TRANSPORT")?.unwrap_or(true),
        };
        let connector = Connector::new(options)?;
        Ok(if insecure_transport { connector } else { connector.with_tls_by_default() })
    }
}
