//! A member under a service manager: the notifications, a clean stop, and the exit codes.

use crate::common::cluster::Cluster;
use crate::common::{TIMEOUT, signal};
use rustix::process::Signal;
use socket2::{Domain, SockAddr, Socket, Type};
use std::os::unix::net::UnixDatagram;

/// Waits for this notification to the service manager.
#[track_caller]
fn notifications_until(manager: &UnixDatagram, last: &str) -> Vec<String> {
    let mut states = Vec::new();
    while states.last().is_none_or(|state| state != last) {
        let mut state = [0; 4096];
        let length = manager.recv(&mut state).unwrap_or_else(|error| {
            panic!("{last} was not received after {states:?}: {error}");
        });
        states.push(String::from_utf8_lossy(&state[..length]).into_owned());
    }
    states
}

#[test]
fn the_service_manager_is_notified_of_start_and_stop() {
    let cluster = Cluster::of(1);
    let mut variables = vec![cluster.home().join("notify").display().to_string()];
    if !driftless_harness::skip_without_linux("a socket in the abstract namespace") {
        variables.push(format!("@driftless-test-{}", std::process::id()));
    }
    // The second start uses the data of the first.
    for variable in variables {
        let address = variable.strip_prefix('@').map_or(variable.clone(), |it| format!("\0{it}"));
        let socket = Socket::new(Domain::UNIX, Type::DGRAM, None).expect("a socket");
        socket.bind(&SockAddr::unix(address).expect("valid")).expect("free address");
        let manager = UnixDatagram::from(socket);
        manager.set_read_timeout(Some(TIMEOUT)).expect("nonzero timeout");
        let mut serve = cluster.command("n1", "new", &cluster.initial_cluster(1), &[]);
        let mut member = crate::common::Process::spawn({
            serve.env("NOTIFY_SOCKET", variable);
            serve
        });
        let states = notifications_until(&manager, "READY=1");
        assert!(states[0].starts_with("EXTEND_TIMEOUT_USEC="), "{states:?}");
        let client = crate::common::Client { endpoints: cluster.endpoint("n1") };
        assert_eq!(crate::common::metric(&client.endpoints, "etcd_server_has_leader"), Some(1));
        client.exec(&["put", "served", "at once"]);
        signal(member.pid(), Signal::TERM);
        assert_eq!(notifications_until(&manager, "STOPPING=1").len(), 1);
        assert!(member.ended().success());
    }
}

/// A rolling restart continues when the service manager reports the member as started.
#[test]
fn a_member_without_a_majority_is_ready_only_while_no_other_member_rejects_it() {
    let mut cluster = Cluster::of_three();
    let all = cluster.initial_cluster(3);
    cluster.stop("n1");
    // The others now require TLS at their peer ports, which the member list does not say.
    for name in ["n2", "n3"] {
        cluster.kill(name);
        let listen =
            format!("--listen-peer-urls=https://127.0.0.1:{}", cluster.member(name).peer_port());
        cluster.restart(name, &[&listen, "--peer-auto-tls"]);
        cluster.process(name).expect("serving clients on");
    }
    let path = cluster.home().join("notify");
    let manager = UnixDatagram::bind(&path).expect("free address");
    let mut serve = cluster.command("n1", "new", &all, &[]);
    let _member = crate::common::Process::spawn(serve.env("NOTIFY_SOCKET", &path));

    // A member that is alone would report after five seconds. The extensions come every ten.
    manager.set_read_timeout(Some(std::time::Duration::from_secs(12))).expect("nonzero timeout");
    let mut state = [0; 4096];
    while let Ok(length) = manager.recv(&mut state) {
        assert_ne!(&state[..length], b"READY=1");
    }
    cluster.kill("n2");
    cluster.kill("n3");
    manager.set_read_timeout(Some(TIMEOUT)).expect("nonzero timeout");
    notifications_until(&manager, "READY=1");
}

#[test]
fn a_stopping_leader_transfers_its_leadership() {
    let mut cluster = Cluster::of_three();
    let leader = cluster.leader();
    signal(cluster.process(&leader).pid(), Signal::TERM);
    let process = cluster.process(&leader);
    assert!(process.ended().success());
    let text = process.output.join("\n");
    assert!(text.contains("transferred leadership to member"), "{text}");
}

/// Exit code 2 means that a restart does not help, 1 that it may.
#[test]
fn the_exit_code_distinguishes_configuration_errors_from_failures() {
    let mut cluster = Cluster::of(2);
    let all = cluster.initial_cluster(1);
    let code = |cluster: &Cluster, name: &str, more: &[&str]| {
        let output = cluster.command(name, "new", &all, more).output().expect("program is built");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    for wrong in
        [&["--no-such-option"][..], &["--election-timeout", "soon"], &["--key-file", "server.key"]]
    {
        let (code, text) = code(&cluster, "n1", wrong);
        assert_eq!(code, Some(2), "{wrong:?}: {text}");
    }
    cluster.start("n1", "new", &all, &[]);
    cluster.expect_ready("n1");
    // Its ports and its directory are free once the other process has ended.
    let (code, text) = code(&cluster, "n1", &[]);
    assert_eq!(code, Some(1), "{text}");
}
