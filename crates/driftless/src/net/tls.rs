//! Encrypts connections to peers with TLS.

use crate::net::security::{Handshake, SecureStream, Security};
use driftless_tls::FileRole;
use driftless_tls::{Stream, Tls, TlsFailure, TlsStream};
use std::any::Any;
use std::io;
use std::net::IpAddr;
use tokio::net::TcpStream;

impl Security for Tls {
    fn accept(&self, stream: TcpStream, address: Option<IpAddr>) -> Handshake<'_> {
        const NOT_TLS: &str = "it does not use TLS, which this port requires: the peer URLs of this \
                               member must begin with https://";
        Box::pin(async move { opened(Self::accept(self, stream, address).await, NOT_TLS) })
    }

    fn connect<'a>(&'a self, stream: TcpStream, authority: &'a str) -> Handshake<'a> {
        const NOT_TLS: &str = "it does not use TLS: its peer URLs must begin with http://";
        Box::pin(async move { opened(Self::connect(self, stream, authority).await, NOT_TLS) })
    }

    fn expires_at(&self) -> Option<i64> {
        let own = self
            .validities()
            .into_iter()
            .filter(|it| matches!(it.role, FileRole::Certificate | FileRole::ClientCertificate));
        own.map(|validity| validity.end).min()
    }

    fn has_certificate(&self) -> bool {
        Self::has_certificate(self)
    }

    fn requires_certificates(&self) -> bool {
        self.requires_client_certificate()
    }

    fn accepts_clients_of(&self, other: &dyn Security) -> bool {
        let other = (other as &dyn Any).downcast_ref().expect("only `Tls` implements the trait");
        driftless_tls::accepts_clients_of(self, other)
    }

    fn limits_names(&self) -> bool {
        driftless_tls::limits_names(self)
    }

    fn reload_changed_files(&self) -> io::Result<()> {
        Self::reload_changed_files(self)
    }
}

/// The result of a handshake. `not_tls` is the error if the peer does not use TLS.
fn opened(
    handshake: Result<TlsStream<TcpStream>, TlsFailure>,
    not_tls: &'static str,
) -> io::Result<Box<dyn SecureStream>> {
    match handshake {
        Ok(stream) => Ok(Box::new(Stream::Tls(Box::new(stream)))),
        Err(TlsFailure::NotTls) => Err(io::Error::new(io::ErrorKind::InvalidData, not_tls)),
        Err(failure) => Err(failure.into()),
    }
}

impl SecureStream for Stream<TcpStream> {
    fn socket(&self) -> &TcpStream {
        self.get_ref()
    }
}
