//! Accepts and opens connections.

use crate::certificate::Usage;
use crate::config::Config;
use crate::failure::TlsFailure;
use crate::reload::Tls;
use crate::revocation::Revocable;
use crate::stream::TlsStream;
use rustls::pki_types::ServerName;
use rustls::{CommonState, HandshakeKind};
use std::net::IpAddr;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::{TlsAcceptor, TlsConnector};

impl Tls {
    /// Accepts the connection of a client. `address` is the client's address, if it has any.
    ///
    /// There is no time limit. A server with many clients passes this to [`in_turns`](crate::in_turns).
    pub async fn accept<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
        address: Option<IpAddr>,
    ) -> Result<TlsStream<S>, TlsFailure> {
        let config = self.config();
        let server = config.server.clone().ok_or(TlsFailure::NoCertificate)?;
        let stream = TlsAcceptor::from(server).accept(Revocable::new(socket)).await?;
        let (_, session) = stream.get_ref();
        verify_if_resumed(&config, session, Usage::Client)?;
        if self.options().check_client_address
            && let (Some(address), Some([certificate, ..])) = (address, session.peer_certificates())
        {
            config.verified_addresses.check(address, certificate).await?;
        }
        Ok(self.watch_revocations(stream.into()))
    }

    /// Opens a connection to the server at `authority`: `host:port`, or the path of a Unix socket.
    /// The server's certificate must be valid for the host name, or for the name of the file.
    ///
    /// There is no time limit.
    pub async fn connect<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        socket: S,
        authority: &str,
    ) -> Result<TlsStream<S>, TlsFailure> {
        let name = self.options().server_name.as_deref().unwrap_or_else(|| server_name(authority));
        let name = ServerName::try_from(name.to_owned())
            .map_err(|_| TlsFailure::HostName(name.to_owned()))?;
        let config = self.config();
        let client = config.client(self.options()).map_err(TlsFailure::Load)?;
        let stream = TlsConnector::from(client).connect(name, Revocable::new(socket)).await?;
        if !self.options().accept_any_server {
            verify_if_resumed(&config, stream.get_ref().1, Usage::Server)?;
        }
        Ok(self.watch_revocations(stream.into()))
    }
}

fn verify_if_resumed(
    config: &Config,
    session: &CommonState,
    usage: Usage,
) -> Result<(), TlsFailure> {
    if session.handshake_kind() != Some(HandshakeKind::Resumed) {
        return Ok(());
    }
    let presented = session.peer_certificates().unwrap_or_default();
    config.verify_again(presented, usage).map_err(TlsFailure::Refused)
}

/// The name for which the certificate of a server must be valid.
fn server_name(authority: &str) -> &str {
    if let Some((_, file)) = authority.rsplit_once('/') {
        return file;
    }
    let host = authority.rsplit_once(':').map_or(authority, |(host, _)| host);
    // A certificate has no zones.
    host.trim_start_matches('[').split([']', '%']).next().unwrap_or(host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_server_name_is_the_host_or_the_name_of_the_file() {
        for (authority, expected) in [
            ("member-1:2380", "member-1"),
            ("10.0.0.1:2380", "10.0.0.1"),
            ("[::1]:2380", "::1"),
            ("[fe80::1%25eth0]:2380", "fe80::1"),
            ("/run/driftless/member-1", "member-1"),
        ] {
            assert_eq!(server_name(authority), expected);
        }
    }
}
