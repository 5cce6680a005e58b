//! `driftless play`: serves the lesson "Watch Raft decide" and its engine on this machine.

use crate::failure::{Context, Failure};
use crate::output::print;
use bytes::Bytes;
use clap::Args;
use http_body_util::{BodyExt as _, Full, Limited};
use hyper::body::Incoming;
use hyper::header::{ALLOW, CACHE_CONTROL, CONTENT_TYPE, HeaderValue};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Method, Request, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::net::TcpListener;

/// Watch Raft decide: a page that shows every step of the algorithm, and why.
///
/// Crash servers, cut links, lose messages, go back and act differently. The
/// page runs the algorithm of this program, in simulated time.
///
/// In a clone of the repository, `cargo xtask page --out DIR` writes the lesson
/// as static files for any web server.
#[derive(Args, Debug)]
pub(crate) struct PlayArguments {
    /// Serve the lesson at this address.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:7500")]
    listen: SocketAddr,
}

/// The files of the lesson, by their names in URLs.
const FILES: &[(&str, &[u8])] = include!(concat!(env!("OUT_DIR"), "/page.rs"));

/// Where the lesson looks for a recording.
const RECORDING: &str = "recording.json";

/// The largest run that the engine accepts, in bytes.
const INPUT_MAX: usize = 4 << 20;

/// The number of runs that are evaluated at the same time. Further ones wait.
const EVALUATIONS_MAX: usize = 4;

/// Runs the command.
pub(crate) fn run(arguments: &PlayArguments) -> Result<(), Failure> {
    serve_page(arguments.listen, None)
}

/// Serves the lesson until the process ends. With a recording, its address opens that.
pub(crate) fn serve_page(address: SocketAddr, recording: Option<Bytes>) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .max_blocking_threads(EVALUATIONS_MAX)
        .build()
        .context("cannot start the runtime")?;
    // With a broken rule, a server can find its own state impossible, and ends itself. The lesson shows this.
    let report = std::panic::take_hook();
    std::panic::set_hook(Box::new(move |panic| {
        if driftless_play::running_call() == 0 {
            report(panic);
        }
    }));
    runtime.block_on(async {
        let listener = TcpListener::bind(address).await.context(format!(
            "cannot listen at {address} (choose another address with --listen, such as 127.0.0.1:0)"
        ))?;
        let address = listener.local_addr().context("cannot read the address")?;
        let fragment = if recording.is_some() { "#recording" } else { "" };
        print(&format!("Watch Raft decide: http://{address}/{fragment}\nCtrl-C stops it.\n"))?;
        serve(listener, recording).await;
        Ok(())
    })
}

async fn serve(listener: TcpListener, recording: Option<Bytes>) {
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            // The browser closed the connection already, or this process has too many open files.
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        let recording = recording.clone();
        let service = service_fn(move |request| respond(request, recording.clone()));
        // Errors of a connection concern only the browser.
        tokio::spawn(
            http1::Builder::new()
                .timer(TokioTimer::new())
                .serve_connection(TokioIo::new(stream), service),
        );
    }
}

async fn respond(
    request: Request<Incoming>,
    recording: Option<Bytes>,
) -> Result<Response<Full<Bytes>>, Infallible> {
    let path = request.uri().path().trim_start_matches('/').to_owned();
    let Some(function) = path.strip_prefix("engine/") else {
        return Ok(match *request.method() {
            Method::GET | Method::HEAD => match recording {
                Some(recording) if path == RECORDING => {
                    response(StatusCode::OK, content_type(RECORDING), recording)
                }
                _ => file(&path),
            },
            _ => not_allowed("GET"),
        });
    };
    if request.method() != Method::POST {
        return Ok(not_allowed("POST"));
    }
    let function = function.to_owned();
    let Ok(input) = Limited::new(request.into_body(), INPUT_MAX).collect().await else {
        return Ok(response(StatusCode::PAYLOAD_TOO_LARGE, "text/plain", "the run is too large\n"));
    };
    let input = input.to_bytes();
    // A search of the model checker takes seconds. Meanwhile, the lesson can load other files.
    let answer = tokio::task::spawn_blocking(move || {
        let input = String::from_utf8_lossy(&input);
        driftless_play::call(&function, &input, &[])
    });
    Ok(match answer.await {
        Ok(answer) => response(StatusCode::OK, "application/json", answer),
        Err(_) => response(StatusCode::INTERNAL_SERVER_ERROR, "text/plain", "the engine failed\n"),
    })
}

fn file(path: &str) -> Response<Full<Bytes>> {
    let name = if path.is_empty() { "index.html" } else { path };
    match FILES.iter().find(|(other, _)| *other == name) {
        Some((_, content)) => response(StatusCode::OK, content_type(name), *content),
        None => response(StatusCode::NOT_FOUND, "text/plain", "There is no such file.\n"),
    }
}

fn content_type(name: &str) -> &'static str {
    match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("json") => "application/json",
        Some("svg") => "image/svg+xml",
        Some("png") => "image/png",
        Some("woff2") => "font/woff2",
        _ => "application/octet-stream",
    }
}

fn not_allowed(allowed: &'static str) -> Response<Full<Bytes>> {
    let mut response =
        response(StatusCode::METHOD_NOT_ALLOWED, "text/plain", "This method is not allowed.\n");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}

fn response(
    status: StatusCode,
    content_type: &'static str,
    body: impl Into<Bytes>,
) -> Response<Full<Bytes>> {
    let mut response = Response::new(Full::new(body.into()));
    *response.status_mut() = status;
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    // After an update of the program, the browser must not use old files.
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-cache"));
    response
}

#[cfg(test)]
mod tests {
    use super::serve;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::{TcpListener, TcpStream};

    /// Sends a request, and returns the whole response.
    async fn ask(address: std::net::SocketAddr, head: &str, body: &str) -> String {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let length = body.len();
        let request = format!(
            "{head} HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        response
    }

    #[tokio::test]
    async fn the_page_reaches_the_engine() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        tokio::spawn(serve(listener, Some("{}".into())));
        let run = r#"{"seed":1,"setup":{"servers":[{},{},{}]},"actions":[],"until":500000}"#;
        let response = ask(address, "POST /engine/evaluate", run).await;
        assert!(response.starts_with("HTTP/1.1 200 "), "{response}");
        assert!(response.contains(r#""type":"elected""#), "{response}");
        let response = ask(address, "POST /engine/evaluate", "{}").await;
        assert!(response.contains(r#"{"error":"#), "{response}");
        assert!(ask(address, "GET /engine/evaluate", "").await.starts_with("HTTP/1.1 405 "));
        assert!(ask(address, "DELETE /", "").await.starts_with("HTTP/1.1 405 "));
        assert!(ask(address, "GET /no/such/file", "").await.starts_with("HTTP/1.1 404 "));
        assert!(ask(address, "GET /recording.json", "").await.ends_with("\r\n\r\n{}"));
    }
}
