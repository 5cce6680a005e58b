//! JSON Web Tokens (RFC 7519). `jsonwebtoken` signs and validates them, with the cryptography of AWS-LC,
//! which TLS uses too. This file loads the keys.

mod es512;

use aws_lc_rs::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, ECDSA_P384_SHA384_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair,
    KeyPair as _, RsaKeyPair,
};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use es512::Es512;
use jsonwebtoken::{AlgorithmFamily, DecodingKey, EncodingKey, Header, Validation};
use rustls_pki_types::PrivateKeyDer;
use serde_json::{Value, json};

/// How tokens are signed. The names are those of RFC 7518.
#[derive(Clone, Copy)]
pub(crate) enum Algorithm {
    Library(jsonwebtoken::Algorithm),
    Es512,
}

impl Algorithm {
    /// The algorithm with this name.
    pub(crate) fn find(name: &str) -> Option<Self> {
        if name == es512::NAME { Some(Self::Es512) } else { name.parse().ok().map(Self::Library) }
    }

    /// Whether the same secret signs and verifies.
    pub(crate) fn is_symmetric(self) -> bool {
        matches!(self, Self::Library(algorithm) if algorithm.family() == AlgorithmFamily::Hmac)
    }
}

/// Why keys cannot be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum KeyError {
    /// The private key, or the secret, is invalid.
    Private,
    /// The public key is invalid.
    Public,
    /// No key is given.
    Missing,
    /// The keys do not belong together.
    Mismatch,
}

/// Signs and verifies tokens.
pub(super) struct Signer(Keys);

enum Keys {
    /// Without a private key, it only verifies.
    Library {
        algorithm: jsonwebtoken::Algorithm,
        private: Option<EncodingKey>,
        public: DecodingKey,
    },
    Es512(Es512),
}

impl Signer {
    /// With a secret, for HS256. `None` if it is empty.
    pub(super) fn of_secret(secret: &[u8]) -> Option<Self> {
        Self::of_private(Algorithm::Library(jsonwebtoken::Algorithm::HS256), secret)
    }

    /// With keys from the content of PEM files. For HMAC, `private` is the secret itself.
    pub(super) fn new(
        algorithm: Algorithm,
        private: Option<&[u8]>,
        public: Option<&[u8]>,
    ) -> Result<Self, KeyError> {
        let signing = private.map(|key| Self::of_private(algorithm, key).ok_or(KeyError::Private));
        let signing = signing.transpose()?;
        let public = public.filter(|_| !algorithm.is_symmetric());
        let verifying = public.map(|key| Self::of_public(algorithm, key).ok_or(KeyError::Public));
        let verifying = verifying.transpose()?;
        if let Some(signing) = &signing {
            let token = signing.sign(&json!({})).ok_or(KeyError::Private)?;
            verifying.as_ref().unwrap_or(signing).verify(&token).ok_or(KeyError::Mismatch)?;
        }
        signing.or(verifying).ok_or(KeyError::Missing)
    }

    fn of_private(algorithm: Algorithm, file: &[u8]) -> Option<Self> {
        let key = || sections(file).find_map(|der| PrivateKeyDer::try_from(der).ok());
        let Algorithm::Library(algorithm) = algorithm else {
            return Es512::of_private(key()?.secret_der()).map(|keys| Self(Keys::Es512(keys)));
        };
        let (private, public) = match algorithm.family() {
            AlgorithmFamily::Hmac => {
                (EncodingKey::from_secret(file).ok()?, DecodingKey::from_secret(file).ok()?)
            }
            AlgorithmFamily::Rsa => {
                let private = rsa_key(&key()?)?;
                let pair = RsaKeyPair::from_der(private.as_bytes()).ok()?;
                (private, DecodingKey::from_rsa_der(pair.public_key().as_ref()))
            }
            AlgorithmFamily::Ec => {
                let curve = match algorithm {
                    jsonwebtoken::Algorithm::ES256 => &ECDSA_P256_SHA256_FIXED_SIGNING,
                    _ => &ECDSA_P384_SHA384_FIXED_SIGNING,
                };
                // The file may have the format of SEC 1, which the library does not read.
                let pair = EcdsaKeyPair::from_private_key_der(curve, key()?.secret_der()).ok()?;
                let private = EncodingKey::from_ec_der(pair.to_pkcs8v1().ok()?.as_ref());
                (private, DecodingKey::from_ec_der(pair.public_key().as_ref()))
            }
            AlgorithmFamily::Ed => {
                let private = EncodingKey::from_ed_der(key()?.secret_der());
                let pair = Ed25519KeyPair::from_pkcs8(private.as_bytes()).ok()?;
                (private, DecodingKey::from_ed_der(pair.public_key().as_ref()))
            }
        };
        Some(Self(Keys::Library { algorithm, private: Some(private), public }))
    }

    fn of_public(algorithm: Algorithm, file: &[u8]) -> Option<Self> {
        // A certificate, or a key in the format of X.509 or PKCS #1.
        let der = sections(file).find(|der| PrivateKeyDer::try_from(&der[..]).is_err())?;
        let der = driftless_tls::public_key(&der).unwrap_or(&der).to_vec();
        let Algorithm::Library(algorithm) = algorithm else {
            return Some(Self(Keys::Es512(Es512::of_public(&der))));
        };
        let public = match algorithm.family() {
            AlgorithmFamily::Hmac => return None,
            AlgorithmFamily::Rsa => DecodingKey::from_rsa_der(&der),
            AlgorithmFamily::Ec => DecodingKey::from_ec_der(&der),
            AlgorithmFamily::Ed => DecodingKey::from_ed_der(&der),
        };
        Some(Self(Keys::Library { algorithm, private: None, public }))
    }

    /// A token with this content. `None` without a private key.
    pub(super) fn sign(&self, claims: &Value) -> Option<String> {
        match &self.0 {
            Keys::Library { algorithm, private, .. } => {
                jsonwebtoken::encode(&Header::new(*algorithm), claims, private.as_ref()?).ok()
            }
            Keys::Es512(keys) => keys.sign(claims),
        }
    }

    /// The content of a token that is valid now. The algorithm is never taken from the token.
    pub(super) fn verify(&self, token: &str) -> Option<Value> {
        match &self.0 {
            Keys::Library { algorithm, public, .. } => {
                Some(jsonwebtoken::decode(token, public, &validation(*algorithm)).ok()?.claims)
            }
            Keys::Es512(keys) => keys.verify(token),
        }
    }

    /// The content of a token that was signed with a secret, also after its end by the clock of this member.
    pub(super) fn verify_signature(&self, token: &str) -> Option<Value> {
        let Keys::Library { algorithm, public, .. } = &self.0 else { return None };
        let mut validation = validation(*algorithm);
        validation.validate_exp = false;
        Some(jsonwebtoken::decode(token, public, &validation).ok()?.claims)
    }
}

/// The keys and certificates in a PEM file. As in etcd, their labels are ignored.
fn sections(file: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    const SEQUENCE: u8 = 0x30;
    let text = String::from_utf8_lossy(file);
    let sections = text.split("-----BEGIN ").skip(1).filter_map(|section| {
        let lines = section.split("-----").nth(1)?;
        STANDARD.decode(lines.split_whitespace().collect::<String>()).ok()
    });
    sections.filter(|der| der.first() == Some(&SEQUENCE)).collect::<Vec<_>>().into_iter()
}

/// etcd's checks of the registered claims (RFC 7519, section 4.1): `exp` and `nbf` if they are present,
/// without leeway. It expects no issuer, subject or audience, and ignores `iat` and `jti`.
fn validation(algorithm: jsonwebtoken::Algorithm) -> Validation {
    let mut validation = Validation::new(algorithm);
    validation.required_spec_claims.clear();
    validation.leeway = 0;
    // A token is invalid from the second that `exp` names.
    validation.reject_tokens_expiring_in_less_than = 1;
    validation.validate_nbf = true;
    validation.validate_aud = false;
    validation
}

fn rsa_key(key: &PrivateKeyDer<'_>) -> Option<EncodingKey> {
    if let PrivateKeyDer::Pkcs1(_) = key {
        return Some(EncodingKey::from_rsa_der(key.secret_der()));
    }
    // The library reads PKCS #8 only from the first section of a PEM file.
    let text = STANDARD.encode(key.secret_der());
    let pem = format!("-----BEGIN PRIVATE KEY-----\n{text}\n-----END PRIVATE KEY-----\n");
    EncodingKey::from_rsa_pem(pem.as_bytes()).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use driftless_tls::testing::key_pair;

    #[test]
    fn a_token_is_valid_from_nbf_until_exp() {
        let signer = Signer::of_secret(b"secret").unwrap();
        let now = jsonwebtoken::get_current_timestamp();
        for (claims, is_valid) in [
            (json!({}), true),
            (json!({ "nbf": now, "exp": now + 600 }), true),
            (json!({ "aud": "other", "iss": 7, "iat": now + 600 }), true),
            (json!({ "nbf": now + 50 }), false),
            (json!({ "nbf": "0" }), false),
            (json!({ "exp": now }), false),
            (json!({ "exp": null }), false),
        ] {
            let token = signer.sign(&claims).unwrap();
            assert_eq!(signer.verify(&token).is_some(), is_valid, "{claims}");
        }
        for wrong in ["", ".", "..", "a.b.c", "a.b.c.d"] {
            assert_eq!(signer.verify(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_token_with_another_algorithm_is_refused() {
        let signer =
            |name| Signer::new(Algorithm::find(name).unwrap(), Some(b"secret"), None).unwrap();
        let token = signer("HS256").sign(&json!({ "a": 1 })).unwrap();
        assert!(signer("HS256").verify(&token).is_some());
        assert!(signer("HS512").verify(&token).is_none());
        assert!(Algorithm::find("none").is_none());
    }

    #[test]
    fn a_public_key_may_be_a_certificate_and_labels_are_ignored() {
        let created = driftless_tls::self_signed(Vec::new(), 1).unwrap();
        let rsa = aws_lc_rs::rsa::KeyPair::generate(aws_lc_rs::rsa::KeySize::Rsa2048).unwrap();
        let pem = |der: &[u8]| {
            format!("-----BEGIN ANY-----\n{}\n-----END ANY-----\n", STANDARD.encode(der))
        };
        let pkcs8 = aws_lc_rs::encoding::AsDer::as_der(&rsa).unwrap();
        for (name, private, public) in [
            ("ES256", created.key, created.certificate),
            ("RS256", pem(pkcs8.as_ref()), pem(rsa.public_key().as_ref())),
        ] {
            let (algorithm, private) = (Algorithm::find(name).unwrap(), Some(private.as_bytes()));
            assert_eq!(Signer::new(algorithm, private, Some(public.as_bytes())).err(), None);
            assert_eq!(Signer::new(algorithm, None, private).err(), Some(KeyError::Public));
        }
    }

    #[test]
    fn a_public_key_verifies_and_does_not_sign() {
        let ((private, public), (_, other_public)) = (key_pair(), key_pair());
        let signer = |private: Option<&str>, public: Option<&str>| {
            let (private, public) = (private.map(str::as_bytes), public.map(str::as_bytes));
            Signer::new(Algorithm::find("ES256").unwrap(), private, public)
        };
        let claims = json!({ "a": 1 });
        let token = signer(Some(&private), None).unwrap().sign(&claims).unwrap();
        assert_eq!(signer(Some(&private), None).unwrap().verify(&token), Some(claims.clone()));
        let verifying = signer(None, Some(&public)).unwrap();
        assert_eq!((verifying.verify(&token), verifying.sign(&claims)), (Some(claims), None));
        assert!(signer(None, Some(&other_public)).unwrap().verify(&token).is_none());
        assert!(signer(Some(&private), Some(&public)).is_ok());
        let error = |private, public| signer(private, public).err();
        assert_eq!(error(Some(&private), Some(&other_public)), Some(KeyError::Mismatch));
        assert_eq!(error(Some("no key"), None), Some(KeyError::Private));
        assert_eq!(error(None, Some("no key")), Some(KeyError::Public));
        assert_eq!(error(None, None), Some(KeyError::Missing));
    }
}
