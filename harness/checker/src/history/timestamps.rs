//! Compact storage for the timestamps of many calls.

/// A list of timestamps in microseconds. Each timestamp is stored as its difference (delta) from
/// the previous one, encoded as a variable-length integer.
#[derive(Debug, Default)]
pub struct Timestamps {
    bytes: Vec<u8>,
    last: u64,
}

/// The bit that is set in every byte of a delta except the last.
const CONTINUATION_BIT: u8 = 0x80;

impl Timestamps {
    pub(super) fn push(&mut self, at_us: u64) {
        let mut delta = at_us.wrapping_sub(self.last);
        self.last = at_us;
        while delta >= u64::from(CONTINUATION_BIT) {
            self.bytes.push(delta.to_le_bytes()[0] | CONTINUATION_BIT);
            delta >>= 7;
        }
        self.bytes.push(delta.to_le_bytes()[0]);
    }

    /// Returns the timestamps in insertion order.
    pub fn all(&self) -> impl Iterator<Item = u64> {
        let deltas = self
            .bytes
            .split_inclusive(|byte| byte & CONTINUATION_BIT == 0);
        deltas.scan(0_u64, |at_us, bytes| {
            let bits = bytes
                .iter()
                .rev()
                .map(|byte| u64::from(byte & !CONTINUATION_BIT));
            *at_us = at_us.wrapping_add(bits.fold(0, |high, low| (high << 7) | low));
            Some(*at_us)
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn round_trips(
            all in prop::collection::vec(prop_oneof![0..300_u64, any::<u64>()], 0..20),
        ) {
            let mut times = Timestamps::default();
            for at_us in &all {
                times.push(*at_us);
            }
            prop_assert_eq!(times.all().collect::<Vec<_>>(), all);
        }
    }
}
