//! Steps that configure a scenario: settings, environment variables and instance counts.

use std::sync::Arc;

use rehearsal_core::ids::RoleName;
use rehearsal_core::redact::redactor;
use rehearsal_gherkin::{Objection, Phrase, ProcessRef, StepError, StepKind};
use rehearsal_manifest::{MOST_INSTANCES, Manifest, OPERATOR};

use super::checks::instances;
use super::{ScenarioWorld, Step, StepResult, demand};

pub(super) fn values(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        Phrase::given("the {setting} is {word}")
            .doc("Overrides a setting from the manifest for this scenario.")
            .example("Given the attempt limit is 5")
            .run(async |world: &mut ScenarioWorld, setting: String, value: String| {
                world.plan(&format!("the {setting}"))?.set(&setting, &value);
                Ok(())
            })
            .checked(manifest, |manifest: &Manifest, name: String, value: String| {
                let unused = manifest.unused_settings.contains(&name).then(|| changes_nothing(&name));
                check_value(manifest, &name, &value, unused)
            }),
        Phrase::given("the {setting} of the {process} is {word}")
            .known_as("one instance only other different worker-2 differs own")
            .doc("Overrides a setting for one process, or one instance of it, in this scenario. The \
             value applies to its command and environment.")
            .example("Given the attempt limit of the worker-2 is 5")
            .run(async |world: &mut ScenarioWorld, setting: String, of: ProcessRef, value: String| {
                world.plan(&format!("the {setting}"))?.overrides().set(of.role, of.instance, &setting, &value);
                Ok(())
            })
            .checked(manifest, |manifest: &Manifest, name: String, role: RoleName, value: String| {
                check_value(manifest, &name, &value, unused(manifest, &name, &role))
            }),
        Phrase::given("the variable {word} of the {process} is {string}")
            .known_as("environment env one instance only different")
            .doc("Sets an environment variable for one process, or one instance of it, in this scenario.")
            .example("Given the variable TZ of the worker-2 is \"Asia/Tokyo\"")
            .run(async |world: &mut ScenarioWorld, name: String, of: ProcessRef, value: String| {
                let overrides = world.plan("environment variables")?.overrides();
                overrides.set_variable(of.role, of.instance, &name, &value);
                Ok(())
            })
            .checked(manifest, |_: &Manifest, name: String, _: RoleName, value: String| check_variable(&name, &value)),
        Phrase::given("the variable {word} of every process is {string}")
            .known_as("environment env all processes everywhere")
            .doc("Sets an environment variable for all processes and operator commands in this scenario.")
            .example("Given the variable TZ of every process is \"Asia/Tokyo\"")
            .run(async |world: &mut ScenarioWorld, name: String, value: String| {
                let mut roles: Vec<RoleName> = world.manifest().processes.keys().cloned().collect();
                roles.push(OPERATOR.into());
                let overrides = world.plan("environment variables")?.overrides();
                for role in roles {
                    overrides.set_variable(role, None, &name, &value);
                }
                Ok(())
            })
            .checked(manifest, |_: &Manifest, name: String, value: String| check_variable(&name, &value)),
        Phrase::given(instances::RUN)
            .alias("{int} instance(s) of the {process} is/are running")
            .alias("there is/are {int} {process} instance(s)")
            .known_as("two three several workers parallel scale concurrent copies replicas")
            .doc("Sets the number of instances of a process.")
            .example("Given 2 instances of the worker run")
            .run(async |world: &mut ScenarioWorld, count: i64, role: RoleName| {
                world.plan("the number of instances")?.run(role, too_many(count)?);
                Ok(())
            })
            .checked(manifest, |_: &Manifest, count: i64, _: RoleName| too_many(count)),
        Phrase::given("the system is running")
            .also(StepKind::When)
            .doc("Starts all processes and waits until they are ready. Other steps do this \
             automatically when needed.")
            .example("Given the system is running")
            .run(async |world: &mut ScenarioWorld| world.running().await.map(drop)),
    ]
}

pub(super) fn preflight() -> Vec<Step> {
    vec![
        Phrase::then("the preflight warned {string}")
            .doc(
                "Checks that a preflight warning contains this text. The preflight runs before the \
             system starts and warns if the settings are too tight for the scenario.",
            )
            .example("Then the preflight warned \"maxReceiveCount is 3\"")
            .run(async |world: &mut ScenarioWorld, text: String| {
                let warnings = world.running().await?.warnings();
                let warned = warnings.iter().any(|warning| warning.contains(&text));
                demand(warned, || {
                    format!("no preflight warning contains {text:?}; the warnings are {warnings:?}")
                })
            }),
        Phrase::then("the preflight had no warnings")
            .doc("Checks that the preflight produced no warnings.")
            .example("Then the preflight had no warnings")
            .run(async |world: &mut ScenarioWorld| {
                let warnings = world.running().await?.warnings();
                demand(warnings.is_empty(), || {
                    format!("expected no preflight warnings, got {warnings:?}")
                })
            }),
    ]
}

fn check_value(
    manifest: &Manifest,
    name: &str,
    value: &str,
    unused: Option<Objection>,
) -> Result<(), Vec<Objection>> {
    let setting = manifest.settings.get(name);
    let form = setting.and_then(|setting| another_form(name, &setting.default, value));
    let wrong: Vec<Objection> = form.into_iter().chain(unused).collect();
    if wrong.is_empty() { Ok(()) } else { Err(wrong) }
}

fn too_many(count: i64) -> Result<u32, StepError> {
    let fits = u32::try_from(count)
        .ok()
        .filter(|count| *count <= MOST_INSTANCES);
    fits.ok_or_else(|| {
        StepError::invalid(format!("invalid number of instances: {count}"))
            .with_help(format!("use a number from 0 to {MOST_INSTANCES}"))
    })
}

fn check_variable(name: &str, value: &str) -> StepResult {
    // Register secrets now, because reports quote the step even if no process starts.
    redactor().observe_variable(name, value);
    let starts = |first: char| first.is_ascii_alphabetic() || first == '_';
    let others = |c: char| c.is_ascii_alphanumeric() || c == '_';
    if name.starts_with(starts) && name.chars().all(others) {
        Ok(())
    } else {
        let error = format!("invalid environment variable name `{name}`");
        Err(StepError::invalid(error))
    }
}

/// Returns an error if the process does not use the setting.
fn unused(manifest: &Manifest, setting: &str, role: &RoleName) -> Option<Objection> {
    let process = manifest.processes.get(role)?;
    let wanted = format!("setting.{setting}");
    let templates = process.command.words.iter();
    let mut templates = templates.chain(process.command.environment.values());
    if templates.any(|template| template.placeholders().any(|name| name == wanted)) {
        return None;
    }
    let error = StepError::invalid(format!("the {role} does not use the setting `{setting}`"));
    let help = format!(
        "add `${{{wanted}}}` to its command or environment, or set it for all processes with \
         `Given the {setting} is …`"
    );
    Some(error.with_help(help).into())
}

fn changes_nothing(name: &str) -> Objection {
    let error = StepError::invalid(format!(
        "the setting `{name}` is not used anywhere in the manifest"
    ));
    let help =
        format!("use `${{setting.{name}}}` in a command, an environment variable or a dependency");
    error.with_help(help).into()
}

/// Returns an error if the value has a different type than the setting's default.
fn another_form(name: &str, default: &str, value: &str) -> Option<Objection> {
    let form = form(default)?;
    if self::form(value) == Some(form) {
        return None;
    }
    let error = StepError::invalid(format!(
        "invalid value `{value}` for the {name}: expected {form}"
    ));
    Some(
        error
            .with_help(format!("the default is `{default}`"))
            .into(),
    )
}

/// Describes the type of a value, or returns `None` for a plain string.
fn form(value: &str) -> Option<&'static str> {
    if value.parse::<f64>().is_ok() {
        Some("a number")
    } else if matches!(value, "true" | "false") {
        Some("`true` or `false`")
    } else {
        rehearsal_core::duration::parse(value)
            .ok()
            .map(|_| "a duration")
    }
}

#[cfg(test)]
mod tests {
    use super::another_form;

    #[test]
    fn a_value_has_the_form_of_its_default() {
        for (default, value) in [
            ("3", "5"),
            ("3", "0.5"),
            ("1m", "2s"),
            ("true", "false"),
            ("", "x"),
            ("word", "7"),
        ] {
            assert!(
                another_form("limit", default, value).is_none(),
                "{default} {value}"
            );
        }
        for (default, value) in [("3", "one"), ("1m", "10"), ("true", "yes"), ("3", "2s")] {
            assert!(
                another_form("limit", default, value).is_some(),
                "{default} {value}"
            );
        }
    }
}
