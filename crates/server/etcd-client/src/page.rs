//! Reads a page of a member's port for clients, such as `/status`.

use crate::connector::dial;
use crate::{Connector, Endpoint};
use std::io;

/// A larger page is not from a member.
const PAGE_BYTES_MAX: usize = 4 << 20;

impl Connector {
    /// The body of a page; `None` if the member has no such page. `connected` is called when the machine
    /// of the member has accepted the connection. There is no timeout.
    pub async fn page(
        &self,
        endpoint: &Endpoint,
        path: &str,
        connected: impl FnOnce(),
    ) -> io::Result<Option<Vec<u8>>> {
        let stream = dial(endpoint.as_str()).await?;
        connected();
        let stream = self.secure(stream, endpoint).await?;
        let (mut sender, connection) =
            h2::client::handshake(stream).await.map_err(io::Error::other)?;
        let scheme = if self.uses_tls(endpoint) { "https" } else { "http" };
        let request = http::Request::get(format!("{scheme}://{endpoint}{path}")).body(());
        let request = request.map_err(io::Error::other)?;
        let page = async {
            let response = sender.send_request(request, true)?.0.await?;
            if !response.status().is_success() {
                return Ok(None);
            }
            let (mut body, mut page) = (response.into_body(), Vec::new());
            while let Some(piece) = body.data().await.transpose()? {
                body.flow_control().release_capacity(piece.len())?;
                page.extend_from_slice(&piece);
                if page.len() > PAGE_BYTES_MAX {
                    return Ok(None);
                }
            }
            Ok::<_, h2::Error>(Some(page))
        };
        // The page fails when the connection ends.
        let connection = async {
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            page = page => page.map_err(io::Error::other),
            never = connection => never,
        }
    }
}
