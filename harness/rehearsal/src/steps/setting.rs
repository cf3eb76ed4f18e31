//! Steps that configure a scenario: settings, environment variables and instance counts.

use std::sync::Arc;

use rehearsal_core::ids::RoleName;
use rehearsal_core::redact::redactor;
use rehearsal_gherkin::{ProcessRef, StepDefinition, StepError, StepIssue, StepKind};
use rehearsal_manifest::{MAX_INSTANCES, Manifest, OPERATOR};

use super::checks::instances;
use super::{ScenarioWorld, Step, StepResult, ensure};

pub(super) fn values(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::given("the {setting} is {word}")
            .doc("Overrides a setting from the manifest for this scenario.")
            .example("Given the attempt limit is 5")
            .run(
                async |world: &mut ScenarioWorld, setting: String, value: String| {
                    world.plan(&format!("the {setting}"))?.set(&setting, &value);
                    Ok(())
                },
            )
            .with_check(
                manifest,
                |manifest: &Manifest, name: String, value: String| {
                    let unused = manifest
                        .unused_settings
                        .contains(&name)
                        .then(|| unused_setting_error(&name));
                    check_value(manifest, &name, &value, unused)
                },
            ),
        StepDefinition::given("the {setting} of the {process} is {word}")
            .with_synonyms("one instance only other different worker-2 differs own")
            .doc(
                "Overrides a setting for one process, or one instance of it, in this scenario. \
                 The value applies to that process's command and environment.",
            )
            .example("Given the attempt limit of the worker-2 is 5")
            .run(
                async |world: &mut ScenarioWorld,
                       setting: String,
                       target: ProcessRef,
                       value: String| {
                    world.plan(&format!("the {setting}"))?.overrides().set(
                        target.role,
                        target.instance,
                        &setting,
                        &value,
                    );
                    Ok(())
                },
            )
            .with_check(
                manifest,
                |manifest: &Manifest, name: String, role: RoleName, value: String| {
                    check_value(
                        manifest,
                        &name,
                        &value,
                        check_used_by(manifest, &name, &role),
                    )
                },
            ),
    ]
}

pub(super) fn processes(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        StepDefinition::given("the variable {word} of the {process} is {string}")
            .with_synonyms("environment env one instance only different")
            .doc(
                "Sets an environment variable for one process, or one instance of it, in this \
                 scenario.",
            )
            .example("Given the variable TZ of the worker-2 is \"Asia/Tokyo\"")
            .run(
                async |world: &mut ScenarioWorld,
                       name: String,
                       target: ProcessRef,
                       value: String| {
                    let overrides = world.plan("environment variables")?.overrides();
                    overrides.set_variable(target.role, target.instance, &name, &value);
                    Ok(())
                },
            )
            .with_check(
                manifest,
                |_: &Manifest, name: String, _: RoleName, value: String| {
                    check_variable(&name, &value)
                },
            ),
        StepDefinition::given("the variable {word} of every process is {string}")
            .with_synonyms("environment env all processes everywhere")
            .doc(
                "Sets an environment variable for all processes and operator commands in this \
                 scenario.",
            )
            .example("Given the variable TZ of every process is \"Asia/Tokyo\"")
            .run(
                async |world: &mut ScenarioWorld, name: String, value: String| {
                    let mut roles: Vec<RoleName> =
                        world.manifest().processes.keys().cloned().collect();
                    roles.push(OPERATOR.into());
                    let overrides = world.plan("environment variables")?.overrides();
                    for role in roles {
                        overrides.set_variable(role, None, &name, &value);
                    }
                    Ok(())
                },
            )
            .with_check(manifest, |_: &Manifest, name: String, value: String| {
                check_variable(&name, &value)
            }),
        StepDefinition::given(instances::SET_INSTANCES)
            .with_synonyms("two three several workers parallel scale concurrent copies replicas")
            .doc("Sets the number of instances of a process.")
            .example("Given 2 instances of the worker run")
            .run(
                async |world: &mut ScenarioWorld, count: i64, role: RoleName| {
                    let count = parse_instance_count(count)?;
                    world
                        .plan("the number of instances")?
                        .set_instances(role, count);
                    Ok(())
                },
            )
            .with_check(manifest, |_: &Manifest, count: i64, _: RoleName| {
                parse_instance_count(count)
            }),
        StepDefinition::given("the system is running")
            .also(StepKind::When)
            .doc(
                "Starts all processes and waits until they are ready. Other steps do this \
                 automatically when needed.",
            )
            .example("Given the system is running")
            .run(async |world: &mut ScenarioWorld| world.running().await.map(drop)),
    ]
}

pub(super) fn preflight() -> Vec<Step> {
    vec![
        StepDefinition::then("the preflight warned {string}")
            .doc(
                "Checks that a preflight warning contains this text. The preflight is a check \
                 that runs before the system starts. For example, it warns if a queue would \
                 dead-letter a message too early.",
            )
            .example("Then the preflight warned \"maxReceiveCount is 3\"")
            .run(async |world: &mut ScenarioWorld, text: String| {
                let warnings = world.running().await?.observer().warnings();
                let warned = warnings.iter().any(|warning| warning.contains(&text));
                ensure(warned, || {
                    format!("no preflight warning contains {text:?}; the warnings are {warnings:?}")
                })
            }),
        StepDefinition::then("the preflight had no warnings")
            .doc("Checks that the preflight produced no warnings.")
            .example("Then the preflight had no warnings")
            .run(async |world: &mut ScenarioWorld| {
                let warnings = world.running().await?.observer().warnings();
                ensure(warnings.is_empty(), || {
                    format!("expected no preflight warnings, got {warnings:?}")
                })
            }),
    ]
}

fn check_value(
    manifest: &Manifest,
    name: &str,
    value: &str,
    unused: Option<StepIssue>,
) -> Result<(), Vec<StepIssue>> {
    let setting = manifest.settings.get(name);
    let type_error = setting.and_then(|setting| check_type(name, &setting.default, value));
    let errors: Vec<StepIssue> = type_error.into_iter().chain(unused).collect();
    if errors.is_empty() {
        Ok(())
    } else {
        Err(errors)
    }
}

fn parse_instance_count(count: i64) -> Result<u32, StepError> {
    let valid = u32::try_from(count)
        .ok()
        .filter(|count| *count <= MAX_INSTANCES);
    valid.ok_or_else(|| {
        StepError::invalid(format!("invalid number of instances: {count}"))
            .with_help(format!("use a number from 0 to {MAX_INSTANCES}"))
    })
}

fn check_variable(name: &str, value: &str) -> StepResult {
    // If the value is a secret, register it for redaction now. Reports quote the step's text even
    // if no process ever starts.
    redactor().guess_variable(name, value);
    let is_valid_first = |first: char| first.is_ascii_alphabetic() || first == '_';
    let is_valid_char = |c: char| c.is_ascii_alphanumeric() || c == '_';
    if name.starts_with(is_valid_first) && name.chars().all(is_valid_char) {
        Ok(())
    } else {
        let error = format!("invalid environment variable name `{name}`");
        Err(StepError::invalid(error))
    }
}

/// Returns an error if the process does not use the setting.
fn check_used_by(manifest: &Manifest, setting: &str, role: &RoleName) -> Option<StepIssue> {
    let process = manifest.processes.get(role)?;
    let placeholder = format!("setting.{setting}");
    let templates = process.command.words.iter();
    let mut templates = templates.chain(process.command.environment.values());
    if templates.any(|template| template.placeholders().any(|name| name == placeholder)) {
        return None;
    }
    let error = StepError::invalid(format!("the {role} does not use the setting `{setting}`"));
    let help = format!(
        "add `${{{placeholder}}}` to its command or environment, or set it for all processes with \
         `Given the {setting} is …`"
    );
    Some(error.with_help(help).into())
}

fn unused_setting_error(name: &str) -> StepIssue {
    let error = StepError::invalid(format!(
        "the setting `{name}` is not used anywhere in the manifest"
    ));
    let help =
        format!("use `${{setting.{name}}}` in a command, an environment variable or a dependency");
    error.with_help(help).into()
}

/// Returns an error if the value has a different type than the setting's default.
fn check_type(name: &str, default: &str, value: &str) -> Option<StepIssue> {
    let expected = value_type(default)?;
    if self::value_type(value) == Some(expected) {
        return None;
    }
    let error = StepError::invalid(format!(
        "invalid value `{value}` for the {name}: expected {expected}"
    ));
    Some(
        error
            .with_help(format!("the default is `{default}`"))
            .into(),
    )
}

/// Describes the type of a value, or returns `None` for a plain string.
fn value_type(value: &str) -> Option<&'static str> {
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
    use super::check_type;

    #[test]
    fn value_must_match_type_of_default() {
        for (default, value) in [
            ("3", "5"),
            ("3", "0.5"),
            ("1m", "2s"),
            ("true", "false"),
            ("", "x"),
            ("word", "7"),
        ] {
            assert!(
                check_type("limit", default, value).is_none(),
                "{default} {value}"
            );
        }
        for (default, value) in [("3", "one"), ("1m", "10"), ("true", "yes"), ("3", "2s")] {
            assert!(
                check_type("limit", default, value).is_some(),
                "{default} {value}"
            );
        }
    }
}
