//! Finds the complete steps that come closest to a sentence.
//!
//! Every expression is filled in with the sentence's own values, and with the names that its words
//! point to. Each result is then scored in both directions: how much of the sentence it covers, and
//! how much of it the sentence asks for. Rare words count more than common ones. A word also counts,
//! but less, if it is a synonym of the step, or occurs in the description of a name or of the step.

use std::collections::{HashMap, HashSet};

use regex::Regex;
use rehearsal_core::ids::MessageName;

use super::CompiledLibrary;
use super::definition::Step;
use super::lookup::Lookup;
use super::parameter::{Parameter, parse_messages};
use super::words::{Word, is_stop_word, stems, words_of_expression};
use crate::StepKind;

/// How much a word of the sentence counts if it is only a synonym of the step, only in the
/// description of a name, or only in the description of the step.
const SYNONYM: f64 = 0.8;
const NAME_DESCRIPTION: f64 = 0.6;
const STEP_DESCRIPTION: f64 = 0.25;
/// The weight of a word such as "the". It only breaks ties.
const STOP_WORD_WEIGHT: f64 = 0.15;
/// Results below this score, or below this share of the best score, have little to do with the
/// sentence.
const MIN_SCORE: f64 = 0.2;
const MIN_SHARE_OF_BEST: f64 = 0.7;
/// A search without a keyword is for browsing, so it also lists the steps that match by a synonym.
const MIN_SHARE_IN_LIST: f64 = 0.5;
/// A hint lists a second step, or the same one with other names, only if that is almost as good.
const MIN_SHARE_FOR_REPEAT: f64 = 0.95;
const MAX_RESULTS: usize = 10;
/// The number of values to try for one parameter. The combinations grow with its third power.
const MAX_CHOICES: usize = 4;
/// The longest value, in words, such as `the first 3 times, if reached`.
const MAX_VALUE_WORDS: usize = 6;
/// Values for a parameter that neither the sentence nor the step's example provides.
const SPARE_VALUES: [&str; 2] = ["1", "2s"];

/// The stems that negate a sentence. `no` and `none` have the stem `0`.
const NEGATIONS: [&str; 5] = ["0", "not", "never", "noth", "without"];

/// The stem of `message`. Nearly every step is about messages, so few of them say so.
const MESSAGE: &str = "messag";

const OPPOSITES: [(&str, &str); 2] = [("before", "after"), ("after", "before")];

/// A complete step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Suggestion {
    /// The index of its definition in [`CompiledLibrary::steps`].
    pub step: usize,
    pub kind: StepKind,
    /// The text after the keyword.
    pub text: String,
}

/// The sentence to search for.
struct Query {
    /// The words as they are written. Text in quotes is one word.
    words: Vec<String>,
    /// The distinct stems, each with its weight.
    terms: Vec<(String, f64)>,
    /// For each stem, the number of steps and names that mention it.
    frequency: HashMap<String, u32>,
}

/// Text that can stand at one position of an expression.
#[derive(Clone, Default)]
struct Choice {
    text: String,
    /// For each term of the query, how well this text covers it, from 0 to 1.
    covers: Vec<f64>,
    /// The weight of its words, and the part of that weight that the query asks for.
    weight: f64,
    wanted: f64,
    /// Whether it has a value that is not from the query, such as the status of the step's example.
    is_invented: bool,
}

impl Query {
    fn new<W>(library: &CompiledLibrary<W>, text: &str) -> Self {
        let steps = (library.steps.iter())
            .map(|step| format!("{} {}", step.expression, step.synonyms.join(" ")));
        let names = library.names.all().flat_map(|(_, names)| names.to_vec());
        let mut frequency: HashMap<String, u32> = HashMap::new();
        for text in steps.chain(names) {
            for stem in stems(&text).into_iter().collect::<HashSet<_>>() {
                *frequency.entry(stem).or_default() += 1;
            }
        }
        let mut query = Self {
            words: split_words(text),
            terms: Vec::new(),
            frequency,
        };
        for stem in stems(text) {
            if query.terms.iter().all(|(term, _)| *term != stem) {
                query.terms.push((stem.clone(), query.weight(&stem)));
            }
        }
        query
    }

    /// Returns the weight of a word: 2 if only one step or name has it, and less if more do.
    fn weight(&self, stem: &str) -> f64 {
        if is_stop_word(stem) {
            return STOP_WORD_WEIGHT;
        }
        // A number or a message says little about which step is meant.
        if stem.contains(|character: char| character.is_ascii_digit()) {
            return 1.0;
        }
        // A word that only descriptions have must not outweigh those of the steps themselves.
        let frequency = self.frequency.get(stem);
        frequency.map_or(1.0, |count| 2.0 / (1.0 + f64::from(*count).ln() / 3.0))
    }

    /// Returns whether `text` says the opposite of the query. Such a step is worse than no hint,
    /// because it works and tests something else.
    fn contradicts(&self, text: &str) -> bool {
        let has = |word| self.words.iter().any(|own| own == word);
        let mut asked = OPPOSITES
            .into_iter()
            .filter(|(one, other)| has(*one) && !has(*other));
        asked.any(|(_, other)| text.split(' ').any(|word| word == other))
    }

    /// Returns for each term `share` if `text` has it, and 0 otherwise.
    fn covered_by(&self, text: &str, share: f64) -> Vec<f64> {
        let stems = stems(text);
        let is_covered = |term: &str| stems.iter().any(|stem| is_same_word(stem, term));
        let terms = self.terms.iter();
        terms
            .map(|(term, _)| if is_covered(term) { share } else { 0.0 })
            .collect()
    }

    /// Rates `text`. `background` has the terms that are covered in its stead, such as by its
    /// description.
    fn choice(&self, text: String, background: &[f64]) -> Choice {
        let direct = self.covered_by(&text, 1.0);
        let mut weight = 0.0;
        let mut wanted = 0.0;
        let terms = self.terms.iter().zip(background).zip(&direct);
        let indirect =
            terms.filter(|(((term, _), _), direct)| !is_stop_word(term) && **direct == 0.0);
        let indirect = indirect.map(|((_, share), _)| *share).fold(0.0, f64::max);
        for stem in stems(&text) {
            let is_asked = self.terms.iter().any(|(term, _)| is_same_word(term, &stem));
            weight += self.weight(&stem);
            wanted += self.weight(&stem) * if is_asked { 1.0 } else { indirect };
        }
        Choice {
            covers: strongest(&direct, background),
            text,
            weight,
            wanted,
            is_invented: false,
        }
    }

    /// Returns whether a word of the query that carries meaning leads to `name`.
    fn points_to(&self, name: &Choice) -> bool {
        let mut shares = self.terms.iter().zip(&name.covers);
        shares.any(|((term, _), share)| *share > 0.0 && !is_stop_word(term))
    }

    /// Returns whether `sentence` accounts for every word of the query that carries meaning, and adds
    /// no value and no negation.
    fn is_meant_by(&self, sentence: &Choice) -> bool {
        let is_negated = |text: &str| stems(text).iter().any(|stem| NEGATIONS.contains(&&**stem));
        let mut terms = self.terms.iter().zip(&sentence.covers);
        let is_covered = |((term, _), share): (&(String, f64), &f64)| {
            let has_digit = term.contains(|character: char| character.is_ascii_digit());
            let needed = if has_digit { SYNONYM } else { NAME_DESCRIPTION };
            is_stop_word(term)
                || term == MESSAGE
                || NEGATIONS.contains(&&**term)
                || *share >= needed
        };
        // A step that relates two messages says something else than a sentence about one.
        let count = |words: &[String]| {
            words
                .iter()
                .filter(|word| parse_messages(word).is_some())
                .count()
        };
        !sentence.is_invented
            && count(&split_words(&sentence.text)) <= count(&self.words).max(1)
            && is_negated(&sentence.text) == is_negated(&self.words.join(" "))
            && terms.all(is_covered)
    }

    /// Returns the score from 0 to 1. An extra word matters less than a missing one, because
    /// people leave out details.
    fn score(&self, choice: &Choice) -> f64 {
        let weights = self.terms.iter().map(|(_, weight)| weight);
        let covered: f64 = weights
            .clone()
            .zip(&choice.covers)
            .map(|(weight, share)| weight * share)
            .sum();
        let precision = choice.wanted / choice.weight.max(f64::EPSILON);
        covered / weights.sum::<f64>().max(f64::EPSILON) * (0.3 + 0.7 * precision)
    }
}

/// The parts of a sentence that a hint must keep: its messages, its frequency and its dependencies.
/// A hint without one of them would run, but test something else.
struct Essentials {
    /// For each part, the phrases that express it, as stems.
    parts: Vec<Vec<Vec<String>>>,
}

impl Essentials {
    fn new<W>(library: &CompiledLibrary<W>, words: &[String]) -> Self {
        let names = &library.names;
        let dependencies = names.names("dependency").unwrap_or_default();
        // A name such as `queue` is also a word of the steps, many of which only imply it.
        let is_step_word = |word: &str| {
            let mut steps = library.steps.iter();
            steps.any(|step| step.expression.split(' ').any(|literal| literal == word))
        };
        let mut parts = Vec::new();
        let mut previous = "";
        for word in words {
            let word = word.trim_end_matches([',', '.']).trim_end_matches("'s");
            let is_frequency = matches!(word, "once" | "twice") && previous != "at";
            let is_dependency = dependencies.iter().any(|name| name == word);
            if is_frequency || parse_messages(word).is_some() {
                parts.push(vec![stems(word)]);
            } else if word == "times" && previous.parse::<u32>().is_ok() {
                parts.push(vec![stems(previous)]);
            } else if word == "time" && matches!(previous, "every" | "each") {
                parts.push(vec![stems("every time"), stems("each time")]);
            } else if is_dependency && !is_step_word(word) {
                let mut phrases = vec![stems(word)];
                // A stage at a call to the dependency is at least as specific as its name.
                for stage in names.names("stage").unwrap_or_default() {
                    let mut keywords = names.keywords("stage", stage).split(' ');
                    if keywords.any(|keyword| keyword == word) {
                        let leads = ["at", "before", "after", "reached"];
                        phrases.extend(leads.map(|lead| stems(&format!("{lead} {stage}"))));
                    }
                }
                parts.push(phrases);
            }
            previous = word;
        }
        Self { parts }
    }

    fn are_kept_by(&self, hint: &str) -> bool {
        let hint = stems(hint);
        self.parts.iter().all(|phrases| {
            phrases
                .iter()
                .any(|phrase| (0..hint.len()).any(|start| hint[start..].starts_with(phrase)))
        })
    }
}

/// Builds and rates the sentences of a library for one query.
struct Search<'a, W> {
    library: &'a CompiledLibrary<W>,
    query: Query,
    /// The message that the scenario last spoke of. It is used if the query names none.
    context: Option<&'a str>,
    /// For each kind of name, how well the description of each name covers the query.
    descriptions: HashMap<String, Vec<Vec<f64>>>,
    /// The compiled pattern of each other kind.
    patterns: HashMap<String, Regex>,
}

impl<W> Search<'_, W> {
    /// Returns the values to try for the `nth` parameter of its kind in `step`, counted from 0.
    /// `by_step` says which terms of the query the step covers by itself.
    ///
    /// For a name from the manifest, these are the names that fit the query best. For another kind,
    /// it is the query's own value. If the query has none, a value is *invented*: it comes from the
    /// current message, the step's example or `SPARE_VALUES`.
    fn values(
        &mut self,
        step: &Step<W>,
        (kind, nth): (&str, usize),
        by_step: &[f64],
    ) -> Vec<Choice> {
        let query = &self.query;
        let names = &self.library.names;
        let message = self.context.unwrap_or("M1");
        let Some(parameter) = Parameter::resolve(kind, names) else {
            return Vec::new();
        };
        let example = split_words(step.example.lines().next().unwrap_or_default());
        if let Parameter::Name { known, .. } = &parameter {
            let describe =
                |name: &String| query.covered_by(&names.searchable(kind, name), NAME_DESCRIPTION);
            let descriptions = self.descriptions.entry(kind.to_owned());
            let descriptions = descriptions.or_insert_with(|| known.iter().map(describe).collect());
            let rate = |(name, described): (&String, &Vec<f64>)| {
                // A word that already points to the step is no reason to choose this name.
                let own = described
                    .iter()
                    .zip(by_step)
                    .map(|(share, step)| if share > step { *share } else { 0.0 });
                query.choice(name.clone(), &own.collect::<Vec<_>>())
            };
            let mut rated: Vec<Choice> = known.iter().zip(&*descriptions).map(rate).collect();
            rated.retain(|choice| {
                !query.contradicts(&choice.text)
                    && !query.contradicts(names.keywords(kind, &choice.text))
            });
            // The side that the query asks for may have no stage, but a known call has both.
            if kind == "stage" && step.expression.contains("{side}") {
                for call in names.names("pattern").unwrap_or_default() {
                    let described =
                        query.covered_by(&names.searchable("pattern", call), NAME_DESCRIPTION);
                    rated.push(query.choice(call.clone(), &described));
                }
            }
            if names.accepts_quoted(kind) {
                let quoted = query.words.iter().filter(|word| word.starts_with('"'));
                rated.extend(quoted.map(|word| query.choice(word.clone(), by_step)));
            }
            // If the query points to no name, that of the example is likely to fit the step.
            for choice in rated
                .iter_mut()
                .filter(|choice| example.contains(&choice.text))
            {
                choice.wanted += (choice.weight - choice.wanted) * STEP_DESCRIPTION;
            }
            let rank =
                |choice: &Choice| query.score(choice) + choice.wanted / choice.weight / 100.0;
            rated.sort_by(|one, other| rank(other).total_cmp(&rank(one)));
            rated.truncate(MAX_CHOICES);
            // The stage of a step implies its side and its process.
            let is_open = known.len() > 1 && !matches!(kind, "side" | "process");
            for choice in &mut rated {
                choice.is_invented = is_open && !query.points_to(choice);
            }
            return rated;
        }
        let pattern = self.patterns.entry(kind.to_owned()).or_insert_with(|| {
            let pattern = Regex::new(&format!("^(?:{})$", parameter.strict()));
            pattern.expect("the pattern was validated with the library")
        });
        // `{word}` matches any word, but only one that looks like a value is meant as one.
        let is_value = |text: &str| {
            let is_plain = kind == "word" && text.chars().all(char::is_lowercase);
            pattern.is_match(text) && parameter.parse(text).is_ok() && !is_plain
        };
        let numbers: Vec<String> = query.terms.iter().map(|(term, _)| term.clone()).collect();
        let mut own = find_values(&query.words, &is_value);
        own.extend(
            own.is_empty()
                .then(|| find_values(&numbers, &is_value))
                .into_iter()
                .flatten(),
        );
        own.retain(|value| {
            kind.contains("message") || kind == "target" || !value.starts_with(['M', 'm'])
        });
        let is_invented = own.len() <= nth;
        let spare = std::iter::once(message)
            .chain(SPARE_VALUES)
            .map(str::to_owned);
        let values: Vec<String> = match own.get(nth) {
            Some(value) => vec![value.clone()],
            None if is_value(message) && kind != "word" => vec![message.to_owned()],
            None => {
                let mut values = find_values(example.get(1..).unwrap_or_default(), &is_value);
                values.extend(spare.skip(1).filter(|candidate| is_value(candidate)));
                values.retain(|value| !value.starts_with('M'));
                values.into_iter().take(MAX_CHOICES).collect()
            }
        };
        let nothing = vec![0.0; query.terms.len()];
        let rate = |value: String| {
            let mut choice = query.choice(value, &nothing);
            if is_invented {
                // An invented value covers a word of the query only by chance.
                let is_context = Some(&*choice.text) == self.context;
                choice.wanted = if is_context {
                    choice.weight * SYNONYM
                } else {
                    0.0
                };
                choice.covers.clone_from(&nothing);
                // People leave out the message if the scenario has only one.
                choice.is_invented = choice.text != message;
            }
            choice
        };
        values.into_iter().map(rate).collect()
    }

    /// Returns the sentences that `expression` of `step` can become.
    ///
    /// They are built word by word, with every combination of the parameters' values. In their
    /// text, a newline precedes each word, so that `inflect` can match the words to the expression.
    fn sentences(&mut self, step: &Step<W>, expression: &str) -> Vec<Choice> {
        let equivalents = self
            .library
            .equivalents
            .exchange_one(&expression.replace('/', " "));
        let literals = equivalents
            .iter()
            .flat_map(|wording| wording.split(' '))
            .filter(|word| !word.contains('{'));
        let mut synonyms: Vec<&str> = literals.filter(|word| !expression.contains(word)).collect();
        synonyms.extend(step.synonyms.iter().map(String::as_str));
        let synonyms = self.query.covered_by(&synonyms.join(" "), SYNONYM);
        let described = self.query.covered_by(&step.doc, STEP_DESCRIPTION);
        let mut sentences = vec![Choice {
            covers: strongest(&synonyms, &described),
            ..Choice::default()
        }];
        let nothing = vec![0.0; synonyms.len()];
        // The weight of the step's literal words that the query does not have.
        let mut unasked = 0.0;
        let fixed = expression.split(' ').filter(|word| !word.contains('{'));
        let fixed = self
            .query
            .covered_by(&fixed.collect::<Vec<_>>().join(" "), 1.0);
        let by_step = strongest(&fixed, &synonyms);
        let mut kinds = Vec::new();
        for word in words_of_expression(expression) {
            let (choices, suffix) = match word {
                Word::Parameter { kind, suffix } => {
                    let nth = kinds.iter().filter(|earlier| **earlier == kind).count();
                    kinds.push(kind);
                    (self.values(step, (kind, nth), &by_step), suffix)
                }
                Word::Literal(words) => {
                    let rate = |form: &&str| self.query.choice(form.replace("(s)", ""), &nothing);
                    let best = words.iter().map(rate).max_by(|one, other| {
                        self.query.score(one).total_cmp(&self.query.score(other))
                    });
                    unasked += best
                        .as_ref()
                        .map_or(0.0, |choice| choice.weight - choice.wanted);
                    // The form of the word depends on the values, so `inflect` chooses it later.
                    let text = words.join("/");
                    (
                        Vec::from_iter(best.map(|choice| Choice { text, ..choice })),
                        "",
                    )
                }
            };
            let longer = sentences.iter().flat_map(|start| {
                choices.iter().map(|next| Choice {
                    text: format!("{}\n{}{suffix}", start.text, next.text),
                    covers: strongest(&start.covers, &next.covers),
                    weight: start.weight + next.weight,
                    wanted: start.wanted + next.wanted,
                    is_invented: start.is_invented || next.is_invented,
                })
            });
            sentences = longer.collect();
        }
        // Each synonym in the query stands for about one word of the step that the query lacks.
        let terms = self.query.terms.iter().zip(synonyms.iter().zip(&fixed));
        let replaced =
            terms.map(|((_, weight), (synonym, fixed))| weight * (synonym - fixed).max(0.0));
        let replaced = replaced.sum::<f64>().min(unasked * SYNONYM);
        for sentence in &mut sentences {
            sentence.wanted += replaced;
        }
        sentences
    }
}

/// A sentence with its score, the index of its step, and the expression that it was built from.
type Rated<'l> = (f64, usize, &'l String, Choice);

/// Rates every sentence of every step against `text`. The best is first.
fn rate<'l, W>(
    library: &'l CompiledLibrary<W>,
    kind: Option<StepKind>,
    text: &str,
    message: Option<&'l MessageName>,
) -> (Query, Vec<Rated<'l>>) {
    let mut search = Search {
        library,
        query: Query::new(library, text),
        context: message.map(MessageName::as_str),
        descriptions: HashMap::new(),
        patterns: HashMap::new(),
    };
    let mut rated = Vec::new();
    for (index, step) in library.steps.iter().enumerate() {
        if kind.is_none_or(|kind| step.allows(kind)) {
            for expression in std::iter::once(&step.expression).chain(&step.aliases) {
                if search.query.contradicts(expression) {
                    continue;
                }
                for sentence in search.sentences(step, expression) {
                    rated.push((search.query.score(&sentence), index, expression, sentence));
                }
            }
        }
    }
    rated.sort_by(|one, other| other.0.total_cmp(&one.0));
    (search.query, rated)
}

/// See [`CompiledLibrary::related`].
pub(super) fn related<W>(library: &CompiledLibrary<W>, kind: StepKind, text: &str) -> Vec<String> {
    let (_, rated) = rate(library, Some(kind), text, None);
    let best = rated.first().map_or(0.0, |(score, ..)| *score);
    let mut seen = HashSet::new();
    rated
        .iter()
        .take_while(|(score, ..)| *score >= MIN_SCORE.max(best * MIN_SHARE_IN_LIST))
        .filter(|(_, step, ..)| seen.insert(*step))
        .take(MAX_RESULTS)
        .map(|(_, step, ..)| example(library, *step, &rated))
        .collect()
}

/// Returns an example of the step with this `index`. If its own example has names that the manifest
/// lacks, the best of the `rated` sentences replaces the first line.
fn example<W>(library: &CompiledLibrary<W>, index: usize, rated: &[Rated<'_>]) -> String {
    let step = &library.steps[index];
    let is_known = |text: &str| {
        let found = library.find_exact(text, |other| other.allows(step.kind));
        matches!(found, Some(Lookup::Match { step, .. }) if step == index)
    };
    let first_line = step.example.lines().next().unwrap_or_default();
    // A custom step has no example.
    let found = first_line.split_once(' ').and_then(|(keyword, own)| {
        let sentences = rated.iter().filter(|(_, step, ..)| *step == index);
        let sentences =
            sentences.map(|(.., expression, sentence)| inflect(expression, &sentence.text));
        let text = std::iter::once(own.to_owned())
            .chain(sentences)
            .find(|text| is_known(text))?;
        Some(format!(
            "{keyword} {text}{}",
            &step.example[first_line.len()..]
        ))
    });
    found.unwrap_or_else(|| format!("{} {}", step.kind, step.expression))
}

/// See [`CompiledLibrary::search`].
pub(super) fn search<W>(
    library: &CompiledLibrary<W>,
    kind: Option<StepKind>,
    text: &str,
    message: Option<&MessageName>,
    is_valid: impl Fn(&Suggestion) -> bool,
) -> Vec<Suggestion> {
    let (query, rated) = rate(library, kind, text, message);
    // A suggestion for a line must be closer to the best than an entry of a list.
    let min_share = kind.map_or(MIN_SHARE_IN_LIST, |_| MIN_SHARE_OF_BEST);
    let mut found: Vec<(f64, &String, Suggestion)> = Vec::new();
    let essentials = Essentials::new(library, &query.words);
    let mut best: f64 = 0.0;
    for (score, step, expression, sentence) in rated {
        if score < MIN_SCORE.max(best * min_share) || found.len() == MAX_RESULTS {
            break;
        }
        // A step appears once, or twice if the same expression has a second reading that is nearly
        // as good.
        let is_repeat = match &*found
            .iter()
            .filter(|(.., earlier)| earlier.step == step)
            .collect::<Vec<_>>()
        {
            [] => false,
            [(first, same, _)] if kind.is_some() => {
                *same != expression || score < first * MIN_SHARE_FOR_REPEAT
            }
            _ => true,
        };
        let suggestion = Suggestion {
            step,
            kind: kind.unwrap_or(library.steps[step].kind),
            text: inflect(expression, &sentence.text),
        };
        let keeps_meaning = kind.is_none()
            || essentials.are_kept_by(&suggestion.text) && query.is_meant_by(&sentence);
        // Of two steps that cover the whole query, the worse one adds something to it.
        let is_tie = |(first, ..): &(f64, _, _)| score >= first * MIN_SHARE_FOR_REPEAT;
        let keeps_meaning = keeps_meaning && (kind.is_none() || found.first().is_none_or(is_tie));
        // A step that drops a part still sets the best score, or an unrelated step would replace it.
        if !is_repeat
            && (keeps_meaning || score > best)
            && found
                .iter()
                .all(|(.., earlier)| earlier.text != suggestion.text)
            && is_valid(&suggestion)
        {
            best = best.max(score);
            if keeps_meaning {
                found.push((score, expression, suggestion));
            }
        }
    }
    found
        .into_iter()
        .map(|(.., suggestion)| suggestion)
        .collect()
}

/// Joins the `words` of a filled-in `expression`, which have one line each. Chooses among forms
/// such as `is/are` and `time(s)` by the number of the nearest value.
fn inflect(expression: &str, words: &str) -> String {
    let words: Vec<(Word<'_>, &str)> = words_of_expression(expression)
        .zip(words.lines().skip(1))
        .collect();
    let is_plural = |(word, text): &(Word<'_>, &str)| {
        let last = text.rsplit(' ').next().unwrap_or_default();
        let is_list = text.contains(" M") || *text == "all messages";
        let is_many = last == "no" || last.parse::<u32>().is_ok_and(|count| count != 1);
        let is_long =
            last.ends_with('s') && text.starts_with(|character: char| character.is_ascii_digit());
        matches!(word, Word::Parameter { .. }).then_some(is_list || is_many || is_long)
    };
    let mut plural = words.iter().find_map(is_plural).unwrap_or(false);
    let inflected = words.iter().map(|word| {
        plural = is_plural(word).unwrap_or(plural);
        let Word::Literal(forms) = &word.0 else {
            return word.1.to_owned();
        };
        let fitting = forms.iter().find(|form| form.ends_with('s') != plural);
        let form = fitting.unwrap_or(&forms[0]);
        form.replace("(s)", if plural { "s" } else { "" })
    });
    inflected.collect::<Vec<_>>().join(" ")
}

/// Returns the longest runs of `words` that `is_value` accepts, from left to right.
fn find_values(words: &[String], is_value: &impl Fn(&str) -> bool) -> Vec<String> {
    let mut values = Vec::new();
    let mut rest = words;
    while !rest.is_empty() {
        let lengths = (1..=rest.len().min(MAX_VALUE_WORDS)).rev();
        let found = lengths
            .map(|length| (length, rest[..length].join(" ")))
            .find(|(_, phrase)| is_value(phrase));
        rest = &rest[found.as_ref().map_or(1, |(length, _)| *length)..];
        values.extend(found.map(|(_, value)| value));
    }
    values
}

/// Splits `text` at the spaces that are outside double quotes.
fn split_words(text: &str) -> Vec<String> {
    let mut is_quoted = false;
    let words = text.split(|letter: char| {
        is_quoted ^= letter == '"';
        letter == ' ' && !is_quoted
    });
    words
        .filter(|word| !word.is_empty())
        .map(str::to_owned)
        .collect()
}

/// Returns whether two stems are equal, apart from a typo or a suffix in a long word.
fn is_same_word(one: &str, other: &str) -> bool {
    one == other || one.len().min(other.len()) > 4 && strsim::jaro_winkler(one, other) > 0.93
}

fn strongest(one: &[f64], other: &[f64]) -> Vec<f64> {
    one.iter()
        .zip(other)
        .map(|(one, other)| one.max(*other))
        .collect()
}

#[cfg(test)]
mod tests {
    use rehearsal_core::ids::{RoleName, StageName};

    use super::*;
    use crate::{Parameters, StepDefinition, StepLibrary};

    fn best(text: &str) -> Option<String> {
        let names = Parameters::new()
            .with("process", ["api", "worker"])
            .with("stage", ["packed", "shipped"])
            .with_description("stage", "shipped", "The courier has the parcel.");
        let kill = StepDefinition::given("the {process} is killed at {stage} of {message}")
            .with_synonyms("dies")
            .run(async |(): &mut (), _: RoleName, _: StageName, _: MessageName| Ok(()));
        let count = StepDefinition::then("{messages} was/were sent {int} time(s)")
            .run(async |(): &mut (), _: Vec<MessageName>, _: u64| Ok(()));
        let library = StepLibrary::new(names)
            .with([kill, count])
            .compile()
            .unwrap();
        let found = library.search(None, text, None, |_| true);
        found.into_iter().next().map(|suggestion| suggestion.text)
    }

    #[test]
    fn finds_a_name_by_its_description() {
        assert_eq!(
            best("the worker dies when the courier gets M2").unwrap(),
            "the worker is killed at shipped of M2"
        );
    }

    #[test]
    fn keeps_the_values_and_agrees_with_their_number() {
        assert_eq!(
            best("we send M1 and M2 twice").unwrap(),
            "M1 and M2 were sent 2 times"
        );
        assert_eq!(best("sends it once").unwrap(), "M1 was sent 1 time");
    }

    #[test]
    fn hint_keeps_the_service_the_message_and_the_frequency() {
        let names = Parameters::new().with("dependency", ["label-store"]);
        let library = StepLibrary::<()>::new(names).compile().unwrap();
        let words = split_words("the label-store breaks for M1 once");
        let essentials = Essentials::new(&library, &words);
        assert!(essentials.are_kept_by("the label-store fails 1 time for M1"));
        for hint in [
            "the worker fails for M1 once",
            "the label-store fails for M10 once",
            "the label-store fails for M1",
        ] {
            assert!(!essentials.are_kept_by(hint), "{hint}");
        }
    }

    #[test]
    fn hint_neither_drops_nor_invents_a_part() {
        let respond = StepDefinition::given("the partner responds with {int}")
            .example("Given the partner responds with 503")
            .with_synonyms("answers")
            .run(async |(): &mut (), _: u64| Ok(()));
        let library = StepLibrary::new(Parameters::new()).with([respond]);
        let library = library.compile().unwrap();
        let hints = |text| library.search(Some(StepKind::Given), text, None, |_| true);
        assert_eq!(hints("the partner answers 429").len(), 1);
        for text in [
            "the partner responds",
            "the partner takes 3s to respond",
            "the partner responds with 429 and a header",
            "the partner never responds with 429",
        ] {
            assert_eq!(hints(text), [], "{text}");
            assert_eq!(library.related(StepKind::Given, text).len(), 1, "{text}");
        }
    }

    #[test]
    fn finds_nothing_for_unrelated_words() {
        assert_eq!(best("the weather is fine"), None);
        assert_eq!(best(""), None);
    }
}
