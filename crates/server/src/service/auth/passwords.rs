//! Hashes passwords with bcrypt, which takes a large part of a second on purpose.
//!
//! This never runs on a thread that serves requests, and only a few passwords are hashed at the same
//! time, at a low priority. Many clients that authenticate at once wait for each other, not the others
//! for them.

use crate::metrics::{Phase, Waiting};
use crate::service::call::Call;
use crate::status::{Code, Status};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use driftless::RequestError;
use driftless_kv::auth::PasswordHash;
use std::num::NonZero;
use std::sync::{Arc, OnceLock};
use std::thread::available_parallelism;
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout_at;

/// How many clients may wait for their turn. Each takes little memory, and the last ones would not get
/// an answer in time.
const WAITING_MAX: usize = 512;

/// Bcrypt ignores further bytes.
const PASSWORD_BYTES_MAX: usize = 72;

/// Hashes from clients may cost at most this much, or as much as those of this member.
const FOREIGN_COST_MAX: u32 = 14;

/// Added to the nice value of the threads. Under load, they get about a tenth of the CPU time of others.
const NICE: i32 = 10;

const TOO_LONG: Status = Status::new(Code::Unknown, "bcrypt: password length exceeds 72 bytes");
const INVALID_HASH: Status = Status::new(
    Code::InvalidArgument,
    "driftless: hashedPassword must be a hash by bcrypt in base64, of a cost of at most 14 or that of \
     --bcrypt-cost",
);

pub(super) struct Passwords {
    cost: u32,
    waiting: Arc<Semaphore>,
    running: Arc<Semaphore>,
    /// The hash of no user's password.
    decoy: Arc<OnceLock<String>>,
}

impl Passwords {
    pub(super) fn new(cost: u32) -> Self {
        let cores = available_parallelism().map_or(1, NonZero::get);
        Self {
            cost,
            waiting: Arc::new(Semaphore::new(WAITING_MAX)),
            running: Arc::new(Semaphore::new((cores / 4).max(1))),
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
        let cost = self.cost;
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
        let _place = self.waiting.try_acquire().map_err(|_| Status::TOO_MANY_REQUESTS)?;
        let waiting = Waiting::begin(Phase::Queue);
        let turn = timeout_at(call.deadline, Arc::clone(&self.running).acquire_owned()).await;
        drop(waiting);
        let turn = turn.map_err(|_| call.refusal(RequestError::TimedOut))?;
        // The work continues if the client stops waiting, so it owns its permit.
        let (result, _turn) = at_low_priority(move || (work(), turn)).await?;
        Ok(result)
    }
}

/// Runs `work` on a new thread with a low priority. A thread of the runtime would keep the priority, and
/// later serve reads that hold the lock of the store.
async fn at_low_priority<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    let (sender, result) = oneshot::channel();
    let run = move || {
        // On Linux, this concerns only the calling thread. An error is harmless.
        let _ = rustix::process::nice(NICE);
        // The client may have stopped waiting.
        let _ = sender.send(work());
    };
    let thread = std::thread::Builder::new().name("passwords".to_owned());
    thread.spawn(run).map_err(|_| Status::TOO_MANY_REQUESTS)?;
    result.await.map_err(|_| Status::STOPPED)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::grpc::CallMetadata;
    use crate::service::limits::Limits;
    use std::time::Duration;

    fn call(timeout: Duration) -> Call {
        let metadata = CallMetadata { timeout: Some(timeout), ..CallMetadata::default() };
        Call::new(&metadata, &Limits::default())
    }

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

    #[tokio::test]
    async fn the_number_of_waiting_clients_is_limited() {
        let passwords = Arc::new(Passwords::new(4));
        let turns = passwords.running.available_permits() as u32;
        let turns = Arc::clone(&passwords.running).acquire_many_owned(turns).await.unwrap();
        let hash = |timeout| {
            let passwords = Arc::clone(&passwords);
            tokio::spawn(async move { passwords.hash("p".into(), "", call(timeout)).await })
        };
        let first = hash(Duration::from_secs(60));
        let waiting: Vec<_> = (1..WAITING_MAX).map(|_| hash(Duration::from_millis(300))).collect();
        while passwords.waiting.available_permits() > 0 {
            tokio::task::yield_now().await;
        }
        let refused = hash(Duration::from_secs(60)).await.unwrap();
        assert_eq!(refused, Err(Status::TOO_MANY_REQUESTS));
        for waiting in waiting {
            assert_eq!(waiting.await.unwrap(), Err(Status::DEADLINE_EXCEEDED));
        }
        drop(turns);
        assert!(first.await.unwrap().is_ok());
    }
}
