//! The common Kafka clients, and how each spells the fixes that findings suggest.

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientLibrary {
    pub name: &'static str,
    /// Parts of its software name (KIP-511), or of its default `client.id`.
    marks: &'static [&'static str],
    /// How to commit a record only after its work.
    pub commit_later: &'static str,
    /// How to start at the beginning of a partition that has no committed offset.
    pub start_earliest: &'static str,
    /// How to wait until the broker has stored a record.
    pub await_produce: &'static str,
    /// How to keep a producer's retry from storing a record twice.
    pub produce_once: &'static str,
}

const KNOWN: [ClientLibrary; 8] = [
    ClientLibrary {
        name: "librdkafka",
        marks: &["rdkafka", "confluent-kafka"],
        commit_later: "set `enable.auto.offset.store=false` and store each offset after its \
            work, or set `enable.auto.commit=false` and commit then",
        start_earliest: "set `auto.offset.reset=earliest`",
        await_produce: "call `flush` and check the delivery report",
        produce_once: "set `enable.idempotence=true`",
    },
    ClientLibrary {
        name: "aiokafka",
        marks: &["aiokafka"],
        commit_later: "set `enable_auto_commit=False`, and call `commit` once the work has ended",
        start_earliest: "set `auto_offset_reset=\"earliest\"`",
        await_produce: "use `send_and_wait` instead of `send`",
        produce_once: "set `enable_idempotence=True`",
    },
    ClientLibrary {
        name: "kafka-python",
        marks: &["kafka-python"],
        commit_later: "set `enable_auto_commit=False`, and call `commit` once the work has ended",
        start_earliest: "set `auto_offset_reset=\"earliest\"`",
        await_produce: "call `get` on the result of `send`",
        produce_once: "set `enable_idempotence=True`",
    },
    ClientLibrary {
        name: "kafkajs",
        marks: &["kafkajs"],
        commit_later: "await all work inside `eachMessage` or `eachBatch`",
        start_earliest: "subscribe with `fromBeginning: true`",
        await_produce: "await `producer.send`",
        produce_once: "create the producer with `idempotent: true`",
    },
    ClientLibrary {
        name: "apache-kafka-java",
        marks: &["apache-kafka-java"],
        commit_later: "finish the work before the listener returns or polls again, or set \
            `enable.auto.commit=false` and commit after it (Spring: \
            `AckMode.MANUAL`)",
        start_earliest: "set `auto.offset.reset=earliest`",
        await_produce: "call `get` on the result of `send`",
        produce_once: "set `enable.idempotence=true` and `acks=all`",
    },
    ClientLibrary {
        name: "kafka-go",
        marks: &["kafka-go"],
        commit_later: "replace `ReadMessage` with `FetchMessage`, and call `CommitMessages` \
            after the work",
        start_earliest: "set `StartOffset: kafka.FirstOffset`",
        await_produce: "leave `Async` off, and set `RequiredAcks: kafka.RequireAll`",
        produce_once: "let the topic's consumers drop duplicates, because kafka-go has no \
            idempotent producer",
    },
    ClientLibrary {
        name: "franz-go",
        marks: &["kgo"],
        commit_later: "use `AutoCommitMarks` without `GreedyAutoCommit`, and call \
            `MarkCommitRecords` after the work",
        start_earliest: "use `ConsumeResetOffset(NewOffset().AtStart())`",
        await_produce: "use `ProduceSync`",
        produce_once: "remove `DisableIdempotentWrite`",
    },
    ClientLibrary {
        name: "sarama",
        marks: &["sarama"],
        commit_later: "call `MarkMessage` after the work",
        start_earliest: "set `Consumer.Offsets.Initial = OffsetOldest`",
        await_produce: "use a `SyncProducer`",
        produce_once: "set `Producer.Idempotent`",
    },
];

impl ClientLibrary {
    /// The advice for a client that is not recognized.
    pub const OTHER: Self = Self {
        name: "another client",
        marks: &[],
        commit_later: "turn automatic commits off, and commit after the work",
        start_earliest: "set `auto.offset.reset=earliest`",
        await_produce: "wait for the broker's acknowledgment",
        produce_once: "turn the producer's idempotence on",
    };

    /// Returns what to add to the advice for a record that is dropped after errors.
    pub fn handle_errors(self) -> &'static str {
        match self.name {
            "apache-kafka-java" => {
                " (Spring: give `DefaultErrorHandler` a `DeadLetterPublishingRecoverer`)"
            }
            _ => "",
        }
    }

    /// Finds the library from its [name](Self::name), its software name or its client ID.
    pub fn recognize(text: &str) -> Option<Self> {
        let starts_word = |mark: &&str| {
            // `kgo` is also a part of other words.
            text.match_indices(mark)
                .any(|(at, _)| !text[..at].ends_with(char::is_alphabetic))
        };
        KNOWN
            .into_iter()
            .find(|library| library.name == text || library.marks.iter().any(starts_word))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrappers_of_librdkafka_are_not_taken_for_their_namesakes() {
        for (text, name) in [
            ("confluent-kafka-python", Some("librdkafka")),
            ("confluent-kafka-go", Some("librdkafka")),
            ("kafka-python-2.2.0", Some("kafka-python")),
            (
                "worker@host (github.com/segmentio/kafka-go)",
                Some("kafka-go"),
            ),
            ("stockgoods", None),
        ] {
            assert_eq!(
                ClientLibrary::recognize(text).map(|library| library.name),
                name
            );
        }
    }
}
