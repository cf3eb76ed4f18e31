//! Encodes a password as PostgreSQL stores it for SCRAM-SHA-256 (RFC 5802, section 3).

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use sha2::{Digest as _, Sha256};

/// Go's lib/pq rejects a count that has fewer than four digits (gallery entry `kafka-go-626`).
const ITERATIONS: u32 = 1000;

/// Returns the verifier of a **random** password, with few iterations.
///
/// The usual 4096 iterations protect a password that can be guessed. They took a tenth of the
/// harness's CPU time, because each test logs in a dozen times. Servers before version 16 have no
/// setting for the number.
pub(super) fn quick_verifier(password: &str, salt: &[u8]) -> String {
    let first_block = [salt, &1_u32.to_be_bytes()].concat();
    let mut block = sign(password.as_bytes(), &first_block);
    let mut salted = block.clone();
    for _ in 1..ITERATIONS {
        block = sign(password.as_bytes(), &block);
        for (sum, byte) in salted.iter_mut().zip(&block) {
            *sum ^= byte;
        }
    }
    let stored_key = BASE64_STANDARD.encode(Sha256::digest(sign(&salted, b"Client Key")));
    let server_key = BASE64_STANDARD.encode(sign(&salted, b"Server Key"));
    let salt = BASE64_STANDARD.encode(salt);
    format!("SCRAM-SHA-256${ITERATIONS}:{salt}${stored_key}:{server_key}")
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
            "SCRAM-SHA-256$1000:c2FsdA==$qholcGNPxRQmbVagH1kwskOH90Y6Dl7dElGh41tsrmM=:5HX47cB+hdz3E7g6TtMnm2s8VtyHthDcbg1++KcQLgs="
        );
    }
}
