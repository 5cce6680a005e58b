//! Hashes passwords with bcrypt, which takes a large part of a second on purpose.
//!
//! This never runs on a thread that serves requests, and uses a quarter of the cores at most. Many clients
//! that authenticate at once wait for each other, not the others for them. The threads have a normal
//! priority, because a busy member would otherwise let every login time out.

use crate::service::admission::Admission;
use crate::service::call::{Call, off_thread};
use crate::status::{Code, Status};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driftless_kv::auth::PasswordHash;
use std::num::NonZero;
use std::sync::{Arc, OnceLock};
use std::thread::available_parallelism;
use std::time::Duration;

/// About how long a round of bcrypt takes. A hash of cost `n` has `2^n` rounds.
const ROUND_TIME: Duration = Duration::from_micros(60);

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
        let cores = available_parallelism().map_or(1, NonZero::get);
        Self {
            cost,
            threads: Admission::new(cores / 4, ROUND_TIME * 2_u32.saturating_pow(cost)),
            decoy: Arc::default(),
        }
    }

    /// The hash of a new password. A client can send the hash instead.
    pub(super) async fn hash(
        &self,
        password: String,
        hashed: &str,
        call: Call,
    ) -> Result<PasswordHash, Status> {
        if password.is_empty() && !hashed.is_empty() {
            return self.foreign_hash(hashed).ok_or(INVALID_HASH);
        }
        if password.len() > PASSWORD_BYTES_MAX {
            return Err(TOO_LONG);
        }
        // The command that follows has the timeout of a request.
        let (cost, call) = (self.cost, Call { client_deadline: Some(call.deadline), ..call });
        let hash = self.run(call, move || bcrypt::hash(password, cost)).await?;
        let failed = |error| Status::with(Code::Unknown, format!("bcrypt: {error}"));
        hash.map(PasswordHash).map_err(failed)
    }

    /// The hash that replaces a user's password. As in etcd, a change to nothing leaves a hash that no
    /// password matches.
    pub(super) async fn changed_hash(
        &self,
        password: String,
        hashed: &str,
        call: Call,
    ) -> Result<PasswordHash, Status> {
        if password.is_empty() && hashed.is_empty() {
            return Ok(PasswordHash(String::new()));
        }
        self.hash(password, hashed, call).await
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
        call: Call,
    ) -> Result<bool, Status> {
        let (cost, decoy) = (self.cost, Arc::clone(&self.decoy));
        self.run(call, move || {
            if let Some(Ok(is_correct)) = hash.map(|hash| bcrypt::verify(&password, &hash.0)) {
                return is_correct;
            }
            let hash = decoy.get_or_init(|| bcrypt::hash("", cost).unwrap_or_default());
            let _ = bcrypt::verify(password, hash);
            false
        })
        .await
    }

    /// Runs `work` on another thread when it is its turn.
    async fn run<T: Send + 'static>(
        &self,
        call: Call,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, Status> {
        let turn = self.threads.enter(1, call).await?;
        // The work continues if the client stops waiting, so it owns its permit.
        Ok(off_thread(move || (work(), turn)).await?.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::service::admission::tests::call;

    #[tokio::test]
    async fn passwords_are_hashed_and_verified() {
        let (passwords, call) = (Passwords::new(4), call(Duration::from_secs(60)));
        let hash = passwords.hash("secret".into(), "", call).await.unwrap();
        let verify = async |password: &str, hash: Option<&PasswordHash>| {
            passwords.verify(password.into(), hash.cloned(), call).await.unwrap()
        };
        assert!(verify("secret", Some(&hash)).await);
        assert!(!verify("Secret", Some(&hash)).await && !verify("", None).await);
        assert_eq!(passwords.hash("x".repeat(73), "", call).await, Err(TOO_LONG));

        let encoded = STANDARD.encode(&hash.0);
        assert_eq!(passwords.hash(String::new(), &encoded, call).await, Ok(hash.clone()));
        let expensive = STANDARD.encode(hash.0.replacen("$04$", "$31$", 1));
        for wrong in ["?", "YWJj", &expensive] {
            assert_eq!(passwords.hash(String::new(), wrong, call).await, Err(INVALID_HASH));
        }
    }
}
