//! The user of the client commands. The options are those of `etcdctl`.

use super::cluster::is_unanswered;
use super::connector::variable;
use crate::failure::{Context as _, Failure};
use clap::Args;
use driftless_server::pb::AuthenticateRequest;
use driftless_server::pb::client::{AuthClient, Login};
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};
use std::fmt;
use std::io::{self, IsTerminal as _, Write as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tonic::metadata::errors::InvalidMetadataValue;
use tonic::transport::Channel;

/// How long a token is used for further connections. It lasts longer.
const TOKEN_AGE_MAX: Duration = Duration::from_secs(30);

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

/// A name and its password, and the token that a member has issued for them.
#[derive(Clone)]
pub(crate) struct Credentials {
    name: String,
    password: String,
    issued: Arc<Mutex<Option<(Instant, Login)>>>,
}

impl fmt::Debug for Credentials {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Credentials").field("name", &self.name).finish_non_exhaustive()
    }
}

impl LoginArguments {
    /// The user, if one is given.
    pub(crate) fn credentials(&self) -> Result<Option<Credentials>, Failure> {
        let given = |option: &Option<String>, name| option.clone().or_else(|| variable(name));
        let Some(user) = given(&self.login_user, "USER") else {
            return match self.login_password {
                Some(_) => Err(Failure::new("--password requires --user")),
                None => Ok(None),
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
        Ok(Some(Credentials { name, password, issued: Arc::default() }))
    }
}

impl Credentials {
    /// The next connection gets a new token.
    pub(super) async fn forget_token(&self) {
        *self.issued.lock().await = None;
    }

    /// Authenticates the user. An error means that the member did not answer.
    pub(super) async fn log_in(
        &self,
        channel: &Channel,
        within: Duration,
    ) -> Result<Login, String> {
        let mut issued = self.issued.lock().await;
        if let Some((since, login)) = &*issued
            && since.elapsed() < TOKEN_AGE_MAX
        {
            return Ok(login.clone());
        }
        let (name, password) = (self.name.clone(), self.password.clone());
        let mut request = tonic::Request::new(AuthenticateRequest { name, password });
        // A member that cannot answer says why, shortly before the deadline.
        request.set_timeout(within.mul_f64(0.9));
        let mut client = AuthClient::new(channel.clone());
        let answer = timeout(within, client.authenticate(request)).await;
        let login = match answer.map_err(|_| "the user was not authenticated in time".to_owned())? {
            Ok(response) => {
                let token = response.into_inner().token.parse();
                Login::Token(token.map_err(|error: InvalidMetadataValue| error.to_string())?)
            }
            // As in etcdctl, the user does not matter then.
            Err(status)
                if status.message() == driftless_server::Status::AUTH_NOT_ENABLED.message =>
            {
                Login::Anonymous
            }
            // Another member may answer. A learner checks no passwords.
            Err(status)
                if is_unanswered(&status)
                    || status.message() == driftless_server::Status::LEARNER.message =>
            {
                return Err(status.message().to_owned());
            }
            Err(status) => Login::Refused(status),
        };
        *issued = Some((Instant::now(), login.clone()));
        Ok(login)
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
