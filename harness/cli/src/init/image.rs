//! Finds the default command of an image, from Docker or from its Dockerfile.

use std::fs;
use std::path::Path;
use std::process::Command;

use rehearsal_manifest::split_command;
use serde_json::Value;

use super::compose::Build;

/// The entry point and the command of an image.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct ImageCommand {
    pub(super) entrypoint: Vec<String>,
    pub(super) command: Vec<String>,
}

/// Inspects a local image with `docker image inspect`.
pub(super) fn inspect(image: &str) -> Option<ImageCommand> {
    let output = Command::new("docker")
        .args(["image", "inspect", "--format", "{{json .Config}}", image])
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    let config: Value = serde_json::from_slice(&output.stdout).ok()?;
    let words = |key: &str| -> Vec<String> {
        let words = config.get(key).and_then(Value::as_array);
        let words = words.into_iter().flatten();
        words
            .filter_map(|word| word.as_str().map(str::to_owned))
            .collect()
    };
    Some(ImageCommand {
        entrypoint: words("Entrypoint"),
        command: words("Cmd"),
    })
}

/// Reads the entry point and command from the last stage of a Dockerfile.
pub(super) fn from_dockerfile(build: &Build) -> Option<ImageCommand> {
    let file = build.dockerfile.as_deref().unwrap_or("Dockerfile");
    let text = fs::read_to_string(Path::new(&build.context).join(file)).ok()?;
    let mut image_command = ImageCommand::default();
    let joined = text.replace("\\\r\n", " ").replace("\\\n", " ");
    for line in joined.lines().map(str::trim) {
        let (instruction, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        match instruction.to_ascii_uppercase().as_str() {
            "FROM" => image_command = ImageCommand::default(),
            "ENTRYPOINT" => image_command.entrypoint = words(rest),
            "CMD" => image_command.command = words(rest),
            _ => {}
        }
    }
    Some(image_command)
}

/// Splits the argument of `CMD` or `ENTRYPOINT` into words. The argument is either a JSON array or
/// a shell command.
fn words(rest: &str) -> Vec<String> {
    if let Ok(words) = serde_json::from_str(rest.trim()) {
        return words;
    }
    // Avoid the shell if possible, so that signals reach the program directly.
    let simple = !rest.contains(['|', '&', ';', '<', '>', '$', '`', '*']);
    match split_command(rest.trim()) {
        Ok(words) if simple => words,
        _ => vec![
            "/bin/sh".to_owned(),
            "-c".to_owned(),
            rest.trim().to_owned(),
        ],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_last_dockerfile_stage() {
        let directory = tempfile::tempdir().unwrap();
        let text = "FROM a\nCMD [\"no\"]\nFROM b\nRUN x \\\n  && CMD\nENTRYPOINT [\"python3\"]\nCMD worker.py --fast\n";
        fs::write(directory.path().join("Dockerfile"), text).unwrap();
        let build = Build {
            context: directory.path().to_owned(),
            ..Build::default()
        };
        let start = from_dockerfile(&build).unwrap();
        assert_eq!(start.entrypoint, ["python3"]);
        assert_eq!(start.command, ["worker.py", "--fast"]);
        assert_eq!(words("a && b"), ["/bin/sh", "-c", "a && b"]);
    }
}
