//! Signatures with ECDSA on P-521 (RFC 7518, section 3.4), which etcd supports and `jsonwebtoken` does
//! not. The library still validates the claims.

use super::Signer;
use aws_lc_rs::rand::SystemRandom;
use aws_lc_rs::signature::{
    ECDSA_P521_SHA512_FIXED, ECDSA_P521_SHA512_FIXED_SIGNING, EcdsaKeyPair, KeyPair as _,
    UnparsedPublicKey,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::{Value, json};

pub(super) const NAME: &str = "ES512";

pub(super) struct Es512 {
    private: Option<EcdsaKeyPair>,
    public: UnparsedPublicKey<Vec<u8>>,
}

impl Es512 {
    pub(super) fn of_private(der: &[u8]) -> Option<Self> {
        let pair =
            EcdsaKeyPair::from_private_key_der(&ECDSA_P521_SHA512_FIXED_SIGNING, der).ok()?;
        let verifying = Self::of_public(pair.public_key().as_ref());
        Some(Self { private: Some(pair), ..verifying })
    }

    pub(super) fn of_public(key: &[u8]) -> Self {
        Self {
            private: None,
            public: UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, key.to_vec()),
        }
    }

    pub(super) fn sign(&self, claims: &Value) -> Option<String> {
        let header = json!({ "alg": NAME, "typ": "JWT" });
        let message =
            [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature =
            self.private.as_ref()?.sign(&SystemRandom::new(), message.as_bytes()).ok()?;
        Some(format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature)))
    }

    pub(super) fn verify(&self, token: &str) -> Option<Value> {
        let decode = |part: &str| URL_SAFE_NO_PAD.decode(part).ok();
        let object = |part| serde_json::from_slice::<Value>(&decode(part)?).ok();
        let (message, signature) = token.rsplit_once('.')?;
        self.public.verify(message.as_bytes(), &decode(signature)?).ok()?;
        let (header, claims) = message.split_once('.')?;
        let header = object(header)?;
        // No extensions are known, and critical ones must not be ignored (RFC 7515, section 4.1.11).
        if header.get("alg")? != NAME || header.get("crit").is_some() {
            return None;
        }
        // The library validates claims only in a token that it can verify. This one is never sent.
        let signer = Signer::of_secret(NAME.as_bytes())?;
        signer.verify(&signer.sign(&object(claims)?)?)
    }
}
