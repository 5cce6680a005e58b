//! A cluster of the observed program, whose commands and pages add their JSON fields to the record.

use super::{Record, program};
use crate::common::cluster::Cluster;
use crate::common::{Process, eventually, get, signal};
use driftless_harness::{READY, reserve_port};
use rustix::process::Signal;
use serde_json::Value;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;
use std::process::{Command, Output};

/// In a command line, this word stands for bytes that are not UTF-8.
const BINARY: &str = "BINARY";

pub(super) struct Session<'a> {
    pub(super) record: &'a mut Record,
    pub(super) cluster: Cluster,
    /// The member to which commands connect.
    pub(super) member: &'static str,
}

impl Session<'_> {
    /// Starts a member with the options that add fields to its outputs.
    pub(super) fn start(&mut self, name: &str, state: &str, all: &str) {
        let (endpoint, port) = (self.cluster.endpoint(name), reserve_port());
        let created = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        let identity = created.cert.pem() + &created.signing_key.serialize_pem();
        std::fs::write(self.cluster.home().join(format!("{name}.pem")), identity).unwrap();
        let mut serve = program();
        serve.current_dir(self.cluster.home());
        serve.args(self.cluster.command(name, state, all, &[]).get_args());
        serve.args(["--log-format=json", "--zone=zone", "--bcrypt-cost=4"]);
        serve.args(["--strict-reconfig-check=false", "--election-timeout=10000"]);
        serve.arg(format!("--listen-client-urls=http://{endpoint},https://127.0.0.1:{port}"));
        serve.args([format!("--access-log={name}.log"), format!("--cert-file={name}.pem")]);
        self.cluster.launch(name, serve);
        self.cluster.process(name).expect(READY);
    }

    /// Stops a member, and adds the fields of its server log and its access log.
    pub(super) fn stop(&mut self, name: &str) {
        let process = self.cluster.process(name);
        signal(process.pid(), Signal::TERM);
        process.ended();
        let log = process.output.join("\n");
        self.add_lines("server log", &log);
        let access_log = self.cluster.home().join(format!("{name}.log"));
        self.add_lines("access log", &std::fs::read_to_string(access_log).unwrap());
    }

    /// The program with the words of `line` as its arguments, in the folder of the cluster.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut command = program();
        for word in line.split(' ') {
            command.arg(if word == BINARY { OsStr::from_bytes(b"\xff") } else { word.as_ref() });
        }
        command.current_dir(self.cluster.home());
        command.env("ETCDCTL_ENDPOINTS", self.cluster.endpoint(self.member));
        command.env("ETCDCTL_COMMAND_TIMEOUT", "1m");
        command
    }

    /// Runs a command with `--json`, adds its fields, and returns its first line. It must succeed.
    #[track_caller]
    pub(super) fn run(&mut self, line: &str) -> Value {
        let output = self.try_run(line);
        assert!(output.status.success(), "`{line}` has failed: {output:?}");
        let first = output.stdout.split(|byte| *byte == b'\n').next().unwrap_or_default();
        serde_json::from_slice(first).unwrap()
    }

    /// Repeats a command until the cluster is ready for it.
    #[track_caller]
    pub(super) fn run_when_ready(&mut self, line: &str) {
        eventually(line, || self.try_run(line).status.success().then_some(()));
    }

    /// Runs a command with `--json`, and adds its fields. It may fail.
    pub(super) fn try_run(&mut self, line: &str) -> Output {
        let output = self.command(line).arg("--json").output().unwrap();
        self.add_lines(&self.name_of(line), &String::from_utf8_lossy(&output.stdout));
        output
    }

    /// Starts a command with `--json` that keeps running, and waits for these words in its output.
    #[track_caller]
    pub(super) fn spawn(&self, line: &str, words: &str) -> Process {
        let mut process = Process::spawn(self.command(line).arg("--json"));
        process.expect(words);
        process
    }

    /// Ends a process of [`spawn`](Self::spawn), and adds its fields.
    pub(super) fn end(&mut self, name: &str, mut process: Process) {
        signal(process.pid(), Signal::TERM);
        process.ended();
        self.add_lines(name, &process.output.join("\n"));
    }

    /// Adds the fields of a page at this address.
    pub(super) fn add_page(&mut self, name: &str, address: &str, path: &str) {
        self.add_lines(name, &body(address, path));
    }

    /// Adds the fields of each line that is JSON.
    pub(super) fn add_lines(&mut self, name: &str, text: &str) {
        for line in text.lines().filter(|line| line.starts_with(['{', '['])) {
            let value = serde_json::from_str(line).unwrap_or_else(|_| panic!("{name}: {line}"));
            self.add_value(name, "", &value);
        }
    }

    /// Adds the path of a value and those of its parts, in the notation of `jq`, with their types.
    fn add_value(&mut self, name: &str, path: &str, value: &Value) {
        let shown = format!("json {name}: {}", if path.is_empty() { "." } else { path });
        let kind = match value {
            Value::Null => return,
            Value::Bool(_) => "boolean",
            Value::Number(number) if number.is_f64() => "float",
            Value::Number(_) => "integer",
            Value::String(_) => "string",
            Value::Array(items) => {
                let path = if path.is_empty() { ".[]".to_owned() } else { format!("{path}[]") };
                for item in items {
                    self.add_value(name, &path, item);
                }
                "array"
            }
            Value::Object(fields) => {
                for (field, value) in fields {
                    // The IDs of processes and of members are keys of a map.
                    let is_key = field.parse::<u64>().is_ok() || path == ".programs";
                    let field = if is_key { "*" } else { field };
                    self.record.seen.insert(format!("json {name}: {path}.{field}"));
                    self.add_value(name, &format!("{path}.{field}"), value);
                }
                "object"
            }
        };
        self.record.seen.insert(format!("{shown} {kind}"));
    }

    /// The command or the subcommand with which a line begins.
    fn name_of(&self, line: &str) -> String {
        let words: Vec<&str> = line.split(' ').take(2).collect();
        if self.has(&words.join(" ")) { words.join(" ") } else { words[0].to_owned() }
    }

    /// Whether the program has this command.
    fn has(&self, command: &str) -> bool {
        self.record.seen.contains(&format!("command {command}"))
    }
}

/// The body of a member's response to a GET request.
pub(super) fn body(address: &str, path: &str) -> String {
    let response = get(address, path).unwrap();
    response.split_once("\r\n\r\n").expect("a header and a body").1.to_owned()
}
