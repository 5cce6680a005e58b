//! Connections between two sides with different certificates and requirements.

use driftless_harness::TIMEOUT;
use driftless_tls::testing::{Authority, Issued};
use driftless_tls::{
    AllowedNames, CipherSuite, IdentityFiles, Tls, TlsFailure, TlsOptions, Versions, common_name,
    self_signed,
};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, KeyUsagePurpose, date_time_ymd,
};
use rustls::HandshakeKind;
use std::net::IpAddr;
use std::path::Path;
use std::time::{Duration, SystemTime};
use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};
use tokio::time::timeout;

const SERVER: &str = "localhost:2379";

struct Setup {
    directory: tempfile::TempDir,
    authority: Authority,
    server: Issued,
    client: Issued,
}

impl Setup {
    fn new() -> Self {
        let directory = tempfile::tempdir().unwrap();
        let authority = Authority::new(directory.path());
        let server = authority.issue("server", &["localhost", "127.0.0.1"]);
        let client = authority.issue("client", &["client.test", "10.0.0.7"]);
        Self { directory, authority, server, client }
    }

    fn options(&self, identity: &Issued) -> TlsOptions {
        TlsOptions::mutual(&identity.certificate, &identity.key, self.authority.certificate())
    }

    fn server(&self) -> TlsOptions {
        self.options(&self.server)
    }

    fn client(&self) -> TlsOptions {
        self.options(&self.client)
    }
}

fn changed(mut options: TlsOptions, change: impl FnOnce(&mut TlsOptions)) -> TlsOptions {
    change(&mut options);
    options
}

/// Connects a client to a server. Returns the client's common name as the server sees it, or the
/// error of the side that refuses the other.
pub(crate) async fn connect(
    server: TlsOptions,
    client: TlsOptions,
) -> Result<Option<String>, String> {
    connect_from(None, server, client).await
}

async fn connect_from(
    address: Option<IpAddr>,
    server: TlsOptions,
    client: TlsOptions,
) -> Result<Option<String>, String> {
    let (server, client) = (Tls::load(server).unwrap(), Tls::load(client).unwrap());
    exchange(address, &server, &client).await
}

pub(crate) async fn exchange(
    address: Option<IpAddr>,
    server: &Tls,
    client: &Tls,
) -> Result<Option<String>, String> {
    let (near, far) = duplex(64 << 10);
    let serve = async {
        let mut stream = server.accept(far, address).await?;
        let mut word = [0; 5];
        stream.read_exact(&mut word).await?;
        stream.write_all(&word).await?;
        stream.shutdown().await?;
        Ok::<_, TlsFailure>(common_name(&stream))
    };
    let call = async {
        let mut stream = client.connect(near, SERVER).await?;
        stream.write_all(b"hello").await?;
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await?;
        assert_eq!(answer, "hello");
        Ok::<_, TlsFailure>(())
    };
    let both = async { tokio::join!(Box::pin(serve), Box::pin(call)) };
    match timeout(TIMEOUT, both).await.expect("a connection takes less time") {
        (Ok(name), Ok(())) => Ok(name),
        // With TLS 1.3, a client learns only later that it was refused.
        (Err(server), Err(client)) => Err(format!("server: {server}; client: {client}")),
        (served, called) => panic!("{served:?} {called:?}"),
    }
}

#[tokio::test]
async fn both_sides_are_authenticated() {
    let setup = Setup::new();
    for versions in [Versions::All, Versions::Only12, Versions::Only13] {
        let client = changed(setup.client(), |client| client.versions = versions);
        assert_eq!(connect(setup.server(), client).await, Ok(Some("client".to_owned())));
    }
    // Without a requirement, the client presents none.
    let server = changed(setup.server(), |server| server.require_client_certificate = false);
    assert_eq!(connect(server, setup.client()).await, Ok(None));
}

#[tokio::test]
async fn certificates_that_do_not_meet_the_requirements_are_refused() {
    let setup = Setup::new();
    let other = Authority::new(&setup.directory.path().join("other"));
    let stranger = other.issue("client", &["client.test"]);
    let revoked = setup.authority.revoke(&[&setup.client]);
    let names = |names: &[&str]| names.iter().map(|name| (*name).to_owned()).collect();
    let (server, client) = (|| setup.server(), || setup.client());
    let refused_by_server = [
        (server(), changed(client(), |it| it.identity = None), "presents no certificate"),
        (server(), setup.options(&stranger), "not from a trusted CA"),
        (changed(server(), |it| it.revocation_file = Some(revoked.clone())), client(), "Revoked"),
        (
            changed(server(), |it| it.allowed_names = AllowedNames::CommonNames(names(&["root"]))),
            client(),
            "common name `client` is not allowed",
        ),
        (
            changed(server(), |it| it.allowed_names = AllowedNames::HostNames(names(&["a.test"]))),
            client(),
            "not valid for any of the allowed host names",
        ),
        (
            changed(server(), |it| it.versions = Versions::Only13),
            changed(client(), |it| it.versions = Versions::Only12),
            "",
        ),
    ];
    for (server, client, expected) in refused_by_server {
        let refused = connect(server, client).await.unwrap_err();
        assert!(refused.contains(expected), "{expected}: {refused}");
    }
    let refused_by_client = [
        (setup.options(&stranger), "not from a trusted CA"),
        (setup.options(&setup.authority.issue("elsewhere", &["b.test"])), "b.test"),
    ];
    for (server, expected) in refused_by_client {
        let server = changed(server, |server| server.require_client_certificate = false);
        let refused = connect(server, client()).await.unwrap_err();
        assert!(refused.contains(expected), "{expected}: {refused}");
    }
    // The requirements apply to servers too.
    let client = changed(client(), |client| {
        client.revocation_file = Some(setup.authority.revoke(&[&setup.server]));
    });
    assert!(connect(server(), client).await.unwrap_err().contains("Revoked"));
}

#[tokio::test]
async fn allowed_names_are_accepted() {
    let setup = Setup::new();
    for allowed in [
        AllowedNames::CommonNames(vec!["other".to_owned(), "client".to_owned()]),
        AllowedNames::HostNames(vec!["other.test".to_owned(), "client.test".to_owned()]),
        AllowedNames::HostNames(vec!["10.0.0.7".to_owned()]),
    ] {
        let server = changed(setup.server(), |server| server.allowed_names = allowed);
        assert!(connect(server, setup.client()).await.is_ok());
    }
}

#[tokio::test]
async fn the_certificate_of_a_client_must_be_valid_for_its_address() {
    let setup = Setup::new();
    let anywhere = setup.authority.issue("anywhere", &[]);
    let by_name = setup.authority.issue("by-name", &["localhost"]);
    // `*` alone is no name, and `*.` begins one.
    let asterisk = setup.authority.issue("asterisk", &["*"]);
    let address = |text: &str| Some(text.parse().unwrap());
    for (from, client, is_accepted) in [
        ("10.0.0.7", &setup.client, true),
        ("::ffff:10.0.0.7", &setup.client, true),
        ("127.0.0.9", &anywhere, true),
        ("127.0.0.1", &by_name, true),
        ("127.0.0.9", &setup.server, false),
        ("127.0.0.9", &asterisk, false),
    ] {
        let server = changed(setup.server(), |server| server.check_client_address = true);
        let accepted = connect_from(address(from), server, setup.options(client)).await;
        assert_eq!(accepted.is_ok(), is_accepted, "{from}: {accepted:?}");
    }
}

#[tokio::test]
async fn a_self_signed_certificate_can_be_trusted() {
    let setup = Setup::new();
    let certificate = setup.directory.path().join("self.crt");
    let key = setup.directory.path().join("self.key");
    let created = self_signed(vec!["localhost".to_owned()], 1).unwrap();
    std::fs::write(&certificate, created.certificate).unwrap();
    std::fs::write(&key, created.key).unwrap();
    // Many self-signed certificates are marked as authorities.
    let (authority, its_key) = (setup.authority.certificate(), setup.authority.key());
    for (certificate, key) in [(&certificate, &key), (&authority, &its_key)] {
        let options = TlsOptions::mutual(certificate, key, certificate);
        let accepted = connect(options.clone(), options).await;
        assert!(accepted.is_ok(), "{accepted:?}");
    }
}

/// Options with a certificate for `localhost`, an intermediate CA and a root. `change` gets the two CAs.
fn chain(directory: &Path, change: impl FnOnce([&mut CertificateParams; 2])) -> TlsOptions {
    let [leaf, mut intermediate, mut root] = ["localhost", "intermediate", "root"].map(|name| {
        let mut parameters = CertificateParams::new([name.to_owned()]).unwrap();
        parameters.distinguished_name.push(DnType::CommonName, name);
        parameters
    });
    intermediate.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    root.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    change([&mut intermediate, &mut root]);
    let new_key = || KeyPair::generate().unwrap();
    let root = CertifiedIssuer::self_signed(root, new_key()).unwrap();
    let intermediate = CertifiedIssuer::signed_by(intermediate, new_key(), &root).unwrap();
    let key = new_key();
    let leaf = leaf.signed_by(&key, &intermediate).unwrap();
    let [own, trusted] = ["chain.pem", "root.pem"].map(|name| directory.join(name));
    std::fs::write(&own, leaf.pem() + &intermediate.pem() + &key.serialize_pem()).unwrap();
    std::fs::write(&trusted, root.pem()).unwrap();
    TlsOptions::mutual(&own, &own, trusted)
}

/// `checks/interop/go` compares many more chains with etcd.
#[tokio::test]
async fn the_fields_of_issuers_count_for_clients_and_servers() {
    type Change = fn([&mut CertificateParams; 2]);
    let cases: [(Change, Option<&str>); 10] = [
        (|_| {}, None),
        (|[_, root]| root.not_before = date_time_ymd(1950, 1, 1), None),
        (|[_, root]| root.is_ca = IsCa::ExplicitNoCa, Some("`CN=root` is no CA")),
        (|[_, root]| root.not_after = date_time_ymd(2020, 1, 1), Some("`CN=root` has expired")),
        (|[_, root]| root.not_before = date_time_ymd(3000, 1, 1), Some("is not valid yet")),
        (|[_, root]| root.is_ca = IsCa::Ca(BasicConstraints::Constrained(0)), Some("pathlen")),
        (|[_, root]| root.key_usages = vec![KeyUsagePurpose::CrlSign], Some("keyCertSign")),
        (
            |[ca, _]| ca.key_usages = vec![KeyUsagePurpose::CrlSign],
            Some("`CN=intermediate` may not"),
        ),
        (
            |[_, root]| root.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning],
            Some("extendedKeyUsage"),
        ),
        (
            |[_, root]| {
                root.custom_extensions =
                    vec![CustomExtension::from_oid_content(&[1, 2, 3], vec![])];
                root.custom_extensions[0].set_criticality(true);
            },
            Some("critical extension"),
        ),
    ];
    let directory = tempfile::tempdir().unwrap();
    for (change, refusal) in cases {
        let checking = chain(directory.path(), change);
        let trusting = changed(checking.clone(), |it| {
            (it.accept_any_server, it.require_client_certificate) = (true, false);
        });
        for (server, client) in [(&checking, &trusting), (&trusting, &checking)] {
            match (connect(server.clone(), client.clone()).await, refusal) {
                (Ok(_), None) => {}
                (Err(error), Some(expected)) => assert!(error.contains(expected), "{error}"),
                (result, expected) => panic!("{result:?}, expected {expected:?}"),
            }
        }
    }
}

#[tokio::test]
async fn a_session_is_not_resumed_after_its_authority_has_expired() {
    let directory = tempfile::tempdir().unwrap();
    let end = SystemTime::now() + Duration::from_secs(3);
    let options = chain(directory.path(), |[_, root]| root.not_after = end.into());
    let client = Tls::load(changed(options.clone(), |it| it.accept_any_server = true)).unwrap();
    let server = Tls::load(options).unwrap();
    // Each connection resumes the session of the previous one.
    let refusal = loop {
        match exchange(None, &server, &client).await {
            Ok(_) => assert!(SystemTime::now() < end + TIMEOUT),
            Err(refusal) => break refusal,
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    };
    assert!(refusal.contains("`CN=root` has expired"), "{refusal}");
}

#[tokio::test]
async fn a_client_can_accept_any_server() {
    let setup = Setup::new();
    let server = changed(setup.server(), |server| server.require_client_certificate = false);
    let client = changed(TlsOptions::default(), |client| client.accept_any_server = true);
    assert_eq!(connect(server, client).await, Ok(None));
}

#[tokio::test]
async fn a_session_is_resumed_with_the_name_of_the_client() {
    let setup = Setup::new();
    let server = Tls::load(setup.server()).unwrap();
    let client = Tls::load(setup.client()).unwrap();
    for expected in [HandshakeKind::Full, HandshakeKind::Resumed, HandshakeKind::Resumed] {
        let (near, far) = duplex(64 << 10);
        let serve = async {
            let mut stream = server.accept(far, None).await.unwrap();
            stream.write_all(b"x").await.unwrap();
            stream.flush().await.unwrap();
            assert_eq!(common_name(&stream).as_deref(), Some("client"));
            stream.get_ref().1.handshake_kind()
        };
        let call = async { client.connect(near, SERVER).await.unwrap().read_u8().await.unwrap() };
        assert_eq!(tokio::join!(serve, call), (Some(expected), b'x'));
    }
}

#[tokio::test]
async fn cipher_suites_for_tls_1_2_are_selected() {
    let setup = Setup::new();
    let suite = |name| CipherSuite::find(name).unwrap();
    let server = changed(setup.server(), |server| {
        server.cipher_suites = vec![suite("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")];
    });
    for (name, is_accepted) in [
        ("TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256", true),
        ("TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384", false),
    ] {
        let client = changed(setup.client(), |client| {
            client.versions = Versions::Only12;
            client.cipher_suites = vec![suite(name)];
        });
        assert_eq!(connect(server.clone(), client).await.is_ok(), is_accepted, "{name}");
    }
}

#[tokio::test]
async fn a_client_without_tls_is_recognised() {
    let setup = Setup::new();
    let server = Tls::load(setup.server()).unwrap();
    for greeting in [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], b"GET / HTTP/1.1\r\n\r\n"] {
        let (mut near, far) = duplex(1 << 10);
        near.write_all(greeting).await.unwrap();
        let refused = server.accept(far, None).await.unwrap_err();
        assert!(matches!(refused, TlsFailure::NotTls), "{refused}");
    }
}

fn load_error(certificate: &Path, key: &Path) -> String {
    let files = IdentityFiles { certificate: certificate.to_owned(), key: key.to_owned() };
    let options = changed(TlsOptions::default(), |options| options.identity = Some(files));
    Tls::load(options).unwrap_err().to_string()
}

#[tokio::test]
async fn files_are_accepted_as_they_occur_in_practice() {
    let setup = Setup::new();
    let read = |path: &Path| std::fs::read_to_string(path).unwrap();
    let (certificate, key) = (read(&setup.server.certificate), read(&setup.server.key));
    let authority = read(&setup.authority.certificate());
    // The certificate, its key and the authority in one file, with text around them.
    let all = format!("Subject: server\n{certificate}\nmore text\n{key}\n{authority}");
    let path = setup.directory.path().join("all.pem");
    for text in [all.clone(), format!("\u{feff}{all}"), all.replace('\n', "\r\n")] {
        std::fs::write(&path, text).unwrap();
        let server = TlsOptions::mutual(&path, &path, &path);
        assert!(connect(server, setup.client()).await.is_ok());
    }
}

#[test]
fn unusable_files_are_refused_with_the_reason() {
    let setup = Setup::new();
    let (certificate, key) = (&setup.server.certificate, &setup.server.key);
    let path = setup.directory.path().join("file.pem");
    for (text, expected) in [
        ("", "contains no certificate"),
        ("-----BEGIN CERTIFICATE-----\nAAAA\n", "damaged or incomplete"),
        ("-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n", "certificate 1 in it"),
    ] {
        std::fs::write(&path, text).unwrap();
        let message = load_error(&path, key);
        assert!(message.contains(expected) && message.contains("file.pem"), "{message}");
    }
    for (text, expected) in [
        ("", "contains no private key"),
        ("-----BEGIN ENCRYPTED PRIVATE KEY-----\nAAAA\n", "is encrypted"),
        ("-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n", "key is invalid"),
    ] {
        std::fs::write(&path, text).unwrap();
        let message = load_error(certificate, &path);
        assert!(message.contains(expected) && message.contains("file.pem"), "{message}");
    }
    let message = load_error(certificate, &setup.client.key);
    assert!(message.contains("does not belong to the certificate"), "{message}");
    let message = load_error(Path::new("/no/such/file"), key);
    assert!(message.contains("certificate /no/such/file"), "{message}");
}

#[tokio::test]
async fn a_client_that_only_writes_learns_why_it_was_refused() {
    let setup = Setup::new();
    let server = Tls::load(setup.server()).unwrap();
    let client = Tls::load(changed(setup.client(), |client| client.identity = None)).unwrap();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let near = tokio::net::TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let far = listener.accept().await.unwrap().0;
    let (refused, stream) =
        tokio::join!(Box::pin(server.accept(far, None)), Box::pin(client.connect(near, SERVER)));
    assert!(refused.is_err());
    let mut stream = driftless_tls::Stream::Tls(Box::new(stream.unwrap()));
    let error = tokio::io::copy(&mut tokio::io::repeat(0), &mut stream).await.unwrap_err();
    assert_eq!(error.to_string(), "the other side requires a certificate");
}
