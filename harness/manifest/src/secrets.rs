//! Reads `secrets`: the values that logs and reports must not contain.

use rehearsal_core::redact::{Redactor, Source};

use super::context::Context;
use super::explore::read_texts;
use super::node::Node;
use super::table::Table;
use super::{Manifest, Provide, keys};

/// The names of the variables, columns, headers and JSON members that hold sensitive values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Secrets(Vec<(Source, String)>);

pub(crate) fn read_secrets<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Secrets> {
    let table = Table::read(cx, node, keys::SECRETS, "`secrets`")?;
    let lists = [
        ("environment", Source::Variable),
        ("columns", Source::Column),
        ("headers", Source::Header),
        ("members", Source::Member),
    ]
    .map(|(key, source)| (source, read_texts(cx, &table, key, |_, _, _| Some(()))));
    let mut names = Vec::new();
    for (source, list) in lists {
        names.extend(list?.into_iter().map(|name| (source, name)));
    }
    Some(Secrets(names))
}

impl Secrets {
    /// Registers these names, and every secret that is known before a process starts.
    pub(crate) fn register(&self, manifest: &Manifest, redactor: &Redactor) {
        for (source, name) in &self.0 {
            redactor.add_name(*source, name);
        }
        for dependency in manifest.dependencies.values() {
            match &dependency.provide {
                Provide::External { url } => redactor.add_url_passwords(url),
                Provide::Container { environment, .. } => {
                    for (name, value) in environment {
                        redactor.observe_variable(name, value);
                    }
                }
                _ => {}
            }
        }
        let processes = manifest.processes.values().map(|it| &it.command);
        let operator = manifest.operator.values().map(|it| &it.command);
        let commands = processes.chain(operator).chain(&manifest.build);
        let default = |placeholder: &str| {
            let setting = manifest.settings.get(placeholder.strip_prefix("setting.")?);
            setting.map(|setting| setting.default.clone())
        };
        for command in commands.chain(&manifest.prepare) {
            // Values with other placeholders are registered when their process starts.
            for (name, template) in &command.environment {
                if let Ok(value) = template.render(&default) {
                    redactor.observe_variable(name, &value);
                }
            }
        }
    }
}
