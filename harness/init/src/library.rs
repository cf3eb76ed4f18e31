//! Recognizes worker libraries in command lines, and assigns queues to their consumers.

use rehearsal_manifest::presets::{Preset, built_in};

use super::InitError;
use super::draft::{Dependency, Draft, Process, Todo};

/// Subcommands of a library's program that do not consume jobs.
const NOT_WORKERS: &[&str] = &["beat", "flower", "inspect", "events", "schema", "install"];

/// Returns the library that a command starts a worker of, and the words after its name.
pub(super) fn detect(args: &[String]) -> Option<(&'static Preset, Vec<&str>)> {
    // A script can run several commands, as in `migrate && celery worker`.
    let commands = args.iter().flat_map(|arg| arg.split_inclusive([';', '\n']));
    let words: Vec<&str> = commands
        .flat_map(|command| command.split([' ', '\t']))
        .collect();
    let is_last = |word: &&str| word.ends_with([';', '\n']) || ["&&", "&", "||"].contains(word);
    words.split_inclusive(is_last).find_map(|command| {
        let trim = |word: &&'_ str| {
            word.trim_matches([';', '\n', '"', '\'', '&', '|', '\\'])
                .is_empty()
        };
        let words: Vec<&str> = command.iter().filter(|word| !trim(word)).copied().collect();
        let words: Vec<&str> = words
            .into_iter()
            .map(|word| word.trim_matches([';', '\n', '"', '\'']))
            .collect();
        let programs: Vec<&str> = words
            .iter()
            .map(|word| word.rsplit('/').next().unwrap_or(word))
            .collect();
        let phrases = built_in()
            .iter()
            .flat_map(|preset| preset.commands.iter().map(move |phrase| (preset, phrase)));
        let found = phrases.filter_map(|(preset, phrase)| {
            let phrase: Vec<&str> = phrase.split(' ').collect();
            let at = programs
                .windows(phrase.len())
                .position(|window| window == phrase)?;
            Some((at + phrase.len(), preset))
        });
        let (end, preset) = found.min_by_key(|(end, _)| *end)?;
        let is_worker =
            words.contains(&"worker") || !words.iter().any(|word| NOT_WORKERS.contains(word));
        is_worker.then(|| (preset, words[end..].to_vec()))
    })
}

/// Returns the queues that a worker's arguments name.
fn named_queues(preset: &Preset, args: &[&str]) -> Vec<String> {
    let has = |form: &str| {
        preset
            .queue_arguments
            .iter()
            .any(|argument| argument == form)
    };
    let takes_many = |option: &str| has(&format!("{option}..."));
    let names_queues = |option: &str| has(option) || takes_many(option);
    let mut lists = Vec::new();
    // The option that the next word belongs to. It is empty for a positional argument.
    let mut option = "";
    for word in args {
        if let Some((name, value)) = word.split_once('=') {
            lists.extend(names_queues(name).then_some(value));
            option = "";
        } else if word.starts_with('-') {
            let is_flag = word.starts_with("--with-") || word.starts_with("-v");
            option = if is_flag { "" } else { word };
        } else {
            lists.extend(names_queues(option).then_some(*word));
            option = if takes_many(option) { option } else { "" };
        }
    }
    // Sidekiq puts a weight after the name, as in `-q mail,2`.
    let is_name =
        |word: &&str| word.parse::<u32>().is_err() && !word.is_empty() && !word.contains('$');
    let names = lists.into_iter().flat_map(|list| list.split(','));
    names.filter(is_name).map(str::to_owned).collect()
}

/// Sets `uses` and `consumes`. `uses` is the value of `--uses`.
///
/// First finds the workers. Then adds each worker's queues to its broker. `consumes` is set last,
/// because a worker names just the broker if it takes all of that broker's queues.
pub(super) fn assign(draft: &mut Draft, uses: Option<&str>) -> Result<(), InitError> {
    let chosen = uses.map(find_preset).transpose()?;
    let mut workers: Vec<(usize, &Preset, Vec<String>)> = Vec::new();
    for (index, process) in draft.processes.iter().enumerate() {
        if let Some((preset, args)) = detect(&process.args) {
            workers.push((index, chosen.unwrap_or(preset), named_queues(preset, &args)));
        }
    }
    if let (Some(preset), true) = (chosen, workers.is_empty()) {
        workers.extend(
            likely_consumers(draft)
                .into_iter()
                .map(|index| (index, preset, Vec::new())),
        );
        if workers.is_empty()
            && let Some(broker) = find_broker(draft, preset, &Process::default())
        {
            draft.dependencies[broker].uses = Some(preset.name.clone());
        }
    }
    // For each dependency: whether it had queues before the loop below added any.
    let declared: Vec<bool> = draft
        .dependencies
        .iter()
        .map(|dependency| !dependency.queues.is_empty())
        .collect();
    let mut assigned = Vec::new();
    for (index, preset, mut queues) in workers {
        // Without a broker, `rehearse init` finds both it and the library in the traffic.
        let Some(broker) = find_broker(draft, preset, &draft.processes[index]) else {
            continue;
        };
        let one = &mut draft.dependencies[broker];
        one.uses = Some(preset.name.clone());
        let library = preset
            .library_for(one.protocol)
            .expect("the broker has a supported protocol");
        if library.has_one_queue() || (queues.is_empty() && declared.get(broker) != Some(&true)) {
            if !library.has_one_queue() && !library.queues.is_empty() {
                draft.processes[index].todos.push(Todo::Check(format!(
                    "the command names no queue; if the worker's settings name any besides {}, \
                     list them all under `dependencies.{}.queues`",
                    library.queues.join(", "),
                    one.name
                )));
            }
            queues = library.queues;
        }
        one.queues.extend(queues.iter().cloned());
        assigned.push((index, broker, queues));
    }
    for (index, broker, queues) in assigned {
        let one = &draft.dependencies[broker];
        let process = &mut draft.processes[index];
        process.consumes =
            if queues.is_empty() || one.queues.iter().all(|queue| queues.contains(queue)) {
                vec![one.name.clone()]
            } else {
                queues
                    .iter()
                    .map(|queue| format!("{}/{}", one.name, one.queue_name(queue)))
                    .collect()
            };
    }
    remove_default_queues(draft);
    Ok(())
}

fn suggests_consumer(name: &str) -> bool {
    name.contains("worker") || name.contains("consumer")
}

fn find_preset(name: &str) -> Result<&'static Preset, InitError> {
    let found = built_in()
        .iter()
        .find(|preset| preset.name == name.replace('_', "-"));
    found.ok_or_else(|| {
        let names: Vec<&str> = built_in()
            .iter()
            .map(|preset| preset.name.as_str())
            .collect();
        InitError::new(
            format!("unknown library `{name}` in `--uses`"),
            format!("use one of: {}", names.join(", ")),
        )
    })
}

/// Returns the dependency that most likely holds the jobs of `worker`.
fn find_broker(draft: &Draft, preset: &Preset, worker: &Process) -> Option<usize> {
    let protocols = preset.protocols();
    // The lowest rank wins, and `false` sorts first. In order of importance, a broker has queues,
    // has a name such as `broker`, is named after the library, and is not a cache. Its protocol
    // breaks a tie. The names of the worker's variables that refer to it count as names too.
    let rank = |one: &Dependency| {
        let names = worker
            .environment
            .iter()
            .filter(|(_, value)| one.occurs_in(value));
        let names: Vec<String> = names.map(|(name, _)| name.to_lowercase()).collect();
        let is_named =
            |word: &str| one.name.contains(word) || names.iter().any(|name| name.contains(word));
        let is_broker = ["broker", "queue", "transport"].into_iter().any(is_named);
        let is_other = one.name.contains("cache");
        let order = ["amqp", "sqs", "redis"]
            .iter()
            .position(|protocol| *protocol == one.protocol);
        (
            one.queues.is_empty(),
            !is_broker,
            !is_named(&preset.name),
            is_other,
            order.unwrap_or(usize::MAX),
        )
    };
    let candidates = draft
        .dependencies
        .iter()
        .enumerate()
        .filter(|(_, dependency)| {
            protocols.contains(&dependency.protocol)
                && dependency
                    .uses
                    .as_ref()
                    .is_none_or(|name| *name == preset.name)
        });
    candidates
        .min_by_key(|(_, dependency)| rank(dependency))
        .map(|(index, _)| index)
}

/// Returns the only process, or the processes whose names suggest a consumer.
fn likely_consumers(draft: &Draft) -> Vec<usize> {
    let own = draft
        .processes
        .iter()
        .enumerate()
        .filter(|(_, process)| !process.is_unproxied);
    let mut own: Vec<(usize, &Process)> = own.collect();
    if own.len() > 1 {
        own.retain(|(_, process)| suggests_consumer(&process.name));
    }
    own.into_iter().map(|(index, _)| index).collect()
}

/// Removes the queues that a preset declares by itself.
fn remove_default_queues(draft: &mut Draft) {
    for one in &mut draft.dependencies {
        let preset = one.uses.as_deref().and_then(|name| find_preset(name).ok());
        let library = preset.and_then(|preset| preset.library_for(one.protocol));
        if library.is_some_and(|library| one.queues.iter().eq(&library.queues)) {
            one.queues.clear();
        }
    }
}
