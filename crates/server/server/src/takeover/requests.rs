//! Requests in HTTP to the peer port of another member.

use super::sockets::{Connection, connect};
use crate::config::Url;
use driftless::Tls;
use driftless_etcd_client::fetch_body;
use http::header::CONTENT_LENGTH;
use http::request::Builder;
use http::{Request, Version};
use serde::de::IgnoredAny;
use std::io;
use std::time::Duration;
use tokio::time::timeout;

const ANSWER_BYTES_MAX: usize = 1 << 20;

/// The first answer at one of these URLs, or the last failure.
pub(super) async fn at_any_url<'a, T, F: Future<Output = io::Result<T>>>(
    urls: &'a [String],
    limit: Duration,
    ask: impl Fn(&'a str) -> F,
) -> Result<T, String> {
    let mut why = "it has no peer URL".to_owned();
    for url in urls {
        match timeout(limit, ask(url)).await.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into()))
        {
            Ok(answer) => return Ok(answer),
            Err(error) => why = format!("{url}: {error}"),
        }
    }
    Err(why)
}

pub(super) async fn open(url: &str, tls: &Tls) -> io::Result<Connection> {
    let parsed = Url::parse("initial-advertise-peer-urls", url).map_err(io::Error::other)?;
    let (connection, authority) = connect(url).await?;
    Ok(if parsed.is_tls() {
        Box::new(tls.connect(connection, &authority).await?)
    } else {
        connection
    })
}

pub(super) async fn get(url: &str, tls: &Tls, path: &str) -> io::Result<Option<String>> {
    request(url, tls, Request::get(path), String::new()).await
}

/// The body of the response, if that is JSON with the status 200. Fails only without a connection.
pub(super) async fn request(
    url: &str,
    tls: &Tls,
    head: Builder,
    body: String,
) -> io::Result<Option<String>> {
    // HTTP/1.0 needs no `Host`, which the URL of a Unix socket does not have.
    let head = head.version(Version::HTTP_10).header(CONTENT_LENGTH, body.len());
    let request = head.body(body.into()).map_err(io::Error::other)?;
    // etcd may keep the connection open.
    let is_json = |body: &[u8]| serde_json::from_slice::<IgnoredAny>(body).is_ok();
    let body = fetch_body(open(url, tls).await?, request, ANSWER_BYTES_MAX, is_json).await;
    Ok(body.filter(|body| is_json(body)).map(|body| String::from_utf8_lossy(&body).into_owned()))
}
