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

/// Makes the process at `index` listen, because it receives the submit requests.
pub(super) fn make_entry_point(draft: &mut Draft, index: usize) {
    // `rehearse init` replaces this with the port that the process asks for.
    draft.processes[index]
        .listens
        .get_or_insert(Listens::Assigned);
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
