//! Stores the payloads of calls. A short payload is stored inline in its history entry. A long
//! payload is stored in a separate file that is named after the payload's hash.

use base64::Engine as _;
use rehearsal_core::text::hex;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

/// The maximum length of an inline payload, in bytes. Longer payloads are stored in a separate
/// file.
const MAX_INLINE_LEN: usize = 512;

/// A payload that a history entry refers to.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Blob {
    /// The SHA-256 in hex. If the payload is not inline, this is also its file name under `blobs/`.
    /// The hash is empty for inline payloads that the checker never compares.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub sha256: String,
    /// Length in bytes.
    pub len: u64,
    /// The payload, if it is short and valid UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
    /// The payload in base64, if it is short and not valid UTF-8.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub base64: Option<String>,
}

impl Blob {
    pub fn new(content: &[u8]) -> Self {
        Self {
            sha256: hex(&Sha256::digest(content)),
            ..Self::inline(content)
        }
    }

    fn inline(content: &[u8]) -> Self {
        let is_short = content.len() <= MAX_INLINE_LEN;
        let text = is_short
            .then(|| std::str::from_utf8(content).ok().map(str::to_owned))
            .flatten();
        let base64 = (is_short && text.is_none())
            .then(|| base64::engine::general_purpose::STANDARD.encode(content));
        Self {
            sha256: String::new(),
            len: content.len() as u64,
            text,
            base64,
        }
    }

    /// Creates the blob for a call's payload, or returns `None` if the payload is empty. Inline
    /// payloads are not hashed.
    pub(crate) fn for_call(content: &[u8]) -> Option<Box<Self>> {
        if content.is_empty() {
            return None;
        }
        let mut blob = Self::inline(content);
        if !blob.is_inline() {
            blob.sha256 = hex(&Sha256::digest(content));
        }
        Some(Box::new(blob))
    }

    pub(crate) fn is_inline(&self) -> bool {
        self.text.is_some() || self.base64.is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn inlines_only_short_content() {
        assert_eq!(Blob::new(b"abc").text.as_deref(), Some("abc"));
        assert_eq!(Blob::new(&[0xff]).base64.as_deref(), Some("/w=="));
        assert!(!Blob::new(&[b'a'; MAX_INLINE_LEN + 1]).is_inline());
    }

    #[test]
    fn hash_is_hex_sha256() {
        assert_eq!(
            Blob::new(b"abc").sha256,
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad"
        );
    }
}
