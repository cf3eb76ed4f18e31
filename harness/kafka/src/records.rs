//! Reads and writes record batches. The layout is under "Record Batch" in Kafka's protocol guide.

use std::ops::Range;
use std::time::{SystemTime, UNIX_EPOCH};

use bytes::{Bytes, BytesMut};
use crc_fast::CrcAlgorithm;
use kafka_protocol::records::{
    self, Compression, RecordBatchDecoder, RecordBatchEncoder, RecordEncodeOptions, TimestampType,
};
use rehearsal_manifest::protocol::kafka::KEY_ATTRIBUTE;
use rehearsal_proxy::call::{Attribute, Item};

use crate::wire::{WireError, name};

/// The number of bytes that follow this field.
const LENGTH: Range<usize> = 8..12;
/// The checksum of all that follows this field.
const CHECKSUM: Range<usize> = 17..21;
/// The producer's ID, its epoch and the sequence number. Each is -1 without idempotence.
const PRODUCER: Range<usize> = 43..57;

/// One partition of a topic.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Partition {
    pub(crate) topic: String,
    pub(crate) index: i32,
}

impl Partition {
    pub(crate) fn new(topic: &str, index: i32) -> Self {
        Self {
            topic: topic.to_owned(),
            index,
        }
    }
}

/// What a producer has put into a record.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Record {
    pub(crate) key: Option<Bytes>,
    pub(crate) value: Option<Bytes>,
    pub(crate) headers: Vec<(String, Bytes)>,
}

impl Record {
    /// Creates a record from a queue message. It is the reverse of [`Self::to_item`].
    pub(crate) fn new(body: &str, attributes: &[Attribute]) -> Self {
        let mut record = Self {
            value: Some(body.to_owned().into()),
            ..Self::default()
        };
        for Attribute { name, value, .. } in attributes.iter().cloned() {
            if name == KEY_ATTRIBUTE {
                record.key = Some(value.into());
            } else {
                record.headers.push((name, value.into()));
            }
        }
        record
    }

    pub(crate) fn to_item(&self, queue: &str, message_id: String) -> Item {
        let key = self
            .key
            .iter()
            .map(|key| (KEY_ATTRIBUTE.into(), key.clone()));
        let headers = self
            .headers
            .iter()
            .map(|(name, value)| (name.clone().into(), value.clone()));
        Item {
            queue: queue.to_owned(),
            message_id,
            body: self.value.clone().unwrap_or_default(),
            fields: key.chain(headers).collect(),
            entry_id: None,
        }
    }

    /// Returns a batch that has only this record.
    pub(crate) fn to_batch(
        &self,
        time: SystemTime,
        compression: Compression,
    ) -> Result<Bytes, WireError> {
        let millis = time
            .duration_since(UNIX_EPOCH)
            .unwrap_or_default()
            .as_millis();
        let record = records::Record {
            transactional: false,
            control: false,
            delete_horizon: false,
            partition_leader_epoch: records::NO_PARTITION_LEADER_EPOCH,
            producer_id: records::NO_PRODUCER_ID,
            producer_epoch: records::NO_PRODUCER_EPOCH,
            timestamp_type: TimestampType::Creation,
            offset: 0,
            sequence: records::NO_SEQUENCE,
            timestamp: i64::try_from(millis).unwrap_or(i64::MAX),
            key: self.key.clone(),
            value: self.value.clone(),
            headers: self
                .headers
                .iter()
                .map(|(header, value)| (name(header), Some(value.clone())))
                .collect(),
        };
        let mut batch = BytesMut::new();
        RecordBatchEncoder::encode(
            &mut batch,
            [&record],
            &RecordEncodeOptions {
                version: 2,
                compression,
            },
        )
        .map_err(WireError::malformed)?;
        Ok(batch.freeze())
    }
}

/// Returns the records in `batches` with their offsets, without the markers of transactions.
pub(crate) fn decode(batches: Option<&Bytes>) -> Result<Vec<(i64, Record)>, WireError> {
    let mut rest = batches.cloned().unwrap_or_default();
    let mut decoded = Vec::new();
    // The broker cuts the last batch off at the client's size limit.
    while batch_len(&rest).is_some_and(|length| length <= rest.len()) {
        let batch = RecordBatchDecoder::decode(&mut rest).map_err(WireError::malformed)?;
        for record in batch.records.into_iter().filter(|record| !record.control) {
            let headers = record
                .headers
                .into_iter()
                .map(|(name, value)| (name.to_string(), value.unwrap_or_default()));
            decoded.push((
                record.offset,
                Record {
                    key: record.key,
                    value: record.value,
                    headers: headers.collect(),
                },
            ));
        }
    }
    Ok(decoded)
}

fn batch_len(batch: &[u8]) -> Option<usize> {
    Some(LENGTH.end + u32::from_be_bytes(batch.get(LENGTH)?.try_into().ok()?) as usize)
}

/// Removes the sequence number from `batch`, which is valid only in the producer's own partition.
/// Encoding the batch again would lose repeated headers.
pub(crate) fn without_sequence(batch: &[u8]) -> Bytes {
    let mut batch = batch.to_vec();
    if let Some(producer) = batch.get_mut(PRODUCER) {
        producer.fill(0xff);
        let checksum = crc_fast::checksum(CrcAlgorithm::Crc32Iscsi, &batch[CHECKSUM.end..]);
        batch[CHECKSUM].copy_from_slice(&checksum.to_be_bytes()[4..]);
    }
    batch.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Record {
        Record {
            key: Some("k".into()),
            value: Some("v".into()),
            headers: vec![("trace".into(), "1".into())],
        }
    }

    #[test]
    fn every_compression_is_read() {
        for compression in [
            Compression::None,
            Compression::Gzip,
            Compression::Snappy,
            Compression::Lz4,
            Compression::Zstd,
        ] {
            let batch = record().to_batch(UNIX_EPOCH, compression).unwrap();
            assert_eq!(decode(Some(&batch)).unwrap(), [(0, record())]);
        }
    }

    #[test]
    fn truncated_last_batch_is_left_out() {
        let batch = record().to_batch(UNIX_EPOCH, Compression::None).unwrap();
        for length in 0..batch.len() {
            let batches = [&batch[..], &batch[..length]].concat().into();
            assert_eq!(decode(Some(&batches)).unwrap().len(), 1);
        }
    }

    #[test]
    fn batch_without_its_sequence_has_a_valid_checksum() {
        let plain = record().to_batch(UNIX_EPOCH, Compression::None).unwrap();
        let mut idempotent = plain.to_vec();
        idempotent[PRODUCER].fill(1);
        idempotent[CHECKSUM].fill(0);
        assert_eq!(without_sequence(&idempotent), plain);
    }
}
