//! Tests for the manifest editor.

use super::*;

fn put(text: &str, path: &[&str], key: &str, value: &str) -> String {
    let mut editor = Editor::new(text);
    let put = Put::Line(value.to_owned());
    editor.put(path, key, &put, &["why".to_owned()]).unwrap();
    assert!(editor.has(&[path, &[key]].concat()));
    editor.text
}

#[test]
fn a_key_is_put_behind_what_stands_there_in_its_style() {
    for (before, path, after) in [
        (
            "a:\n  b: 1 # one\n\n# c\nc: 2\n",
            &["a"][..],
            "a:\n  b: 1 # one\n  k: { v: 1 } # why\n\n# c\nc: 2\n",
        ),
        (
            "a: { b: \"}\", c: [1] } # x\n",
            &["a"],
            "a: { b: \"}\", c: [1], k: { v: 1 } } # x\n",
        ),
        ("a: {}\n", &["a"], "a: { k: { v: 1 } }\n"),
        ("a:\nb: 1\n", &["a"], "a:\n  k: { v: 1 } # why\nb: 1\n"),
        (
            "a:\n    b:\n        c: 1",
            &["a"],
            "a:\n    b:\n        c: 1\n    k: { v: 1 } # why\n",
        ),
        (
            "a:\n  b: {\n    c: 1,\n  }\n",
            &["a", "b"],
            "a:\n  b: {\n    c: 1, k: { v: 1 }\n  }\n",
        ),
        ("a: 1\n", &[], "a: 1\n\n# why\nk: { v: 1 }\n"),
        ("a: 1\r\n", &[], "a: 1\r\n\r\n# why\r\nk: { v: 1 }\r\n"),
        (
            "a: { b: { c: 1 } }\n",
            &["a", "b"],
            "a: { b: { c: 1, k: { v: 1 } } }\n",
        ),
        (
            "'a': # that\n  b: it's\n",
            &["a"],
            "'a': # that\n  b: it's\n  k: { v: 1 } # why\n",
        ),
        ("a: { b: it's }\n", &["a"], "a: { b: it's, k: { v: 1 } }\n"),
    ] {
        assert_eq!(put(before, path, "k", "{ v: 1 }"), after, "{before}");
    }
}

#[test]
fn an_element_is_put_behind_the_others() {
    for (before, after) in [
        ("a: []\n", "a: [{ x: 1 }]\n"),
        ("a: [1, 2]\n", "a: [1, 2, { x: 1 }]\n"),
        (
            "a:\n  - 1\n  - { b: 2 }\nc: 1\n",
            "a:\n  - 1\n  - { b: 2 }\n  - { x: 1 }\nc: 1\n",
        ),
        (
            "a:\n- b: 1\n  c: 2\nd: 1\n",
            "a:\n- b: 1\n  c: 2\n- { x: 1 }\nd: 1\n",
        ),
    ] {
        let mut editor = Editor::new(before);
        editor.append(&["a"], "{ x: 1 }").unwrap();
        assert_eq!(editor.text(), after);
    }
}

#[test]
fn nothing_is_put_behind_the_end_of_the_yaml() {
    let mut editor = Editor::new("---\na: 1\n# one\n...\n");
    editor
        .put(&[], "b", &Put::Line("2".to_owned()), &[])
        .unwrap();
    assert_eq!(editor.text(), "---\na: 1\n\nb: 2\n# one\n...\n");
}

#[test]
fn what_cannot_be_added_to_is_left_as_it_is() {
    for text in [
        "a: &x { b: 1 }\n",
        "a: 1\n",
        "b: 1\n",
        "x: &x { b: 1 }\na: *x\n",
        "a: {\n  b: 1 # one\n  }\n",
    ] {
        let mut editor = Editor::new(text);
        let put = Put::Line("1".to_owned());
        assert!(editor.put(&["a"], "k", &put, &[]).is_err(), "{text}");
        assert_eq!(editor.text(), text);
    }
}

#[test]
fn a_table_has_a_line_for_each_entry_or_stands_in_brackets() {
    let put = Put::Table(vec![Entry {
        key: "b c".to_owned(),
        value: "1".to_owned(),
        comment: Some("one".to_owned()),
    }]);
    let mut editor = Editor::new("x: 1\n");
    editor.put(&[], "a", &put, &[]).unwrap();
    assert_eq!(editor.text(), "x: 1\n\na:\n  b c: 1 # one\n");
    let mut editor = Editor::new("x: { y: 1 }\n");
    editor.put(&["x"], "a", &put, &[]).unwrap();
    assert_eq!(editor.text(), "x: { y: 1, a: { b c: 1 } }\n");
}
