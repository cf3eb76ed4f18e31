//! Property tests for the history reader. No input may make it panic or hang.
//! `PROPTEST_CASES` sets the number of cases (default 256).

use proptest::prelude::*;

/// Generates valid and corrupted history lines.
fn line() -> impl Strategy<Value = String> {
    let history = std::fs::read_to_string("../fixtures/judge/passed.jsonl").unwrap_or_default();
    let mut lines: Vec<String> = history.lines().map(str::to_owned).collect();
    lines.push("{}".to_owned());
    let known = prop::sample::select(lines);
    prop_oneof![
        3 => known.clone(),
        1 => (known.clone(), 0_usize..400).prop_map(|(line, at)| {
            line.chars().take(at).collect()
        }),
        1 => (known, any::<prop::sample::Index>(), "\\PC").prop_map(|(line, at, other)| {
            let mut line: Vec<char> = line.chars().collect();
            let at = at.index(line.len());
            line.splice(at..=at, other.chars());
            line.into_iter().collect()
        }),
        1 => "\\PC{0,40}",
    ]
}

proptest! {
    #[test]
    fn history_reader_never_panics(lines in prop::collection::vec(line(), 0..8)) {
        let file = tempfile::NamedTempFile::new_in(if std::path::Path::new("/dev/shm").is_dir() {
            "/dev/shm".into()
        } else {
            std::env::temp_dir()
        }).unwrap();
        std::fs::write(file.path(), lines.join("\n")).unwrap();
        if let Err(error) = rehearsal_checker::history::read(file.path()) {
            prop_assert!(!error.to_string().is_empty());
        }
    }
}
