//! Tests for the manifest editor.

use super::*;

fn insert(text: &str, path: &[&str], key: &str, value: &str) -> String {
    let mut editor = Editor::new(text);
    let new_value = NewValue::Line(value.to_owned());
    editor
        .insert(path, key, &new_value, &["why".to_owned()])
        .unwrap();
    assert!(editor.has(&[path, &[key]].concat()));
    editor.text
}

#[test]
fn insert_follows_existing_style() {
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
        assert_eq!(insert(before, path, "k", "{ v: 1 }"), after, "{before}");
    }
}

#[test]
fn append_adds_last_item() {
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
fn inserts_before_end_marker() {
    let mut editor = Editor::new("---\na: 1\n# one\n...\n");
    editor
        .insert(&[], "b", &NewValue::Line("2".to_owned()), &[])
        .unwrap();
    assert_eq!(editor.text(), "---\na: 1\n\nb: 2\n# one\n...\n");
}

#[test]
fn failed_edit_leaves_text_unchanged() {
    for text in [
        "a: &x { b: 1 }\n",
        "a: 1\n",
        "b: 1\n",
        "x: &x { b: 1 }\na: *x\n",
        "a: {\n  b: 1 # one\n  }\n",
    ] {
        let mut editor = Editor::new(text);
        let new_value = NewValue::Line("1".to_owned());
        assert!(
            editor.insert(&["a"], "k", &new_value, &[]).is_err(),
            "{text}"
        );
        assert_eq!(editor.text(), text);
    }
}

#[test]
fn inserts_mapping_in_block_and_flow_style() {
    let new_value = NewValue::Table(vec![Entry {
        key: "b c".to_owned(),
        value: "1".to_owned(),
        comment: Some("one".to_owned()),
    }]);
    let mut editor = Editor::new("x: 1\n");
    editor.insert(&[], "a", &new_value, &[]).unwrap();
    assert_eq!(editor.text(), "x: 1\n\na:\n  b c: 1 # one\n");
    let mut editor = Editor::new("x: { y: 1 }\n");
    editor.insert(&["x"], "a", &new_value, &[]).unwrap();
    assert_eq!(editor.text(), "x: { y: 1, a: { b c: 1 } }\n");
}

#[test]
fn only_a_flag_of_its_own_is_replaced() {
    let mut editor = Editor::new("a: { b: true } # x\nc: &c true\nd: *c\ne: 1\n");
    for key in ["c", "e", "missing"] {
        assert!(editor.replace_flag(&[key], "8000").is_err(), "{key}");
    }
    editor.replace_flag(&["a", "b"], "8000").unwrap();
    assert!(editor.text.starts_with("a: { b: 8000 } # x\n"));
}
