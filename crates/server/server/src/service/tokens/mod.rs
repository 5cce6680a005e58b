//! Tokens: what a client gets for its password, and sends with each call.
//!
//! All tokens are JSON Web Tokens with a user and an auth revision, so each member can verify them.
//! They have etcd's two types:
//!
//! - `simple`: signed with a key in the replicated state, which is new whenever authentication is
//!   enabled. Such a token ends when it was not used for a time, when the password of its user changes,
//!   and when the user is deleted.
//! - `jwt`: signed with a key of the operator, for other programs that verify or issue them. Such a token
//!   ends at a fixed time. For calls that read or write keys, it also ends with every change of users
//!   and roles.

mod clock;
mod jwt;
mod parent;

pub(crate) use clock::answer_with_time;
pub(crate) use jwt::{Algorithm, KeyError};
pub(crate) use parent::ParentToken;

use crate::backend::Backend;
use crate::grpc::AuthToken;
use crate::status::{Code, Status};
use clock::LeaderClock;
use driftless_kv::auth::{AuthTable, Caller, TokenKey};
use jwt::Signer;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::collections::{HashMap, HashSet};
use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// The default lifetime of a token, as in etcd.
const TTL: Duration = Duration::from_secs(300);

/// A `simple` token may have been issued this far in the future.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(60);

/// The latest end of a token, in seconds since 1970: the last second of the year 9999.
const END_MAX: u64 = 253_402_300_799;

/// How many tokens of each kind a member remembers.
const REMEMBERED_MAX: usize = 50_000;

/// How often expired tokens are removed while as many are remembered as possible.
const SWEEP_INTERVAL: Duration = Duration::from_secs(1);

const VERIFY_ONLY: Status =
    Status::new(Code::Unknown, "auth: token signing attempted with verify-only key");

/// The type of the tokens.
#[derive(Clone, Debug)]
pub enum TokenType {
    /// `simple`, with this time after the last use.
    Simple {
        /// The time.
        ttl: Duration,
    },
    /// `jwt`.
    Jwt(Arc<JwtKeys>),
}

impl Default for TokenType {
    fn default() -> Self {
        Self::Simple { ttl: TTL }
    }
}

/// The keys for `jwt`.
pub struct JwtKeys {
    signer: Signer,
    ttl: Duration,
}

impl fmt::Debug for JwtKeys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JwtKeys").field("ttl", &self.ttl).finish_non_exhaustive()
    }
}

impl JwtKeys {
    /// Keys from the content of PEM files. For HMAC, `private` is the secret itself.
    pub(crate) fn new(
        algorithm: Algorithm,
        private: Option<&[u8]>,
        public: Option<&[u8]>,
        ttl: Duration,
    ) -> Result<Self, KeyError> {
        Ok(Self { signer: Signer::new(algorithm, private, public)?, ttl })
    }
}

/// Issues and verifies tokens.
pub(super) struct Tokens {
    kind: TokenType,
    /// The tokens that this member has verified, so that most calls need no cryptography.
    verified: Mutex<Verified>,
    /// The hashes of tokens that clients send although authentication is disabled. Such tokens can be
    /// any text, so they are not kept.
    ineffective: Mutex<HashSet<u64>>,
    hasher: RandomState,
    /// With `jwt`, it is never read, and so is the clock of this member.
    clock: LeaderClock,
}

#[derive(Default)]
struct Verified {
    /// The key with which `simple` tokens were verified.
    key: Option<TokenKey>,
    tokens: HashMap<AuthToken, Entry>,
    /// When expired tokens were last removed.
    swept: Option<Instant>,
}

impl Verified {
    fn insert(&mut self, token: AuthToken, entry: Entry, now: Instant) {
        let is_due = || self.swept.is_none_or(|swept| now >= swept + SWEEP_INTERVAL);
        if self.tokens.len() >= REMEMBERED_MAX && is_due() {
            self.tokens.retain(|_, entry| entry.is_valid_at(now));
            self.swept = Some(now);
        }
        if self.tokens.len() < REMEMBERED_MAX {
            self.tokens.insert(token, entry);
        }
    }
}

struct Entry {
    caller: Arc<Caller>,
    /// `None`: never.
    ends: Option<Instant>,
}

impl Entry {
    fn is_valid_at(&self, now: Instant) -> bool {
        self.ends.is_none_or(|ends| now <= ends)
    }
}

impl Tokens {
    pub(super) fn new(kind: TokenType) -> Self {
        Self {
            kind,
            verified: Mutex::default(),
            ineffective: Mutex::default(),
            hasher: RandomState::new(),
            clock: LeaderClock::default(),
        }
    }

    /// Whether authentication was disabled when a client last sent this token. Clients continue to send
    /// their tokens after it was disabled, and only the first call needs to confirm that.
    pub(super) fn is_ineffective(&self, token: &AuthToken) -> bool {
        let hash = self.hasher.hash_one(token);
        self.ineffective.lock().contains(&hash)
    }

    pub(super) fn set_ineffective(&self, token: &AuthToken) {
        let hash = self.hasher.hash_one(token);
        let mut ineffective = self.ineffective.lock();
        if ineffective.len() >= REMEMBERED_MAX {
            ineffective.clear();
        }
        ineffective.insert(hash);
    }

    /// Whether tokens end with every change of users and roles.
    pub(super) fn end_with_changes(&self) -> bool {
        matches!(self.kind, TokenType::Jwt(_))
    }

    /// Reads the leader's clock, if the tokens are dated by it.
    pub(super) async fn read_clock(&self, backend: &impl Backend, deadline: Instant) {
        if matches!(self.kind, TokenType::Simple { .. }) {
            self.clock.read(backend, deadline).await;
        }
    }

    /// Whether a member has issued this `simple` token, whether or not it has ended.
    pub(super) fn is_genuine(token: &AuthToken, table: &AuthTable) -> bool {
        shared_signer(table).is_some_and(|signer| signer.verify_signature(token.as_str()).is_some())
    }

    /// Issues a token for a user whose password was verified in this state. The names of the content are
    /// etcd's.
    pub(super) fn issue(&self, user: &str, table: &AuthTable) -> Result<String, Status> {
        let now = self.clock.now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        let sign = |signer: &Signer, ttl: Duration| {
            let ends = now.saturating_add(ttl.as_secs()).min(END_MAX);
            let mut claims = json!({ "username": user, "revision": table.revision(), "exp": ends });
            if !self.end_with_changes() {
                claims["iat"] = now.into();
            }
            signer.sign(&claims).ok_or(VERIFY_ONLY)
        };
        match &self.kind {
            TokenType::Simple { ttl } => {
                // The end is in whole seconds, and the token must last for all of `ttl`.
                let ttl = ttl.saturating_add(Duration::from_secs(1));
                sign(&shared_signer(table).ok_or(Status::AUTH_NOT_ENABLED)?, ttl)
            }
            TokenType::Jwt(keys) => sign(&keys.signer, keys.ttl),
        }
    }

    /// The user of a token. `None` if it is invalid or has ended.
    pub(super) fn verify(&self, token: &AuthToken, table: &AuthTable) -> Option<Arc<Caller>> {
        let now = Instant::now();
        let caller = match self.remembered(token, table, now) {
            Some(caller) => caller,
            None => self.verify_new(token, table, now)?,
        };
        let is_current = || table.user(&caller.user).is_ok_and(|u| u.since() <= caller.revision);
        // With `jwt`, this has another error: see `Auth::identify`.
        (self.end_with_changes() || is_current()).then_some(caller)
    }

    fn remembered(
        &self,
        token: &AuthToken,
        table: &AuthTable,
        now: Instant,
    ) -> Option<Arc<Caller>> {
        let mut verified = self.verified.lock();
        if verified.key != table.token_key() {
            *verified = Verified { key: table.token_key(), ..Verified::default() };
        }
        let entry = verified.tokens.get_mut(token)?;
        if !entry.is_valid_at(now) {
            return None;
        }
        if let TokenType::Simple { ttl } = self.kind {
            entry.ends = entry.ends.max(now.checked_add(ttl));
        }
        Some(Arc::clone(&entry.caller))
    }

    fn verify_new(
        &self,
        token: &AuthToken,
        table: &AuthTable,
        now: Instant,
    ) -> Option<Arc<Caller>> {
        let claims = match &self.kind {
            TokenType::Simple { .. } => shared_signer(table)?.verify_signature(token.as_str())?,
            TokenType::Jwt(keys) => keys.signer.verify(token.as_str())?,
        };
        let user = claims.get("username")?.as_str()?.to_owned();
        let revision = claims.get("revision")?.as_u64()?;
        // If the estimate of the clock is behind, the token would last too long.
        let wall_clock = self.clock.now();
        let issued = claims.get("iat").and_then(time).filter(|_| !self.end_with_changes());
        if issued.is_some_and(|issued| issued > wall_clock + CLOCK_TOLERANCE) {
            return None;
        }
        // Other programs may issue tokens without an end.
        let left = match claims.get("exp") {
            Some(exp) => Some(time(exp)?.duration_since(wall_clock).ok()?),
            None => None,
        };
        let left = match (&self.kind, left) {
            (TokenType::Simple { ttl }, Some(left)) => Some(left.max(*ttl)),
            (_, left) => left,
        };
        let caller = Arc::new(Caller { user, revision });
        let entry = Entry {
            caller: Arc::clone(&caller),
            ends: left.and_then(|left| now.checked_add(left)),
        };
        self.verified.lock().insert(token.clone(), entry, now);
        Some(caller)
    }
}

/// Signs and verifies `simple` tokens. `None` while authentication is disabled.
fn shared_signer(table: &AuthTable) -> Option<Signer> {
    Signer::of_secret(&table.token_key()?.0)
}

/// A time in a token. As in etcd, a fraction of a second is dropped.
fn time(value: &Value) -> Option<SystemTime> {
    UNIX_EPOCH.checked_add(Duration::from_secs(value.as_f64()? as u64))
}

/// A random key for the tokens of a cluster.
pub(super) fn new_token_key() -> Result<TokenKey, Status> {
    let mut key = [0; 32];
    match getrandom::fill(&mut key) {
        Ok(()) => Ok(TokenKey(key)),
        Err(error) => {
            Err(Status::with(Code::Unknown, format!("driftless: no random numbers: {error}")))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_kv::auth::{AuthCommand, PasswordHash};
    use driftless_kv::{Command, Store};

    /// The users after these commands, of which the first ones add `root`, and enable authentication.
    fn table(key: u8, more: &[AuthCommand]) -> Arc<AuthTable> {
        use driftless::machine::{AppliedPosition, Batch, StateMachine as _};
        let root = || "root".to_owned();
        let password = || Some(PasswordHash("hash".into()));
        let mut commands = vec![
            AuthCommand::AddUser { name: root(), password: password() },
            AuthCommand::GrantRole { user: root(), role: root() },
        ];
        commands.extend_from_slice(more);
        commands.push(AuthCommand::Enable { token_key: TokenKey([key; 32]) });
        let commands: Vec<_> =
            commands.into_iter().map(|command| Command::Auth(command).encode()).collect();
        let mut store = Store::new();
        let through = AppliedPosition { term: 1, index: 1 };
        store.apply(&Batch { through, ..Batch::new(&commands) });
        store.reader().auth()
    }

    fn token(text: &str) -> AuthToken {
        AuthToken::parse(text.as_bytes())
    }

    #[tokio::test(start_paused = true)]
    async fn a_simple_token_lasts_while_it_is_used() {
        let users = table(1, &[]);
        let tokens = Tokens::new(TokenType::default());
        let issued = token(&tokens.issue("root", &users).unwrap());
        let step = TTL.saturating_sub(Duration::from_secs(1));
        for _ in 0..3 {
            let caller = tokens.verify(&issued, &users).expect("it was used recently");
            assert_eq!((&*caller.user, caller.revision), ("root", users.revision()));
            tokio::time::advance(step).await;
        }
        tokio::time::advance(step).await;
        assert!(tokens.remembered(&issued, &users, Instant::now()).is_none());
        // Another member accepts it, unless its key is another one.
        assert!(Tokens::new(TokenType::default()).verify(&issued, &users).is_some());
        assert!(Tokens::new(TokenType::default()).verify(&issued, &table(2, &[])).is_none());
        assert!(tokens.verify(&token("no.token.x"), &users).is_none());
    }

    #[tokio::test]
    async fn a_simple_token_is_dated_by_the_clock_of_the_leader() {
        let users = table(1, &[]);
        for issuer_s in [-86_400, 0, 600] {
            let issuer = Tokens::new(TokenType::default());
            issuer.clock.set_ahead_ms(issuer_s * 1_000);
            let issued = token(&issuer.issue("root", &users).unwrap());
            assert!(Tokens::is_genuine(&issued, &users));

            for (later_s, is_valid) in
                [(-600, false), (-30, true), (0, true), (200, true), (302, false)]
            {
                let verifier = Tokens::new(TokenType::default());
                verifier.clock.set_ahead_ms((issuer_s + later_s) * 1_000);
                assert_eq!(
                    verifier.verify(&issued, &users).is_some(),
                    is_valid,
                    "after {later_s} s"
                );
            }
        }
    }

    #[tokio::test]
    async fn a_simple_token_ends_with_the_password() {
        let users = table(1, &[]);
        let tokens = Tokens::new(TokenType::default());
        let issued = token(&tokens.issue("root", &users).unwrap());
        let other_change = table(1, &[AuthCommand::AddRole { name: "r".into() }]);
        assert!(tokens.verify(&issued, &other_change).is_some());
        let password = PasswordHash("new".into());
        let changed = table(1, &[AuthCommand::ChangePassword { name: "root".into(), password }]);
        assert!(tokens.verify(&issued, &changed).is_none());
    }

    #[tokio::test]
    async fn a_jwt_is_verified_with_the_operators_key() {
        let users = table(1, &[]);
        let provider = |secret: &[u8]| {
            let algorithm = Algorithm::find("HS256").unwrap();
            let keys = JwtKeys::new(algorithm, Some(secret), None, TTL).unwrap();
            Tokens::new(TokenType::Jwt(Arc::new(keys)))
        };
        let issued = token(&provider(b"secret").issue("root", &users).unwrap());
        // It does not depend on the key in the replicated state.
        assert_eq!(provider(b"secret").verify(&issued, &table(2, &[])).unwrap().user, "root");
        assert!(provider(b"other").verify(&issued, &users).is_none());
    }
}
