//! Finds the default command and the ports of an image, from Docker or from its Dockerfile.

use std::collections::BTreeMap;
use std::process::Command;

use rehearsal_manifest::split_command;
use serde_json::Value;

use super::compose::{Build, parse_port, strings};

#[derive(Clone, Debug, Default)]
pub(super) struct ImageConfig {
    /// The image that a Dockerfile starts from.
    pub(super) base: String,
    pub(super) entrypoint: Vec<String>,
    pub(super) command: Vec<String>,
    pub(super) ports: Vec<u16>,
}

/// Inspects a local image with `docker image inspect`.
pub(super) fn inspect(image: &str) -> Option<ImageConfig> {
    let output = Command::new("docker")
        .args([
            "image",
            "inspect",
            "--format",
            "{{json .Config}}",
            "--",
            image,
        ])
        .output()
        .ok()
        .filter(|output| output.status.success())?;
    let config: Value = serde_json::from_slice(&output.stdout).ok()?;
    let ports = config["ExposedPorts"].as_object().into_iter().flatten();
    Some(ImageConfig {
        base: String::new(),
        entrypoint: strings(&config["Entrypoint"]),
        command: strings(&config["Cmd"]),
        ports: ports.filter_map(|(port, _)| parse_port(port)).collect(),
    })
}

/// Reads the target stage of a Dockerfile, or its last stage.
pub(super) fn from_dockerfile(build: &Build) -> Option<ImageConfig> {
    let file = build.dockerfile.as_deref().unwrap_or("Dockerfile");
    let read = || rehearsal_core::text::read(&build.context.join(file)).ok();
    let text = build.inline.clone().or_else(read)?;
    let joined = text.replace("\\\n", " ");
    let mut stages: BTreeMap<&str, ImageConfig> = BTreeMap::new();
    let mut stage = "";
    for line in joined.lines().map(str::trim) {
        let (instruction, rest) = line.split_once(char::is_whitespace).unwrap_or((line, ""));
        let config = stages.entry(stage).or_default();
        match instruction.to_ascii_uppercase().as_str() {
            "FROM" => {
                let mut words = rest
                    .split_whitespace()
                    .filter(|word| !word.starts_with("--"));
                let base = words.next().unwrap_or_default();
                let inherited = stages.get(base).cloned().unwrap_or_else(|| ImageConfig {
                    base: base.to_owned(),
                    ..ImageConfig::default()
                });
                stage = words.nth(1).unwrap_or_default();
                stages.insert(stage, inherited);
            }
            "ENTRYPOINT" => config.entrypoint = words(rest),
            "CMD" => config.command = words(rest),
            "EXPOSE" => config.ports.extend(rest.split(' ').filter_map(parse_port)),
            _ => {}
        }
    }
    stages.remove(build.target.as_deref().unwrap_or(stage))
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
