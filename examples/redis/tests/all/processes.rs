//! The program: `up`, SIGKILL, TLS and wrong options.

use crate::support::{Client, eventually};
use driftless::{Tls, TlsOptions};
use driftless_harness::{Process, Signal, command, reserve_ports, signal};
use std::path::Path;
use std::process::Command;
use std::time::UNIX_EPOCH;
use tempfile::TempDir;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub(crate) fn program(directory: &Path, arguments: &str) -> Command {
    driftless_harness::limit_test_time();
    let mut program = command(env!("CARGO_BIN_EXE_driftless-redis"));
    program.current_dir(directory).args(arguments.split(' '));
    program
}

/// The first of three free ports. The ports of their peers are free too.
fn free_ports() -> u16 {
    reserve_ports((9_000..9_900).step_by(3), &[1, 2, 10_000, 10_001, 10_002])
}

pub(crate) fn ask(port: u16, request: &str) -> String {
    eventually(request, || {
        Some(Client::connect(port)?.ask(request))
            .filter(|it| it != "closed" && !it.starts_with("-TRYAGAIN"))
    })
}

#[test]
fn writes_scripts_and_deadlines_survive_the_death_of_all_members() {
    let (directory, port) = (TempDir::new().unwrap(), free_ports());
    let up = Process::spawn(program(directory.path(), &format!("up --port {port}")));
    assert_eq!(ask(port, "DBSIZE"), ":0");
    assert_eq!(ask(port, "SET lock a EX 1000"), "+OK");
    let digest = ask(port + 1, "SCRIPT LOAD \"return redis.call('incr', 'count')\"").split_off(1);
    assert_eq!(ask(port + 2, &format!("EVALSHA {digest} 0")), ":1");

    let members = [port, port + 1, port + 2].map(|port| {
        let info = ask(port, "INFO server");
        info.lines().find_map(|line| line.strip_prefix("process_id:")?.parse().ok()).unwrap()
    });
    for member in members {
        signal(member, Signal::KILL);
    }
    assert_eq!(ask(port + 1, "GET count"), "$1");
    assert_eq!(ask(port, &format!("EVALSHA {digest} 0")), ":2");
    assert!((900..=1000).contains(&ask(port + 2, "TTL lock")[1..].parse::<u32>().unwrap()));

    drop(up);
    eventually("the members end with `up`", || {
        (port..port + 3).all(|it| Client::connect(it).is_none()).then_some(())
    });
}

#[test]
fn a_unix_time_passes_while_all_members_are_down() {
    let (directory, port) = (TempDir::new().unwrap(), free_ports());
    let start = || {
        let addresses = format!("--addresses 127.0.0.1:{port} --peers 127.0.0.1:{}", port + 1);
        Process::spawn(program(directory.path(), &format!("serve --id 1 --dir 1 {addresses}")))
    };
    let member = start();
    eventually("the version is agreed", || (ask(port, "LPOP l") == "_$").then_some(()));
    let now_ms = || UNIX_EPOCH.elapsed().unwrap().as_millis();
    let until_ms = now_ms() + 3_000;
    assert_eq!(ask(port, &format!("SET session a PXAT {until_ms}")), "+OK");
    drop(member);
    eventually("the time has passed", || (now_ms() > until_ms).then_some(()));
    let _member = start();
    assert_eq!(ask(port, "GET session"), "_$");
}

#[test]
fn a_member_that_has_lost_its_disk_gets_the_data_from_the_others() {
    let (directory, port) = (TempDir::new().unwrap(), free_ports());
    let list = |first: u16| [0, 1, 2].map(|it| format!("127.0.0.1:{}", first + it)).join(",");
    let start = |own: &str| {
        let arguments =
            format!("serve --addresses {} --peers {} {own}", list(port), list(port + 10_000));
        Process::spawn(program(directory.path(), &arguments))
    };
    let [_first, _second, third] = [1, 2, 3].map(|id| start(&format!("--id {id} --dir {id}")));
    assert_eq!([port, port + 1, port + 2].map(|port| ask(port, "DBSIZE")), [":0"; 3]);
    assert_eq!(ask(port + 2, "SET a 1"), "+OK");
    drop(third);
    let mut unconfirmed = start("--id 3 --dir empty");
    assert!(!unconfirmed.ended().success());
    let _third = start("--id 3 --dir new --replace-lost-disk");
    assert_eq!(ask(port + 2, "GET a"), "$1");
}

#[tokio::test]
async fn clients_and_members_use_tls() {
    let (directory, port) = (TempDir::new().unwrap(), free_ports());
    let file = |name: &str| directory.path().join(name);
    let mut authority = rcgen::CertificateParams::default();
    authority.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    authority.distinguished_name.push(rcgen::DnType::CommonName, "authority");
    let authority =
        rcgen::CertifiedIssuer::self_signed(authority, rcgen::KeyPair::generate().unwrap())
            .unwrap();
    let key = rcgen::KeyPair::generate().unwrap();
    let certificate =
        rcgen::CertificateParams::new(["127.0.0.1".into()]).unwrap().signed_by(&key, &authority);
    for (name, pem) in
        [("ca", authority.pem()), ("crt", certificate.unwrap().pem()), ("key", key.serialize_pem())]
    {
        std::fs::write(file(name), pem).unwrap();
    }
    let with_certificate = TlsOptions::mutual(file("crt"), file("key"), file("ca"));
    let mut without_certificate = with_certificate.clone();
    without_certificate.identity = None;

    for (port, option) in [(port, ""), (free_ports(), " --tls-ca-cert-file ca")] {
        let arguments = format!(
            "up --port {port} --dir {port} -- --tls-cert-file crt --tls-key-file key --peer-cert-file crt \
             --peer-key-file key --peer-ca-cert-file ca{option}"
        );
        let _up = Process::spawn(program(directory.path(), &arguments));
        let mut plain = eventually("the member listens", || Client::connect(port));
        assert_eq!(plain.ask("PING"), "closed");
        for (options, is_admitted) in
            [(&with_certificate, true), (&without_certificate, option.is_empty())]
        {
            let socket = tokio::net::TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            let tls = Tls::load(options.clone()).unwrap();
            let mut replies = String::new();
            if let Ok(mut stream) = tls.connect(socket, "127.0.0.1:1").await {
                let _ = stream.write_all(b"SET a 1\r\nQUIT\r\n").await;
                let _ = stream.read_to_string(&mut replies).await;
            }
            assert_eq!(replies, if is_admitted { "+OK\r\n+OK\r\n" } else { "" });
        }
    }
}

#[test]
fn a_wrong_option_is_named() {
    let (directory, port) = (TempDir::new().unwrap(), free_ports());
    let one = format!("serve --dir d --peers 127.0.0.1:{} --addresses 127.0.0.1:{port}", port + 1);
    for (arguments, expected) in [
        (format!("{one} --id 0"), "--id is 0"),
        (format!("{one},127.0.0.1:1 --id 1"), "--peers has 1 members, but --addresses 2"),
        (format!("{one},redis://a:1 --id 1"), "expected HOST:PORT"),
        (format!("{one} --id 1 --bind 0.0.0.0"), "--unprotected"),
        (format!("{one} --id 1 --tls-cert-file missing.crt --tls-key-file k"), "missing.crt"),
        (format!("up --port {port} -- --nonsense"), "--nonsense"),
    ] {
        let output = program(directory.path(), &arguments).output().unwrap();
        let message = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && message.contains(expected), "{arguments}: {message}");
    }
}
