//! The phrases that mean the same in every step. `docs/reference/steps.md` lists them.

use rehearsal_manifest::{Manifest, built_in_totals};

const GROUPS: &[&[&str]] = &[
    // Tense and number.
    &["is", "are", "was", "were", "has been", "have been", "gets"],
    &["has reached", "reached", "reaches", "reach"],
    &[
        "finished",
        "finishes",
        "finish",
        "has finished",
        "ends up",
        "ends",
    ],
    &["made", "makes"],
    &["received", "receives", "has received", "got", "saw"],
    &["exited", "exits"],
    &["logged", "logs"],
    &["did not", "does not", "do not"],
    &["not", "never"],
    // Synonyms.
    &[
        "is killed",
        "was killed",
        "crashes",
        "crashed",
        "dies",
        "died",
    ],
    &["is restarted", "restarts"],
    &["is stopped", "stops"],
    &["is started", "starts"],
    &["goes down", "is down", "is unavailable"],
    &["recovers", "comes back", "is back"],
    &["is submitted", "is enqueued", "arrives"],
    &[
        "responds with",
        "returns",
        "answers with",
        "answers",
        "always responds with",
        "always returns",
    ],
    &["exited with code 0", "exits cleanly", "exited cleanly"],
    &["with code", "with status", "with exit code"],
    &["is in", "ends up in", "is moved to", "goes to", "lands in"],
    &["are in", "end up in", "are moved to", "go to", "land in"],
    &["dead-letter queue", "dead letter queue", "DLQ"],
    &["in the dead-letter queue", "dead-lettered"],
    &["on every attempt", "every time", "each time", "both times"],
    &["exactly once", "only once", "once"],
    &["each message", "every message", "all messages"],
    &["of", "for"],
    &["respond for", "respond to"],
    &["no message is", "nothing is"],
    &["sent 0 times to", "not sent to", "not published to"],
    &["received no requests", "was not called"],
    &["in queue", "in the queue"],
    // Numbers.
    &["1", "one"],
    &["2", "two"],
    &["3", "three"],
    &["4", "four"],
    &["5", "five"],
];

/// Returns the fixed groups, and the ways to write each total, queue and process of the manifest.
pub(super) fn groups(manifest: &Manifest) -> Vec<Vec<String>> {
    let fixed = GROUPS
        .iter()
        .map(|group| group.iter().map(ToString::to_string).collect());
    let totals = manifest.totals.keys().map(String::as_str);
    let totals = totals.chain(built_in_totals::ALL.iter().copied());
    let queues = manifest
        .queues()
        .map(|(_, name)| vec![format!("queue {name}"), format!("{name} queue")]);
    let instances = manifest.processes.keys().map(|name| {
        let forms = [
            "instances of the NAME run",
            "instances of the NAME are running",
            "NAMEs run",
            "NAMEs are running",
            "NAMEs",
        ];
        forms
            .map(|form| form.replace("NAME", name.as_str()))
            .to_vec()
    });
    let names = totals
        .filter_map(forms_of_total)
        .chain(queues)
        .chain(instances);
    fixed.chain(names).collect()
}

/// Returns the forms of a name that has a plural noun: its singular, and a sentence if a participle
/// follows. `attempts started` is also `attempt started` and `attempts are started`.
fn forms_of_total(name: &str) -> Option<Vec<String>> {
    let words: Vec<&str> = name.split(' ').collect();
    let noun = words.iter().position(|word| word.ends_with('s'))?;
    let with = |form: &str| {
        [&words[..noun], &[form], &words[noun + 1..]]
            .concat()
            .join(" ")
    };
    let plural = words[noun];
    let singular = words[noun].strip_suffix('s')?;
    let mut forms = vec![name.to_owned(), with(singular)];
    if words.get(noun + 1).is_some_and(|word| word.ends_with("ed")) {
        forms.extend([
            with(&format!("{plural} are")),
            with(&format!("{singular} is")),
        ]);
    }
    Some(forms)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn derives_the_forms_of_a_total() {
        let forms = |name| forms_of_total(name).map(|forms| forms.join(", "));
        assert_eq!(forms("dead letters").unwrap(), "dead letters, dead letter");
        assert_eq!(
            forms("jobs failed").unwrap(),
            "jobs failed, job failed, jobs are failed, job is failed"
        );
        assert_eq!(forms("completed"), None);
    }

    #[test]
    fn reference_lists_every_group() {
        let page = std::fs::read_to_string("../../docs/reference/steps.md").unwrap();
        for group in GROUPS {
            let row = format!("`{}`", group.join("`, `"));
            assert!(page.contains(&row), "steps.md lacks {row}");
        }
    }
}
