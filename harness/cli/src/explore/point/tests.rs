//! Tests for finding and merging crash points.

use super::calls::Call;
use super::*;
use rehearsal_core::ids::{CallId, Incarnation};
use rehearsal_core::normalized::{NormalizedCall, Signature};
use rehearsal_engine::rehearsal::SurveyedCall;

fn site(normalized: &str, messages: &[&str], durable: bool) -> SurveyedCall {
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
    sites: &[SurveyedCall],
    groups: impl Fn(&[Call]) -> Vec<CrashPointGroup>,
) -> Vec<(String, usize)> {
    let calls = calls_of(&"worker".into(), sites, &"M1".into());
    groups(&calls)
        .into_iter()
        .map(|group| (group.crash_point.location(), group.merged.len()))
        .collect()
}

/// Returns the calls of a worker that polls, reads, inserts, updates and polls again.
fn processing_of_m1() -> Vec<SurveyedCall> {
    vec![
        site("select next", &[], false),
        site("select a from t", &["M1"], false),
        site("insert into t (a) values (?)", &["M1"], true),
        site("begin", &[], false),
        site("update t set a = ?", &["M1"], true),
        site("select next", &[], false),
    ]
}

#[test]
fn merges_crash_points_without_commit_between() {
    assert_eq!(
        locations(&processing_of_m1(), merged),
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
        site("update t set a = ?", &["M1"], true),
        site("update t set a = ?", &["M2"], true),
        site("update t set a = ?", &["M1"], true),
    ];
    assert_eq!(
        locations(&twice, merged),
        [
            ("before \"update t\" of M1".to_owned(), 0),
            ("after \"update t\" of M1".to_owned(), 1),
            ("after \"update t\" of M1 (call 2)".to_owned(), 0),
        ]
    );
}

#[test]
fn uses_shortest_unique_pattern() {
    let alike = [
        site("update t set a = ?", &["M1"], true),
        site("update t set b = ?", &["M1"], true),
    ];
    let names: Vec<String> = locations(&alike, unmerged)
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
        let mut site = site("", &["M1"], true);
        site.normalized = NormalizedCall {
            dependency: "queue".into(),
            signature: Signature::Action {
                action: action.to_owned(),
                queue: Some("jobs".to_owned()),
            },
        };
        site
    };
    let mut sites = [
        queue_call("ReceiveMessage"),
        site("select a from t", &["M1"], false),
        site("insert into t (a) values (?)", &["M1"], true),
        queue_call("DeleteMessage"),
        site("insert into log (a) values (?)", &["M1"], true),
    ];
    (sites[0].call, sites[3].call) = (CallId(2), CallId(3));
    let mut queue = QueueCalls::default();
    queue.receives.insert(CallId(2));
    queue.deletes.insert(CallId(3));
    assert_eq!(
        locations(&sites, |calls| in_flight(calls, &queue)),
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
        ..site("update alive set at = ?", in_flight, true)
    };
    let mut sites = processing_of_m1();
    sites.push(heartbeat(&[]));
    let expected = locations(&sites, merged);
    sites.insert(3, heartbeat(&["M1"]));
    assert_eq!(locations(&sites, merged), expected);
}
