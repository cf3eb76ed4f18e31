//! Lets any white space stand before, inside and after a keyword.
//!
//! The parser knows only spaces and tabs, and only one space after the keyword of a step. It takes any
//! other line for a description. Text that was pasted from a web page often has no-break spaces.

use std::sync::Arc;

use crate::scenario::{FeatureText, is_blank};

/// Returns the text to parse. Each of its lines has the same length in bytes as in `text`.
/// The text of a step may have changed, so read that with [`after_keyword`].
pub(super) fn normalize(text: &FeatureText) -> Arc<FeatureText> {
    let mut plain = String::with_capacity(text.text.len());
    let mut has_begun = false;
    for line in text.text.split_inclusive('\n') {
        let content = line.trim_end_matches(['\r', '\n']);
        let end = plain.len() + content.len();
        let unindented = content.trim_start_matches(is_blank);
        let trimmed = unindented.trim_end_matches(is_blank);
        let indent = if trimmed.starts_with('#') {
            // A comment can name the language, and spaces at its end would be part of that name.
            content.len() - trimmed.len()
        } else if has_begun {
            content.len() - unindented.len()
        } else {
            // The parser allows no indentation before the heading of the feature and its tags.
            0
        };
        has_begun |= trimmed.starts_with(|c| c != '#' && c != '@');
        plain += &" ".repeat(indent);
        push_words(&mut plain, trimmed);
        plain += &" ".repeat(end - plain.len());
        plain += &line[content.len()..];
    }
    FeatureText::new(text.path.as_str(), &plain)
}

/// Appends `line` with single spaces wherever a keyword can be.
fn push_words(plain: &mut String, line: &str) {
    if line.starts_with(['|', '#']) {
        return plain.push_str(line);
    }
    // The name after a heading identifies a scenario in accepted files, so it stays as it is.
    let name = match line.split_once(':') {
        Some((_, name)) if !line.starts_with('@') => name.trim_start_matches(is_blank),
        _ => "",
    };
    let mut follows_blank = false;
    for c in line[..line.len() - name.len()].chars() {
        if !is_blank(c) {
            plain.push(c);
        } else if !follows_blank {
            plain.push(' ');
        }
        follows_blank = is_blank(c);
    }
    plain.push_str(name);
}

/// Returns the text of a step as it is written in `line`, which starts with `keyword`.
pub(super) fn after_keyword<'a>(line: &'a str, keyword: &str) -> &'a str {
    let letters = keyword.chars().filter(|c| !is_blank(*c)).count();
    let mut visible = line.char_indices().filter(|(_, c)| !is_blank(*c));
    visible.nth(letters).map_or("", |(start, _)| &line[start..])
}

/// Replaces the no-break spaces in the text of a step, except inside double quotes. They would make the
/// step undefined, and the error could not show why.
pub(super) fn with_plain_spaces(text: &str) -> String {
    let parts = text.split('"').enumerate().map(|(index, part)| {
        if index % 2 == 0 {
            part.replace(['\u{a0}', '\u{2007}', '\u{202f}'], " ")
        } else {
            part.to_owned()
        }
    });
    Vec::from_iter(parts).join("\"")
}

#[cfg(test)]
mod tests {
    use crate::{FeatureText, read};

    /// `~` stands for a blank, and `_` for a plain space.
    const ENGLISH: &str = "~@a~@b\n~Feature:~F\n~\n~Background:~\n~~Given~one\n~Rule:~R\n~@c:d~@e\n\
        ~Scenario~Outline:~S__T\n~When~two_\"\t__\"\n~|_<n>_|~\n~*~three:_<n>\n~\"\"\"\n~text\n~\"\"\"\n\
        ~And~four\n~But~five\n~Examples:~\n~|_n_|\n~|_1_|\n";
    const FRENCH: &str =
        "#_language:_fr~\nFonctionnalité:~F\n~Scénario:~S\n~Etant~donné~que~one\n~Lorsqu'two\n";

    fn scenarios(template: &str, blank: &str, line_end: &str) -> String {
        let text = template.replace('~', blank).replace('_', " ");
        let text = FeatureText::new("a.feature", &text.replace('\n', line_end));
        let scenario = read(&text).unwrap().scenarios.remove(0);
        let steps = scenario.steps.iter().map(|step| {
            if step.verbatim {
                assert_eq!(text.text[step.text_start..step.span.end], step.text);
            }
            let doc_string = step.doc_string.as_ref();
            let content = doc_string.map(|it| &it.content);
            (step.line, step.kind, &step.text, &step.table, content)
        });
        let steps = Vec::from_iter(steps);
        format!("{} {:?} {steps:?}", scenario.name, scenario.tags)
    }

    #[test]
    fn a_no_break_space_stays_only_inside_quotes() {
        let plain = super::with_plain_spaces("it\u{a0}says \"a\u{a0}b\"\u{202f}once");
        assert_eq!(plain, "it says \"a\u{a0}b\" once");
    }

    #[test]
    fn any_white_space_reads_like_a_space() {
        let english = scenarios(ENGLISH, " ", "\n");
        assert!(english.starts_with("S  T (n: 1)"), "{english}");
        assert!(english.contains(r#""two \"\t  \"""#), "{english}");
        for template in [ENGLISH, FRENCH] {
            let expected = scenarios(template, " ", "\n");
            for blank in [
                "\t", "  ", " \t", "\u{a0}", "\u{202f}", "\u{3000}", "\u{200b}",
            ] {
                for line_end in ["\n", "\r\n", "\r"] {
                    let actual = scenarios(template, blank, line_end);
                    assert_eq!(actual, expected, "{blank:?} {line_end:?}");
                }
            }
        }
    }
}
