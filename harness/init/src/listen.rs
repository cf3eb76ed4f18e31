//! Finds the port on which a process listens, if its description names it.

use std::sync::LazyLock;

use regex::Regex;

use super::draft::{Draft, Listens, has_placeholder};

static LOCAL_URL: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r#"\b(?:curl|wget|urlopen|fetch)\b.*?(?:localhost|127\.0\.0\.1|0\.0\.0\.0)(?::(\d+)(/[^\s"';|)]*)?|(/[^\s"';|)]*))"#)
        .expect("the pattern is valid")
});

/// Returns the port and path of an HTTP health check.
pub(super) fn health_check(command: &str) -> Option<(u16, String)> {
    let found = LOCAL_URL.captures(command)?;
    let port = found
        .get(1)
        .map_or(Some(80), |port| port.as_str().parse().ok())?;
    let path = found
        .get(2)
        .or(found.get(3))
        .map_or("/", |path| path.as_str());
    Some((port, path.replace('$', "$$")))
}

/// Returns the fixed port in `command`, as in `-p 3000`, `--bind 0.0.0.0:8000` or `runserver 8000`.
pub(super) fn named_port(command: &str) -> Option<u16> {
    if command.contains("PORT") {
        return None;
    }
    let words: Vec<&str> = command
        .split([' ', '='])
        .map(|word| word.trim_matches(['"', '\'']))
        .collect();
    let port = |pair: &[&str]| {
        // Any other option with an address, such as `--redis localhost:6379`, can name another server.
        let is_own = |host: &str| match pair[0] {
            "-b" | "--bind" | "--listen" | "-listen" | "--http" | "--addr" | "-addr" | "-S"
            | "runserver" => true,
            option => host.ends_with("0.0.0.0") || host.is_empty() && !option.contains("metrics"),
        };
        match pair[1].rsplit_once(':') {
            Some((host, port)) => is_own(host).then_some(port),
            None => matches!(
                pair[0],
                "-p" | "--port" | "-port" | "--server.port" | "runserver"
            )
            .then_some(pair[1]),
        }?
        .parse()
        .ok()
    };
    words.windows(2).filter_map(port).find(|port| *port != 0)
}

/// Makes the process at `index` listen, because it receives the submit requests.
pub(super) fn make_entry_point(draft: &mut Draft, index: usize) {
    let process = &mut draft.processes[index];
    // `rehearse init` replaces an assigned port with the one that the process asks for.
    let port = named_port(&process.args.join(" "));
    process
        .listens
        .get_or_insert(port.map_or(Listens::Assigned, Listens::Fixed));
    // `--env 'PORT=${port}'` applies to all processes, but few of them listen.
    for (other, process) in draft.processes.iter_mut().enumerate() {
        let has_port = process.listens == Some(Listens::Assigned);
        let needs_port = other == index
            || process.is_unproxied
            || process.args.iter().any(|arg| has_placeholder(arg));
        if has_port && !needs_port {
            process.listens = None;
            process
                .environment
                .retain(|_, value| !has_placeholder(value));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_only_the_port_on_which_a_command_listens() {
        for (command, port) in [
            ("python3 server.py 70 --port 8000", Some(8000)),
            ("uvicorn shop:app --port=8000", Some(8000)),
            ("gunicorn shop:app -b 127.0.0.1:8001", Some(8001)),
            ("puma -b tcp://0.0.0.0:3000", Some(3000)),
            ("manage.py runserver 8002", Some(8002)),
            ("api --redis localhost:6379 --addr :8080", Some(8080)),
            ("api --redis redis://cache:6379 --metrics :9100", None),
            ("serve -p $PORT", None),
            ("serve --port 0", None),
        ] {
            assert_eq!(named_port(command), port, "{command}");
        }
    }
}
