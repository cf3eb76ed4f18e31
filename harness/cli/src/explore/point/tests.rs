//! Tests for finding and merging crash points.

use super::calls::Call;
use super::*;
use rehearsal_core::ids::{CallId, Incarnation};
use rehearsal_core::normalized::{NormalizedCall, Signature};
use rehearsal_engine::rehearsal::SurveyedCall;

fn surveyed_call(normalized: &str, messages: &[&str], durable: bool) -> SurveyedCall {
    let messages: Vec<MessageName> = messages.iter().copied().map(Into::into).collect();
    SurveyedCall {
        call: CallId(1),
        incarnation: Incarnation {
            role: "worker".into(),
            instance: 1,
            start: 1,
        },
        normalized: NormalizedCall {
            dependency: "database".into(),
            signature: Signature::Statements(normalized.to_owned()),
        },
        has_id: !messages.is_empty(),
        before: messages.clone(),
        after: Some(messages),
        durable,
    }
}

fn locations(
    surveyed_calls: &[SurveyedCall],
    groups: impl Fn(&[Call]) -> Vec<CrashPointGroup>,
) -> Vec<(String, usize)> {
    let calls = process_calls(&"worker".into(), surveyed_calls, &"M1".into());
    groups(&calls)
        .into_iter()
        .map(|group| (group.crash_point.location(), group.merged.len()))
        .collect()
}

/// Returns the calls of a worker that polls, reads, inserts, updates and polls again.
fn processing_of_m1() -> Vec<SurveyedCall> {
    vec![
        surveyed_call("select next", &[], false),
        surveyed_call("select a from t", &["M1"], false),
        surveyed_call("insert into t (a) values (?)", &["M1"], true),
        surveyed_call("begin", &[], false),
        surveyed_call("update t set a = ?", &["M1"], true),
        surveyed_call("select next", &[], false),
    ]
}

#[test]
fn merges_crash_points_without_commit_between() {
    assert_eq!(
        locations(&processing_of_m1(), merged_groups),
        [
            ("before \"select a from t\" of M1".to_owned(), 2),
            ("after \"insert into t\" of M1".to_owned(), 3),
            ("after \"update t\" of M1".to_owned(), 0),
            ("before \"select next\" of any message".to_owned(), 1),
        ]
    );
}

#[test]
fn nonfatal_faults_target_every_call_and_second_poll() {
    let locations = locations(&processing_of_m1(), for_nonfatal_faults);
    assert_eq!(locations.len(), 10);
    assert_eq!(
        locations[0].0,
        "before \"select next\" of any message (call 2)"
    );
    assert!(locations.iter().all(|(_, merged)| *merged == 0));
}

#[test]
fn numbers_repeated_calls_per_message() {
    let twice = [
        surveyed_call("update t set a = ?", &["M1"], true),
        surveyed_call("update t set a = ?", &["M2"], true),
        surveyed_call("update t set a = ?", &["M1"], true),
    ];
    assert_eq!(
        locations(&twice, merged_groups),
        [
            ("before \"update t\" of M1".to_owned(), 0),
            ("after \"update t\" of M1".to_owned(), 1),
            ("after \"update t\" of M1 (call 2)".to_owned(), 0),
        ]
    );
}

#[test]
fn uses_shortest_unique_pattern() {
    let similar = [
        surveyed_call("update t set a = ?", &["M1"], true),
        surveyed_call("update t set b = ?", &["M1"], true),
    ];
    let names: Vec<String> = locations(&similar, unmerged_groups)
        .into_iter()
        .map(|(name, _)| name)
        .collect();
    assert!(
        names.contains(&"before \"update t set a = ?\" of M1".to_owned()),
        "{names:?}"
    );
}

#[test]
fn redelivery_targets_durable_calls_while_in_flight() {
    let queue_call = |action: &str| {
        let mut surveyed_call = surveyed_call("", &["M1"], true);
        surveyed_call.normalized = NormalizedCall {
            dependency: "queue".into(),
            signature: Signature::Action {
                action: action.to_owned(),
                queue: Some("jobs".to_owned()),
            },
        };
        surveyed_call
    };
    let mut surveyed_calls = [
        queue_call("ReceiveMessage"),
        surveyed_call("select a from t", &["M1"], false),
        surveyed_call("insert into t (a) values (?)", &["M1"], true),
        queue_call("DeleteMessage"),
        surveyed_call("insert into log (a) values (?)", &["M1"], true),
    ];
    (surveyed_calls[0].call, surveyed_calls[3].call) = (CallId(2), CallId(3));
    let mut queue = QueueCalls::default();
    queue.receives.insert(CallId(2));
    queue.deletes.insert(CallId(3));
    assert_eq!(
        locations(&surveyed_calls, |calls| in_flight_groups(calls, &queue)),
        [
            ("before \"insert into t\" of M1".to_owned(), 0),
            ("before \"DeleteMessage\" of M1".to_owned(), 0),
        ]
    );
}

#[test]
fn heartbeat_does_not_change_crash_points() {
    let heartbeat = |in_flight| SurveyedCall {
        has_id: false,
        ..surveyed_call("update alive set at = ?", in_flight, true)
    };
    let mut surveyed_calls = processing_of_m1();
    surveyed_calls.push(heartbeat(&[]));
    let expected = locations(&surveyed_calls, merged_groups);
    surveyed_calls.insert(3, heartbeat(&["M1"]));
    assert_eq!(locations(&surveyed_calls, merged_groups), expected);
}
