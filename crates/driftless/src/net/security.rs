//! Encrypted connections to peers. The links depend only on the traits here, which the feature `tls`
//! implements.

use crate::net::address::Address;
use std::any::Any;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

/// Encrypts connections to peers.
pub(crate) trait Security: Any + Send + Sync {
    /// Accepts the connection of a peer with this address. (A Unix socket has none.)
    fn accept(&self, stream: TcpStream, address: Option<IpAddr>) -> Handshake<'_>;

    /// Opens a connection to the peer whose certificate is valid for `authority`.
    fn connect<'a>(&'a self, stream: TcpStream, authority: &'a str) -> Handshake<'a>;

    /// Whether connections can be accepted.
    fn has_certificate(&self) -> bool;

    /// Whether a peer must present a certificate of a trusted authority.
    fn requires_certificates(&self) -> bool;

    /// Whether it could accept the certificates that `other` demands from its clients.
    fn accepts_clients_of(&self, other: &dyn Security) -> bool;

    /// Whether that certificate must also have one of a list of names.
    fn limits_names(&self) -> bool;

    /// When the first of its own certificates expires, in seconds since 1970.
    fn expires_at(&self) -> Option<i64>;

    /// Loads certificates again when they change.
    fn reload_changed_files(&self) -> io::Result<()>;
}

/// A handshake. A refusal has the kind [`io::ErrorKind::InvalidData`].
/// It is `Sync`, so that the future of [`lookup`](crate::lookup()) is.
pub(crate) type Handshake<'a> =
    Pin<Box<dyn Future<Output = io::Result<Box<dyn SecureStream>>> + Send + Sync + 'a>>;

/// An encrypted connection.
pub(crate) trait SecureStream: AsyncRead + AsyncWrite + Unpin + Send + Sync {
    /// The socket below.
    fn socket(&self) -> &TcpStream;
}

/// A connection to a peer.
pub(crate) enum Connection {
    Plain(TcpStream),
    Secure(Box<dyn SecureStream>),
}

impl Connection {
    /// Encrypts a new connection to `address`, if its scheme or the options ask for that.
    pub(crate) async fn open(
        stream: TcpStream,
        address: &Address<'_>,
        security: Option<&dyn Security>,
    ) -> io::Result<Self> {
        if !address.uses_tls(security.is_some_and(Security::has_certificate)) {
            return Ok(Self::Plain(stream));
        }
        let Some(security) = security else { return Err(no_tls(address)) };
        security.connect(stream, address.authority()).await.map(Self::Secure)
    }

    pub(crate) fn socket(&self) -> &TcpStream {
        match self {
            Self::Plain(stream) => stream,
            Self::Secure(stream) => stream.socket(),
        }
    }
}

/// The error for an address that requires TLS, if this member has no options for it.
pub(crate) fn no_tls(address: &Address<'_>) -> io::Error {
    let text = format!(
        "{} requires TLS, and this member has no certificate: configure one, or use a URL without \
         TLS",
        address.text
    );
    io::Error::new(io::ErrorKind::Unsupported, text)
}
