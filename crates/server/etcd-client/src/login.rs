//! Authenticates the user of a connection, and keeps the token for further ones.

use crate::NoAnswer;
use crate::status::is_unanswered;
use driftless_etcd_api::AuthenticateRequest;
use driftless_etcd_api::client::{AuthClient, Login};
use std::fmt;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};
use tonic::metadata::errors::InvalidMetadataValue;
use tonic::transport::Channel;

/// How long a token is used for further connections. It lasts longer.
const TOKEN_AGE_MAX: Duration = Duration::from_secs(30);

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

impl Credentials {
    pub(crate) fn new(name: String, password: String) -> Self {
        Self { name, password, issued: Arc::default() }
    }

    /// The next connection gets a new token.
    pub(crate) async fn forget_token(&self) {
        *self.issued.lock().await = None;
    }

    /// Authenticates the user. An error means that the member did not answer.
    pub(crate) async fn log_in(
        &self,
        channel: &Channel,
        within: Duration,
    ) -> Result<Login, NoAnswer> {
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
        let too_late = |_| NoAnswer::Other("the user was not authenticated in time".to_owned());
        let login =
            match answer.map_err(too_late)? {
                Ok(response) => {
                    let token = response.into_inner().token.parse();
                    Login::Token(token.map_err(|error: InvalidMetadataValue| {
                        NoAnswer::Other(error.to_string())
                    })?)
                }
                // As in etcdctl, the user does not matter then.
                Err(status)
                    if status.message() == driftless_etcd_api::error_texts::AUTH_NOT_ENABLED =>
                {
                    Login::Anonymous
                }
                // Another member may answer. A learner checks no passwords.
                Err(status)
                    if is_unanswered(&status)
                        || status.message() == driftless_etcd_api::error_texts::LEARNER =>
                {
                    return Err(NoAnswer::Other(status.message().to_owned()));
                }
                Err(status) => Login::Refused(status),
            };
        *issued = Some((Instant::now(), login.clone()));
        Ok(login)
    }
}
