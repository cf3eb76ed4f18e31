//! A manifest in the form in which a recording keeps it.
//!
//! It can be read without the project, its programs and its environment, and so on another machine.
//! The result describes the system as well as the original does, but cannot start it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use regex::Regex;
use serde::{Deserialize, Serialize};

use super::load::{FileKind, read_file, read_manifest};
use super::{Manifest, samples};
use crate::error::ManifestError;
use crate::presets::PresetFiles;
use crate::reader::context::UNSAVED;
use crate::sample::{self, Sample, SampleError};
use crate::yaml::node::{Node, Value};

/// A manifest with its preset files and the outlines of its samples.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct SavedManifest {
    /// The name of the file, without its directory.
    pub file: PathBuf,
    /// The content as YAML in which every string is quoted, so that masking a secret keeps it valid.
    text: String,
    presets: PresetFiles,
    samples: Vec<(PathBuf, Sample)>,
}

/// A saved manifest that this version of the harness does not accept.
#[derive(Debug, thiserror::Error, miette::Diagnostic)]
pub enum RestoreError {
    #[error(transparent)]
    #[diagnostic(transparent)]
    Manifest(#[from] ManifestError),
    #[error(transparent)]
    #[diagnostic(transparent)]
    Sample(#[from] SampleError),
}

impl SavedManifest {
    pub(super) fn new(path: &Path, text: String, presets: PresetFiles) -> Self {
        Self {
            file: path.file_name().unwrap_or_default().into(),
            text,
            presets,
            samples: Vec::new(),
        }
    }

    pub(super) fn presets(&self) -> &PresetFiles {
        &self.presets
    }

    /// Adds what a verdict needs of a sample: its job, its resource, and where it is submitted.
    pub(super) fn add_sample(&mut self, path: &Path, head: &Sample) {
        let outline = Sample {
            version: head.version,
            job: head.job.clone(),
            time: head.time.filter(|_| head.resource.is_some()),
            // An ID can be a secret.
            resource: head
                .resource
                .as_ref()
                .and_then(|resource| rehearsal_core::state::digest(resource.as_bytes()).ok()),
            message: head.message.as_ref().map(|message| sample::Message {
                queue: message.queue.clone(),
                body: String::new(),
                hashes: BTreeMap::new(),
            }),
            request: head.request.as_ref().map(|request| sample::Request {
                process: request.process.clone(),
                method: request.method.clone(),
                path: request.route(),
                headers: BTreeMap::new(),
                body: sample::Content::default(),
                login: Vec::new(),
            }),
            ..Sample::default()
        };
        let file = path.file_name().unwrap_or_default();
        self.samples.push((file.into(), outline));
    }

    /// Returns the manifest with its samples. It reads no file and no variable.
    ///
    /// # Errors
    /// If the format of manifests has changed since this one was saved.
    pub fn restore(&self) -> Result<Manifest, RestoreError> {
        static MASK: LazyLock<Regex> =
            LazyLock::new(|| Regex::new(r"\*\*\*\([^)]*\)").expect("the pattern is valid"));
        let text = MASK.replace_all(&self.text, UNSAVED);
        let kind = FileKind::Saved(&self.presets);
        let mut manifest = read_file(&self.file, &text, kind, |cx, file| {
            read_manifest(cx, file, &self.file)
        })?;
        for (path, head) in &self.samples {
            let sample = samples::check(&manifest, path.clone(), head.clone())?;
            manifest.add_sample(sample);
        }
        Ok(manifest)
    }
}

/// Returns the text to save for `node`. Variables are the usual place of secrets, so only those with a
/// placeholder keep their values.
pub(super) fn to_text(node: &Node) -> String {
    match &node.value {
        Value::Null => "null".to_owned(),
        Value::Flag(_, written) | Value::Number(written) => written.clone(),
        Value::Text(text) => serde_json::Value::from(text.as_str()).to_string(),
        Value::List(items) => {
            let items: Vec<String> = items.iter().map(to_text).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Table(entries) => table_to_text(entries, |key, value| match &value.value {
            Value::Table(variables) if key.text() == Some("environment") => {
                table_to_text(variables, |_, value| {
                    let text = to_text(value);
                    if text.contains("${") {
                        text
                    } else {
                        UNSAVED.to_owned()
                    }
                })
            }
            _ => to_text(value),
        }),
    }
}

fn table_to_text(entries: &[(Node, Node)], describe: impl Fn(&Node, &Node) -> String) -> String {
    let entries = entries.iter();
    let entries = entries.map(|(key, value)| format!("{}: {}", to_text(key), describe(key, value)));
    format!("{{{}}}", entries.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use rehearsal_core::redact::Redactor;

    use super::*;

    const MANIFEST: &str = r#"
version: 1
name: shop
dependencies:
  database: { protocol: postgres, provide: external, url: "postgres://shop:hunter2-of-shop@localhost/shop" }
  queue: { protocol: sqs, provide: embedded, queues: { orders: {} } }
messages:
  submit: { queue: queue/orders, body: { id: "${message.key}" } }
processes:
  worker:
    command: [./worker, "${queue.url}"]
    environment: { DATABASE: "${database.url}", REGION: "${env.REGION@settings}", SALT: pepper }
    consumes: queue/orders
explore: { ignore: [audit] }
"#;

    #[test]
    fn a_saved_manifest_needs_no_project_and_has_no_secret() {
        let project = tempfile::tempdir().unwrap();
        fs::write(project.path().join("worker"), "").unwrap();
        fs::write(project.path().join("settings"), "REGION=atlantis").unwrap();
        let manifest = Manifest::parse(&project.path().join("shop.yaml"), MANIFEST).unwrap();
        project.close().unwrap();

        let json = serde_json::to_string(manifest.saved()).unwrap();
        let json = Redactor::default().json(&json).into_owned();
        for value in ["hunter2", "pepper", "atlantis"] {
            assert!(!json.contains(value), "{json}");
        }
        let saved: SavedManifest = serde_json::from_str(&json).unwrap();
        let restored = saved.restore().unwrap();
        assert_eq!(restored.explore.ignore, ["audit"]);
        assert!(restored.processes.keys().eq(manifest.processes.keys()));
    }
}
