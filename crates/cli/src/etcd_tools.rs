//! Passes a call of `etcdctl` or `etcdutl` to etcd's own tool, which the image has in `libexec/driftless`.
//!
//! Both names are links to this program. In the image of 0.1.3 they accepted all commands of `driftless`, so
//! this program still answers the calls that etcd's tools would refuse.

use crate::client::variable;
use clap::ArgMatches;
use clap::error::ErrorKind;
use std::ffi::OsString;
use std::io::IsTerminal as _;
use std::path::Path;
use std::process::Command;

/// The command of etcd's tool for the call of this process, or `None` if this program answers the call.
pub(crate) fn command() -> Option<Command> {
    let words: Vec<_> = std::env::args_os().collect();
    let (name, arguments) = words.split_first()?;
    let name =
        Path::new(name).file_name().filter(|name| *name == "etcdctl" || *name == "etcdutl")?;
    let folder = std::env::current_exe().ok()?.parent()?.with_file_name("libexec/driftless");
    let named = Some(folder.join(name)).filter(|tool| tool.exists())?;
    let is_also_ours = match crate::command_line::matches::<crate::Arguments>(words.clone()) {
        Ok(matches) if needs_driftless(&matches) => return None,
        Ok(_) => true,
        Err(error) => error.kind() == ErrorKind::DisplayVersion,
    };
    // Kubernetes also documents `etcdctl snapshot status` and `restore`, which etcd has moved to `etcdutl`.
    let tools = [named.clone(), folder.join("etcdutl")];
    let tool = tools.into_iter().find(|tool| knows(tool, arguments));
    let mut command = Command::new(tool.or((!is_also_ours).then_some(named))?);
    command.args(arguments);
    for name in driftless_server::CLIENT_VARIABLES {
        let option = format!("--{}", name.to_lowercase().replace('_', "-"));
        let is_option = |word: &OsString| word.to_string_lossy().split('=').next() == Some(&option);
        // `etcdctl` refuses an option together with its variable. Here the option takes precedence.
        match variable(name).filter(|_| !arguments.iter().any(is_option)) {
            Some(value) => command.env(format!("ETCDCTL_{name}"), value.trim()),
            None => command.env_remove(format!("ETCDCTL_{name}")),
        };
    }
    Some(command)
}

/// Whether `tool` has this command and these options. It parses them before it prints its help.
fn knows(tool: &Path, arguments: &[OsString]) -> bool {
    Command::new(tool).arg("--help=true").args(arguments).output().is_ok_and(|help| {
        // An unknown subcommand gets the help of its parent.
        help.status.success() && !String::from_utf8_lossy(&help.stdout).contains(" [command]\n")
    })
}

/// Whether etcd's tools could parse this call, but would refuse its values.
fn needs_driftless(mut matches: &ArgMatches) -> bool {
    let mut path = Vec::new();
    while let Some((name, inner)) = matches.subcommand() {
        path.push(name);
        matches = inner;
    }
    let given =
        |id| Some(matches.try_get_raw(id).ok()??.next_back()?.to_string_lossy().into_owned());
    let setting = |id, name| given(id).or_else(|| variable(name));
    let is_number = |text: &str, radix| u64::from_str_radix(text.trim(), radix).is_ok();
    let lacks_unit =
        |name| variable(name).is_some_and(|time| !time.trim().ends_with(['s', 'm', 'h']));
    let has_own_values = match path[..] {
        // `etcdutl` needs an empty directory and more options, and `etcdctl` the endpoint of the leader.
        ["snapshot", "restore"] | ["move-leader"] => true,
        ["snapshot", "save"] => {
            setting("endpoints", "ENDPOINTS").is_some_and(|list| list.contains(','))
        }
        ["member", _] => given("member").is_some_and(|member| !is_number(&member, 16)),
        ["lease", "grant"] => given("ttl").is_some_and(|ttl| !is_number(&ttl, 10)),
        // `etcdctl` asks for a password only on a terminal.
        ["user", "add" | "passwd"] => {
            !std::io::stdin().is_terminal()
                && given("new_user_password").is_none()
                && given("no_password").is_none_or(|flag| flag == "false")
                && given("name").is_some_and(|name| !name.contains(':'))
        }
        ["get"] => given("count").is_some_and(|flag| flag == "true"),
        _ => false,
    };
    let has_table = matches!(path[..], ["member", "list"] | ["endpoint" | "snapshot", _]);
    has_own_values
        || (!has_table && given("write_out").is_some_and(|format| format == "table"))
        || (setting("cert", "CERT").is_some() && setting("private_key", "KEY").is_none())
        || lacks_unit("COMMAND_TIMEOUT")
        || lacks_unit("DIAL_TIMEOUT")
}
