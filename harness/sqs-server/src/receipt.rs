//! Receipt handles. A handle identifies one delivery of a message, and includes a checksum so that
//! an arbitrary string is rejected.

use std::fmt;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

/// One delivery of one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Receipt {
    /// The queue's number, which is never reused.
    pub(crate) queue: u64,
    /// The message's number in that queue, which is never reused.
    pub(crate) message: u64,
    /// The message's receive count at this delivery.
    pub(crate) receive: u32,
}

/// The bytes of a handle before base64: queue (8), message (8), receive count (4) and checksum (8).
const ENCODED_LEN: usize = 28;

impl Receipt {
    fn bytes(self) -> [u8; ENCODED_LEN] {
        let mut bytes = [0; ENCODED_LEN];
        bytes[..8].copy_from_slice(&self.queue.to_be_bytes());
        bytes[8..16].copy_from_slice(&self.message.to_be_bytes());
        bytes[16..20].copy_from_slice(&self.receive.to_be_bytes());
        let check = checksum(&bytes[..20]);
        bytes[20..].copy_from_slice(&check.to_be_bytes());
        bytes
    }

    /// Parses a handle that this server issued.
    pub(crate) fn parse(handle: &str) -> Option<Self> {
        let bytes: [u8; ENCODED_LEN] = URL_SAFE_NO_PAD.decode(handle).ok()?.try_into().ok()?;
        let receipt = Self {
            queue: u64::from_be_bytes(bytes[..8].try_into().ok()?),
            message: u64::from_be_bytes(bytes[8..16].try_into().ok()?),
            receive: u32::from_be_bytes(bytes[16..20].try_into().ok()?),
        };
        // Encoding the fields again verifies the checksum.
        (receipt.bytes() == bytes).then_some(receipt)
    }
}

impl fmt::Display for Receipt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&URL_SAFE_NO_PAD.encode(self.bytes()))
    }
}

/// Computes an FNV-1a hash. It detects accidental corruption and is not meant to resist attackers.
fn checksum(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0xcbf2_9ce4_8422_2325, |hash, byte| {
        (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn handle_round_trips() {
        let receipt = Receipt {
            queue: 7,
            message: u64::MAX,
            receive: 3,
        };
        assert_eq!(Receipt::parse(&receipt.to_string()), Some(receipt));
    }

    #[test]
    fn rejects_invalid_handles() {
        let handle = Receipt {
            queue: 1,
            message: 2,
            receive: 3,
        }
        .to_string();
        assert_eq!(Receipt::parse(&handle.replace('A', "B")), None);
        for garbage in ["", "garbage", "AAAA", &"A".repeat(38)] {
            assert_eq!(Receipt::parse(garbage), None, "{garbage}");
        }
    }
}
