//! The settings of the services.

use super::tokens::{ParentToken, TokenType};
use std::time::Duration;

/// The default of `--max-request-bytes`.
pub(crate) const REQUEST_BYTES_MAX: usize = 3 << 19;

/// The limits of the services.
#[derive(Clone, Debug)]
pub struct Limits {
    /// Maximum size of a request, in bytes.
    pub request_bytes_max: usize,
    /// Maximum number of operations at each level of a transaction.
    pub txn_ops_max: usize,
    /// The timeout of a request without a deadline.
    pub request_timeout: Duration,
    /// The interval of progress notifications for watches that request them.
    pub progress_interval: Duration,
    /// The election timeout of this member. It limits the TTL of leases.
    pub election_timeout: Duration,
    /// How long a call that requires a leader waits for one, and how long an open stream waits
    /// for a new one.
    #[doc(alias = "leader_wait_timeout")]
    pub leader_patience: Duration,
    /// The quota of the store in bytes; 0: none.
    pub quota_bytes: u64,
    /// Whether to refuse membership changes that could leave no majority of started members.
    pub strict_reconfig_check: bool,
    /// Maximum number of learners.
    pub learners_max: usize,
    /// How users are authenticated.
    pub auth: AuthOptions,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            request_bytes_max: REQUEST_BYTES_MAX,
            txn_ops_max: crate::convert::TXN_OPS_MAX,
            request_timeout: Duration::from_secs(7),
            progress_interval: Duration::from_secs(600),
            election_timeout: Duration::from_secs(1),
            leader_patience: Duration::from_secs(3),
            quota_bytes: 2 << 30,
            strict_reconfig_check: true,
            learners_max: 1,
            auth: AuthOptions::default(),
        }
    }
}

impl Limits {
    /// The shortest TTL of a lease in seconds, as in etcd: after a failure of the leader, clients can
    /// renew it in time.
    pub(super) fn lease_ttl_min(&self) -> i64 {
        let ttl_ms = self.election_timeout.as_millis() * 3 / 2;
        i64::try_from(ttl_ms.div_ceil(1_000)).unwrap_or(i64::MAX).max(1)
    }
}

/// How users are authenticated.
#[derive(Clone, Debug)]
pub struct AuthOptions {
    /// The type of the tokens.
    pub tokens: TokenType,
    /// The cost of hashing a password: each step doubles it.
    pub bcrypt_cost: u32,
    /// Whether the common name in the certificate of a client is its user.
    pub certificate_users: bool,
    /// The token of the parent process.
    pub parent_token: ParentToken,
}

impl Default for AuthOptions {
    fn default() -> Self {
        let (tokens, parent_token) = (TokenType::default(), ParentToken::default());
        Self { tokens, bcrypt_cost: 10, certificate_users: false, parent_token }
    }
}
