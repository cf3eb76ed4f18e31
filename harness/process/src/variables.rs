//! Builds the environment of a process. It consists of a few variables inherited from the harness,
//! the variables set in the manifest, and the run ID.

use std::collections::BTreeMap;
use std::ffi::{OsStr, OsString};
use std::path::PathBuf;

use rehearsal_core::ids::RunId;

/// The variable that passes the run ID to every process and its descendants.
pub const RUN_ID_VARIABLE: &str = "REHEARSE_RUN_ID";

/// The variables that processes inherit from the harness, because programs commonly need them.
/// Credentials and settings such as `HTTP_PROXY` are excluded, because a process must only connect
/// to the harness's own proxies.
const ALLOWED: [&str; 13] = [
    "PATH",
    "HOME",
    "USER",
    "LOGNAME",
    "SHELL",
    "LANG",
    "LANGUAGE",
    "TZ",
    "TZDIR",
    "TERM",
    "TMPDIR",
    "LD_LIBRARY_PATH",
    "SSL_CERT_FILE",
];

/// Environment variables, by name.
pub type Variables = BTreeMap<OsString, OsString>;

/// The variable from which every JVM reads options.
pub const JAVA_OPTIONS: &str = "JAVA_TOOL_OPTIONS";

/// Sets one of the user's variables. It replaces the harness's value, except that Java options are joined.
pub fn override_variable(variables: &mut Variables, name: &str, value: &str) {
    let mut value = OsString::from(value);
    // The JVM uses the last value of an option, and only our trust store has the proxies' certificate.
    if name == JAVA_OPTIONS
        && let Some(own) = variables.get(OsStr::new(name))
    {
        value.extend([OsStr::new(" "), own]);
    }
    variables.insert(name.into(), value);
}

/// Returns the harness's directory in the user's cache, as the XDG specification places it.
pub fn cache_directory(variables: &Variables) -> Option<PathBuf> {
    let get = |name| {
        let path = variables.get(OsStr::new(name)).map(PathBuf::from);
        path.filter(|path| path.is_absolute())
    };
    let base = get("XDG_CACHE_HOME").or_else(|| Some(get("HOME")?.join(".cache")))?;
    Some(base.join("rehearse"))
}

/// Returns whether processes inherit this variable from the harness.
pub fn is_allowed(name: &OsStr) -> bool {
    name.to_str()
        .is_some_and(|name| ALLOWED.contains(&name) || name.starts_with("LC_"))
}

/// Merges the allowed inherited variables, the configured variables and the run ID, in increasing
/// order of precedence.
pub(crate) fn compose(
    inherited: impl IntoIterator<Item = (OsString, OsString)>,
    configured: &Variables,
    run: &RunId,
) -> Variables {
    let mut variables: Variables = inherited
        .into_iter()
        .filter(|(name, _)| is_allowed(name))
        .collect();
    variables.extend(configured.clone());
    variables.insert(RUN_ID_VARIABLE.into(), run.as_str().into());
    variables
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(pairs: &[(&str, &str)]) -> Variables {
        pairs
            .iter()
            .map(|(name, value)| (name.into(), value.into()))
            .collect()
    }

    #[test]
    fn excludes_proxy_settings_and_credentials() {
        let inherited = variables(&[
            ("PATH", "/bin"),
            ("LC_ALL", "C"),
            ("HTTP_PROXY", "http://proxy"),
            ("https_proxy", "http://proxy"),
            ("AWS_SECRET_ACCESS_KEY", "secret"),
            ("REHEARSE_RUN_ID", "another"),
        ]);
        let configured = variables(&[("PATH", "/opt/bin"), ("LISTEN", "127.0.0.1:1")]);
        let composed = compose(inherited, &configured, &RunId::new("r1"));
        let expected = variables(&[
            ("PATH", "/opt/bin"),
            ("LC_ALL", "C"),
            ("LISTEN", "127.0.0.1:1"),
            ("REHEARSE_RUN_ID", "r1"),
        ]);
        assert_eq!(composed, expected);
    }

    #[test]
    fn only_java_options_are_joined() {
        for (name, expected) in [(JAVA_OPTIONS, "theirs ours"), ("AWS_REGION", "theirs")] {
            let mut variables = Variables::from([(name.into(), "ours".into())]);
            override_variable(&mut variables, name, "theirs");
            assert_eq!(variables[OsStr::new(name)], expected);
        }
    }
}
