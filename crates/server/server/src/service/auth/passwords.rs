//! Hashes passwords with bcrypt, which takes a large part of a second on purpose.
//!
//! This never runs on a thread that serves requests, and uses a quarter of the cores at most. Many clients
//! that authenticate at once wait for each other, not the others for them. The threads have a normal
//! priority, because a busy member would otherwise let every login time out.

use crate::service::admission::{Admission, ConnectionId};
use crate::service::call::Call;
use crate::status::{Code, Status};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driftless_kv::auth::PasswordHash;
use std::num::NonZero;
use std::sync::{Arc, OnceLock};
use std::thread::available_parallelism;

/// Bcrypt ignores further bytes.
const PASSWORD_BYTES_MAX: usize = 72;

/// Hashes from clients may cost at most this much, or as much as those of this member.
const FOREIGN_COST_MAX: u32 = 14;

const TOO_LONG: Status = Status::new(Code::Unknown, "bcrypt: password length exceeds 72 bytes");
const INVALID_HASH: Status = Status::new(
    Code::InvalidArgument,
    "driftless: hashedPassword must be a hash by bcrypt in base64, of a cost of at most 14 or that of \
     --bcrypt-cost",
);

pub(super) struct Passwords {
    cost: u32,
    threads: Admission,
    /// The hash of no user's password.
    decoy: Arc<OnceLock<String>>,
}

impl Passwords {
    pub(super) fn new(cost: u32) -> Self {
        let threads = (available_parallelism().map_or(1, NonZero::get) / 4).max(1);
        Self { cost, threads: Admission::new(threads, threads), decoy: Arc::default() }
    }

    /// The hash of a new password. A client can send the hash instead. Without both, no password matches the result.
    pub(super) async fn hash(
        &self,
        password: String,
        hashed: &str,
        connection: ConnectionId,
        call: Call,
    ) -> Result<PasswordHash, Status> {
        if password.is_empty() && hashed.is_empty() {
            return Ok(PasswordHash(String::new()));
        }
        if password.is_empty() {
            return self.foreign_hash(hashed).ok_or(INVALID_HASH);
        }
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(TOO_LONG);
        }
        // The command that follows has the timeout of a request.
        let (cost, deadline) = (self.cost, Some(call.deadline));
        let hash = self.threads.run(connection, deadline, move || bcrypt::hash(password, cost));
        let hash = hash.await.map_err(|_| call.refusal(driftless::RequestError::TimedOut))?;
        let failed = |error| Status::with(Code::Unknown, format!("bcrypt: {error}"));
        hash.map(PasswordHash).map_err(failed)
    }

    fn foreign_hash(&self, hashed: &str) -> Option<PasswordHash> {
        let hash = String::from_utf8(STANDARD.decode(hashed).ok()?).ok()?;
        let parts: bcrypt::HashParts = hash.parse().ok()?;
        let is_affordable = (4..=self.cost.max(FOREIGN_COST_MAX)).contains(&parts.get_cost());
        is_affordable.then_some(PasswordHash(hash))
    }

    /// Whether the password is correct. Without a valid hash it is not, but this takes the same time, so that
    /// the time does not show which users exist.
    pub(super) async fn verify(
        &self,
        password: String,
        hash: Option<PasswordHash>,
        connection: ConnectionId,
        call: Call,
    ) -> Result<bool, Status> {
        // etcd and earlier releases have stored hashes of the empty password.
        let hash = hash.filter(|_| !password.is_empty());
        let (cost, decoy) = (self.cost, Arc::clone(&self.decoy));
        let verify = move || {
            if let Some(Ok(is_correct)) = hash.map(|hash| bcrypt::verify(&password, &hash.0)) {
                return is_correct;
            }
            let hash = decoy.get_or_init(|| bcrypt::hash("", cost).unwrap_or_default());
            let _ = bcrypt::verify(password, hash);
            false
        };
        self.threads.run(connection, call.client_deadline, verify).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::CallMetadata;
    use crate::service::limits::Limits;
    use std::time::Duration;

    #[tokio::test]
    async fn passwords_are_hashed_and_verified() {
        let (passwords, id) = (Passwords::new(4), ConnectionId::unique());
        let limits = Limits { request_timeout: Duration::from_secs(60), ..Limits::default() };
        let call = Call::new(&CallMetadata::default(), &limits);
        let hash = passwords.hash("secret".into(), "", id, call).await.unwrap();
        let verify = async |password: &str, hash: Option<&PasswordHash>| {
            passwords.verify(password.into(), hash.cloned(), id, call).await.unwrap()
        };
        assert!(verify("secret", Some(&hash)).await);
        assert!(!verify("Secret", Some(&hash)).await && !verify("", None).await);
        let of_empty = PasswordHash(bcrypt::hash("", 4).unwrap());
        assert!(!verify("", Some(&of_empty)).await);
        assert_eq!(passwords.hash("x".repeat(73), "", id, call).await, Err(TOO_LONG));

        let encoded = STANDARD.encode(&hash.0);
        assert_eq!(passwords.hash(String::new(), &encoded, id, call).await, Ok(hash.clone()));
        let expensive = STANDARD.encode(hash.0.replacen("$04$", "$31$", 1));
        for wrong in ["?", "YWJj", &expensive] {
            assert_eq!(passwords.hash(String::new(), wrong, id, call).await, Err(INVALID_HASH));
        }
    }
}
