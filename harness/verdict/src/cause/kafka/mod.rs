//! The common ways to misuse a Kafka client. Each explains a finding in Kafka's terms, with the setting that
//! fixes it in the system's client. The finding keeps its shape, if it has one.

mod blocked_partition;
mod client;
mod committed_after_error;
mod committed_before_work;
mod committed_past_record;
mod no_flush;
mod no_offset;
mod produced_again;
mod producer_retry;
mod silent_consumer;

pub(super) use self::client::Client;
use super::proof::{Cause, Evidence, Proven, choose};

macro_rules! mistakes {
    ($($name:ident => $cause:expr,)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub(super) enum Mistake {
            $($name,)*
        }

        const ALL: &[Mistake] = &[$(Mistake::$name,)*];

        pub(super) fn of(mistake: Mistake) -> &'static Cause<Mistake> {
            match mistake {
                $(Mistake::$name => &$cause,)*
            }
        }
    };
}

mistakes! {
    CommittedBeforeWork => committed_before_work::CAUSE,
    CommittedPastRecord => committed_past_record::CAUSE,
    CommittedAfterError => committed_after_error::CAUSE,
    NoOffset => no_offset::CAUSE,
    NoFlush => no_flush::CAUSE,
    ProducerRetry => producer_retry::CAUSE,
    ProducedAgain => produced_again::CAUSE,
    BlockedPartition => blocked_partition::CAUSE,
    SilentConsumer => silent_consumer::CAUSE,
}

/// Returns the mistake, and the call whose client has to change.
pub(super) fn find<'a>(client: &Client<'a>) -> Option<Proven<'a, Mistake>> {
    let table = ALL.iter().map(|mistake| (*mistake, of(*mistake)));
    choose(table, Evidence::Kafka(client))
}

#[cfg(test)]
mod tests {
    use rehearsal_manifest::presets::Shape;

    use super::*;
    use crate::for_tests::{kafka_flow, outcome};
    use crate::model::fault_kind::FaultKind;
    use crate::model::mark::Mark;

    #[test]
    fn held_call_and_number_of_messages_name_the_mistake() {
        let flow = kafka_flow("Fetch, Produce, insert a, OffsetCommit");
        for (held, messages, expected) in [
            ("insert a", 1, Mistake::CommittedBeforeWork),
            ("insert a", 2, Mistake::CommittedPastRecord),
            ("Produce", 1, Mistake::NoFlush),
        ] {
            let mut example = outcome(FaultKind::Kill, held, &[]);
            example.test.awaits_acknowledgment = true;
            example.test.messages = messages;
            assert_eq!(
                find(&Client::new(&flow, &example, None)).unwrap().shape,
                expected
            );
        }
    }

    #[test]
    fn a_consumer_without_a_group_may_keep_its_offset_in_a_write() {
        for (group, killed_at, expected) in [
            (Some("billing"), "Produce", Some(Mistake::NoOffset)),
            (None, "update offsets", Some(Mistake::NoOffset)),
            (None, "Produce", None),
        ] {
            let mut flow = kafka_flow("Fetch, update offsets, Produce");
            flow.calls[0].partition.as_mut().unwrap().group = group.map(str::to_owned);
            let mut example = outcome(FaultKind::Kill, killed_at, &[]);
            example.mark = Mark::Lost;
            let mistake = find(&Client::new(&flow, &example, None));
            assert_eq!(mistake.map(|mistake| mistake.shape), expected, "{group:?}");
        }
    }

    #[test]
    fn idempotence_is_advised_only_against_the_producers_own_retry() {
        let flow = kafka_flow("Fetch, Produce, OffsetCommit");
        for (fault, expected) in [
            (FaultKind::LostReply, Mistake::ProducerRetry),
            (FaultKind::Kill, Mistake::ProducedAgain),
        ] {
            let example = outcome(fault, "Produce", &[]);
            let client = Client::new(
                &flow,
                &example,
                Some(Proven {
                    shape: Shape::NotIdempotent,
                    blamed: Some(&flow.calls[1]),
                }),
            );
            assert_eq!(find(&client).unwrap().shape, expected);
        }
    }
}
