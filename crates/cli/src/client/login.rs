//! The user of the client commands. The options are those of `etcdctl`.

use super::tls::variable;
use crate::failure::{Context as _, Failure};
use clap::Args;
use driftless_etcd_client::Connector;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::io::{self, IsTerminal as _, Write as _};

/// The user. Each option has an environment variable, such as `DRIFTLESS_USER` or `ETCDCTL_USER`.
#[derive(Args)]
pub(crate) struct LoginArguments {
    /// Authenticate as this user. Without a password, it is asked for
    #[arg(long = "user", value_name = "NAME[:PASSWORD]", help_heading = "Connection")]
    login_user: Option<String>,
    /// The password of --user, which then contains only the name
    #[arg(long = "password", value_name = "PASSWORD", help_heading = "Connection")]
    login_password: Option<String>,
}

impl LoginArguments {
    /// Adds the user to `connector`, if one is given.
    pub(crate) fn apply(&self, connector: Connector) -> Result<Connector, Failure> {
        let given = |option: &Option<String>, name| option.clone().or_else(|| variable(name));
        let Some(user) = given(&self.login_user, "USER") else {
            return match self.login_password {
                Some(_) => Err(Failure::new("--password requires --user")),
                None => Ok(connector),
            };
        };
        let (name, password) = match given(&self.login_password, "PASSWORD") {
            Some(password) => (user, password),
            None => {
                if let Some((name, password)) = user.split_once(':') {
                    (name.to_owned(), password.to_owned())
                } else {
                    let password = read_password(&format!("Password of {user}: "))?;
                    (user, password)
                }
            }
        };
        Ok(connector.with_user(name, password))
    }
}

/// Reads a password from the terminal without showing it, or the first line of standard input.
pub(super) fn read_password(prompt: &str) -> Result<String, Failure> {
    let (stdin, failed) = (io::stdin(), "cannot read the password");
    let mut line = String::new();
    if stdin.is_terminal() {
        eprint!("{prompt}");
        io::stderr().flush().context(failed)?;
        let shown = tcgetattr(&stdin).context(failed)?;
        let mut hidden = shown.clone();
        hidden.local_modes.remove(LocalModes::ECHO);
        tcsetattr(&stdin, OptionalActions::Flush, &hidden).context(failed)?;
        let read = stdin.read_line(&mut line);
        tcsetattr(&stdin, OptionalActions::Flush, &shown).context(failed)?;
        eprintln!();
        read.context(failed)?;
    } else {
        stdin.read_line(&mut line).context(failed)?;
    }
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
