//! Forms of certificates that etcd accepts, and that the profile of the web does not have.

use crate::connections::{connect, exchange};
use driftless_tls::{AllowedNames, Tls, TlsOptions, Versions, self_signed};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, CustomExtension, DnType,
    ExtendedKeyUsagePurpose, IsCa, KeyPair, SigningKey as _, date_time_ymd,
};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, SystemTime};

fn parameters(name: &str, is_ca: bool) -> CertificateParams {
    let mut parameters = CertificateParams::new([name.to_owned()]).unwrap();
    parameters.distinguished_name.push(DnType::CommonName, name);
    if is_ca {
        parameters.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    }
    parameters
}

fn new_key() -> KeyPair {
    KeyPair::generate().unwrap()
}

fn options(directory: &Path, own: &str, trusted: &str) -> TlsOptions {
    let paths = ["own.pem", "trusted.pem"].map(|name| directory.join(name));
    std::fs::write(&paths[0], own).unwrap();
    std::fs::write(&paths[1], trusted).unwrap();
    TlsOptions::mutual(&paths[0], &paths[0], &paths[1])
}

/// Options with a changed certificate for `localhost`.
fn issued(directory: &Path, change: impl FnOnce(&mut CertificateParams)) -> TlsOptions {
    let root = CertifiedIssuer::self_signed(parameters("root", true), new_key()).unwrap();
    let (mut leaf, key) = (parameters("localhost", false), new_key());
    change(&mut leaf);
    let own = leaf.signed_by(&key, &root).unwrap().pem() + &key.serialize_pem();
    options(directory, &own, &root.pem())
}

fn critical(id: &[u64], content: &[u8]) -> Vec<CustomExtension> {
    let mut extension = CustomExtension::from_oid_content(id, content.to_vec());
    extension.set_criticality(true);
    vec![extension]
}

#[tokio::test]
async fn the_extensions_of_a_leaf_are_judged_as_in_go() {
    use ExtendedKeyUsagePurpose::{Any, CodeSigning};
    const POLICY: &[u8] = &[0x30, 6, 0x30, 4, 6, 2, 0x2a, 3];
    type Change = fn(&mut CertificateParams);
    let cases: [(Change, Option<&str>); 5] = [
        (|it| it.is_ca = IsCa::Ca(BasicConstraints::Unconstrained), None),
        (|it| it.extended_key_usages = vec![Any], None),
        (|it| it.custom_extensions = critical(&[2, 5, 29, 32], POLICY), None),
        (|it| it.extended_key_usages = vec![CodeSigning], Some("extendedKeyUsage")),
        (|it| it.custom_extensions = critical(&[1, 2, 3], &[5, 0]), Some("critical extension")),
    ];
    let directory = tempfile::tempdir().unwrap();
    for (change, refusal) in cases {
        for versions in [Versions::Only12, Versions::Only13] {
            let mut options = issued(directory.path(), change);
            options.versions = versions;
            match (connect(options.clone(), options).await, refusal) {
                (Ok(_), None) => {}
                (Err(error), Some(expected)) => assert!(error.contains(expected), "{error}"),
                (result, expected) => panic!("{result:?}, expected {expected:?}"),
            }
        }
    }
}

#[tokio::test]
async fn forms_that_only_go_accepts_are_refused_with_their_cause() {
    const PATHLEN_1000: &[u8] = &[0x30, 7, 1, 1, 0xff, 2, 2, 3, 0xe8];
    type Change = fn(&mut CertificateParams);
    let cases: [(Change, &str); 3] = [
        (|it| it.not_before = date_time_ymd(1960, 1, 1), "before 1970"),
        (
            |it| {
                it.is_ca = IsCa::NoCa;
                it.custom_extensions = critical(&[2, 5, 29, 19], PATHLEN_1000);
            },
            "pathlen above 255",
        ),
        (
            |it| {
                let name = parameters("localhost", false).distinguished_name;
                it.name_constraints = Some(rcgen::NameConstraints {
                    permitted_subtrees: vec![rcgen::GeneralSubtree::DirectoryName(name)],
                    excluded_subtrees: Vec::new(),
                });
            },
            "nameConstraints",
        ),
    ];
    let directory = tempfile::tempdir().unwrap();
    let root = CertifiedIssuer::self_signed(parameters("root", true), new_key()).unwrap();
    for (change, cause) in cases {
        let (mut ca, key) = (parameters("ca", true), new_key());
        change(&mut ca);
        let ca = CertifiedIssuer::signed_by(ca, new_key(), &root).unwrap();
        let leaf = parameters("localhost", false).signed_by(&key, &ca).unwrap().pem();
        let own = leaf + &ca.pem() + &key.serialize_pem();
        let options = options(directory.path(), &own, &root.pem());
        let refusal = connect(options.clone(), options).await.unwrap_err();
        assert!(refusal.contains(cause), "{refusal}");
    }
}

/// A key that gives every certificate the same signature.
struct Copying<'a>(&'a KeyPair, Vec<u8>);

impl rcgen::PublicKeyData for Copying<'_> {
    fn der_bytes(&self) -> &[u8] {
        self.0.der_bytes()
    }

    fn algorithm(&self) -> &'static rcgen::SignatureAlgorithm {
        self.0.algorithm()
    }
}

impl rcgen::SigningKey for Copying<'_> {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, rcgen::Error> {
        Ok(self.1.clone())
    }
}

/// The two certificates of the intermediate CA differ only in an extension that stand-ins lack.
#[tokio::test]
async fn a_changed_certificate_cannot_borrow_the_signature_of_its_original() {
    let root = CertifiedIssuer::self_signed(parameters("root", true), new_key()).unwrap();
    let (mut limited, ca_key, key) = (parameters("ca", true), new_key(), new_key());
    limited.extended_key_usages = vec![ExtendedKeyUsagePurpose::CodeSigning];
    let original = limited.signed_by(&ca_key, &root).unwrap();
    let (_, parsed) = x509_parser::parse_x509_certificate(original.der()).unwrap();
    let copying = Copying(root.key(), parsed.signature_value.data.to_vec());
    assert_eq!(copying.sign(b"").unwrap(), &*parsed.signature_value.data);
    let copying = rcgen::Issuer::new(parameters("root", true), copying);
    let changed = parameters("ca", true).signed_by(&ca_key, &copying).unwrap().pem();
    let ca = rcgen::Issuer::new(limited, ca_key);
    let leaf = parameters("localhost", false).signed_by(&key, &ca).unwrap().pem();
    let directory = tempfile::tempdir().unwrap();
    for issuers in [original.pem() + &changed, changed + &original.pem()] {
        let own = leaf.clone() + &issuers + &key.serialize_pem();
        let options = options(directory.path(), &own, &root.pem());
        let refusal = connect(options.clone(), options).await.unwrap_err();
        assert!(refusal.contains("extendedKeyUsage"), "{refusal}");
    }
}

#[tokio::test]
async fn a_wildcard_stands_for_one_label() {
    let directory = tempfile::tempdir().unwrap();
    let mut options = issued(directory.path(), |it| {
        let hosts = ["*.Pods", "*.0.0.1", "*", "localhost"].map(str::to_owned);
        it.subject_alt_names = CertificateParams::new(hosts).unwrap().subject_alt_names;
    });
    let client = Tls::load(options.clone()).unwrap();
    for (host, is_valid) in [
        ("m0.pods", true),
        ("M0.PODS.", true),
        ("pods", false),
        ("a.m0.pods", false),
        ("m0.other-pods", false),
        ("127.0.0.1", false),
    ] {
        let (near, far) = tokio::io::duplex(64 << 10);
        let (_, called) = tokio::join!(client.accept(far, None), client.connect(near, host));
        assert_eq!(called.is_ok(), is_valid, "{host}");
        options.allowed_names = AllowedNames::HostNames(vec![host.to_owned()]);
        let server = Tls::load(options.clone()).unwrap();
        assert_eq!(exchange(None, &server, &client).await.is_ok(), is_valid, "{host}");
    }
}

/// `rcgen` creates neither of these forms.
#[tokio::test]
async fn version_1_is_accepted_and_a_short_key_is_named() {
    if driftless_harness::skip_without_unix("it runs openssl") {
        return;
    }
    if Command::new("openssl").arg("version").output().is_err() {
        return driftless_harness::report_skipped("openssl is not installed");
    }
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name);
    let openssl = |arguments: String| {
        let mut command = Command::new("openssl");
        let output = command.args(arguments.split(' ')).current_dir(&directory).output().unwrap();
        assert!(output.status.success(), "{output:?}");
    };
    let curve = "ec -pkeyopt ec_paramgen_curve:P-256";
    let request =
        |name, key| format!("req -newkey {key} -nodes -keyout {name}.key -subj /CN={name}");
    openssl(request("ca", curve) + " -x509 -out ca.crt");
    openssl(request("short", "rsa:1024") + " -x509 -out short.crt");
    openssl(request("old", curve) + " -out old.csr");
    for ca in ["ca", "short"] {
        openssl(format!("x509 -req -in old.csr -CA {ca}.crt -CAkey {ca}.key -out by-{ca}.crt"));
    }
    let both = ["ca.crt", "short.crt"].map(|name| std::fs::read(path(name)).unwrap());
    std::fs::write(path("both.crt"), both.concat()).unwrap();
    let options = |certificate, key, trusted| {
        let mut options = TlsOptions::mutual(path(certificate), path(key), path(trusted));
        options.accept_any_server = true;
        options
    };
    let old = options("by-ca.crt", "old.key", "both.crt");
    assert_eq!(connect(old.clone(), old.clone()).await, Ok(Some("old".to_owned())));
    let refusals = [
        connect(old, options("by-short.crt", "old.key", "ca.crt")).await.unwrap_err(),
        Tls::load(options("by-short.crt", "old.key", "both.crt")).unwrap_err().to_string(),
        Tls::load(options("short.crt", "short.key", "ca.crt")).unwrap_err().to_string(),
    ];
    for refusal in refusals {
        assert!(refusal.contains("`CN=short` has an RSA key of fewer than 2048"), "{refusal}");
        assert!(refusal.contains("openssl req"), "{refusal}");
    }
}

#[tokio::test]
async fn an_expired_certificate_is_renewed_at_the_start_and_later() {
    let soon = SystemTime::now() + Duration::from_secs(1);
    for end in [date_time_ymd(2020, 1, 1), soon.into()] {
        let directory = tempfile::tempdir().unwrap();
        let mut options = issued(directory.path(), |it| it.not_after = end);
        options.require_client_certificate = false;
        let new = self_signed(vec!["localhost".to_owned()], 1).unwrap();
        let client = directory.path().join("client.pem");
        let renewed = new.certificate + &new.key;
        std::fs::write(&client, &renewed).unwrap();
        let client = Tls::load(TlsOptions::mutual(&client, &client, &client)).unwrap();
        let own = directory.path().join("own.pem");
        let renew = move || std::fs::write(&own, &renewed).unwrap();
        let server = Tls::load_renewing(options, Box::new(renew)).unwrap();
        if end.year() > 2020 {
            server.reload_changed_files().unwrap();
        }
        while let Err(refusal) = exchange(None, &server, &client).await {
            assert!(SystemTime::now() < soon + Duration::from_secs(30), "{refusal}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }
}
