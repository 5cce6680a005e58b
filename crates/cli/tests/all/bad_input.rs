//! Invalid input is refused with a clear message, the remedy and the right exit code, and
//! without side effects on existing data.

use crate::common::{DRIFTLESS, Process, Up, command, driftless, failed, first_ports, succeeded};
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

/// `driftless serve` for a cluster of one member called `solo`, or for one of several members.
#[derive(Clone, Copy)]
struct Solo<'a> {
    data: &'a Path,
    name: &'a str,
    token: &'a str,
    ports: (u16, u16),
    /// `--initial-cluster`, if there are several members.
    cluster: Option<&'a str>,
}

impl<'a> Solo<'a> {
    fn new(data: &'a Path) -> Self {
        Self { data, name: "solo", token: "t", ports: first_ports(), cluster: None }
    }

    fn command(&self) -> Command {
        let (client, peer) = self.ports;
        let client = format!("http://127.0.0.1:{client}");
        let peer = format!("http://127.0.0.1:{peer}");
        let of_one = format!("{}={peer}", self.name);
        let cluster = self.cluster.unwrap_or(&of_one);
        let mut serve = command(DRIFTLESS);
        serve
            .args(["serve", "--name", self.name, "--data-dir"])
            .arg(self.data)
            .args(["--listen-client-urls", &client, "--advertise-client-urls", &client])
            .args(["--listen-peer-urls", &peer, "--initial-advertise-peer-urls", &peer])
            .args(["--initial-cluster", cluster])
            .args(["--initial-cluster-token", self.token, "--initial-cluster-state", "new"]);
        serve
    }

    /// Starts it and waits until it is ready.
    fn ready(&self) -> Process {
        let mut process = Process::spawn(self.command());
        process.expect("ready to serve client requests");
        process
    }

    /// It must refuse to start, with exit code 1, or 2 if a restart without a change cannot
    /// help. Returns its output.
    #[track_caller]
    fn refused(&self) -> String {
        let mut process = Process::spawn(self.command());
        let status = process.ended();
        let text = process.output.join("\n");
        assert!(matches!(status.code(), Some(1 | 2)), "{text}");
        assert!(!text.contains("panicked"), "{text}");
        text
    }
}

#[track_caller]
fn assert_contains(text: &str, words: &[&str]) {
    for words in words {
        assert!(text.contains(words), "{words:?} is missing in:\n{text}");
    }
}

#[test]
fn the_error_for_a_port_in_use_names_the_flag() {
    let home = tempfile::tempdir().unwrap();
    let directory = home.path().to_str().unwrap();
    let (client, peer) = first_ports();
    let (client_flag, peer_flag) = (client.to_string(), peer.to_string());
    let arguments =
        ["up", "--dir", directory, "--client-port", &client_flag, "--peer-port", &peer_flag];

    let taken = TcpListener::bind(("127.0.0.1", client)).unwrap();
    let text = failed(&driftless(arguments), 1);
    assert_contains(&text, &[&format!("port {client},"), "in use", "--client-port"]);
    drop(taken);

    let third = peer + 30_000;
    let _taken = TcpListener::bind(("127.0.0.1", third)).unwrap();
    let text = failed(&driftless(arguments), 1);
    assert_contains(&text, &[&format!("port {third},"), "n3", "in use", "--peer-port"]);
}

#[test]
fn the_error_of_serve_names_the_port_in_use() {
    let home = tempfile::tempdir().unwrap();
    let solo = Solo::new(home.path());
    let (client, peer) = solo.ports;
    for port in [client, peer] {
        let _taken = TcpListener::bind(("127.0.0.1", port)).unwrap();
        assert_contains(&solo.refused(), &[&format!("127.0.0.1:{port}"), "in use"]);
    }
    solo.ready();
}

#[test]
fn unknown_flags_and_values_are_usage_errors() {
    let wrong: [&[&str]; 13] = [
        &["up", "--knots", "3"],
        &["up", "--nodes", "0"],
        &["up", "--nodes", "7"],
        &["up", "--client-port", "70000"],
        &["get"],
        &["put", "key"],
        &["get", "key", "--endpoints", "nowhere"],
        &["get", "key", "--endpoints", "127.0.0.1:2379", "--dir", "."],
        &["get", "key", "--timeout", "0"],
        &["get", "key", "--timeout", "1e19"],
        &["bench", "push"],
        &["bench", "put", "--value-size", "18446744073709551615"],
        &["fetch"],
    ];
    for arguments in wrong {
        let output = command(DRIFTLESS).args(arguments).output().unwrap();
        let text = failed(&output, 2);
        assert_contains(&text, &["error:"]);
    }
    let text = failed(&driftless(["up", "--nodes", "7"]), 2);
    assert_contains(&text, &["1 to 6"]);
    let output = command(DRIFTLESS).args(["serve", "--name", "a", "--no-such-flag=1"]).output();
    assert_contains(&failed(&output.unwrap(), 2), &["no-such-flag"]);
}

#[test]
fn a_campaign_of_the_simulator_ignores_no_option() {
    let output = driftless(["sim", "--from", "7", "--seeds", "1", "--mutation", "SwallowAnswer"]);
    assert_eq!(output.status.code(), Some(1));
    assert_contains(
        &String::from_utf8_lossy(&output.stdout),
        &["--seed 7 --mutation SwallowAnswer"],
    );
    assert_contains(&failed(&driftless(["sim", "--seeds", "1", "--watch"]), 1), &["use --seed"]);
    succeeded(&driftless(["sim", "--seeds", "2", "--from", &u64::MAX.to_string()]));
}

/// `driftless sim --seed 7 | head`.
#[test]
fn a_closed_output_pipe_is_not_an_error() {
    let commands: [&[&str]; 3] = [&["--help"], &["sim", "--seed", "7"], &["sim", "--seeds", "2"]];
    for arguments in commands {
        let (reader, writer) = std::io::pipe().unwrap();
        drop(reader);
        let output = command(DRIFTLESS).args(arguments).stdout(writer).output().unwrap();
        assert_eq!(failed(&output, 0), "", "{arguments:?}");
    }
}

#[test]
fn a_directory_in_use_is_refused_and_unchanged() {
    let home = tempfile::tempdir().unwrap();
    let solo = Solo::new(home.path());
    let endpoint = format!("127.0.0.1:{}", solo.ports.0);
    let _running = solo.ready();
    succeeded(&driftless(["put", "--endpoints", &endpoint, "a", "1"]));

    let other = Solo { ports: first_ports(), ..solo };
    assert_contains(&other.refused(), &[home.path().to_str().unwrap(), "another process"]);
    let verify = driftless(["log", "verify", home.path().to_str().unwrap()]);
    assert_contains(&failed(&verify, 1), &["running"]);
    let answer = driftless(["get", "--endpoints", &endpoint, "--value-only", "a"]);
    assert_eq!(succeeded(&answer), "1\n");
}

#[test]
fn nothing_is_recovered_from_a_directory_without_data() {
    let home = tempfile::tempdir().unwrap();
    let text = failed(&driftless(["recover", home.path().to_str().unwrap()]), 1);
    assert_contains(&text, &["nothing was changed", "contains no log"]);
    assert_eq!(std::fs::read_dir(home.path()).unwrap().count(), 0);
}

#[test]
fn an_import_without_the_log_of_etcd_names_the_remedy() {
    let home = tempfile::tempdir().unwrap();
    let [source, target] = ["etcd", "new"].map(|name| home.path().join(name));
    std::fs::create_dir_all(source.join("member/snap")).unwrap();
    std::fs::write(source.join("member/snap/db"), "").unwrap();
    let import = ["import", source.to_str().unwrap(), "--data-dir", target.to_str().unwrap()];
    assert_contains(&failed(&driftless(import), 1), &["member/wal", "--wal-dir"]);
}

/// As in etcd, the `--initial-*` options are ignored once there is data.
#[test]
fn cluster_options_are_ignored_once_there_is_data() {
    let home = tempfile::tempdir().unwrap();
    let solo = Solo::new(home.path());
    let endpoint = format!("127.0.0.1:{}", solo.ports.0);
    let running = solo.ready();
    succeeded(&driftless(["put", "--endpoints", &endpoint, "a", "1"]));
    drop(running);

    // The settings of the first start are no longer relevant.
    let running = Solo { name: "other", token: "another", ..solo }.ready();
    // Installers wait until the list has the new name.
    let members = succeeded(&driftless(["member", "list", "--endpoints", &endpoint]));
    assert_contains(&members, &["other"]);
    drop(running);

    let running = solo.ready();
    assert!(!running.output.iter().any(|line| line.contains("ignores")));
    let answer = driftless(["get", "--endpoints", &endpoint, "--value-only", "a"]);
    assert_eq!(succeeded(&answer), "1\n");
}

/// It was added to a cluster that it could not reach when it started.
#[test]
fn a_member_that_should_have_joined_is_refused_with_the_remedy() {
    let (first_home, second_home) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let first = Solo::new(first_home.path());
    let second = Solo { name: "second", ports: first_ports(), ..Solo::new(second_home.path()) };
    let url = |port: u16| format!("http://127.0.0.1:{port}");
    let cluster = format!("solo={},second={}", url(first.ports.1), url(second.ports.1));
    let mut second = Process::spawn(Solo { cluster: Some(&cluster), ..second }.command());
    second.expect("serving clients on");
    let mut first = Process::spawn(first.command());
    for process in [&mut first, &mut second] {
        assert_contains(&process.expect("--initial-cluster-state existing"), &["keep the data"]);
    }
}

#[test]
fn an_invalid_config_file_is_refused_with_the_position() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("etcd.yaml");
    let serve = |content: &str| {
        std::fs::write(&file, content).unwrap();
        let output = command(DRIFTLESS).args(["serve", "--config-file"]).arg(&file).output();
        let output = output.unwrap();
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(matches!(output.status.code(), Some(1 | 2)), "{}: {text}", output.status);
        assert!(!text.contains("panicked"), "{text}");
        assert_contains(&text, &["etcd.yaml"]);
        text
    };
    serve("name: [broken\n");
    assert_contains(&serve("election-timeout: soon\n"), &["election-timeout"]);
    std::fs::remove_file(&file).unwrap();
    let missing = command(DRIFTLESS).args(["serve", "--config-file"]).arg(&file).output().unwrap();
    assert_contains(&String::from_utf8_lossy(&missing.stderr), &["etcd.yaml"]);
    assert!(!missing.status.success());
}

#[test]
fn up_reports_an_invalid_cluster_file() {
    let home = tempfile::tempdir().unwrap();
    let file = home.path().join("cluster.json");
    let directory = home.path().to_str().unwrap();
    for broken in ["", "{", "{\"format\": 1}", "[]", "\u{0}"] {
        std::fs::write(&file, broken).unwrap();
        let text = failed(&driftless(["up", "--dir", directory]), 1);
        assert_contains(&text, &["cluster.json", "--dir"]);
        assert_eq!(std::fs::read_to_string(&file).unwrap(), broken, "the file was changed");
    }
    let newer =
        "{\"format\": 99, \"nodes\": 3, \"client_port\": 1, \"peer_port\": 2, \"token\": \"t\"}";
    std::fs::write(&file, newer).unwrap();
    assert_contains(&failed(&driftless(["up", "--dir", directory]), 1), &["format 99"]);
}

#[test]
fn unreachable_endpoints_and_missing_quorum_are_distinguished() {
    let (client, _) = first_ports();
    let endpoint = format!("127.0.0.1:{client}");
    let text = failed(&driftless(["get", "--endpoints", &endpoint, "a"]), 3);
    assert_contains(&text, &[&endpoint, "refused", "--endpoints", "on this machine"]);
    failed(&driftless(["put", "--endpoints", &endpoint, "a", "1"]), 3);
    failed(&driftless(["status", "--endpoints", &endpoint]), 3);
    failed(&driftless(["watch", "--endpoints", &endpoint, "a"]), 3);
    failed(&driftless(["bench", "put", "--endpoints", &endpoint]), 3);
    // An endpoint that accepts connections and never answers.
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = silent.local_addr().unwrap().to_string();
    let text = failed(&driftless(["get", "--endpoints", &endpoint, "--timeout", "0.2", "a"]), 3);
    assert_contains(&text, &[&endpoint, "0.2 s"]);
}

/// Sends bytes to a port and reads until it is closed or idle.
fn send(endpoint: &str, bytes: &[u8]) {
    let mut stream = TcpStream::connect(endpoint).expect("open port");
    stream.set_read_timeout(Some(Duration::from_millis(200))).expect("nonzero timeout");
    // The connection may be closed before all bytes are written; that is valid.
    let _ = stream.write_all(bytes);
    let mut answer = Vec::new();
    let _ = stream.take(1 << 20).read_to_end(&mut answer);
}

#[test]
fn invalid_and_oversized_requests_do_not_affect_a_cluster() {
    let home = tempfile::tempdir().unwrap();
    let up = Up::start(home.path());
    let endpoints = up.all_endpoints();
    succeeded(&driftless(["put", "--endpoints", &endpoints, "a", "1"]));

    // To the peer port: an invalid frame of the right length, and one that claims to be far
    // too long.
    let mut invalid_frame = vec![0x5a; 64];
    invalid_frame[..4].copy_from_slice(&64_u32.to_le_bytes());
    let mut oversized = vec![0x5a; 64];
    oversized[..4].copy_from_slice(&0x7fff_ffff_u32.to_le_bytes());
    let invalid_inputs: [&[u8]; 8] = [
        &invalid_frame,
        &oversized,
        b"GET / HTTP/1.1\r\nHost: somebody\r\n\r\n",
        b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\xff\xff\xff\xff\xff\xff\xff\xff\xff",
        &[0xff; 4096],
        &[0; 4096],
        b"\x00\x00\x00\x00",
        b"",
    ];
    for client in &up.endpoints {
        let (host, port) = client.split_once(':').unwrap();
        // The peer port follows the client port in `first_ports`.
        let peer = format!("{host}:{}", port.parse::<u16>().unwrap() + 1);
        for bytes in invalid_inputs {
            send(client, bytes);
            send(&peer, bytes);
        }
    }

    for member in ["n1", "n2", "n3"] {
        let log = std::fs::read_to_string(home.path().join(member).with_extension("log")).unwrap();
        assert!(!log.contains("panicked"), "{log}");
        // One line for each stream with invalid frames; a truncated stream and an HTTP/1.1
        // request are not reported.
        let errors = log.lines().filter(|line| line.contains("invalid peer frame"));
        let errors: Vec<&str> = errors.collect();
        assert_eq!(errors.len(), 4, "{log}");
        assert!(errors.iter().all(|line| line.contains("from 127.0.0.1 ended")), "{errors:?}");
        assert!(log.contains("checksum does not match (from 127.0.0.1:"), "{log}");
    }

    for (bytes, words) in [(2_000_000, "request is too large"), (5_000_000, "driftless:")] {
        let mut put = command(DRIFTLESS)
            .args(["put", "--endpoints", &endpoints, "giant", "-"])
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .unwrap();
        put.stdin.take().unwrap().write_all(&vec![b'x'; bytes]).unwrap();
        let output = put.wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&output.stderr).into_owned();
        assert!(!output.status.success(), "{bytes} bytes were accepted");
        assert_contains(&text, &[words]);
    }

    let answer = driftless(["get", "--endpoints", &endpoints, "--prefix", "", "--json"]);
    let answer = succeeded(&answer);
    assert_contains(&answer, &["\"count\":1", "\"value\":\"1\""]);
    succeeded(&driftless(["status", "--endpoints", &endpoints]));
    assert!(!up.process.output.iter().any(|line| line.contains("died")), "{:?}", up.process.output);
    up.stop();
}

#[test]
fn a_client_that_stops_reading_is_tolerated() {
    let home = tempfile::tempdir().unwrap();
    let up = Up::start(home.path());
    let endpoints = up.all_endpoints();
    let value = "v".repeat(100_000);
    for key in ["a", "b", "c", "d"] {
        succeeded(&driftless(["put", "--endpoints", &endpoints, key, &value]));
    }
    let mut get = command(DRIFTLESS)
        .args(["get", "--endpoints", &endpoints, "--prefix", ""])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    drop(get.stdout.take());
    let output = get.wait_with_output().unwrap();
    assert_eq!(failed(&output, 0), "");
    up.stop();
}
