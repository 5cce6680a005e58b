//! Finds the environment variables that have an effect.

use super::session::Session;
use super::{Record, program};
use crate::common::cluster::Cluster;
use crate::common::succeeded;

/// The password of `root`. It is not valid as the value of any other variable of a client.
pub(super) const PASSWORD: &str = "no valid value";

/// Adds the variable of each of these options, if `serve` reads it.
///
/// Beside a configuration file, `serve` warns that it ignores the other options. It does so only if it
/// has found one. The data directory in the file cannot be created, so the member then ends.
pub(super) fn add_those_of_serve(record: &mut Record, options: &[String]) {
    let cluster = Cluster::of(1);
    let file = cluster.home().join("member.yml");
    let settings = format!(
        "data-dir: {}/data\nlisten-client-urls: http://{}\nlisten-peer-urls: {}\n",
        file.display(),
        cluster.endpoint("n1"),
        cluster.peer_url("n1")
    );
    std::fs::write(&file, settings).unwrap();
    let is_read = |variable: &str| {
        let mut serve = program();
        serve.arg("serve").arg("--config-file").arg(&file).env(variable, "1");
        String::from_utf8_lossy(&serve.output().unwrap().stderr).contains("all other options")
    };
    assert!(!is_read("ETCD_NO_SUCH_OPTION"));
    for variable in options.iter().map(|option| variable("ETCD", option)) {
        if is_read(&variable) {
            record.seen.insert(format!("variable serve: {variable}"));
        }
    }

    // The invalid flag ends a member that does not read the variable.
    let mut serve = program();
    serve.args(["serve", "--heartbeat-interval=invalid"]).env("ETCD_CONFIG_FILE", &file);
    if String::from_utf8_lossy(&serve.output().unwrap().stderr).contains("all other options") {
        record.seen.insert("variable serve: ETCD_CONFIG_FILE".to_owned());
    }
}

/// Adds the variables that change the result of a client command. The cluster requires a login.
pub(super) fn add_those_of_clients(session: &mut Session<'_>) {
    let flags = session.record.seen.iter().filter_map(|it| it.strip_prefix("flag members: --"));
    let options: Vec<String> =
        flags.filter_map(|it| it.split(' ').next()).map(Into::into).collect();
    let endpoints = format!("--endpoints={}", session.cluster.endpoint("n1"));
    for option in options {
        let arguments = match option.as_str() {
            // The missing file ends the command before it connects to the default endpoints.
            "endpoints" => vec!["--cacert=missing"],
            "password" => vec![&endpoints, "--timeout=1m", "--user=root"],
            "timeout" | "command-timeout" => vec![endpoints.as_str(), "--cacert=missing"],
            _ => vec![&endpoints, "--timeout=1m"],
        };
        let errors = |variable: Option<&str>| {
            let mut list = program();
            list.current_dir(session.cluster.home()).args(["user", "list"]).args(&arguments);
            let output = list.envs(variable.map(|name| (name, PASSWORD))).output().unwrap();
            let text = String::from_utf8_lossy(&output.stderr).into_owned();
            let lines = text.lines().filter(|line| !line.contains("names no option"));
            lines.map(str::to_owned).collect::<Vec<_>>()
        };
        let without = errors(None);
        for variable in ["DRIFTLESS", "ETCDCTL"].map(|prefix| variable(prefix, &option)) {
            if errors(Some(&variable)) != without {
                session.record.seen.insert(format!("variable of clients: {variable}"));
            }
        }
    }
}

/// Adds the variables that `lock` sets for its child process.
pub(super) fn add_those_of_lock(session: &mut Session<'_>) {
    let environment = succeeded(&session.command("lock child env").output().unwrap());
    let names = environment.lines().filter_map(|line| Some(line.split_once('=')?.0));
    for name in names.filter(|name| name.starts_with("ETCD_")) {
        session.record.seen.insert(format!("variable set by lock: {name}"));
    }
}

fn variable(prefix: &str, option: &str) -> String {
    format!("{prefix}_{}", option.to_uppercase().replace('-', "_"))
}
