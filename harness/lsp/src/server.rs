//! Answers the messages of an editor.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Write};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use lsp_server::{ErrorCode, Message, Notification, Request, Response};
use miette::Diagnostic as _;
use rehearsal::internal::steps::built_in_library;
use rehearsal_manifest::{Manifest, ManifestError};
use serde_json::{Value, json};
use url::Url;

use crate::feature::{self, Library};
use crate::position::{Position, range};

const MANIFEST: &str = "rehearsal.yaml";

// These values are defined by the Language Server Protocol.
const FULL_SYNC: u8 = 1;
const ERROR: u8 = 1;
const WARNING: u8 = 2;
const PLAIN_TEXT: u8 = 1;
const SNIPPET: u8 = 2;

/// Serves one editor until it sends `exit` or closes `input`.
///
/// `manifest` is used for all feature files. If it is `None`, each uses the `rehearsal.yaml` in its
/// own directory or the nearest parent.
///
/// # Errors
/// If a message is malformed, or cannot be read or written.
pub fn serve(
    input: &mut impl BufRead,
    output: &mut impl Write,
    manifest: Option<PathBuf>,
) -> io::Result<()> {
    let mut server = Server {
        manifest: manifest.map(std::path::absolute).transpose()?,
        open: BTreeMap::new(),
        libraries: BTreeMap::new(),
    };
    while let Some(message) = Message::read(input)? {
        let replies = match message {
            Message::Request(request) => vec![server.answer(request).into()],
            Message::Notification(it) if it.method == "exit" => break,
            Message::Notification(it) => server.update(&it),
            Message::Response(_) => Vec::new(),
        };
        replies.iter().try_for_each(|reply| reply.write(output))?;
    }
    Ok(())
}

struct Server {
    manifest: Option<PathBuf>,
    /// The text of each open file, by its URI.
    open: BTreeMap<String, String>,
    /// The last library of each manifest, with the text that it was built from. Compiling its
    /// patterns again at each keystroke would be slow.
    libraries: BTreeMap<PathBuf, (String, Arc<Library>)>,
}

impl Server {
    fn answer(&mut self, Request { id, method, params }: Request) -> Response {
        let result = match method.as_str() {
            "initialize" => Some(json!({
                "serverInfo": { "name": "rehearse", "version": env!("CARGO_PKG_VERSION") },
                "capabilities": {
                    "textDocumentSync": { "openClose": true, "change": FULL_SYNC, "save": true },
                    "completionProvider": { "triggerCharacters": [" "] },
                    "hoverProvider": true,
                    "codeActionProvider": true,
                },
            })),
            "shutdown" => None,
            "textDocument/completion" => self.complete(&params),
            "textDocument/hover" => self.hover(&params),
            "textDocument/codeAction" => self.fixes(&params),
            _ => {
                let message = format!("unsupported method `{method}`");
                return Response::new_err(id, ErrorCode::MethodNotFound as i32, message);
            }
        };
        Response::new_ok(id, result)
    }

    /// Applies a change of a file, and returns the new diagnostics.
    fn update(&mut self, Notification { method, params }: &Notification) -> Vec<Message> {
        let Some(uri) = params["textDocument"]["uri"].as_str() else {
            return Vec::new();
        };
        let text = match method.as_str() {
            "textDocument/didOpen" => params["textDocument"]["text"].as_str(),
            "textDocument/didChange" => (params["contentChanges"].as_array())
                .and_then(|changes| changes.last()?["text"].as_str()),
            "textDocument/didSave" => None,
            "textDocument/didClose" => {
                self.open.remove(uri);
                return vec![publish(uri, &[])];
            }
            _ => return Vec::new(),
        };
        if let Some(text) = text {
            // The parser drops a byte order mark, which would shift every offset.
            self.open.insert(
                uri.to_owned(),
                text.trim_start_matches('\u{feff}').to_owned(),
            );
        }
        // A change to a manifest can affect every feature file.
        let affected = self
            .open
            .keys()
            .filter(|open_uri| *open_uri == uri || !is_feature(uri));
        let affected: Vec<String> = affected.cloned().collect();
        affected
            .iter()
            .map(|affected_uri| publish(affected_uri, &self.diagnostics(affected_uri)))
            .collect()
    }

    fn diagnostics(&mut self, uri: &str) -> Vec<Value> {
        let text = self.open[uri].clone();
        let diagnostic = |span: &Range<usize>, severity: u8, message: String| json!({ "range": range(&text, span), "severity": severity, "source": "rehearse", "message": message });
        if !is_feature(uri) {
            // An editor sends all YAML files, so leave those alone that are not a manifest.
            let is_manifest =
                |path: &PathBuf| path.ends_with(MANIFEST) || self.manifest.as_ref() == Some(path);
            let parsed = path_of(uri)
                .filter(is_manifest)
                .map(|path| Manifest::parse(&path, &text));
            let error = parsed.and_then(Result::err);
            let problems = error
                .iter()
                .flat_map(ManifestError::problems)
                .map(|problem| {
                    let span = problem.location.span;
                    let help = problem.kind.help();
                    diagnostic(
                        &(span.offset..span.offset + span.length),
                        ERROR,
                        format!("{problem}\n{help}"),
                    )
                });
            return problems.collect();
        }
        let library = self.library(uri);
        let problems = feature::problems(&text, library.as_deref().ok());
        let problems = problems.iter().map(|problem| {
            let help = problem.help().map_or_default(|help| format!("\n{help}"));
            diagnostic(&problem.span, ERROR, format!("{problem}{help}"))
        });
        let unchecked = library.err().map(|error| {
            diagnostic(
                &(0..0),
                WARNING,
                format!("the steps are not checked: {error}"),
            )
        });
        problems.chain(unchecked).collect()
    }

    /// Returns the steps of the manifest that belongs to a feature file, or the reason why there
    /// are none.
    fn library(&mut self, uri: &str) -> Result<Arc<Library>, String> {
        let nearest = || {
            path_of(uri)?
                .ancestors()
                .map(|directory| directory.join(MANIFEST))
                .find(|path| path.is_file())
        };
        let path = self.manifest.clone().or_else(nearest);
        let path = path.ok_or_else(|| format!("no parent directory has a `{MANIFEST}`"))?;
        let text = self
            .read(&path)
            .map_err(|error| format!("cannot read `{}`: {error}", path.display()))?;
        if let Some((_, library)) = self
            .libraries
            .get(&path)
            .filter(|(known, _)| *known == text)
        {
            return Ok(Arc::clone(library));
        }
        let manifest = Manifest::parse(&path, &text).map_err(|error| error.to_string())?;
        let library = built_in_library(&Arc::new(manifest)).compile();
        let library = Arc::new(library.map_err(|error| error.to_string())?);
        self.libraries.insert(path, (text, Arc::clone(&library)));
        Ok(library)
    }

    /// Returns the text of a file, with the changes that are not saved yet.
    fn read(&self, path: &Path) -> io::Result<String> {
        let open = self
            .open
            .iter()
            .find(|(uri, _)| path_of(uri).is_some_and(|open_path| open_path == path));
        open.map_or_else(
            || std::fs::read_to_string(path),
            |(_, text)| Ok(text.clone()),
        )
    }

    /// Returns the text and the steps of the feature file of a request, and the offset of `position`.
    fn locate(
        &mut self,
        params: &Value,
        position: &Value,
    ) -> Option<(String, Arc<Library>, usize)> {
        let uri = params["textDocument"]["uri"]
            .as_str()
            .filter(|uri| is_feature(uri))?;
        let text = self.open.get(uri)?.clone();
        let offset = serde_json::from_value::<Position>(position.clone())
            .ok()?
            .offset(&text);
        Some((text, self.library(uri).ok()?, offset))
    }

    fn complete(&mut self, params: &Value) -> Option<Value> {
        let (text, library, offset) = self.locate(params, &params["position"])?;
        let completions = feature::completions(&text, offset, &library).into_iter();
        let items = completions.enumerate().map(|(index, completion)| {
            json!({
                "label": completion.label,
                "sortText": format!("{index:04}"),
                "documentation": completion.doc,
                "insertTextFormat": if completion.snippet.is_some() { SNIPPET } else { PLAIN_TEXT },
                "textEdit": { "range": range(&text, &completion.span), "newText": completion.snippet.as_ref().unwrap_or(&completion.label) },
            })
        });
        Some(items.collect())
    }

    fn hover(&mut self, params: &Value) -> Option<Value> {
        let (text, library, offset) = self.locate(params, &params["position"])?;
        let hover = feature::hover(&text, offset, &library)?;
        Some(json!({ "contents": { "kind": "markdown", "value": hover } }))
    }

    /// Returns the quick fixes for the errors on the line where the request's range starts.
    fn fixes(&mut self, params: &Value) -> Option<Value> {
        let (text, library, offset) = self.locate(params, &params["range"]["start"])?;
        let uri = params["textDocument"]["uri"].as_str()?;
        let mut actions = Vec::new();
        for problem in feature::problems(&text, Some(&library)) {
            if problem.text.line(problem.span.start) == problem.text.line(offset) {
                actions.extend(problem.replacements().into_iter().map(|replacement| {
                    let edit =
                        json!({ "range": range(&text, &problem.span), "newText": replacement });
                    json!({
                        "title": format!("Change to `{replacement}`"),
                        "kind": "quickfix",
                        "edit": { "changes": { uri: [edit] } },
                    })
                }));
            }
        }
        Some(actions.into())
    }
}

fn publish(uri: &str, diagnostics: &[Value]) -> Message {
    let params = json!({ "uri": uri, "diagnostics": diagnostics });
    Notification::new("textDocument/publishDiagnostics".to_owned(), params).into()
}

fn is_feature(uri: &str) -> bool {
    Path::new(uri)
        .extension()
        .is_some_and(|extension| extension == "feature")
}

fn path_of(uri: &str) -> Option<PathBuf> {
    Url::parse(uri).ok()?.to_file_path().ok()
}

#[cfg(test)]
mod tests {
    use tempfile::TempDir;

    use super::*;

    const YAML: &str = "version: 1\nname: shop\n\
        dependencies:\n  queue: { protocol: sqs, provide: embedded, queues: { jobs: {} } }\n\
        processes:\n  worker: { command: worker, environment: { QUEUE: \"${queue.jobs.url}\" } }\n\
        messages:\n  submit: { queue: queue/jobs, body: { id: \"${message.key}\" } }\n\
        stages:\n  packed: { doc: It is boxed., process: worker, after: { dependency: queue, action: DeleteMessage } }\n";
    const FEATURE: &str = "Feature: F\n  Scenario: S\n    Given the message M1\n    When M1 is submitted\n    Then M1 reached packed\n";

    /// Sends `messages`, each a method, a file name and further parameters. Returns the last reply.
    fn last_reply(messages: &[(&str, &str, Value)]) -> Value {
        let directory = TempDir::with_prefix("a b").unwrap();
        std::fs::write(directory.path().join(MANIFEST), YAML).unwrap();
        let mut input = Vec::new();
        let mut output = Vec::new();
        for (method, file, mut params) in messages.iter().cloned() {
            let uri = Url::from_file_path(directory.path().join(file)).unwrap();
            params["textDocument"]["uri"] = uri.as_str().into();
            let message: Message = match format!("textDocument/{method}") {
                name if method.starts_with("did") => Notification::new(name, params).into(),
                name => Request::new(1.into(), name, params).into(),
            };
            message.write(&mut input).unwrap();
        }
        serve(&mut &input[..], &mut output, None).unwrap();
        let mut output = &output[..];
        json!(std::iter::from_fn(|| Message::read(&mut output).unwrap()).last())
    }

    fn open<'a>(file: &'a str, text: &str) -> (&'a str, &'a str, Value) {
        ("didOpen", file, json!({ "textDocument": { "text": text } }))
    }

    fn ask(method: &str, text: &str, (line, character): (u32, u32)) -> Value {
        let position = json!({ "line": line, "character": character });
        let params = json!({ "position": position, "range": { "start": position } });
        last_reply(&[open("z/a.feature", text), (method, "z/a.feature", params)])["result"].take()
    }

    #[test]
    fn unsaved_manifest_changes_the_errors_of_a_feature() {
        let errors = |yaml: &str| {
            let reply = last_reply(&[open("z/a.feature", FEATURE), open(MANIFEST, yaml)]);
            reply["params"]["diagnostics"].as_array().unwrap().clone()
        };
        assert!(errors(YAML).is_empty());
        assert_eq!(
            errors(&YAML.replace("packed", "boxed"))[0]["range"]["start"]["line"],
            4
        );
        assert_eq!(errors("version: [")[0]["severity"], WARNING);
    }

    #[test]
    fn checks_only_the_yaml_files_that_are_manifests() {
        let first = |file| {
            last_reply(&[open(file, &YAML.replace("sqs", "sqz"))])["params"]["diagnostics"][0]
                .clone()
        };
        assert_eq!(first(MANIFEST)["range"]["start"]["line"], 3);
        assert_eq!(first("compose.yaml"), Value::Null);
    }

    #[test]
    fn completes_describes_and_corrects_a_stage() {
        assert_eq!(ask("completion", FEATURE, (4, 22))[0]["label"], "packed");
        assert!(
            ask("hover", FEATURE, (4, 10))["contents"]["value"]
                .as_str()
                .unwrap()
                .contains("It is boxed.")
        );
        let fixes = ask("codeAction", &FEATURE.replace("packed", "pakced"), (4, 0));
        assert_eq!(fixes[0]["title"], "Change to `packed`");
    }
}
