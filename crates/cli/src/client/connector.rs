//! Opens connections to members, with or without TLS. The options are those of `etcdctl`.

use super::cluster::{Endpoint, channel_builder, connect, opened};
use super::login::Credentials;
use crate::failure::{Context as _, Failure};
use clap::Args;
use driftless_server::pb::client::{ClientChannel, Login};
use driftless_server::tls::{IdentityFiles, Stream, Tls, TlsOptions};
use hyper_util::rt::TokioIo;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tonic::transport::Channel;
use tower::service_fn;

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

/// Opens connections to members.
#[derive(Clone, Debug)]
pub(crate) struct Connector {
    tls: Tls,
    /// Whether to use TLS for an endpoint without a scheme.
    by_default: bool,
    /// The user of the calls.
    credentials: Option<Credentials>,
    /// If set, all calls use this connection.
    shared: Option<Arc<OnceCell<Channel>>>,
}

/// The value of the environment variable of an option.
pub(super) fn variable(option: &str) -> Option<String> {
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
        options.application_protocols = vec!["h2"];
        let insecure_transport = match self.insecure_transport {
            Some(given) => given,
            None => switch("INSECURE_TRANSPORT")?.unwrap_or(true),
        };
        let by_default = !insecure_transport
            || options.accept_any_server
            || options.trusted_ca_file.is_some()
            || options.identity.is_some();
        let tls = Tls::load(options).map_err(|error| Failure::new(error.to_string()))?;
        tls.reload_changed_files().context("cannot watch the certificates")?;
        Ok(Connector { tls, by_default, credentials: None, shared: None })
    }
}

impl Connector {
    /// Connections on which all calls have this user.
    pub(super) fn with_credentials(self, credentials: Option<Credentials>) -> Self {
        Self { credentials, ..self }
    }

    /// Opens only one connection, for one endpoint. Behind a load balancer, another one could lead to
    /// another member.
    pub(super) fn with_one_connection(&self) -> Self {
        Self { shared: Some(Arc::default()), ..self.clone() }
    }

    /// New connections authenticate the user again, for example because users have changed.
    pub(super) async fn forget_login(&self) {
        if let Some(credentials) = &self.credentials {
            credentials.forget_token().await;
        }
    }

    /// Whether connections to this member use TLS.
    pub(crate) fn uses_tls(&self, endpoint: &Endpoint) -> bool {
        endpoint.requires_tls().unwrap_or(self.by_default)
    }

    /// Connects to a member.
    pub(crate) async fn open(&self, endpoint: &Endpoint) -> io::Result<Stream<TcpStream>> {
        let stream = TcpStream::connect(endpoint.as_str()).await?;
        stream.set_nodelay(true)?;
        if !self.uses_tls(endpoint) {
            return Ok(Stream::Plain(stream));
        }
        Ok(Stream::Tls(Box::new(self.tls.connect(stream, endpoint.as_str()).await?)))
    }

    /// Connects to a member for gRPC calls, and authenticates the user.
    pub(crate) async fn connect(
        &self,
        endpoint: &Endpoint,
        within: Duration,
    ) -> Result<ClientChannel, String> {
        let open = || self.connect_channel(endpoint, within);
        let channel = match &self.shared {
            Some(shared) => shared.get_or_try_init(open).await?.clone(),
            None => open().await?,
        };
        let login = match &self.credentials {
            Some(credentials) => credentials.log_in(&channel, within).await?,
            None => Login::Anonymous,
        };
        Ok(ClientChannel::new(channel, login))
    }

    async fn connect_channel(
        &self,
        endpoint: &Endpoint,
        within: Duration,
    ) -> Result<Channel, String> {
        if !self.uses_tls(endpoint) {
            return connect(endpoint, within).await;
        }
        let origin = format!("https://{endpoint}").parse();
        let origin = origin.map_err(|error: http::uri::InvalidUri| error.to_string())?;
        let builder = channel_builder(endpoint, within)?.origin(origin);
        // With `shared`, the connection would keep itself alive.
        let (connector, endpoint) = (Self { shared: None, ..self.clone() }, endpoint.clone());
        let open = service_fn(move |_| {
            let (connector, endpoint) = (connector.clone(), endpoint.clone());
            async move { connector.open(&endpoint).await.map(TokioIo::new) }
        });
        opened(within, builder.connect_with_connector(open)).await
    }
}
