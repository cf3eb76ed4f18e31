//! Finds the setting that chooses a process's port, and lets the harness assign that port.

use std::sync::LazyLock;

use regex::Regex;

use super::draft::{Draft, Listens, Process, Todo};

static LOCAL_URL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"\b(?:curl|wget|urlopen|fetch)\b.*?(?:localhost|127\.0\.0\.1|0\.0\.0\.0)(?::(\d+)(/[^\s"';|)]*)?|(/[^\s"';|)]*))"#)
        .expect("the pattern is valid")
});
/// Matches a port in a command line, with the text before it.
static PORT_OPTION: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"((?:^|[\s=/])(?:0\.0\.0\.0|127\.0\.0\.1|localhost|\[::\]|\*|0)?:|(?:-p|-port|runserver)[ =])(\d+)\b")
        .expect("the pattern is valid")
});

/// Returns the port and path of an HTTP health check.
pub(super) fn health_check(command: &str) -> Option<(u16, String)> {
    let found = LOCAL_URL.captures(command)?;
    let port = found
        .get(1)
        .map_or(Some(80), |it| it.as_str().parse().ok())?;
    let path = found.get(2).or(found.get(3)).map_or("/", |it| it.as_str());
    Some((port, path.replace('$', "$$")))
}

pub(super) fn has_placeholder(text: &str) -> bool {
    text.contains("${port}") || text.contains("${listen}")
}

/// Replaces `port` with a placeholder. If no argument or variable sets it, the port is fixed.
pub(super) fn on_port(process: &mut Process, port: u16) {
    let port_text = port.to_string();
    let replace = |text: &str| {
        let replaced = PORT_OPTION.replace_all(text, |found: &regex::Captures<'_>| {
            let port = if found[2] == port_text {
                "${port}"
            } else {
                &found[2]
            };
            format!("{}{port}", &found[1])
        });
        // Only a whole value is replaced, because a URL may point to the process itself.
        match replaced.as_ref() {
            "0.0.0.0:${port}" | ":${port}" => "${listen}".to_owned(),
            other => other.to_owned(),
        }
    };
    for word in &mut process.args {
        *word = if *word == port_text {
            "${port}".to_owned()
        } else {
            replace(word)
        };
    }
    let mut is_set = process.args.iter().any(|it| has_placeholder(it));
    for (name, value) in &mut process.environment {
        let upper = name.to_uppercase();
        // Other names, such as `APP_PORT`, often hold the published port and are not read.
        let is_own = ["HTTP_PORT", "LISTEN_PORT", "SERVER_PORT"]
            .iter()
            .any(|it| upper.ends_with(it));
        if *value == port_text && (upper == "PORT" || is_own) {
            "${port}".clone_into(value);
        } else if ["LISTEN", "BIND", "ADDR", "ADDRESS", "URLS"]
            .iter()
            .any(|it| upper.ends_with(it))
        {
            *value = replace(value);
        }
        is_set |= has_placeholder(value);
    }
    process.listens = Some(if is_set {
        Listens::Assigned
    } else {
        Listens::Fixed(port)
    });
}

/// Makes the process at `index` listen, because it receives the submit requests.
pub(super) fn make_entry_point(draft: &mut Draft, index: usize) {
    let process = &mut draft.processes[index];
    let line = process.args.join(" ");
    let in_command = PORT_OPTION
        .captures(&line)
        .filter(|_| !has_placeholder(&line));
    // A port in the command wins over a variable that the source code seems to read.
    if process.listens.is_none() || (in_command.is_some() && process.needs.is_none()) {
        let in_command = in_command.map(|it| it[2].to_owned());
        let port = in_command.or_else(|| process.environment.get("PORT").cloned());
        if let Some(port) = port.and_then(|it| it.parse().ok()) {
            on_port(process, port);
        } else {
            process
                .environment
                .insert("PORT".to_owned(), "${port}".to_owned());
            process.listens = Some(Listens::Assigned);
            process.todos.push(Todo::Check(
                "found no port, so PORT was added; if the process ignores it, pass `${port}` \
                 another way, or set `listens` to the process's fixed port"
                    .to_owned(),
            ));
        }
    }
    // Processes that share source files or `--env` all seem to read `PORT`, but few of them listen.
    for (other, process) in draft.processes.iter_mut().enumerate() {
        let is_certain =
            process.needs.is_some() || process.args.iter().any(|it| has_placeholder(it));
        if other == index || is_certain || process.listens.take().is_none() {
            continue;
        }
        process
            .environment
            .retain(|_, value| !has_placeholder(value));
        process.todos.push(Todo::Check(
            "assumed not to listen; if it does, add `listens: true` and pass it `${port}`"
                .to_owned(),
        ));
    }
}
