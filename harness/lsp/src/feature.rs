//! The errors, completions and hover text of a feature file.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::ops::Range;

use rehearsal::internal::steps::ScenarioWorld;
use rehearsal_gherkin::{
    CompiledLibrary, FeatureText, Plan, Problem, Step, StepKind, StepText, Value, Word, read,
    words_of_expression,
};

pub(crate) type Library = CompiledLibrary<ScenarioWorld>;

/// A text that can replace a part of the line.
#[derive(Debug)]
pub(crate) struct Completion {
    pub(crate) label: String,
    /// The label with a placeholder for each parameter, in the protocol's snippet syntax. A name
    /// has none.
    pub(crate) snippet: Option<String>,
    pub(crate) doc: String,
    pub(crate) span: Range<usize>,
}

/// Returns the errors that `rehearse check` would report. Without a library, only the syntax is
/// checked.
pub(crate) fn problems(text: &str, library: Option<&Library>) -> Vec<Problem> {
    match (read(&FeatureText::new("", text)), library) {
        (Err(problems), _) => problems,
        (Ok(_), None) => Vec::new(),
        (Ok(feature), Some(library)) => {
            let plan = Plan::new(&feature.scenarios, library, 0);
            plan.err().map_or_default(|error| error.problems)
        }
    }
}

/// Returns the step on the line with the byte `offset`, and the offset of its text.
///
/// The file is not parsed, because it is often invalid while a step is being written.
fn step_at(text: &str, offset: usize) -> Option<(StepText, usize)> {
    let start = text[..offset].rfind('\n').map_or(0, |newline| newline + 1);
    let line = text[start..].lines().next()?;
    let (keyword, rest) = line.trim_start().split_once(' ')?;
    let kind_of = |word| {
        let mut kinds = [StepKind::Given, StepKind::When, StepKind::Then].into_iter();
        kinds.find(|kind| kind.to_string() == word)
    };
    let kind = if matches!(keyword, "And" | "But" | "*") {
        let mut earlier = text[..start]
            .lines()
            .rev()
            .filter_map(|line| line.split_whitespace().next());
        earlier.find_map(kind_of).unwrap_or(StepKind::Given)
    } else {
        kind_of(keyword)?
    };
    let rest = rest.trim_start();
    Some((
        StepText::new(kind, rest.trim_end().to_owned()),
        start + line.len() - rest.len(),
    ))
}

/// Returns the names that can stand at the byte `offset`, followed by the steps of its keyword.
pub(crate) fn completions(text: &str, offset: usize, library: &Library) -> Vec<Completion> {
    let Some((written, start)) = step_at(text, offset).filter(|(_, start)| *start <= offset) else {
        return Vec::new();
    };
    let steps = || {
        library
            .steps()
            .iter()
            .filter(|step| step.allows(written.kind))
    };
    let (before, current) = text[start..offset]
        .rsplit_once(' ')
        .unwrap_or(("", &text[start..offset]));
    let typed: Vec<&str> = before.split_whitespace().collect();
    let expressions = steps().flat_map(|step| step.aliases.iter().chain([&step.expression]));
    let kinds: BTreeSet<&str> = expressions
        .flat_map(|expression| next_kinds(expression, &typed))
        .collect();
    let mut completions = Vec::new();
    for (kind, names) in library.names().filter(|(kind, _)| kinds.contains(kind)) {
        completions.extend(names.iter().map(|name| {
            Completion {
                label: name.clone(),
                snippet: None,
                doc: library
                    .name_description(kind, name)
                    .unwrap_or(kind)
                    .to_owned(),
                span: offset - current.len()..offset,
            }
        }));
    }
    completions.extend(steps().filter_map(|step| step_completion(step, library, start..offset)));
    completions
}

/// Returns the kinds of parameter that can follow the words `typed` in `expression`.
fn next_kinds<'e>(expression: &'e str, typed: &[&str]) -> Vec<&'e str> {
    fn walk<'e>(words: &[Word<'e>], typed: &[&str], kinds: &mut Vec<&'e str>) {
        match (words, typed) {
            ([Word::Parameter { kind, .. }, ..], []) => kinds.push(kind),
            // A value can have any number of words.
            ([Word::Parameter { .. }, rest @ ..], _) => {
                (1..=typed.len()).for_each(|length| walk(rest, &typed[length..], kinds));
            }
            ([Word::Literal(forms), rest @ ..], [word, typed @ ..]) => {
                let is_form = |form: &&str| {
                    [form.replace("(s)", ""), form.replace("(s)", "s")]
                        .iter()
                        .any(|spelling| spelling == word)
                };
                if forms.iter().any(is_form) {
                    walk(rest, typed, kinds);
                }
            }
            _ => {}
        }
    }
    let words: Vec<Word<'_>> = words_of_expression(expression).collect();
    // An expression without a fixed word so far, such as `{count} {total}`, would fit any text.
    let has_fixed_word = |word: &Word<'_>| matches!(word, Word::Literal(forms) if typed.iter().any(|typed_word| forms.contains(typed_word)));
    let mut kinds = Vec::new();
    if typed.is_empty() || words.iter().any(has_fixed_word) {
        walk(&words, typed, &mut kinds);
    }
    kinds
}

/// Returns `step` as a snippet, or `None` if the manifest has no name for one of its parameters.
fn step_completion(
    step: &Step<ScenarioWorld>,
    library: &Library,
    span: Range<usize>,
) -> Option<Completion> {
    let mut label = Vec::new();
    let mut snippet = Vec::new();
    let mut count = 0;
    for word in words_of_expression(&step.expression) {
        match word {
            Word::Literal(forms) => {
                label.push(forms[0].replace("(s)", "s"));
                snippet.push(forms[0].replace("(s)", "s"));
            }
            Word::Parameter { kind, suffix } => {
                count += 1;
                let names = library
                    .names()
                    .find(|(other_kind, _)| *other_kind == kind)
                    .map(|(_, names)| names);
                // In a snippet, `${1:int}` is a placeholder, and `${1|a,b|}` is a choice.
                let choices = match names {
                    None => format!(":{kind}"),
                    Some([]) if library.accepts_quoted(kind) => ":\"call\"".to_owned(),
                    Some([]) => return None,
                    Some(names) => format!(
                        "|{}|",
                        names
                            .iter()
                            .map(|name| escape(name))
                            .collect::<Vec<_>>()
                            .join(",")
                    ),
                };
                label.push(format!("<{kind}>{suffix}"));
                snippet.push(format!("${{{count}{choices}}}{suffix}"));
            }
        }
    }
    Some(Completion {
        label: label.join(" "),
        snippet: Some(snippet.join(" ")),
        doc: format!("{}\n\n{}", step.doc, step.example),
        span,
    })
}

/// Escapes a name for a list of choices in a snippet.
fn escape(name: &str) -> String {
    name.replace('\\', r"\\")
        .replace(',', r"\,")
        .replace('|', r"\|")
}

/// Returns Markdown that describes the step at the byte `offset`, and the names in it.
pub(crate) fn hover(text: &str, offset: usize, library: &Library) -> Option<String> {
    let (step, arguments) = library.definition_of(&step_at(text, offset)?.0)?;
    let mut hover = format!("`{}`\n\n{}", step.expression, step.doc);
    let kinds = words_of_expression(&step.expression).filter_map(|word| match word {
        Word::Parameter { kind, .. } => Some(kind),
        Word::Literal(_) => None,
    });
    for (kind, value) in kinds.zip(arguments.values()) {
        if let Value::Name(name) = value
            && let Some(doc) = library.name_description(kind, name)
        {
            let _ = write!(hover, "\n\n`{name}`: {doc}");
        }
    }
    Some(hover)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conjunction_has_the_keyword_of_the_step_above() {
        let text = "When a\n  | b |\n  And c d\n";
        let (step, start) = step_at(text, text.len() - 2).unwrap();
        assert_eq!(
            (step.kind, &*step.text, &text[start..]),
            (StepKind::When, "c d", "c d\n")
        );
        assert!(step_at(text, 10).is_none());
    }

    #[test]
    fn finds_the_parameter_after_the_typed_words() {
        let kinds = |typed: &str| {
            let typed: Vec<&str> = typed.split_whitespace().collect();
            next_kinds("the {process} is/was killed at {stage}", &typed)
        };
        assert_eq!(kinds("the"), ["process"]);
        assert_eq!(kinds("the mail worker was killed at"), ["stage"]);
        assert_eq!(kinds("the worker is held at"), [""; 0]);
    }
}
