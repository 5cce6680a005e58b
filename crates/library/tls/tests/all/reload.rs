//! Files that change while they are in use.

use driftless_harness::eventually_async;
use driftless_tls::testing::Authority;
use driftless_tls::{Tls, TlsOptions};
use log::{Level, Log, Metadata, Record};
use std::sync::Mutex;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

/// The warnings about files. Other tests in this process cause warnings about connections.
static WARNINGS: Mutex<Vec<String>> = Mutex::new(Vec::new());

struct Logger;

impl Log for Logger {
    fn enabled(&self, _: &Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &Record<'_>) {
        if record.level() <= Level::Warn && record.target().ends_with("reload") {
            WARNINGS.lock().unwrap().push(record.args().to_string());
        }
    }

    fn flush(&self) {}
}

/// Whether the server accepts this client.
async fn accepts(server: &Tls, client: &Tls) -> bool {
    let (near, far) = duplex(64 << 10);
    let call = async {
        let mut stream = client.connect(near, "server.test:1").await.ok()?;
        stream.read_u8().await.ok()
    };
    let serve = async {
        let mut stream = server.accept(far, None).await.ok()?;
        stream.write_all(b"x").await.ok()?;
        stream.flush().await.ok()
    };
    let (called, served) = tokio::join!(call, serve);
    called.is_some() && served.is_some()
}

#[tokio::test]
async fn changed_files_are_used_for_new_connections() {
    log::set_logger(&Logger).unwrap();
    log::set_max_level(log::LevelFilter::Info);
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new(directory.path());
    let issued = authority.issue("server", &["server.test"]);
    let mut options = TlsOptions::mutual(&issued.certificate, &issued.key, authority.certificate());
    options.revocation_file = Some(authority.revoke(&[]));
    let server = Tls::load(options).unwrap();
    for _ in 0..2 {
        server.reload_changed_files().unwrap();
    }

    let client = authority.issue("client", &[]);
    let connector = |authority: &Authority| {
        let trusted = authority.certificate();
        Tls::load(TlsOptions::mutual(&client.certificate, &client.key, trusted)).unwrap()
    };
    let first = connector(&authority);
    assert!(accepts(&server, &first).await);

    // A damaged file does not replace the previous one, and is logged once.
    let trusted = std::fs::read(authority.certificate()).unwrap();
    std::fs::write(authority.certificate(), "-----BEGIN CERTIFICATE-----\nAAAA").unwrap();
    eventually_async("the error is logged", async || {
        (!WARNINGS.lock().unwrap().is_empty()).then_some(())
    })
    .await;
    tokio::time::sleep(Duration::from_millis(2500)).await;
    assert!(accepts(&server, &first).await);
    {
        let warnings = WARNINGS.lock().unwrap();
        let [warning] = &warnings[..] else { panic!("{warnings:?}") };
        assert!(warning.contains("ca.crt") && warning.contains("stay in use"), "{warning}");
    }
    std::fs::write(authority.certificate(), trusted).unwrap();

    // The client is refused once it is revoked, although it could resume its session.
    authority.revoke(&[&client]);
    eventually_async("the client is revoked", async || {
        (!accepts(&server, &first).await).then_some(())
    })
    .await;
    authority.revoke(&[]);
    eventually_async("the client is accepted", async || {
        accepts(&server, &first).await.then_some(())
    })
    .await;

    // A new certificate, of another authority.
    let other = Authority::new(&directory.path().join("other"));
    let replacement = other.issue("server", &["server.test"]);
    let second = connector(&other);
    assert!(!accepts(&server, &second).await);
    std::fs::copy(&replacement.certificate, &issued.certificate).unwrap();
    std::fs::copy(&replacement.key, &issued.key).unwrap();
    eventually_async("the certificate is new", async || {
        accepts(&server, &second).await.then_some(())
    })
    .await;
    assert!(!accepts(&server, &first).await);
}

#[tokio::test]
async fn only_the_open_connections_of_a_revoked_certificate_end() {
    let directory = tempfile::tempdir().unwrap();
    let authority = Authority::new(directory.path());
    let issued = ["server", "stolen", "other"].map(|name| authority.issue(name, &["server.test"]));
    let [server, stolen, other] = issued.each_ref().map(|issued| {
        let mut options =
            TlsOptions::mutual(&issued.certificate, &issued.key, authority.certificate());
        options.revocation_file = Some(authority.revoke(&[]));
        Tls::load(options).unwrap()
    });
    server.reload_changed_files().unwrap();
    let connect = async |client: &Tls| {
        let (near, far) = duplex(64 << 10);
        let (called, served) =
            tokio::join!(client.connect(near, "server.test:1"), server.accept(far, None));
        (called.unwrap(), served.unwrap())
    };
    let (_reading_client, mut reading) = connect(&stolen).await;
    let (_writing_client, mut writing) = connect(&stolen).await;
    let (mut other_client, mut kept) = connect(&other).await;

    let revoke = async { authority.revoke(&[&issued[1]]) };
    let (read, _) = tokio::join!(reading.read_u8(), revoke);
    assert!(read.unwrap_err().to_string().contains("revoked"));
    assert!(writing.write_all(b"secret").await.is_err());
    kept.write_all(b"x").await.unwrap();
    assert_eq!(other_client.read_u8().await.unwrap(), b'x');
}
