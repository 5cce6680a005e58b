//! Opens connections to members, with or without TLS.

use crate::NoAnswer;
use crate::login::Credentials;
use crate::{Endpoint, Error};
use driftless_etcd_api as pb;
use driftless_etcd_api::client::{ClientChannel, HealthClient, Login};
use driftless_tls::{Stream, Tls, TlsOptions};
use driftless_url::{canonical, socket_name};
use hyper_util::rt::TokioIo;
use std::error::Error as _;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::TcpStream;
use tokio::sync::OnceCell;
use tokio::time::timeout;
use tonic::transport::Channel;
use tower::service_fn;

/// How often a connection is checked while a call waits.
const KEEPALIVE: Duration = Duration::from_secs(10);

/// A connection, or the reason why there is none. It is boxed so that only this package compiles the
/// code that connects.
type Connecting<'a, T> = Pin<Box<dyn Future<Output = Result<T, NoAnswer>> + Send + 'a>>;

/// Opens connections to members.
#[derive(Clone, Debug)]
pub struct Connector {
    tls: Tls,
    /// Whether to use TLS for an endpoint without a scheme.
    by_default: bool,
    /// The user of the calls.
    credentials: Option<Credentials>,
    /// If set, it replaces the timeout of the calls for connecting.
    dial_timeout: Option<Duration>,
    /// If set, all calls use this connection.
    shared: Option<Arc<OnceCell<Channel>>>,
}

impl Connector {
    /// Loads the certificates. When their files are replaced, new connections use the new ones.
    ///
    /// Endpoints without a scheme use TLS if `options` name a file or accept any server.
    pub fn new(mut options: TlsOptions) -> Result<Self, Error> {
        options.application_protocols = vec!["h2"];
        let by_default = options.accept_any_server
            || options.trusted_ca_file.is_some()
            || options.identity.is_some();
        let tls = Tls::load(options).map_err(|error| Error::Certificates(Box::new(error)))?;
        tls.reload_changed_files().map_err(Error::CertificateWatch)?;
        Ok(Self { tls, by_default, credentials: None, dial_timeout: None, shared: None })
    }

    /// Uses TLS for all endpoints without a scheme.
    #[must_use]
    pub fn with_tls_by_default(self) -> Self {
        Self { by_default: true, ..self }
    }

    /// Makes all calls as this user, if the cluster has authentication enabled.
    #[must_use]
    pub fn with_user(self, name: String, password: String) -> Self {
        Self { credentials: Some(Credentials::new(name, password)), ..self }
    }

    /// Limits the time to connect to a member. The default is the timeout of the calls.
    #[must_use]
    pub fn with_dial_timeout(self, dial_timeout: Duration) -> Self {
        Self { dial_timeout: Some(dial_timeout), ..self }
    }

    /// Opens only one connection, for one endpoint. Behind a load balancer, another one could lead to
    /// another member.
    pub(crate) fn with_one_connection(&self) -> Self {
        Self { shared: Some(Arc::default()), ..self.clone() }
    }

    /// New connections authenticate the user again, for example because users have changed.
    pub async fn forget_login(&self) {
        if let Some(credentials) = &self.credentials {
            credentials.forget_token().await;
        }
    }

    /// Whether connections to this member use TLS.
    pub fn uses_tls(&self, endpoint: &Endpoint) -> bool {
        endpoint.requires_tls().unwrap_or(self.by_default)
    }

    /// Connects to a member.
    pub async fn open(&self, endpoint: &Endpoint) -> io::Result<Stream<TcpStream>> {
        self.secure(dial(endpoint.as_str()).await?, endpoint).await
    }

    /// Whether the server at `endpoint` has a certificate that is valid for `other`.
    pub async fn has_certificate_of(&self, endpoint: &Endpoint, other: &Endpoint) -> bool {
        let Ok(stream) = dial(endpoint.as_str()).await else { return false };
        self.uses_tls(other) && self.secure(stream, other).await.is_ok()
    }

    /// Begins TLS on a new connection, if the endpoint needs it.
    pub(crate) async fn secure(
        &self,
        stream: TcpStream,
        endpoint: &Endpoint,
    ) -> io::Result<Stream<TcpStream>> {
        stream.set_nodelay(true)?;
        if !self.uses_tls(endpoint) {
            return Ok(Stream::Plain(stream));
        }
        Ok(Stream::Tls(Box::new(self.tls.connect(stream, endpoint.as_str()).await?)))
    }

    /// Connects to a member for gRPC calls, and authenticates the user.
    pub fn connect<'a>(
        &'a self,
        endpoint: &'a Endpoint,
        within: Duration,
    ) -> Connecting<'a, ClientChannel> {
        Box::pin(
            async move { self.authenticated(self.channel(endpoint, within).await?, within).await },
        )
    }

    /// Authenticates the user, for calls on a connection from [`Self::open`].
    pub fn log_in<'a>(&'a self, endpoint: &'a Endpoint, within: Duration) -> Connecting<'a, Login> {
        Box::pin(async move {
            let Some(credentials) = &self.credentials else { return Ok(Login::Anonymous) };
            credentials.log_in(&self.channel(endpoint, within).await?, within).await
        })
    }

    pub(crate) fn authenticated(
        &self,
        channel: Channel,
        within: Duration,
    ) -> Connecting<'_, ClientChannel> {
        Box::pin(async move {
            let login = match &self.credentials {
                Some(credentials) => credentials.log_in(&channel, within).await?,
                None => Login::Anonymous,
            };
            Ok(ClientChannel::new(channel, login))
        })
    }

    /// Connects, and waits for any answer of the member. A health check needs no user and no leader.
    pub(crate) async fn probe(
        &self,
        endpoint: &Endpoint,
        within: Duration,
    ) -> Result<Channel, NoAnswer> {
        let within = self.dial_timeout.unwrap_or(within);
        let probing = async {
            let channel = self.channel(endpoint, within).await?;
            let mut client = HealthClient::new(channel.clone());
            match client.check(pb::HealthCheckRequest::default()).await {
                // An error without a source comes from the member.
                Err(status) if status.source().is_some() => Err(NoAnswer::of_status(&status)),
                _ => Ok(channel),
            }
        };
        let probed = timeout(within, probing).await;
        probed.unwrap_or_else(|_| {
            Err(NoAnswer::Other(format!("no answer within {} s", within.as_secs_f64())))
        })
    }

    async fn channel(&self, endpoint: &Endpoint, within: Duration) -> Result<Channel, NoAnswer> {
        let open = || self.connect_channel(endpoint, self.dial_timeout.unwrap_or(within));
        match &self.shared {
            Some(shared) => shared.get_or_try_init(open).await.cloned(),
            None => open().await,
        }
    }

    async fn connect_channel(
        &self,
        endpoint: &Endpoint,
        within: Duration,
    ) -> Result<Channel, NoAnswer> {
        if !self.uses_tls(endpoint) {
            return connect(endpoint, within).await;
        }
        let origin = format!("https://{endpoint}").parse();
        let origin =
            origin.map_err(|error: http::uri::InvalidUri| NoAnswer::Other(error.to_string()))?;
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

/// Opens a TCP connection to `host:port`.
pub(crate) async fn dial(address: &str) -> io::Result<TcpStream> {
    TcpStream::connect(socket_name(address)?).await
}

/// Connects to a member without TLS.
pub fn connect(endpoint: &Endpoint, within: Duration) -> Connecting<'_, Channel> {
    Box::pin(async move { opened(within, channel_builder(endpoint, within)?.connect()).await })
}

/// The options of a connection to this member.
fn channel_builder(
    endpoint: &Endpoint,
    within: Duration,
) -> Result<tonic::transport::Endpoint, NoAnswer> {
    let builder = tonic::transport::Endpoint::from_shared(canonical(&format!("http://{endpoint}")))
        .map_err(|error| NoAnswer::Other(error.to_string()))?
        .connect_timeout(within)
        .tcp_nodelay(true)
        .http2_keep_alive_interval(KEEPALIVE)
        .keep_alive_timeout(KEEPALIVE)
        .initial_stream_window_size(1 << 20)
        // Only the windows of the streams limit the unread data. The crate `h2` closes the connection if its small unread
        // frames, at 256 bytes each, exceed half of this window.
        .initial_connection_window_size(1 << 30);
    Ok(builder)
}

/// Waits for a connection.
async fn opened(
    within: Duration,
    connecting: impl Future<Output = Result<Channel, tonic::transport::Error>>,
) -> Result<Channel, NoAnswer> {
    match timeout(within, connecting).await {
        Ok(Ok(channel)) => Ok(channel),
        Ok(Err(error)) => Err(NoAnswer::of_transport(&error)),
        Err(_) => Err(NoAnswer::Other(format!("no connection within {} s", within.as_secs_f64()))),
    }
}

/// Whether a member accepts connections at its peer address. A witness has no address for
/// clients, so no other information is available.
pub async fn accepts_connections(member: &pb::Member, within: Duration) -> io::Result<()> {
    let mut reached = Err(io::ErrorKind::AddrNotAvailable.into());
    for url in &member.peer_urls {
        let Ok(endpoint) = url.parse::<Endpoint>() else { continue };
        let calling = dial(endpoint.as_str());
        reached = timeout(within, calling).await.unwrap_or(Err(io::ErrorKind::TimedOut.into()));
        if reached.is_ok() {
            break;
        }
    }
    reached.map(drop)
}
