//! Encodes a password as PostgreSQL stores it for SCRAM-SHA-256 (RFC 5802, section 3).

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha256};

/// Returns the verifier of a **random** password, with one iteration.
///
/// The usual 4096 iterations protect a password that can be guessed. They took a tenth of the
/// harness's CPU time, because each test logs in a dozen times. Servers before version 16 have no
/// setting for the number.
pub(super) fn quick_verifier(password: &str, salt: &[u8]) -> String {
    let first_block = [salt, &1_u32.to_be_bytes()].concat();
    let salted = sign(password.as_bytes(), &first_block);
    let stored_key = BASE64_STANDARD.encode(Sha256::digest(sign(&salted, b"Client Key")));
    let server_key = BASE64_STANDARD.encode(sign(&salted, b"Server Key"));
    let salt = BASE64_STANDARD.encode(salt);
    format!("SCRAM-SHA-256$1:{salt}${stored_key}:{server_key}")
}

fn sign(key: &[u8], message: &[u8]) -> Vec<u8> {
    let mac = Hmac::<Sha256>::new_from_slice(key).expect("HMAC accepts a key of any length");
    mac.chain_update(message).finalize().into_bytes().to_vec()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn matches_the_keys_that_pythons_hashlib_derives() {
        assert_eq!(
            quick_verifier("pencil", b"salt"),
            "SCRAM-SHA-256$1:c2FsdA==$Otk5kdnAo/6UDUcm0KaO+uESed84FVLF7Qg4N9v1MRA=:Uc4DDcQRN5WJ44eNiyKPEO+MJvVo84Ucr4WI9nixz60="
        );
    }
}
