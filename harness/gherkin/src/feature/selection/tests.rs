//! Tests for scenario selection.

use super::*;

const FEATURE: &str = "Feature: F\n\n  @fast\n  Scenario: one\n    Given it\n\n  Scenario Outline: two\n    Given it <n>\n    Examples:\n      | n |\n      | 1 |\n      | 2 |\n\n  @slow\n  Rule: R\n    Scenario: three\n      Given it\n";

fn selected(arrange: impl Fn(&mut Selection, &str)) -> Result<Vec<String>, SelectionError> {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("a.feature");
    fs::write(&file, FEATURE).unwrap();
    let mut selection = Selection {
        paths: vec![PathFilter::Path(directory.path().to_owned())],
        ..Selection::default()
    };
    arrange(&mut selection, file.to_str().unwrap());
    let scenarios = selection.select()?;
    Ok(scenarios
        .iter()
        .map(|scenario| scenario.name.clone())
        .collect())
}

fn line(line: usize) -> Vec<String> {
    selected(|selection, file| {
        selection.paths = vec![format!("{file}:{line}").parse().unwrap()];
    })
    .unwrap()
}

#[test]
fn line_selects_innermost_element() {
    assert_eq!(line(1).len(), 4);
    assert_eq!(line(3), ["one"]);
    assert_eq!(line(5), ["one"]);
    assert_eq!(line(8), ["two (n: 1)", "two (n: 2)"]);
    assert_eq!(line(10), ["two (n: 1)", "two (n: 2)"]);
    assert_eq!(line(12), ["two (n: 2)"]);
    assert_eq!(line(15), ["three"]);
    let missing = selected(|selection, file| {
        selection.paths = vec![format!("{file}:99").parse().unwrap()];
    });
    assert!(matches!(missing, Err(SelectionError::NoScenario { .. })));
}

#[test]
fn filters_by_tag_name_and_shard() {
    let tags = |text: &str| selected(|selection, _| selection.tags.push(text.parse().unwrap()));
    assert_eq!(tags("@slow").unwrap(), ["three"]);
    assert_eq!(tags("not @slow and not @fast").unwrap().len(), 2);
    assert!(matches!(
        tags("@no"),
        Err(SelectionError::NoMatch { scenarios: 4, .. })
    ));
    let named = selected(|selection, _| selection.names.push(Regex::new("^t").unwrap()));
    assert_eq!(named.unwrap().len(), 3);
    let shard = |text: &str| {
        selected(|selection, _| selection.shard = Some(text.parse().unwrap())).unwrap()
    };
    assert_eq!(
        (shard("1/3").len(), shard("2/3").len(), shard("3/3").len()),
        (2, 1, 1)
    );
    let shuffled = selected(|selection, _| selection.order = Order::Random(7)).unwrap();
    assert_eq!(shuffled.len(), 4);
}

#[test]
fn deduplicates_scenarios() {
    let twice = selected(|selection, file| {
        selection.paths.push(format!("{file}:4").parse().unwrap());
    });
    assert_eq!(twice.unwrap().len(), 4);
}

#[test]
fn rejects_invalid_selectors() {
    assert!("a.feature:0".parse::<PathFilter>().is_err());
    let line = PathFilter::Line("a.feature".into(), 3);
    assert_eq!("./a.feature:3:14".parse::<PathFilter>().unwrap(), line);
    assert!("a.feature:x".parse::<PathFilter>().is_err());
    assert!("@a @b".parse::<TagExpression>().is_err());
    assert!("0/3".parse::<Shard>().is_err());
    assert!("4/3".parse::<Shard>().is_err());
    assert!("random".parse::<Order>().is_err());
    let missing = selected(|selection, _| selection.paths.push("none".parse().unwrap()));
    assert!(matches!(missing, Err(SelectionError::Missing { .. })));
}
