//! The request metadata that the clients of etcd and `driftless` send.

use driftless_http2::grpc::parse_timeout;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

/// The metadata of a call that this server evaluates.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CallMetadata {
    /// `grpc-timeout`.
    pub timeout: Option<Duration>,
    /// etcd's `hasleader: true`: the call fails if there is no leader.
    pub require_leader: bool,
    /// Our `driftless-no-leader: refuse`: a call that requires a leader does not wait for an election.
    /// Clients that know several members use it to try the next one sooner.
    pub refuse_without_leader: bool,
    /// `token`, or `authorization`.
    pub token: Option<AuthToken>,
}

/// The token of a user. It is not shown in messages.
#[derive(Clone, PartialEq, Eq, Hash)]
pub struct AuthToken(Arc<str>);

impl AuthToken {
    /// The token in a header field, which may begin with `Bearer`.
    pub(crate) fn parse(value: &[u8]) -> Self {
        let value = value.strip_prefix(b"Bearer ").unwrap_or(value);
        Self(String::from_utf8_lossy(value).into())
    }

    /// The token itself.
    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for AuthToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AuthToken(..)")
    }
}

impl CallMetadata {
    /// Evaluates a header field. An invalid timeout is ignored. Clients of the JSON gateway put
    /// `grpc-metadata-` before the names of metadata.
    pub(crate) fn heed(&mut self, name: &[u8], value: &[u8]) {
        let name = name.strip_prefix(b"grpc-metadata-").unwrap_or(name);
        match name {
            b"grpc-timeout" => self.timeout = parse_timeout(value),
            b"hasleader" => self.require_leader = value == b"true",
            b"token" => self.token = Some(AuthToken::parse(value)),
            b"authorization" => {
                self.token.get_or_insert_with(|| AuthToken::parse(value));
            }
            b"driftless-no-leader" => self.refuse_without_leader = value == b"refuse",
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn header_fields_are_evaluated() {
        let mut metadata = CallMetadata::default();
        metadata.heed(b"user-agent", b"true");
        assert_eq!(metadata, CallMetadata::default());
        metadata.heed(b"grpc-timeout", b"3S");
        metadata.heed(b"grpc-metadata-hasleader", b"true");
        metadata.heed(b"driftless-no-leader", b"refuse");
        let timeout = Some(Duration::from_secs(3));
        let expected = CallMetadata {
            timeout,
            require_leader: true,
            refuse_without_leader: true,
            token: None,
        };
        assert_eq!(metadata, expected);
        for (name, value) in [("authorization", "Bearer a"), ("token", "b"), ("authorization", "c")]
        {
            metadata.heed(name.as_bytes(), value.as_bytes());
        }
        let token = metadata.token.unwrap();
        assert_eq!((token.as_str(), format!("{token:?}")), ("b", "AuthToken(..)".into()));
    }
}
