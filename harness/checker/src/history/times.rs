//! Compact storage for the timestamps of many calls.

/// Timestamps in microseconds, stored as varint-encoded deltas.
#[derive(Debug, Default)]
pub struct Times {
    bytes: Vec<u8>,
    last: u64,
}

/// The bit that is set in every byte of a delta except the last.
const MORE: u8 = 0x80;

impl Times {
    pub(super) fn push(&mut self, at_us: u64) {
        let mut distance = at_us.wrapping_sub(self.last);
        self.last = at_us;
        while distance >= u64::from(MORE) {
            self.bytes.push(distance.to_le_bytes()[0] | MORE);
            distance >>= 7;
        }
        self.bytes.push(distance.to_le_bytes()[0]);
    }

    /// Returns the timestamps in insertion order.
    pub fn all(&self) -> impl Iterator<Item = u64> {
        let distances = self.bytes.split_inclusive(|byte| byte & MORE == 0);
        distances.scan(0_u64, |at_us, bytes| {
            let bits = bytes.iter().rev().map(|byte| u64::from(byte & !MORE));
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
        fn they_are_read_as_they_were_written(
            all in prop::collection::vec(prop_oneof![0..300_u64, any::<u64>()], 0..20),
        ) {
            let mut times = Times::default();
            for at_us in &all {
                times.push(*at_us);
            }
            prop_assert_eq!(times.all().collect::<Vec<_>>(), all);
        }
    }
}
