//! The options for authentication: `--auth-token`, `--auth-token-ttl` and `--bcrypt-cost`.

use super::ConfigError;
use super::given::Given;
use super::options::{self, AUTH_TOKEN};
use super::values::parse_duration;
use crate::service::auth::{Algorithm, KeyError};
use crate::service::{AuthOptions, JwtKeys, ParentToken, TokenType};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

const TYPE: &str = "simple, or jwt with its options, such as \
                    jwt,sign-method=RS256,priv-key=FILE,pub-key=FILE,ttl=10m";
const METHOD: &str = "jwt with a sign-method: HS256, HS384, HS512, RS256, RS384, RS512, PS256, PS384, \
                      PS512, ES256, ES384, ES512 or EdDSA";

/// The default lifetime of a JWT, as in etcd.
const JWT_TTL: Duration = Duration::from_secs(300);

/// The costs that bcrypt supports.
const COST_MIN: u32 = 4;
const COST_MAX: u32 = 31;
/// With a higher cost, a single authentication takes more than a second.
const COST_ADVISED: u32 = 14;

/// How users are authenticated. The files of keys are read when the member starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthConfig {
    /// The tokens.
    pub tokens: TokenConfig,
    /// The cost of hashing a password.
    pub bcrypt_cost: u32,
    /// Whether the common name in the certificate of a client is its user.
    pub certificate_users: bool,
    /// The token of the parent process.
    pub parent_token: ParentToken,
}

/// `--auth-token`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TokenConfig {
    /// `simple`, with this time after the last use.
    Simple {
        /// The time.
        ttl: Duration,
    },
    /// `jwt`.
    Jwt {
        /// The name of the algorithm.
        sign_method: String,
        /// The file of the private key, or of the secret.
        private_key: Option<PathBuf>,
        /// The file of the public key.
        public_key: Option<PathBuf>,
        /// The lifetime.
        ttl: Duration,
    },
}

impl Default for AuthConfig {
    fn default() -> Self {
        Self::from_given(&Given::default(), &mut Vec::new()).expect("the defaults are valid")
    }
}

impl AuthConfig {
    pub(super) fn from_given(
        given: &Given,
        warnings: &mut Vec<String>,
    ) -> Result<Self, ConfigError> {
        let mut bcrypt_cost = given.get(&options::BCRYPT_COST)?;
        if !(COST_MIN..=COST_MAX).contains(&bcrypt_cost) {
            bcrypt_cost = Self::default().bcrypt_cost;
            warnings.push(format!(
                "--bcrypt-cost must be from {COST_MIN} to {COST_MAX}: {bcrypt_cost} is used"
            ));
        } else if bcrypt_cost > COST_ADVISED {
            warnings.push(format!(
                "--bcrypt-cost is {bcrypt_cost}: with more than {COST_ADVISED}, clients wait for seconds \
                 until they are authenticated"
            ));
        }
        Ok(Self {
            tokens: tokens(given, warnings)?,
            bcrypt_cost,
            certificate_users: given.get(&options::CLIENT_CERT_AUTH)?,
            parent_token: ParentToken::default(),
        })
    }

    /// Reads the keys.
    pub(crate) fn load(&self) -> Result<AuthOptions, ConfigError> {
        let tokens = match &self.tokens {
            TokenConfig::Simple { ttl } => TokenType::Simple { ttl: *ttl },
            TokenConfig::Jwt { sign_method, private_key, public_key, ttl } => {
                let algorithm = algorithm(sign_method)?;
                let private = private_key.as_deref().map(read).transpose()?;
                let public = public_key.as_deref().map(read).transpose()?;
                let keys = JwtKeys::new(algorithm, private.as_deref(), public.as_deref(), *ttl);
                let keys = keys.map_err(|error| match error {
                    KeyError::Private => bad_file(
                        private_key.as_deref(),
                        "it contains no private key for sign-method",
                    ),
                    KeyError::Public => {
                        bad_file(public_key.as_deref(), "it contains no public key (`PUBLIC KEY`)")
                    }
                    KeyError::Mismatch => {
                        bad_file(public_key.as_deref(), "it does not belong to the private key")
                    }
                    KeyError::Missing => ConfigError::Contradiction(missing_key(algorithm)),
                })?;
                TokenType::Jwt(Arc::new(keys))
            }
        };
        let Self { bcrypt_cost, certificate_users, .. } = *self;
        let parent_token = self.parent_token.clone();
        Ok(AuthOptions { tokens, bcrypt_cost, certificate_users, parent_token })
    }
}

fn tokens(given: &Given, warnings: &mut Vec<String>) -> Result<TokenConfig, ConfigError> {
    let value = given.get(&AUTH_TOKEN)?;
    let bad = |expected| AUTH_TOKEN.invalid(&value, expected);
    let mut parts = value.split(',').map(str::trim);
    match parts.next() {
        Some("simple") => {
            let ttl = Duration::from_secs(given.get(&options::AUTH_TOKEN_TTL)?);
            return Ok(TokenConfig::Simple { ttl });
        }
        Some("jwt") => {}
        _ => return Err(bad(TYPE)),
    }
    let (mut sign_method, mut private_key, mut public_key, mut ttl) = (None, None, None, JWT_TTL);
    for part in parts {
        let (name, value) = part.split_once('=').ok_or_else(|| bad(TYPE))?;
        match name {
            "sign-method" => sign_method = Some(value.to_owned()),
            "priv-key" => private_key = Some(PathBuf::from(value)),
            "pub-key" => public_key = Some(PathBuf::from(value)),
            "ttl" => ttl = parse_duration(value).ok_or_else(|| bad(TYPE))?,
            _ => warnings
                .push(format!("--auth-token: the option `{name}` is unknown and has no effect")),
        }
    }
    let sign_method = sign_method.ok_or_else(|| bad(METHOD))?;
    algorithm(&sign_method)?;
    Ok(TokenConfig::Jwt { sign_method, private_key, public_key, ttl })
}

fn algorithm(name: &str) -> Result<Algorithm, ConfigError> {
    Algorithm::find(name).ok_or_else(|| AUTH_TOKEN.invalid(name, METHOD))
}

fn read(path: &Path) -> Result<Vec<u8>, ConfigError> {
    std::fs::read(path).map_err(|error| bad_file(Some(path), &error.to_string()))
}

fn bad_file(path: Option<&Path>, why: &str) -> ConfigError {
    let path = path.map_or_else(String::new, |path| path.display().to_string());
    ConfigError::BadTlsFile { name: AUTH_TOKEN.name, path, why: why.to_owned() }
}

fn missing_key(algorithm: Algorithm) -> String {
    let needed = if algorithm.is_symmetric() {
        "priv-key=FILE, whose content is the secret"
    } else {
        "priv-key=FILE, or pub-key=FILE on members that only verify tokens"
    };
    format!("--auth-token=jwt requires {needed}")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::flag::Flag;

    fn config(options: &[(&Flag, &str)]) -> (Result<AuthConfig, ConfigError>, Vec<String>) {
        let mut given = Given::default();
        for (flag, value) in options {
            given.set(flag, *value);
        }
        let mut warnings = Vec::new();
        (AuthConfig::from_given(&given, &mut warnings), warnings)
    }

    #[test]
    fn the_defaults_are_those_of_etcd() {
        let (auth, warnings) = config(&[]);
        let auth = auth.unwrap();
        assert_eq!(auth.tokens, TokenConfig::Simple { ttl: Duration::from_secs(300) });
        assert_eq!((auth.bcrypt_cost, auth.certificate_users, warnings.len()), (10, false, 0));
        let (auth, warnings) =
            config(&[(&options::AUTH_TOKEN_TTL, "60"), (&options::BCRYPT_COST, "99")]);
        let auth = auth.unwrap();
        assert_eq!(auth.tokens, TokenConfig::Simple { ttl: Duration::from_secs(60) });
        assert_eq!((auth.bcrypt_cost, warnings.len()), (10, 1));
    }

    #[test]
    fn jwt_has_options() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "secret").unwrap();
        let path = file.path().display();
        let option = |options: &str| config(&[(&AUTH_TOKEN, options)]).0;
        let auth = option(&format!("jwt,sign-method=HS256,priv-key={path},ttl=1h")).unwrap();
        let TokenConfig::Jwt { ttl, .. } = &auth.tokens else { panic!("{auth:?}") };
        assert_eq!(*ttl, Duration::from_secs(3600));
        assert!(matches!(auth.load().unwrap().tokens, TokenType::Jwt(_)));

        for wrong in ["jwt", "jwt,sign-method=none", "jwt,x", "jwt,sign-method=HS256,ttl=x", "jwtx"]
        {
            assert!(matches!(option(wrong), Err(ConfigError::BadValue { .. })), "{wrong}");
        }
        let message = |options: &str| option(options).unwrap().load().unwrap_err().to_string();
        assert!(message("jwt,sign-method=RS256").contains("requires priv-key=FILE"));
        let wrong_key = message(&format!("jwt,sign-method=RS256,pub-key={path}"));
        assert!(wrong_key.starts_with("--auth-token: /"), "{wrong_key}");
    }
}
