//! Tests in which two consumer groups, `g` and `h`, read the stream `s`.

use rehearsal_manifest::Manifest;

use super::super::super::correlation;
use super::*;

const ADD: &str = "XADD s * job a";

fn two_groups() -> Fixture {
    let stream = |group: &str| {
        let key = "s".to_owned();
        let group = group.to_owned();
        queue(KeyKind::Stream { key, group }, &[])
    };
    Fixture::new(&[("first", stream("g")), ("second", stream("h"))])
}

fn entries() -> RespValue {
    RespValue::List(vec![RespValue::List(vec![text("1-0"), pair("job", "a")])])
}

/// Returns the message ID or receipt at the end of each line.
fn trailing_ids(lines: &[String]) -> Vec<String> {
    let last = |line: &String| line.rsplit(' ').next().unwrap().to_owned();
    lines.iter().map(last).collect()
}

fn deleted_line(receipt: &str) -> String {
    format!("{receipt} deleted")
}

impl Fixture {
    fn add_entry(&mut self) -> Vec<String> {
        trailing_ids(&self.run(&Caller::Client, ADD, text("1-0")))
    }

    fn read_entry(&mut self, group: &str) -> String {
        let result = RespValue::List(vec![RespValue::List(vec![text("s"), entries()])]);
        let line = format!("XREADGROUP GROUP {group} c STREAMS s >");
        trailing_ids(&self.run(&worker(1), &line, result)).remove(0)
    }

    fn waiting_counts(&self) -> [i64; 2] {
        [0, 1].map(|at| self.view.waiting(&self.view.queues[at]))
    }
}

#[test]
fn groups_have_distinct_ids_and_receipts() {
    let mut fixture = two_groups();
    let message_ids = fixture.add_entry();
    assert_ne!(message_ids[0], message_ids[1]);
    assert_ne!(fixture.read_entry("g"), fixture.read_entry("h"));
}

#[test]
fn deleting_a_consumer_drops_its_pending_entries() {
    let mut fixture = two_groups();
    fixture.add_entry();
    fixture.read_entry("g");
    let receipt = fixture.read_entry("h");
    let other = fixture.run(&worker(1), "XGROUP DELCONSUMER s h other", number(0));
    assert!(other.is_empty());
    let dropped = fixture.run(&worker(1), "XGROUP DELCONSUMER s h c", number(1));
    assert_eq!(dropped, [deleted_line(&receipt)]);
}

#[test]
fn ack_affects_only_its_group() {
    let mut fixture = two_groups();
    fixture.add_entry();
    let receipt = fixture.read_entry("h");
    let acknowledged = fixture.run(&worker(1), "XACK s h 1-0", number(1));
    assert_eq!(acknowledged, [deleted_line(&receipt)]);
    assert_eq!(fixture.waiting_counts(), [1, 0]);
}

#[test]
fn ack_before_xadd_reply_leaves_other_group_waiting() {
    let mut fixture = two_groups();
    fixture.read_entry("g");
    fixture.run(&worker(1), "XACK s g 1-0", number(1));
    fixture.add_entry();
    assert_eq!(fixture.waiting_counts(), [0, 1]);
}

#[test]
fn orphan_becomes_claimable_in_its_group() {
    let mut fixture = two_groups();
    fixture.add_entry();
    fixture.read_entry("g");
    let receipt = fixture.read_entry("h");
    let OrphanAction::RunCommand(args) = fixture.view.handle_orphan(&receipt) else {
        panic!()
    };
    assert_eq!(args[..3], ["XCLAIM", "s", "h"]);
}

#[test]
fn claim_affects_only_its_group() {
    let automatic = RespValue::List(vec![text("0-0"), entries()]);
    for (line, result) in [
        ("XCLAIM s h d 0 1-0", entries()),
        ("XAUTOCLAIM s h d 0 0", automatic),
    ] {
        let mut fixture = two_groups();
        fixture.add_entry();
        let other = fixture.read_entry("g");
        fixture.read_entry("h");
        let claimed = trailing_ids(&fixture.run(&worker(2), line, result)).remove(0);
        for (line, receipt) in [("XACK s h 1-0", claimed), ("XACK s g 1-0", other)] {
            assert_eq!(
                fixture.run(&worker(2), line, number(1)),
                [deleted_line(&receipt)]
            );
        }
    }
}

#[test]
fn delete_affects_all_groups() {
    for line in ["XDEL s 1-0", "DEL s"] {
        let mut fixture = two_groups();
        let unread = format!("{}~0", fixture.add_entry()[1]);
        let read = fixture.read_entry("g");
        let deleted = fixture.run(&worker(1), line, number(1));
        assert_eq!(
            deleted,
            [deleted_line(&read), deleted_line(&unread)],
            "{line}"
        );
    }
}

#[test]
fn delete_before_xadd_reply_affects_all_groups() {
    let mut fixture = two_groups();
    fixture.read_entry("g");
    fixture.run(&worker(1), "XACK s g 1-0", number(1));
    let deleted = fixture.run(&worker(1), "XDEL s 1-0", number(1));
    let unread = format!("{}~0", fixture.add_entry()[1]);
    assert_eq!(deleted, [deleted_line(&unread)]);
    assert_eq!(fixture.waiting_counts(), [0, 0]);
}

#[test]
fn trim_does_not_finish_entries() {
    let mut fixture = two_groups();
    fixture.add_entry();
    fixture.read_entry("h");
    fixture.run(&worker(1), "XACK s h 1-0", number(1));
    assert_eq!(fixture.run(&worker(1), "XTRIM s MAXLEN 0", number(1)), NONE);
    assert_eq!(fixture.waiting_counts(), [1, 0]);
}

#[test]
fn consumer_name_is_not_mistaken_for_group() {
    let (_, request) = two_groups().build_request(&["XREADGROUP GROUP g h STREAMS s >"]);
    assert!(correlation::receives_from("s/g", &request));
    assert!(!correlation::receives_from("s/h", &request));
}

#[test]
fn entry_id_resolves_to_queue_message() {
    let home = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let path = home.join("../cases/redis-stream-group/rehearsal.yaml");
    let yaml = std::fs::read_to_string(&path).unwrap().replace(
        "{ stream: jobs, group: workers }",
        "{ stream: s, group: g }, second: { stream: s, group: h, consumed: false }",
    );
    let manifest = Manifest::parse(&path, &yaml).unwrap();
    let mut fixture = two_groups();
    let message_ids = fixture.add_entry();
    for (line, message) in [
        ("XACK s g 1-0", 0),
        ("XACK s h 1-0", 1),
        ("XCLAIM s h d 0 1-0", 1),
        ("XACK s unlisted 1-0", 0),
        ("XDEL s 1-0", 0),
    ] {
        let (_, request) = fixture.build_request(&[line]);
        let ids = correlation::ids(&manifest, &"redis".into(), &request);
        assert_eq!(
            ids,
            [rehearsal_proxy::call::IdCandidate::Exact(
                message_ids[message].clone()
            )],
            "{line}"
        );
    }
}

#[test]
fn harness_entry_reaches_all_groups() {
    let mut fixture = two_groups();
    let second = &fixture.view.queues[1];
    let message = fixture.view.put_entry(second, &"1-0".into());
    let siblings = fixture.view.sibling_messages(second, &message);
    assert_eq!(siblings, [("s/g".to_owned(), "s/g/1-0".to_owned())]);
    assert_eq!(fixture.waiting_counts(), [1, 1]);
    assert_eq!(fixture.read_entry("g"), "s/g/1-0~1");
    assert_eq!(fixture.read_entry("h"), format!("{message}~1"));
}
