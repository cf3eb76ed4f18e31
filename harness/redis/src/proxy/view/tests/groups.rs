//! Tests in which two consumer groups, `g` and `h`, read the stream `s`.

use rehearsal_manifest::Manifest;

use super::super::super::subject;
use super::*;

const ADD: &str = "XADD s * job a";

fn two_groups() -> Told {
    let stream = |group: &str| {
        let (key, group) = ("s".to_owned(), group.to_owned());
        queue(KeyKind::Stream { key, group }, &[])
    };
    Told::of(&[("first", stream("g")), ("second", stream("h"))])
}

fn entries() -> RespValue {
    RespValue::List(vec![RespValue::List(vec![text("1-0"), pair("job", "a")])])
}

/// Returns the message ID or receipt at the end of each line.
fn named(lines: &[String]) -> Vec<String> {
    let last = |line: &String| line.rsplit(' ').next().unwrap().to_owned();
    lines.iter().map(last).collect()
}

fn done(receipt: &str) -> String {
    format!("{receipt} deleted")
}

impl Told {
    fn adds(&mut self) -> Vec<String> {
        named(&self.one(&Author::Client, ADD, text("1-0")))
    }

    fn reads(&mut self, group: &str) -> String {
        let answer = RespValue::List(vec![RespValue::List(vec![text("s"), entries()])]);
        let line = format!("XREADGROUP GROUP {group} c STREAMS s >");
        named(&self.one(&worker(1), &line, answer)).remove(0)
    }

    fn waits(&self) -> [i64; 2] {
        [0, 1].map(|at| self.view.waiting(&self.view.queues[at]))
    }
}

#[test]
fn each_group_has_a_copy_and_receipts_of_its_own() {
    let mut told = two_groups();
    let copies = told.adds();
    assert_ne!(copies[0], copies[1]);
    assert_ne!(told.reads("g"), told.reads("h"));
}

#[test]
fn an_acknowledgement_ends_the_copy_of_its_own_group() {
    let mut told = two_groups();
    told.adds();
    let receipt = told.reads("h");
    let acknowledged = told.one(&worker(1), "XACK s h 1-0", number(1));
    assert_eq!(acknowledged, [done(&receipt)]);
    assert_eq!(told.waits(), [1, 0]);
}

#[test]
fn what_one_group_is_done_with_before_the_adding_is_answered_waits_for_the_other() {
    let mut told = two_groups();
    told.reads("g");
    told.one(&worker(1), "XACK s g 1-0", number(1));
    told.adds();
    assert_eq!(told.waits(), [0, 1]);
}

#[test]
fn an_orphan_is_made_claimable_in_its_own_group() {
    let mut told = two_groups();
    told.adds();
    told.reads("g");
    let receipt = told.reads("h");
    let Orphan::Ask(words) = told.view.orphaned(&receipt) else {
        panic!()
    };
    assert_eq!(words[..3], ["XCLAIM", "s", "h"]);
}

#[test]
fn a_claim_takes_nothing_from_the_other_group() {
    let automatic = RespValue::List(vec![text("0-0"), entries()]);
    for (line, answer) in [
        ("XCLAIM s h d 0 1-0", entries()),
        ("XAUTOCLAIM s h d 0 0", automatic),
    ] {
        let mut told = two_groups();
        told.adds();
        let other = told.reads("g");
        told.reads("h");
        let claimed = named(&told.one(&worker(2), line, answer)).remove(0);
        for (line, receipt) in [("XACK s h 1-0", claimed), ("XACK s g 1-0", other)] {
            assert_eq!(told.one(&worker(2), line, number(1)), [done(&receipt)]);
        }
    }
}

#[test]
fn deleting_an_entry_or_its_stream_ends_the_copies_of_all_groups() {
    for line in ["XDEL s 1-0", "DEL s"] {
        let mut told = two_groups();
        let unread = format!("{}~0", told.adds()[1]);
        let read = told.reads("g");
        let deleted = told.one(&worker(1), line, number(1));
        assert_eq!(deleted, [done(&read), done(&unread)], "{line}");
    }
}

#[test]
fn an_entry_that_is_deleted_before_its_adding_is_answered_ends_for_all_groups() {
    let mut told = two_groups();
    told.reads("g");
    told.one(&worker(1), "XACK s g 1-0", number(1));
    let deleted = told.one(&worker(1), "XDEL s 1-0", number(1));
    let unread = format!("{}~0", told.adds()[1]);
    assert_eq!(deleted, [done(&unread)]);
    assert_eq!(told.waits(), [0, 0]);
}

#[test]
fn a_group_is_not_done_with_what_was_trimmed_away() {
    let mut told = two_groups();
    told.adds();
    told.reads("h");
    told.one(&worker(1), "XACK s h 1-0", number(1));
    assert_eq!(told.one(&worker(1), "XTRIM s MAXLEN 0", number(1)), NONE);
    assert_eq!(told.waits(), [1, 0]);
}

#[test]
fn a_consumer_with_the_name_of_another_group_does_not_ask_that_group() {
    let (_, request) = two_groups().requested(&["XREADGROUP GROUP g h STREAMS s >"]);
    assert!(subject::asks_of("s/g", &request));
    assert!(!subject::asks_of("s/h", &request));
}

#[test]
fn a_command_that_names_an_entry_names_a_copy_of_it() {
    let home = std::path::Path::new(env!("CARGO_MANIFEST_DIR"));
    let path = home.join("../cli/tests/redis/stream-group/rehearsal.yaml");
    let written = std::fs::read_to_string(&path).unwrap().replace(
        "{ stream: jobs, group: workers }",
        "{ stream: s, group: g }, second: { stream: s, group: h, consumed: false }",
    );
    let manifest = Manifest::parse(&path, &written).unwrap();
    let mut told = two_groups();
    let copies = told.adds();
    for (line, copy) in [
        ("XACK s g 1-0", 0),
        ("XACK s h 1-0", 1),
        ("XCLAIM s h d 0 1-0", 1),
        ("XACK s unlisted 1-0", 0),
        ("XDEL s 1-0", 0),
    ] {
        let (_, request) = told.requested(&[line]);
        let ids = subject::ids(&manifest, &"redis".into(), &request);
        assert_eq!(
            ids,
            [rehearsal_proxy::call::IdCandidate::Exact(
                copies[copy].clone()
            )],
            "{line}"
        );
    }
}

#[test]
fn what_the_harness_puts_on_a_stream_all_groups_get() {
    let mut told = two_groups();
    let second = &told.view.queues[1];
    let copy = told.view.put_entry(second, &"1-0".into());
    let beside = told.view.copies_beside(second, &copy);
    assert_eq!(beside, [("s/g".to_owned(), "s/g/1-0".to_owned())]);
    assert_eq!(told.waits(), [1, 1]);
    assert_eq!(told.reads("g"), "s/g/1-0~1");
    assert_eq!(told.reads("h"), format!("{copy}~1"));
}
