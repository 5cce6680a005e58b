//! The command line for users of `etcdctl`.

use crate::common::cluster::Cluster;
use crate::common::{DRIFTLESS, command, driftless, failed, report_skipped, succeeded};
use serde_json::{Value, json};
use std::io::Write as _;
use std::process::{Output, Stdio};

/// Runs `program` with options before the command in `line`.
fn run(program: &str, cluster: &Cluster, line: &str, input: &str) -> Output {
    let mut child = command(program)
        .args([
            "--endpoints",
            &cluster.endpoint("n1"),
            "--dial-timeout=1m",
            "--command-timeout",
            "1m30s",
        ])
        .args(line.split_whitespace())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    child.stdin.take().unwrap().write_all(input.as_bytes()).unwrap();
    child.wait_with_output().unwrap()
}

const TXN: &str = r#"value("a") = "1"
mod("b") > "0"
ver("absent") != "1"

put "with space" "tab\t\"quoted\" \u00fc" --prev-kv
put b 'single \n'  --prev-kv=true
get a c
del c

get a

"#;

/// Commands, their input and their output. They leave no keys.
const SESSION: &[(&str, &str, &str)] = &[
    ("put a 1", "", "OK\n"),
    ("put b", "3", "OK\n"),
    ("put c 2", "", "OK\n"),
    ("put c --ignore-value --prev-kv", "", "OK\nc\n2\n"),
    ("get a c", "", "a\n1\nb\n3\n"),
    ("get x z", "", ""),
    ("get a --keys-only --keys-only=false", "", "a\n1\n"),
    ("get b --from-key --keys-only=true", "", "b\n\nc\n\n"),
    ("get a z --sort-by=VALUE --order=DESCEND --limit 2 --print-value-only", "", "3\n2\n"),
    ("get a z --sort-by MODIFY --consistency s --prefix=false --limit 1", "", "a\n1\n"),
    ("get a z --max-create-rev 1", "", ""),
    ("txn", TXN, "SUCCESS\n\nOK\n\nOK\nb\n3\n\na\n1\nb\nsingle \\n\n\n1\n"),
    ("get w --prefix", "", "with space\ntab\t\"quoted\" ü\n"),
    ("txn", "create(\"a\") = \"0\"\n\nput a 2\n\nget a\n\n", "FAILURE\n\na\n1\n"),
    ("del a b --range --prev-kv", "", "1\na\n1\n"),
    ("del a --from-key", "", "2\n"),
];

#[test]
fn simple_output_is_that_of_etcdctl() {
    let cluster = Cluster::of_one();
    let etcdctl = crate::common::has_etcd() && crate::etcdctl::has_etcdctl();
    for program in std::iter::once(DRIFTLESS).chain(etcdctl.then_some("etcdctl")) {
        for (line, input, expected) in SESSION {
            let output = run(program, &cluster, &format!("-w simple {line}"), input);
            assert_eq!(succeeded(&output), *expected, "{program} {line}");
        }
    }
    let mut watch = cluster.client().spawn(&["watch", "b", "c", "--rev=1", "-w", "simple"]);
    assert_eq!([(); 3].map(|()| watch.expect("")), ["PUT", "b", "3"]);
}

#[test]
fn results_and_errors_are_json() {
    let cluster = Cluster::of_one();
    let run = |line: &str, input: &str| run(DRIFTLESS, &cluster, line, input);
    let parse = |text: String| serde_json::from_str::<Value>(&text).expect(&text);
    let lease = parse(succeeded(&run("lease -w json grant 2m", "")));
    assert_eq!(lease["ttl"], 120);
    let id = lease["id"].as_str().unwrap();
    succeeded(&run(&format!("put a 1 --lease {id}"), ""));
    let done = run("txn --write-out=json", &format!("lease(\"a\") = \"{id}\"\n\ndel a\n\n\n"));
    let responses = json!([{ "del": { "deleted": 1, "revision": 3 } }]);
    let expected = json!({ "succeeded": true, "revision": 3, "responses": responses });
    assert_eq!(parse(succeeded(&done)), expected);

    for (line, input, code, words) in [
        ("-w json get a", "", 4, "does not exist"),
        ("get a --rev 99 -wjson", "", 1, "future revision"),
        ("-w json get a --limit many", "", 2, "invalid value 'many'"),
        ("-w json fetch", "", 2, "fetch"),
        ("-w json lease", "", 2, "a command is missing"),
        ("-w json get a --print-value-only", "", 2, "--value-only"),
        ("-w json put a", "", 2, "needs a value"),
        ("-w json watch a -- ./script", "", 2, "runs no command"),
        ("-w json txn", "\nput a 1\n", 2, "incomplete"),
        ("-w json txn", "\nput a 1 --lease 1\n\n\n", 4, "does not exist"),
    ] {
        let error = parse(failed(&run(line, input), code));
        assert!(error["error"].as_str().unwrap().contains(words), "{line}: {error}");
        assert_eq!(error["exit_code"], code);
    }
    cluster.client().spawn(&["del", "a", "z"]).expect(r#"all keys from "a" to before "z" in 2s"#);
    assert!(failed(&run("get a --json", ""), 4).starts_with("driftless: "), "as in the releases");
}

#[test]
fn variables_set_the_timeouts() {
    let silent = [(); 2].map(|()| std::net::TcpListener::bind("127.0.0.1:0").unwrap());
    let endpoints = silent.each_ref().map(|it| it.local_addr().unwrap().to_string()).join(",");
    for variable in ["ETCDCTL_COMMAND_TIMEOUT", "ETCDCTL_DIAL_TIMEOUT"] {
        let mut put = command(DRIFTLESS);
        put.env(variable, "50ms").args(["put", "k", "v", "--endpoints", &endpoints]);
        let text = failed(&put.output().unwrap(), 3);
        assert!(text.contains("within 0.05 s") && !text.contains("may or may not"), "{text}");
    }
}

#[test]
fn bash_completes_commands_and_options() {
    let script = succeeded(&driftless(["completion", "bash"]));
    let home = tempfile::tempdir().unwrap();
    std::fs::write(home.path().join("script"), script).unwrap();
    let complete = "source ./script; COMP_WORDS=(driftless get --write); COMP_CWORD=2
        _driftless driftless --write get; echo $COMPREPLY";
    let Ok(output) = command("bash").current_dir(&home).args(["-c", complete]).output() else {
        return report_skipped("there is no bash");
    };
    assert_eq!(succeeded(&output), "--write-out\n");
}

#[test]
fn only_a_terminal_gets_colour() {
    let has_colour = |program: &str, arguments: &[&str], no_color: &str| {
        let mut command = command(program);
        command.env("TERM", "xterm").env("NO_COLOR", no_color);
        command.env_remove("CLICOLOR").env_remove("CLICOLOR_FORCE");
        let output = command.args(arguments).output().ok()?;
        Some([output.stdout, output.stderr].concat().contains(&0x1b))
    };
    assert_eq!(has_colour(DRIFTLESS, &["fetch"], ""), Some(false));
    let in_terminal = ["-qec", &format!("'{DRIFTLESS}' fetch"), "/dev/null"];
    let Some(by_default) = has_colour("script", &in_terminal, "") else {
        return report_skipped("the terminal needs `script` from util-linux");
    };
    assert!(by_default);
    assert_eq!(has_colour("script", &in_terminal, "1"), Some(false));
}

/// The commands of Compose files for etcd's image, behind the entry point of ours.
#[test]
fn health_checks_fail_unless_each_endpoint_serves() {
    let cluster = Cluster::of_one();
    let health = |endpoints: &str| {
        driftless(["/usr/local/bin/etcdctl", "--endpoints", endpoints, "endpoint", "health"])
    };
    let (up, down) = (cluster.endpoint("n1"), cluster.endpoint("n2"));
    assert!(succeeded(&health(&up)).contains(&format!("{up} is healthy")));
    let output = health(&format!("{up},{down}"));
    assert!(failed(&output, 1).contains("unhealthy cluster"));
    assert!(String::from_utf8_lossy(&output.stdout).contains(&format!("{down} is unhealthy")));
    assert!(succeeded(&driftless(["etcd", "--version"])).starts_with("etcd Version: "));
}
