//! Outages: periods during which a dependency fails some or all calls.
//!
//! The end of the step can name the messages and the extent of the outage. An optional table below
//! the step restricts which calls the outage affects and when. The table's
//! keys are `only`, `of`, `for`, `one message in`, `from`, `until` and `optional`.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_core::ids::{DependencyName, MessageName, RoleName};
use rehearsal_core::message_filter::MessageFilter;
use rehearsal_engine::fault::{
    CallFilter, Effect, Fault, Point, ScriptedReply, Times, Trigger, TriggerNames,
};
use rehearsal_gherkin::{
    Argument, StepDefinition, StepError, StepIssue, StepKind, Table, parse_messages,
};
use rehearsal_manifest::protocol::Capability;
use rehearsal_manifest::{Manifest, Stage};

use super::parameters::Extent;
use super::total::check_total;
use super::{ScenarioWorld, Step, StepResult, call_pattern};

/// The steps that stop a dependency's server. A scenario with one of these steps gets its own
/// server instead of sharing one with other scenarios.
pub(super) const STOPS_SERVER: [&str; 3] = [
    "the {dependency} freezes",
    "the {dependency} crashes",
    RESTARTS,
];
const RESTARTS: &str = "the {dependency} is restarted";

/// Returns the outages in which a proxy blocks traffic.
pub(super) fn proxy_outages(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        definition(
            &["refuses connections", "goes down"],
            "Refuses new connections. Open connections can complete at most one more call. If the \
             scenario counts calls to this dependency, new connections are accepted and then \
             reset, so that they can be recorded.",
        )
        .with_synonyms(
            "down unavailable unreachable offline outage away stopped fails lost disconnected",
        )
        .example("When the partner refuses connections")
        .read_and_run(manifest, outage_parser(|()| Effect::Refuse), start_outage),
        definition(
            &["resets connections"],
            "Resets open connections immediately, and new ones at their first call.",
        )
        .with_synonyms("reset drops broken connection")
        .example("When the partner resets connections")
        .read_and_run(manifest, outage_parser(|()| Effect::Reset), start_outage),
        definition(
            &["hangs"],
            "Holds all traffic until the outage ends, then forwards it. This includes logins, \
             heartbeats and pub/sub messages. An outage that selects or counts calls holds only \
             those calls.",
        )
        .with_synonyms("stuck unresponsive")
        .example("When the partner hangs")
        .read_and_run(manifest, outage_parser(|()| Effect::Hang), start_outage),
        definition(
            &["drops all traffic"],
            "Drops all requests. They get no reply, even after the outage ends.",
        )
        .with_synonyms("timeout times timed out silent drops blackhole hangs")
        .example("When the partner drops all traffic")
        .read_and_run(
            manifest,
            outage_parser(|()| Effect::BlackHole),
            start_outage,
        ),
        definition(
            &["is/becomes read-only"],
            "Rejects writes with SQLSTATE 25006, or error 1290 in MySQL. Reads still succeed.",
        )
        .with_synonyms("readonly failover replica")
        .example("When the database is read-only")
        .read_and_run(manifest, outage_parser(|()| Effect::ReadOnly), start_outage),
    ]
}

/// Returns the outages in which a proxy replaces or withholds replies.
pub(super) fn reply_outages(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        definition(
            &["responds/replies/fails with {string}"],
            "Responds to every call with this error, such as an SQLSTATE or an SQS error name, \
             instead of forwarding it.",
        )
        .with_synonyms(
            "returns return responds responding replies error errors fails status throttles",
        )
        .example("When the database responds with \"53300\"")
        .read_and_run(manifest, outage_parser(Effect::ErrorReply), start_outage),
        definition(
            &["applies requests but drops the connection"],
            "Forwards each call, then closes the connection without a reply.",
        )
        .example("When the partner applies requests but drops the connection")
        .read_and_run(
            manifest,
            outage_parser(|()| Effect::LoseReply),
            start_outage,
        ),
        definition(
            &["applies requests but does not respond", "times out"],
            "Forwards each call, but holds the reply until the outage ends. With a number of requests, holds each reply until the caller gives up.",
        )
        .example("When the partner applies requests but does not respond")
        .read_and_run(
            manifest,
            outage_parser(|()| Effect::HoldReply),
            start_outage,
        ),
        definition(
            &["applies requests but responds with {string}"],
            "Forwards each call, but replaces the reply with this error.",
        )
        .example("When the queue applies requests but responds with \"InternalFailure\"")
        .read_and_run(manifest, outage_parser(Effect::ReplaceReply), start_outage),
    ]
}

/// Returns the outages that affect the real server, and the step that ends an outage.
pub(super) fn server_outages(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        server_definition(
            "freezes",
            "Suspends the dependency's server with SIGSTOP. The scenario gets a dedicated server.",
        )
        .with_synonyms("frozen paused pause")
        .example("When the database freezes")
        .read_and_run(manifest, server_parser(Effect::Freeze), start_server_outage),
        server_definition(
            "crashes",
            "Kills the dependency's server. When the outage ends, the server restarts with the \
             data that it had acknowledged. The scenario gets a dedicated server.",
        )
        .with_synonyms("crash kill sigkill")
        .example("When the database crashes")
        .read_and_run(manifest, server_parser(Effect::Crash), start_server_outage),
        StepDefinition::when(RESTARTS)
            .doc(
                "Kills the dependency's server, starts it again and waits until it answers again. \
                 Acknowledged writes survive. Any other outage of the dependency ends too.",
            )
            .example("When the database is restarted")
            .read_and_run(
                manifest,
                |manifest: &Manifest, dependency: DependencyName| {
                    let crash =
                        unconditional_outage(manifest, dependency.clone(), Effect::Crash, false);
                    // Make the crash optional, so that the scenario can pass even if no call arrives
                    // while the server is down.
                    crash.map(|crash| (dependency, crash.with_optional(true)))
                },
                restart,
            ),
        StepDefinition::given("the {dependency} has a dedicated server")
            .fault_follow_up()
            .doc(
                "Gives the dependency a server that no other scenario uses. This step is only \
                 needed if Rust code stops the server through `run_steps`.",
            )
            .example("Given the database has a dedicated server")
            .run(
                async |world: &mut ScenarioWorld, dependency: DependencyName| {
                    world
                        .plan("which servers are dedicated")?
                        .dedicated(dependency);
                    Ok(())
                },
            ),
        StepDefinition::when("the {dependency} recovers")
            .fault_follow_up()
            .doc("Ends all outages of the dependency and waits until it answers again.")
            .example("When the partner recovers")
            .run(end_outage),
    ]
}

/// Creates an outage that can be written in each of `wordings`, with or without its messages and its
/// extent.
#[track_caller]
pub(super) fn definition(wordings: &[&str], doc: &str) -> StepDefinition {
    const ENDINGS: [&str; 6] = [
        " for {target} {extent}",
        "",
        " for {target}",
        " {extent}",
        " {extent} for {target}",
        " for {target}, {extent}",
    ];
    let mut expressions = wordings
        .iter()
        .flat_map(|wording| ENDINGS.map(|ending| format!("the {{dependency}} {wording}{ending}")));
    let main = StepDefinition::given(expressions.next().unwrap_or_default());
    expressions
        .fold(main, StepDefinition::alias)
        .also(StepKind::When)
        .doc(format!("{doc} {TABLE_DOC}"))
}

#[track_caller]
fn server_definition(behavior: &str, doc: &str) -> StepDefinition {
    let definition = StepDefinition::given(format!("the {{dependency}} {behavior}"));
    definition
        .also(StepKind::When)
        .doc(format!("{doc} {TABLE_DOC}"))
}

const TABLE_DOC: &str = "An optional table can set `only`, `of`, `for`, `one message in`, `from`, `until` \
                         and `optional`.";

/// An outage, and the messages that each get a copy of it.
pub(super) struct ScopedOutage {
    fault: Fault,
    target: MessageFilter,
}

impl ScopedOutage {
    pub(super) fn new(
        mut fault: Fault,
        target: MessageFilter,
        extent: Extent,
    ) -> Result<Self, StepError> {
        if target != MessageFilter::Any && fault.scope.messages != MessageFilter::Any {
            return Err(
                StepError::invalid("both the step and its row `for` select messages")
                    .with_help("remove one of them"),
            );
        }
        match extent.until {
            None => {}
            // These effects hold a call until the outage ends, which the last call does at once.
            Some(Trigger::Calls(_)) if fault.effect == Effect::Hang => {
                let error = StepError::invalid("a hang cannot end after a number of requests");
                return Err(
                    error.with_help("write `times out`, or give a duration, as in `for 3s`")
                );
            }
            Some(until @ Trigger::Calls(_)) => {
                fault.effect = match fault.effect {
                    Effect::HoldReply => {
                        Effect::Reply(ScriptedReply::delayed(ScriptedReply::NEVER).into())
                    }
                    // A proxy cannot count the connections that the kernel refuses.
                    Effect::Refuse => Effect::Reset,
                    other => other,
                };
                fault.until.push(until);
            }
            Some(until) => fault.until.push(until),
        }
        fault.optional |= extent.optional;
        Ok(Self { fault, target })
    }
}

/// Returns the argument parser for a step created by [`definition`]. `effect` builds the effect
/// from the step's extra parameter, such as an error name.
fn outage_parser<Param: Argument>(
    effect: fn(Param) -> Effect,
) -> impl Fn(
    &Manifest,
    DependencyName,
    Param,
    MessageFilter,
    Extent,
    Option<Table>,
) -> Result<ScopedOutage, Vec<StepIssue>>
+ Clone {
    move |manifest, dependency, param, target, extent, table| {
        let fault = outage(
            manifest,
            dependency,
            effect(param),
            false,
            table.as_ref(),
            |_| false,
        )?;
        Ok(ScopedOutage::new(fault, target, extent)?)
    }
}

fn server_parser(
    effect: Effect,
) -> impl Fn(&Manifest, DependencyName, Option<Table>) -> Result<Fault, Vec<StepIssue>> + Clone {
    move |manifest, dependency, table| {
        outage(
            manifest,
            dependency,
            effect.clone(),
            false,
            table.as_ref(),
            |_| false,
        )
    }
}

pub(super) async fn start_outage(
    world: &mut ScenarioWorld,
    ScopedOutage { fault, target }: ScopedOutage,
) -> StepResult {
    let Some(messages) = world.selected(&target) else {
        return world.start_outage(fault).await;
    };
    // An outage has one count of calls, but `once` applies to each message.
    for message in messages {
        let mut outage = fault.clone();
        outage.scope.messages = MessageFilter::Only(vec![message]);
        world.start_outage(outage).await?;
    }
    Ok(())
}

async fn start_server_outage(world: &mut ScenarioWorld, outage: Fault) -> StepResult {
    world.start_outage(outage).await
}

async fn restart(
    world: &mut ScenarioWorld,
    (dependency, crash): (DependencyName, Fault),
) -> StepResult {
    world.running().await?;
    world.start_outage(crash).await?;
    end_outage(world, dependency).await
}

pub(crate) async fn end_outage(
    world: &mut ScenarioWorld,
    dependency: DependencyName,
) -> StepResult {
    if world.running().await?.end_outages(&dependency).await == 0 {
        return Err(StepError::invalid(format!(
            "the {dependency} has no outage to recover from"
        )));
    }
    Ok(())
}

/// Builds an outage that affects all calls to a dependency. It lasts until a step ends it.
pub(crate) fn unconditional_outage(
    manifest: &Manifest,
    dependency: DependencyName,
    effect: Effect,
    is_status: bool,
) -> Result<Fault, StepError> {
    outage(manifest, dependency, effect, is_status, None, |_| false)
        .map_err(|mut errors| errors.swap_remove(0).into())
}

/// Checks that the dependency can return this status or error.
fn check_reply(
    manifest: &Manifest,
    dependency: &DependencyName,
    code: &str,
    is_status: bool,
) -> StepResult {
    if !is_status {
        return super::fault::check_code(manifest.protocol_of(dependency), code);
    }
    match code.parse::<u16>() {
        Ok(200..600) => Ok(()),
        _ => Err(StepError::invalid(
            "invalid HTTP status: expected a number from 200 to 599",
        )),
    }
}

/// The options in an outage's table.
struct Options {
    calls: CallFilter,
    messages: BTreeSet<MessageName>,
    from: Option<Trigger>,
    until: Vec<Trigger>,
    optional: bool,
}

/// Builds an outage from a step and its table, or returns every error that they contain.
/// `is_status` is true if the step specifies an HTTP status instead of an error name.
/// `is_handled` selects the rows that the caller has read itself.
pub(super) fn outage(
    manifest: &Manifest,
    dependency: DependencyName,
    effect: Effect,
    is_status: bool,
    table: Option<&Table>,
    is_handled: fn(&str) -> bool,
) -> Result<Fault, Vec<StepIssue>> {
    let mut errors = into_errors(check_effect(manifest, &dependency, &effect, is_status));
    if let Effect::ErrorReply(reply) | Effect::ReplaceReply(reply) = &effect {
        errors.extend(into_errors(check_reply(
            manifest,
            &dependency,
            reply,
            is_status,
        )));
    }
    let names = trigger_names(manifest);
    let mut outage = Options {
        calls: CallFilter::to(dependency),
        messages: BTreeSet::new(),
        from: None,
        until: Vec::new(),
        optional: false,
    };
    let rows = table.map_or(Some(Vec::new()), Table::pairs);
    if rows.is_none() {
        let error = StepError::invalid("an outage table must have two columns");
        errors.push(error.with_help(OPTIONS_HELP).into());
    }
    for (row, (key, value)) in rows.into_iter().flatten().enumerate() {
        if is_handled(key) {
            continue;
        }
        let result = read_row(manifest, &names, &mut outage, (key, value));
        errors.extend(result.err().map(|error| StepIssue::from(error).at_row(row)));
    }
    let lacks_trigger_stage = outage.calls.triggering_instance_only
        && !matches!(outage.from, Some(Trigger::StageReached { .. }));
    // Report this only if there are no other errors, because `from` is also unset when its row is
    // invalid.
    if lacks_trigger_stage && errors.is_empty() {
        let error =
            StepError::invalid("`triggering process` requires a `from` row that names a stage");
        let help = match manifest.stages.keys().next() {
            Some(stage) => format!("add a row such as `| from | {stage} of M1 |`"),
            None => "define a stage in the manifest, and name it in a `from` row".to_owned(),
        };
        errors.push(error.with_help(help).into());
    }
    if !errors.is_empty() {
        return Err(errors);
    }
    let target = if outage.messages.is_empty() {
        MessageFilter::Any
    } else {
        MessageFilter::Only(outage.messages.into_iter().collect())
    };
    Ok(Fault {
        trigger: outage.from,
        until: outage.until,
        optional: outage.optional,
        ..Fault::new(
            effect,
            Point::Dependency(outage.calls),
            target,
            Times::Every,
        )
    })
}

fn read_row(
    manifest: &Manifest,
    names: &TriggerNames,
    outage: &mut Options,
    (key, value): (&str, &str),
) -> StepResult {
    match key {
        "only" => outage.calls.call_pattern = Some(value.to_owned()),
        "of" if value == "triggering process" => outage.calls.triggering_instance_only = true,
        "of" => outage.calls.caller = Some(parse_process(manifest, value)?),
        "for" => outage.messages.extend(messages(value)?),
        "one message in" => {
            let count = value.parse().ok().filter(|count| *count > 0);
            outage.calls.one_in = Some(count.ok_or_else(|| {
                StepError::invalid(format!("invalid count `{value}`: expected 1 or more"))
            })?);
        }
        "from" => outage.from = Some(parse_trigger(manifest, value, names)?),
        "until" => outage.until.push(parse_trigger(manifest, value, names)?),
        "optional" if matches!(value, "true" | "false") => outage.optional = value == "true",
        "optional" => {
            return Err(
                StepError::invalid(format!("invalid value `{value}` for `optional`"))
                    .with_help("write `true` or `false`"),
            );
        }
        _ => {
            return Err(StepError::invalid(format!("unknown outage option `{key}`"))
                .with_help(OPTIONS_HELP));
        }
    }
    Ok(())
}

const OPTIONS_HELP: &str = "the options are `only`, `of`, `for`, `one message in`, `from`, `until` and `optional`; a step with a \
     status also takes `header NAME`, `body` and `delay`";

fn check_effect(
    manifest: &Manifest,
    dependency: &DependencyName,
    effect: &Effect,
    is_status: bool,
) -> StepResult {
    let protocol = manifest.protocol_of(dependency);
    if let Effect::ErrorReply(error) | Effect::ReplaceReply(error) = effect
        && protocol.supports(Capability::ListedErrorCode)
    {
        return super::fault::check_code(protocol, error);
    }
    let is_supported = match effect {
        Effect::ReadOnly => protocol.supports(Capability::ReadOnly),
        Effect::Freeze | Effect::Crash => protocol.supports(Capability::StopServer),
        Effect::ErrorReply(_) | Effect::ReplaceReply(_) if is_status => {
            protocol.supports(Capability::ErrorStatus)
        }
        Effect::ErrorReply(_) | Effect::ReplaceReply(_) => protocol.supports(Capability::ErrorCode),
        _ => true,
    };
    if is_supported {
        return Ok(());
    }
    Err(StepError::invalid(format!(
        "the protocol of `{dependency}` does not support the outage `{}`",
        effect.describe_as_outage()
    ))
    .with_help("use a status code for HTTP, and a quoted error name for PostgreSQL, SQS or Redis"))
}

/// Returns the stage and total names that `from` and `until` can refer to.
pub(super) fn trigger_names(manifest: &Manifest) -> TriggerNames {
    TriggerNames {
        stages: manifest.stages.keys().cloned().collect(),
        totals: manifest
            .totals
            .iter()
            .filter(|(_, total)| total.observed.is_some())
            .map(|(name, _)| name.clone())
            .collect(),
    }
}

fn parse_trigger(
    manifest: &Manifest,
    text: &str,
    names: &TriggerNames,
) -> Result<Trigger, StepError> {
    let mut names = names.clone();
    if let Some(stage) = call_pattern::leading_pattern(text) {
        call_pattern::parse_pattern(
            manifest,
            call_pattern::quoted_pattern(&stage).unwrap_or_default(),
        )?;
        names.stages.push(stage);
    }
    let trigger =
        Trigger::parse(text, &names).map_err(|error| StepError::invalid(error.to_string()))?;
    match &trigger {
        Trigger::Total { total, label, .. } => check_total(manifest, total, label.as_deref())?,
        Trigger::StageReached {
            stage,
            message: Some(_),
            ..
        } if manifest.stages.get(stage).is_some_and(Stage::is_global) => {
            return Err(StepError::invalid(format!(
                "stage `{stage}` is not associated with a message"
            ))
            .with_help(format!(
                "use `{stage}` without a message, or choose a stage that messages reach"
            )));
        }
        _ => {}
    }
    Ok(trigger)
}

fn parse_process(manifest: &Manifest, text: &str) -> Result<(RoleName, Option<u32>), StepError> {
    let role = RoleName::new(text);
    if manifest.processes.contains_key(&role) {
        return Ok((role, None));
    }
    let instance = text.rsplit_once('-').and_then(|(role, instance)| {
        let role = RoleName::new(role);
        let known = manifest.processes.contains_key(&role);
        known.then_some((role, Some(instance.parse().ok()?)))
    });
    instance.ok_or_else(|| StepError::invalid(format!("unknown process `{text}`")))
}

/// Parses a list of messages from a table cell. Commas and spaces both work as separators.
fn messages(text: &str) -> Result<Vec<MessageName>, StepError> {
    let words = text.split([',', ' ']);
    let words: Vec<&str> = words
        .filter(|word| !word.is_empty() && *word != "and")
        .collect();
    parse_messages(&words.join(", ").replace(", to, ", " to ")).ok_or_else(|| {
        StepError::invalid(format!(
            "invalid message list `{text}`: expected a list such as `M1, M2 and M3`"
        ))
    })
}

fn into_errors<T>(result: Result<T, StepError>) -> Vec<StepIssue> {
    result.err().map(StepIssue::from).into_iter().collect()
}
