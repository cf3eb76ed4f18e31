use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rehearsal_core::state::{Record, Store, StoreKind};
use serde_json::{Value, json};

use super::{DifferenceKind, Direction, Expected, FileBookkeeping, Filter, State};

/// The time at which every state is read: 2027-01-01.
fn test_time() -> SystemTime {
    SystemTime::UNIX_EPOCH + Duration::from_hours(499_656)
}

/// Builds a state from `{"table": [row, ...]}`. The column `id` is the primary key.
fn state(tables: &Value) -> State {
    let stores = tables.as_object().unwrap().iter().map(|(name, rows)| {
        let rows = rows.as_array().unwrap().iter();
        let records = rows.map(|row| Record {
            fields: row.as_object().unwrap().clone(),
            expires_in: None,
        });
        Store {
            kind: StoreKind::Table,
            name: name.clone(),
            key: vec!["id".to_owned()],
            columns: vec!["id".to_owned()],
            records: records.collect(),
            removed: Vec::new(),
        }
    });
    State::new(
        stores.collect(),
        test_time() - Duration::from_secs(5),
        test_time(),
    )
}

fn expect_with(ignore: &[&str], idle: &[Value], runs: &[Value]) -> Expected {
    let ignore: Vec<String> = ignore.iter().map(ToString::to_string).collect();
    let idle: Vec<State> = idle.iter().map(state).collect();
    let runs: Vec<State> = runs.iter().map(state).collect();
    let filter = Arc::new(Filter::new(
        &ignore,
        FileBookkeeping::default(),
        &idle,
        &[],
        &[&runs[0]],
    ));
    Expected::new(&filter, &runs.iter().collect::<Vec<_>>(), None).unwrap()
}

fn expect(runs: &[Value]) -> Expected {
    expect_with(&[], &[json!({})], runs)
}

fn directions(expected: &Expected, actual: &Value) -> Vec<Direction> {
    let differences = expected.compare(&state(actual)).differences;
    differences
        .iter()
        .map(super::Difference::direction)
        .collect()
}

fn row(value: &Value) -> Value {
    json!({"t": [{"id": 1, "value": value}]})
}

/// Returns whether a leaf that was `one` and `other` in the fault-free runs may be `actual`.
fn accepts(one: impl Into<Value>, other: impl Into<Value>, actual: impl Into<Value>) -> bool {
    let expected = expect(&[row(&one.into()), row(&other.into())]);
    directions(&expected, &row(&actual.into())).is_empty()
}

fn now() -> u64 {
    test_time().duration_since(UNIX_EPOCH).unwrap().as_secs()
}

#[test]
fn masks_only_the_words_that_vary() {
    assert!(accepts("paid by 4711", "paid by 815", "paid by 99"));
    assert!(!accepts("paid by 4711", "paid by 815", "refunded by 99"));
    assert!(!accepts(
        "paid by 4711",
        "paid by 815",
        "paid by 1, paid by 2"
    ));
    assert!(!accepts(17, 23, Value::Null));
    assert!(accepts("hGk2Lm9xQz1a", "Zp0aWq8nBv7c", "a-b_Lm9xQz1a"));
    assert!(!accepts(
        "hGk2Lm9xQz1a",
        "Zp0aWq8nBv7c",
        "hGk2Lm9xQz1aZp0aWq8nBv7c"
    ));
}

#[test]
fn matches_a_long_text() {
    let mail = |code: u32, end: &str| format!("{}{end}", format!("line {code}, ").repeat(20_000));
    assert!(accepts(
        mail(17, "paid"),
        mail(23, "paid"),
        mail(42, "paid")
    ));
    assert!(!accepts(
        mail(17, "paid"),
        mail(23, "paid"),
        mail(42, "due")
    ));
}

#[test]
fn a_placeholder_is_not_a_generated_value() {
    assert!(!accepts("hGk2Lm9xQz1a", "Zp0aWq8nBv7c", "pending"));
    assert!(accepts("9f3a1c7e02bd", "41c0de77a9f3", "c0de77a9f3"));
    assert!(!accepts(700_001, 810_001, 0));
    assert!(accepts(700_001, 810_001, 4711));
}

#[test]
fn a_mask_counts_as_the_generated_value_that_it_hides() {
    let [one, other, third] =
        ["123456", "654321", "a1b234"].map(|hash| format!("***(token#{hash})"));
    let plain = "9f3a1c7e02bd0011";
    for form in ["*", "/in/*/events", "sent to * at noon"] {
        let accepts = |values: [&str; 3]| {
            let [one, other, actual] = values.map(|value| form.replace('*', value));
            accepts(one, other, actual)
        };
        assert!(accepts([&one, &other, &third]), "{form}");
        assert!(accepts([&one, &other, plain]), "{form}");
        assert!(accepts([&one, plain, &third]), "{form}");
        assert!(accepts([plain, "41c0de77a9f30022", &third]), "{form}");
        assert!(!accepts([&one, &other, "pending"]), "{form}");
        assert!(!accepts([&one, &one, &other]), "{form}");
    }
    let run = |token: &str, sent: &str| json!({"users": [{"id": 1, "token": token}], "mails": [{"id": 1, "link": sent}]});
    let expected = expect(&[run(&one, &one), run(&other, &other)]);
    assert_eq!(directions(&expected, &run(&third, &third)), []);
    assert_eq!(directions(&expected, &run(&third, &one)).len(), 1);
}

#[test]
fn compares_array_elements_beside_a_masked_one() {
    let events = |ids: &[u32]| json!(ids.iter().map(|id| json!({"id": id})).collect::<Vec<_>>());
    assert!(accepts(events(&[71]), events(&[82]), events(&[93])));
    assert!(!accepts(events(&[71]), events(&[82]), events(&[93, 94])));
    let text = |ids: &[u32]| events(ids).to_string();
    assert!(!accepts(text(&[71]), text(&[82]), text(&[93, 94])));
}

#[test]
fn compares_times_with_the_clock() {
    let month = 30 * 86_400;
    let one = now() + month - 2;
    let other = now() + month;
    assert!(accepts(one, other, now() + month - 1));
    assert!(!accepts(one, other, now() + 2 * month));
    let fixed = "2030-02-01T00:00:00+00:00";
    assert!(!accepts(fixed, fixed, "2030-02-01T00:00:01+00:00"));
}

#[test]
fn notices_times_in_another_order() {
    let run = |started: u64, done: u64| json!({"t": [{"id": 1, "started": started, "done": done}]});
    let expected = expect(&[run(now() - 4, now() - 3), run(now() - 2, now() - 1)]);
    let is_reordered = |actual| expected.compare(&state(&actual)).is_reordered;
    assert!(!is_reordered(run(now() - 2, now())));
    assert!(is_reordered(run(now(), now() - 2)));
}

#[test]
fn references_must_match() {
    let run = |order: u32, reference: u32| json!({"orders": [{"id": order}], "lines": [{"id": order + 50, "order": reference}]});
    let expected = expect(&[run(70_001, 70_001), run(81_001, 81_001)]);
    assert_eq!(directions(&expected, &run(70_002, 70_002)), []);
    assert_eq!(directions(&expected, &run(70_002, 70_001)).len(), 1);
}

#[test]
fn references_may_have_a_prefix_and_padding() {
    let run = |id: u32, reference: u32| json!({"invoices": [{"id": id}], "slips": [{"id": 1, "text": format!("INV{reference:010}")}]});
    let expected = expect(&[run(70_001, 70_001), run(81_001, 81_001)]);
    assert_eq!(directions(&expected, &run(70_002, 70_002)), []);
    assert_eq!(directions(&expected, &run(70_002, 70_003)).len(), 1);
}

#[test]
fn the_order_of_an_array_matters_unless_it_varies_without_faults() {
    let one = json!(["a", "b c", "d"]);
    let other = json!(["d", "b c", "a"]);
    assert!(!accepts(one.clone(), one.clone(), other.clone()));
    assert!(accepts(
        one.clone(),
        other.clone(),
        json!(["b c", "a", "d"])
    ));
    assert!(!accepts(one, other, json!(["a", "b c", "a"])));
}

#[test]
fn an_array_with_a_generated_element_can_have_a_varying_order() {
    let one = json!(["id=d0d6e449-2c2c-4d66", "a", "b"]);
    let other = json!(["b", "a", "id=bde1c999-2ffc-4e62"]);
    let accepts = |actual| accepts(one.clone(), other.clone(), actual);
    assert!(accepts(json!(["a", "id=ae6bf6ca-c325-40c1", "b"])));
    assert!(!accepts(json!(["a", "id=ae6bf6ca-c325-40c1", "a"])));
}

#[test]
fn a_value_that_all_messages_share_may_change() {
    let run = |one: u32, other: u32| json!({"t": [{"id": 1, "pid": one}, {"id": 2, "pid": other}]});
    let runs = [state(&run(41_000, 41_000)), state(&run(52_000, 52_000))];
    let mut later = run(41_000, 41_000);
    let rows = later["t"].as_array_mut().unwrap();
    rows.push(json!({"id": 3, "pid": 41_000}));
    let filter = Arc::new(Filter::new(
        &[],
        FileBookkeeping::default(),
        &[state(&json!({}))],
        &[],
        &[&runs[0]],
    ));
    let expected = Expected::new(&filter, &[&runs[0], &runs[1]], Some(&state(&later))).unwrap();
    assert_eq!(directions(&expected, &run(63_000, 64_000)), []);
}

#[test]
fn another_instance_may_process_the_second_message_of_a_race() {
    let first = |pid: u32| json!({"id": 1, "pid": pid, "order": pid + 1, "paid": pid + 1});
    let run = |one, other: u32, paid: u32| {
        let second = json!({"id": 2, "pid": other, "order": other + 2, "paid": other + paid});
        json!({"t": [first(one), second]})
    };
    let runs = [run(41_000, 41_000, 2), run(52_000, 52_000, 2)];
    let mut expected = expect(&runs);
    assert_ne!(directions(&expected, &run(63_000, 64_000, 2)), []);
    expected.allow_other_instance(&state(&json!({"t": [first(41_000)]})), &state(&runs[0]));
    assert_eq!(directions(&expected, &run(63_000, 64_000, 2)), []);
    // A value that belongs to one message must still be the same in both of its columns.
    assert_ne!(directions(&expected, &run(63_000, 64_000, 3)), []);
}

#[test]
fn tells_too_little_from_too_much() {
    let balance = |value: i32| row(&json!(value));
    let expected = expect_with(&[], &[balance(100)], &[balance(90), balance(90)]);
    assert_eq!(directions(&expected, &balance(80)), [Direction::TooMuch]);
    assert_eq!(directions(&expected, &balance(100)), [Direction::TooLittle]);
    assert!(expected.compare(&state(&balance(100))).is_untouched);
    let difference = &expected.compare(&state(&balance(80))).differences[0];
    assert_eq!(difference.ignore, ["t.value"]);
    let amount = |value| expected.compare(&state(&balance(value))).differences[0].changes[0].amount;
    assert_eq!([100, 85, 80, 70].map(amount), [1, 1, 1, 2]);
    insta::assert_snapshot!(difference, @r"
    table t: changed row (id = 1)
      value: expected 90, actual 80
    ");
}

#[test]
fn bookkeeping_hides_only_what_an_idle_system_changes() {
    let run = |pid: u32, beats: u32, done: u32, credits: u32| {
        let mut events = vec![json!({"id": pid, "kind": "start"})];
        events.extend((0..credits).map(|n| json!({"id": pid + n + 1, "kind": "credit"})));
        json!({"stats": [{"id": 1, "beats": beats, "done": done}], "events": events})
    };
    let idle = [run(100, 1, 0, 0), run(200, 9, 0, 0)];
    let expected = expect_with(&[], &idle, &[run(300, 4, 1, 1), run(400, 4, 1, 1)]);
    assert_eq!(directions(&expected, &run(500, 7, 1, 1)), []);
    assert_eq!(
        directions(&expected, &run(500, 7, 2, 1)),
        [Direction::TooMuch]
    );
    assert_eq!(
        directions(&expected, &run(500, 7, 1, 2)),
        [Direction::TooMuch]
    );
}

#[test]
fn finds_a_change_to_a_prepared_row_that_the_fault_free_runs_leave_alone() {
    let expected = expect(&[json!({}), json!({})]);
    let mut actual = state(&row(&json!(20)));
    actual.removed = state(&row(&json!(10))).items;
    let differences = expected.compare(&actual).differences;
    assert_eq!(differences[0].kind, DifferenceKind::Changed);
}

#[test]
fn a_randomly_chosen_row_may_differ() {
    let take = |seats: &[u32]| {
        let rows = |taken: bool| {
            let rows = seats.iter().map(|id| json!({"id": id, "taken": taken}));
            state(&json!({"seats": rows.collect::<Vec<_>>()}))
        };
        State {
            removed: rows(false).items,
            ..rows(true)
        }
    };
    let runs = [take(&[17]), take(&[42])];
    let filter = Arc::new(Filter::new(
        &[],
        FileBookkeeping::default(),
        &[take(&[])],
        &[],
        &[&runs[0]],
    ));
    let expected = Expected::new(&filter, &[&runs[0], &runs[1]], None).unwrap();
    let is_correct = |seats: &[u32]| expected.compare(&take(seats)).differences.is_empty();
    assert!(is_correct(&[99]) && is_correct(&[17]));
    assert!(!is_correct(&[]) && !is_correct(&[98, 99]));
}

#[test]
fn recovery_may_change_the_record_of_a_dead_process() {
    let workers = |rows: &[(u32, &str)]| {
        let rows = rows
            .iter()
            .map(|(id, status)| json!({"id": id, "state": status}));
        state(&json!({"workers": rows.collect::<Vec<_>>()}))
    };
    let idle = [workers(&[(10, "up")]), workers(&[(20, "up")])];
    let restarted = [workers(&[(20, "up"), (21, "up")])];
    let filter = Arc::new(Filter::new(
        &[],
        FileBookkeeping::default(),
        &idle,
        &restarted,
        &[&idle[0]],
    ));
    let expected = Expected::new(&filter, &[&idle[0], &idle[1]], None).unwrap();
    let is_correct = |rows: &[(u32, &str)]| {
        let actual = workers(rows).since(&workers(&[(30, "up")]));
        expected.compare(&actual).differences.is_empty()
    };
    assert!(is_correct(&[(30, "dead"), (31, "up")]));
    assert!(!is_correct(&[(30, "up"), (31, "refund")]));
}

#[test]
fn a_generated_value_must_replace_the_initial_one() {
    let balance = |value: i32| row(&json!(value));
    let expected = expect_with(&[], &[balance(0)], &[balance(17), balance(42)]);
    assert_eq!(directions(&expected, &balance(99)), []);
    assert_eq!(directions(&expected, &balance(0)), [Direction::TooLittle]);
}

#[test]
fn ignores_only_the_named_column() {
    let run = |tries: u32, paid: u32| json!({"t": [{"id": 1, "tries": tries, "tries_paid": paid}]});
    let expected = expect_with(&["t.tries"], &[json!({})], &[run(1, 1), run(1, 1)]);
    assert_eq!(directions(&expected, &run(2, 1)), []);
    assert_eq!(directions(&expected, &run(2, 2)).len(), 1);
}

#[test]
fn rejects_fault_free_runs_that_disagree() {
    let runs = [state(&row(&json!(1))), state(&json!({}))];
    let filter = Arc::new(Filter::new(
        &[],
        FileBookkeeping::default(),
        &runs[1..],
        &[],
        &[&runs[0]],
    ));
    assert!(Expected::new(&filter, &[&runs[0], &runs[1]], None).is_err());
}

#[test]
fn a_leftover_with_a_future_time_is_a_timer() {
    let expected = expect(&[json!({}), json!({})]);
    let timer = |at: u64| expected.compare(&state(&row(&json!(at)))).timer;
    assert!(timer(now() + 60).is_some());
    assert!(timer(now() - 60).is_none());

    let records = vec![Record::new([("body", (now() + 60).into())])];
    let store = Store::new(StoreKind::Requests, "api".to_owned(), records);
    let sent = State::new(vec![store], test_time(), test_time());
    assert!(expected.compare(&sent).timer.is_none());
}

#[test]
fn compares_forms_field_by_field() {
    let leaves = |body: &str| {
        let records = vec![Record::new([("body", body.into())])];
        let store = Store::new(StoreKind::Requests, "api".to_owned(), records);
        json!(State::new(vec![store], test_time(), test_time()).items[0].leaves)
    };
    assert_eq!(
        leaves("at=04%3A03+UTC&tag=a&tag=a"),
        json!({"body.at": "04:03 UTC", "body.tag[0]": "a", "body.tag[1]": "a"})
    );
    for other in ["YQ==", "a = b", "a=%ff"] {
        assert_eq!(leaves(other), json!({ "body": other }));
    }
}

#[test]
fn compares_times_without_separators_with_the_clock() {
    for separator in ["T", ""] {
        let at = |day: &str, second: &str| format!("due 203001{day}{separator}0423{second}");
        assert!(accepts(at("05", "18"), at("05", "19"), at("05", "20")));
        assert!(!accepts(at("05", "18"), at("05", "19"), at("12", "20")));
    }
}

#[test]
fn members_with_random_names_have_no_order() {
    let map = |run: u8, [one, other]: [u8; 2]| json!({ format!("a{run:020}"): one, format!("b{run:020}"): other });
    assert!(accepts(map(1, [1, 2]), map(2, [1, 2]), map(3, [2, 1])));
    assert!(!accepts(map(1, [1, 2]), map(2, [2, 1]), map(3, [2, 2])));
}

#[test]
fn compares_percent_encoded_times_with_the_clock() {
    let at = |minute: u8, second: u8| format!("at=2030-01-05T04%3A{minute}%3A{second}%2B00%3A00");
    assert!(accepts(at(23, 57), at(23, 58), at(23, 59)));
    assert!(!accepts(at(23, 57), at(23, 58), at(23, 10)));
}

#[test]
fn zeros_are_not_a_generated_id() {
    assert!(accepts("7f3a91c2", "c91e52d0", "000000a1"));
    assert!(!accepts("7f3a91c2", "c91e52d0", "00000000"));
}

#[test]
fn a_timestamp_keeps_its_unit() {
    let at = now() * 1000;
    assert!(accepts(at + 901, at + 902, at + 903));
    assert!(!accepts(at + 901, at + 902, (at + 903) * 1000));
}

#[test]
fn links_a_value_that_follows_an_escape() {
    for escape in ["%3D", r"\u003d", r"\n"] {
        let value = |stored, sent| json!([stored, format!("token{escape}{sent}")]);
        let same = |token| value(token, token);
        assert!(accepts(
            same("7f3a91c2"),
            same("c91e52d0"),
            same("5b0e77ad")
        ));
        assert!(!accepts(
            same("7f3a91c2"),
            same("c91e52d0"),
            value("5b0e77ad", "e4d2a619")
        ));
    }
}

#[test]
fn suggests_a_wildcard_only_for_a_generated_table_name() {
    let tables = [
        json!({"events_ab12": [{"id": 1}], "log_v2": []}),
        json!({"events_9f3c": [{"id": 1}], "log_v2": [{"id": 1}]}),
    ];
    let runs = tables.each_ref().map(state);
    let filter = Arc::new(Filter::new(
        &[],
        FileBookkeeping::default(),
        &[state(&json!({}))],
        &[],
        &[&runs[0]],
    ));
    let differences = Expected::new(&filter, &runs.each_ref(), None).unwrap_err();
    let mut ignore: Vec<String> = differences
        .into_iter()
        .flat_map(|difference| difference.ignore)
        .collect();
    ignore.sort();
    ignore.dedup();
    assert_eq!(ignore, ["events_*", "log_v2"]);
    expect_with(&["events_*", "log_v2"], &[json!({})], &tables);
}

#[test]
fn names_a_key_that_has_lost_its_expiry() {
    let keys = |value: &str, seconds: Option<u64>| {
        let record = Record {
            expires_in: seconds.map(Duration::from_secs),
            ..Record::new([("key", "quota".into()), ("value", value.into())])
        };
        let store = Store {
            key: vec!["key".to_owned()],
            ..Store::new(StoreKind::Keys, "redis".to_owned(), vec![record])
        };
        State::new(vec![store], test_time(), test_time())
    };
    let idle = state(&json!({}));
    let run = keys("1", Some(3600));
    let filter = Arc::new(Filter::new(
        &[],
        FileBookkeeping::default(),
        &[idle],
        &[],
        &[&run],
    ));
    let expected = Expected::new(&filter, &[&run, &run], None).unwrap();
    let differences = expected.compare(&keys("2", None)).differences;
    assert_eq!(differences[0].kind, DifferenceKind::MissingExpiry);
    assert!(differences[0].ignore.is_empty());
    assert_eq!(expected.compare(&keys("2", Some(3600))).differences, []);
}

#[test]
fn the_lifetime_of_a_key_leaves_out_the_earlier_tests_on_its_processes() {
    let ago = |minutes| test_time() - Duration::from_mins(minutes);
    let keys = |records| {
        let store = Store::new(StoreKind::Keys, "redis".to_owned(), records);
        State::new(vec![store], ago(200), test_time())
    };
    let run = keys(Vec::new());
    let filter = Filter::new(
        &[],
        FileBookkeeping::default(),
        &[keys(Vec::new())],
        &[],
        &[&run],
    );
    let expected = Expected::new(&Arc::new(filter), &[&run, &run], None).unwrap();
    let lock = Record {
        expires_in: Some(Duration::from_mins(1)),
        ..Record::new([("key", "lock".into()), ("value", "a".into())])
    };
    let silences = [ago(190)..ago(10), ago(5)..ago(0)];
    let initial = keys(Vec::new()).with_silences(&silences[..1]);
    let actual = keys(vec![lock]).with_silences(&silences).since(&initial);
    let lifetime = expected.compare(&actual).notes[0].content.lifetime;
    assert_eq!(lifetime, Some(Duration::from_mins(6)));
}

#[test]
fn state_or_count_that_varies_is_not_masked() {
    for column in ["state", "sent_count", "code", "zustand"] {
        // Like the explorer, this adds runs until there is no doubt.
        let is_stable = |values: Value| {
            let values = values.as_array().unwrap().iter().cycle().take(6);
            let runs: Vec<_> = values
                .map(|value| state(&json!({"t": [{"id": 1, column: value}]})))
                .collect();
            let filter = Arc::new(Filter::new(
                &[],
                FileBookkeeping::default(),
                &[state(&json!({}))],
                &[],
                &[&runs[0]],
            ));
            let runs: Vec<_> = runs.iter().collect();
            let mut results = [2, 4, 6]
                .into_iter()
                .map(|count| Expected::new(&filter, &runs[..count], None));
            results
                .find(|result| !result.as_ref().is_ok_and(Expected::is_in_doubt))
                .unwrap()
                .is_ok()
        };
        assert!(!is_stable(json!(["new", "done"])));
        assert!(!is_stable(json!([1, 2])));
        assert!(!is_stable(json!([true, false])));
        assert!(is_stable(json!(["qwzx", "plko", "mnbv"])));
        assert!(is_stable(json!([12, 15, 12, 15, 14])));
    }
}

#[test]
fn a_base64_text_that_varies_is_masked_as_a_whole() {
    let encoded = |id: &str, rest: &str| format!("{}\n{}\n", id.repeat(19), rest.repeat(19));
    let one = encoded("MTIz", "SGVs");
    let other = encoded("NDU2", "SGVs");
    assert!(accepts(&*one, &*other, encoded("Nzg5", "ZWxs")));
    assert!(!accepts(&*one, &*other, "pending"));
    assert!(!accepts(&*one, &*one, other));
}

#[test]
fn knows_the_prepared_value_that_only_the_second_workload_changes() {
    let untouched = state(&json!({"t": []}));
    let with_stock = |copies: u32| {
        let mut changed = state(&row(&json!(copies)));
        changed.removed = state(&row(&json!(100))).items;
        changed
    };
    let run = with_stock(98);
    let filter = Filter::new(
        &[],
        FileBookkeeping::default(),
        std::slice::from_ref(&untouched),
        &[],
        &[&untouched, &run],
    );
    let expected = Expected::new(&Arc::new(filter), &[&run, &run], None).unwrap();
    let direction = |copies| expected.compare(&with_stock(copies)).differences[0].direction();
    assert_eq!(direction(99), Direction::TooLittle);
    assert_eq!(direction(97), Direction::TooMuch);
}

#[test]
fn a_salted_hash_may_have_punctuation_that_the_controls_lack() {
    let hash = |part: &str| format!("$2b$10${}", part.repeat(13));
    let one = hash("aB3d");
    let other = hash("Zy8x");
    assert!(accepts(&*one, &*other, hash("q.7/")));
    assert!(!accepts(&*one, &*other, "!"));
    assert!(!accepts(&*one, &*one, other));
}

/// Builds a state from lines such as `./ledger sold`, which have the address of a file and its line.
fn files(lines: &[&str]) -> State {
    let stores = [".", "/tmp"].map(|store| {
        let lines = lines
            .iter()
            .filter_map(|line| line.strip_prefix(store)?[1..].split_once(' '));
        let records =
            lines.map(|(path, line)| Record::new([("path", path.into()), ("line", line.into())]));
        Store::new(StoreKind::Files, store.to_owned(), records.collect())
    });
    State::new(stores.into(), test_time(), test_time())
}

#[test]
fn logs_and_temporary_files_are_not_damage_but_results_are() {
    let idle = [files(&["./app.log started"]), files(&["./app.log started"])];
    let done = [
        "./app.log started",
        "./app.log working",
        "./ledger sold",
        "/tmp/out sold",
    ];
    let run = files(&done);
    let bookkeeping = FileBookkeeping::new(&[], &[&idle[0], &idle[1]], run.files());
    let filter = Arc::new(Filter::new(&[], bookkeeping, &idle, &[], &[&run]));
    assert!(filter.has_files(&run) && !filter.has_files(&files(&done[..2])));
    let expected = Expected::new(&filter, &[&run, &run], None).unwrap();
    for (extra, differences, litter) in [
        ("./app.log working", 0, 0),
        ("/tmp/upload half", 0, 1),
        ("./upload half", 1, 0),
        ("./ledger sold", 1, 0),
        ("/tmp/out sold", 1, 0),
    ] {
        let comparison = expected.compare(&files(&[&done[..], &[extra]].concat()));
        assert_eq!(
            (comparison.differences.len(), comparison.litter.len()),
            (differences, litter),
            "{extra}"
        );
    }
}

/// Returns the kinds of differences of a test whose `timers` were `initial` before its message and are `last` after
/// it. An idle system has the timer `a1`, and the fault-free runs end with `usual`.
fn timer_differences(usual: &[&str], initial: &[&str], last: &[&str]) -> Vec<DifferenceKind> {
    let tables = |ids: &[&str]| {
        let rows: Vec<Value> = ids.iter().map(|id| json!({"id": id})).collect();
        json!({"timers": rows})
    };
    let expected = expect_with(&[], &[tables(&["a1"])], &[tables(usual), tables(usual)]);
    let actual = state(&tables(last)).since(&state(&tables(initial)));
    let differences = expected.compare(&actual).differences;
    differences.iter().map(|one| one.kind).collect()
}

#[test]
fn a_later_start_may_give_a_record_another_key() {
    assert_eq!(timer_differences(&["a1"], &["b2"], &["b2"]), []);
}

#[test]
fn a_record_with_another_key_is_named_and_must_still_be_updated() {
    let timer = |id: &str, runs: u32| json!({"timers": [{"id": id, "runs": runs}]});
    let later = state(&timer("b2", 0)).since(&state(&timer("b2", 0)));
    let compare = |runs| {
        let usual = [timer("a1", runs), timer("a1", runs)];
        expect_with(&[], &[timer("a1", 0)], &usual).compare(&later)
    };
    assert_eq!(Vec::from_iter(compare(0).renamed), ["timers"]);
    assert!(compare(0).differences.is_empty());
    assert!(!compare(1).differences.is_empty());
}

#[test]
fn a_record_with_another_key_can_still_be_damaged() {
    use DifferenceKind::{Missing, Unexpected};
    assert_eq!(timer_differences(&["a1"], &["b2"], &[]), [Missing]);
    assert_eq!(
        timer_differences(&["a1"], &["b2"], &["b2", "c3"]),
        [Unexpected]
    );
    // The fault has replaced the record.
    assert_eq!(
        timer_differences(&["a1"], &["a1"], &["b2"]),
        [Missing, Unexpected]
    );
    // The job should have removed it.
    assert_eq!(timer_differences(&[], &["b2"], &["b2"]), [Unexpected]);
}
