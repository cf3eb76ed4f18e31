//! Renders the results of mutation testing as a self-contained HTML page. The page shows how many
//! mutants were caught, and which scenario caught which mutant.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::mutant::{Mark, MutantKind};
use super::results::{MutantResult, Results};
use super::summary::Summary;

const STYLE: &str = "\
:root{color-scheme:light dark;font:14px/1.4 system-ui,sans-serif}\
body{margin:2rem auto;max-width:80rem;padding:0 1rem}\
table{border-collapse:collapse}td,th{padding:.2rem .5rem;text-align:left;vertical-align:top;\
border-bottom:1px solid #8884}\
.matrix td,.matrix th{padding:1px;border:0}.matrix td.n,.matrix th.n{padding-right:.5rem;white-space:nowrap;\
max-width:28rem;overflow:hidden;text-overflow:ellipsis}\
.c{display:inline-block;width:.8rem;height:.8rem;border-radius:2px;background:#8882}\
.caught-by-rule{background:#176b3a}.caught,.effective{background:#35a55f}.timed-out{background:#d79a12}\
.missed,.vacuous{background:#c0392b}.untested{background:#888}\
.wide{overflow-x:auto}small{opacity:.75}";

pub(super) fn page(results: &Results) -> String {
    let system = escape(&results.system);
    let summary = Summary { results };
    let mut page = format!(
        "<!doctype html><html lang=\"en\"><meta charset=\"utf-8\">\
         <meta name=\"viewport\" content=\"width=device-width\">\
         <title>Mutation test results for {system}</title><style>{STYLE}</style>\
         <h1>Mutation test results for {system}</h1><p>{}</p>",
        escape(summary.score().trim())
    );
    for gap in &results.incomplete {
        let _ = write!(page, "<p><strong>{}</strong></p>", escape(gap));
    }
    page += "<p>";
    for mark in Mark::ALL {
        let _ = write!(
            page,
            "<span class=\"c {}\"></span> {mark} &nbsp; ",
            class(mark)
        );
    }
    page += "</p>";
    let scenario_names = scenario_names(results);
    score(&mut page, results);
    scenario_table(&mut page, results, &scenario_names);
    for kind in MutantKind::ALL {
        matrix(&mut page, results, kind, &scenario_names);
    }
    if !results.unused.is_empty() {
        page += "<h2>Manifest entries that no scenario uses</h2><ul>";
        for (heading, names) in &results.unused {
            let _ = write!(
                page,
                "<li>{}: {}</li>",
                escape(heading),
                escape(&names.join(", "))
            );
        }
        page += "</ul>";
    }
    page += "</html>\n";
    page
}

/// Escapes text for an element or a double-quoted attribute.
fn escape(text: &str) -> String {
    rehearsal_core::escape::html(text).replace('"', "&quot;")
}

/// Returns the name of each scenario that ran, keyed by its location (`FILE:LINE`).
fn scenario_names(results: &Results) -> BTreeMap<&str, &str> {
    let runs = results.mutants.iter().flat_map(|one| &one.runs);
    runs.map(|one| (one.scenario.as_str(), one.name.as_str()))
        .collect()
}

fn score(page: &mut String, results: &Results) {
    *page += "<h2>Score</h2><table><tr><th><th>tested<th>caught by rule<th>caught by scenario\
        <th>timed out<th>missed or vacuous<th>untested<th>seconds</tr>";
    for kind in MutantKind::ALL {
        let mutants: Vec<&MutantResult> = results_of_kind(results, kind).collect();
        if mutants.is_empty() {
            continue;
        }
        let count = |marks: &[Mark]| {
            mutants
                .iter()
                .filter(|one| marks.contains(&one.mark))
                .count()
        };
        let duration: f64 = mutants.iter().map(|one| seconds(one)).sum();
        let _ = write!(
            page,
            "<tr><th>{}<td>{}<td>{}<td>{}<td>{}<td>{}<td>{}<td>{duration:.1}</tr>",
            kind.plural(),
            mutants.len(),
            count(&[Mark::CaughtByRule]),
            count(&[Mark::Caught, Mark::Effective]),
            count(&[Mark::TimedOut]),
            count(&[Mark::Missed, Mark::Vacuous]),
            count(&[Mark::Untested]),
        );
    }
    *page += "</table>";
}

/// Renders a table of how many mutants each scenario caught, and how many it alone caught.
fn scenario_table(page: &mut String, results: &Results, scenario_names: &BTreeMap<&str, &str>) {
    let mut counts: BTreeMap<&str, (usize, usize, usize)> = BTreeMap::new();
    let mutants_only = results.mutants.iter().filter(|one| !one.kind.is_control());
    for mutant in mutants_only {
        let caught_by: Vec<&str> = mutant
            .runs
            .iter()
            .filter(|one| matches!(one.mark, Mark::CaughtByRule | Mark::Caught))
            .map(|one| one.scenario.as_str())
            .collect();
        for tested in &mutant.runs {
            let entry = counts.entry(tested.scenario.as_str()).or_default();
            entry.0 += 1;
            entry.1 += usize::from(caught_by.contains(&tested.scenario.as_str()));
            entry.2 += usize::from(caught_by == [tested.scenario.as_str()]);
        }
    }
    if counts.is_empty() {
        return;
    }
    *page += "<h2>Mutants caught by each scenario</h2><table><tr><th>#<th>scenario<th>tested<th>caught<th>caught only here</tr>";
    for (number, (scenario, name)) in scenario_names.iter().enumerate() {
        let Some((tested, caught, unique)) = counts.get(scenario) else {
            continue;
        };
        let _ = write!(
            page,
            "<tr><td>{}<td>{} <small>{}</small><td>{tested}<td>{caught}<td>{unique}</tr>",
            number + 1,
            escape(name),
            escape(scenario)
        );
    }
    *page += "</table>";
}

fn matrix(
    page: &mut String,
    results: &Results,
    kind: MutantKind,
    scenario_names: &BTreeMap<&str, &str>,
) {
    let mutants: Vec<&MutantResult> = results_of_kind(results, kind).collect();
    if mutants.is_empty() {
        return;
    }
    // Show only the scenarios that ran with a mutant of this kind.
    let used: Vec<(usize, &&str)> = scenario_names
        .keys()
        .enumerate()
        .filter(|(_, scenario)| {
            mutants
                .iter()
                .any(|one| one.runs.iter().any(|run| run.scenario == ***scenario))
        })
        .collect();
    let _ = write!(page, "<h2>{}</h2>", kind.plural());
    if !kind.is_control() {
        *page += "<div class=\"wide\"><table class=\"matrix\"><tr><th class=\"n\">";
        for (number, scenario) in &used {
            let _ = write!(
                page,
                "<th><small title=\"{}\">{}</small>",
                escape(scenario),
                number + 1
            );
        }
        *page += "</tr>";
        for mutant in &mutants {
            let _ = write!(page, "<tr><td class=\"n\">{}", escape(&mutant.name));
            for (_, scenario) in &used {
                let run = mutant.runs.iter().find(|one| one.scenario == ***scenario);
                let _ = match run {
                    Some(run) => write!(
                        page,
                        "<td><span class=\"c {}\" title=\"{}: {}, {:.1} s. {}\"></span>",
                        class(run.mark),
                        escape(&run.name),
                        run.mark,
                        run.duration.as_secs_f64(),
                        escape(&run.message())
                    ),
                    None => write!(page, "<td>"),
                };
            }
            *page += "</tr>";
        }
        *page += "</table></div>";
    }
    *page += "<table><tr><th><th>mutant<th>scenario and result<th>seconds</tr>";
    for mutant in mutants {
        let result_html = match (&mutant.untested_reason, mutant.best()) {
            (Some(reason), _) => escape(reason),
            (None, Some(best)) => format!(
                "{} <small>{}</small>",
                escape(&best.scenario),
                escape(&best.message())
            ),
            (None, None) => String::new(),
        };
        let _ = write!(
            page,
            "<tr><td><span class=\"c {}\" title=\"{}\"></span><td>{}<br><small>{}</small><td>{result_html}\
             <td>{:.1}</tr>",
            class(mutant.mark),
            mutant.mark,
            escape(&mutant.name),
            escape(&mutant.description),
            seconds(mutant)
        );
    }
    *page += "</table>";
}

fn results_of_kind(results: &Results, kind: MutantKind) -> impl Iterator<Item = &MutantResult> {
    let mutants = results.mutants.iter();
    mutants.filter(move |one| one.kind == kind)
}

fn seconds(mutant: &MutantResult) -> f64 {
    mutant
        .runs
        .iter()
        .map(|one| one.duration.as_secs_f64())
        .sum()
}

fn class(mark: Mark) -> &'static str {
    match mark {
        Mark::CaughtByRule => "caught-by-rule",
        Mark::Caught => "caught",
        Mark::TimedOut => "timed-out",
        Mark::Missed => "missed",
        Mark::Effective => "effective",
        Mark::Vacuous => "vacuous",
        Mark::Untested => "untested",
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::super::detection::Detection;
    use super::super::results::MutantRun;
    use super::*;

    #[test]
    fn renders_catches_and_escapes_text() {
        let run = |scenario: &str, mark, detection| MutantRun {
            scenario: scenario.to_owned(),
            name: format!("of {scenario}"),
            fingerprint: String::new(),
            mark,
            verdict: "failed".to_owned(),
            detection,
            error: None,
            duration: Duration::from_millis(1500),
        };
        let detection = Some(Detection::Scenario {
            message: "2 > 1 & <b>".to_owned(),
        });
        let results = Results {
            incomplete: Vec::new(),
            not_applicable: Vec::new(),
            system: "a<b".to_owned(),
            baseline: [(0, true), (1, true)].into(),
            mutants: vec![MutantResult {
                kind: MutantKind::Protocol,
                name: "the worker repeats".to_owned(),
                description: "twice".to_owned(),
                mark: Mark::Caught,
                untested_reason: None,
                runs: vec![
                    run("a.feature:3", Mark::Caught, detection),
                    run("a.feature:9", Mark::Missed, None),
                ],
            }],
            unused: vec![("stages".to_owned(), vec!["x".to_owned()])],
            duration: Duration::from_secs(3),
        };
        let page = page(&results);
        assert!(page.contains("Mutation test results for a&lt;b"));
        assert!(page.contains("2 &gt; 1 &amp; &lt;b&gt;") && !page.contains("<b>"));
        assert!(
            page.contains("a.feature:3</small><td>1<td>1<td>1"),
            "{page}"
        );
        assert!(
            page.contains("a.feature:9</small><td>1<td>0<td>0"),
            "{page}"
        );
        assert!(page.contains("class=\"c missed\"") && page.contains("<td>3.0</tr>"));
        assert!(page.contains("stages: x"));
    }
}
