//! Outages: periods during which a dependency fails some or all calls.
//!
//! An optional table below the step narrows the outage. Its keys are `only`, `of`, `for`, `one
//! message in`, `from`, `until` and `optional`.

use std::collections::BTreeSet;
use std::sync::Arc;

use rehearsal_core::ids::{DependencyName, MessageName, RoleName};
use rehearsal_core::whose::Whose;
use rehearsal_engine::fault::{Calls, Effect, Fault, Point, Times, Trigger, TriggerNames};
use rehearsal_gherkin::{Argument, Objection, Phrase, StepError, StepKind, Table, read_messages};
use rehearsal_manifest::Manifest;
use rehearsal_manifest::protocol::Ability;

use super::total::check_total;
use super::{ScenarioWorld, Step, StepResult};

/// The steps that stop a server. A scenario that uses one gets a dedicated server.
pub(super) const STOPS_SERVER: [&str; 3] = [
    "the {dependency} freezes",
    "the {dependency} crashes",
    RESTARTS,
];
const RESTARTS: &str = "the {dependency} is restarted";

/// Returns the outages that a proxy simulates.
pub(super) fn at_the_tap(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        phrase(
            "refuses connections",
            "Refuses new connections. Open connections can complete at most one more call. If the \
         scenario counts calls to this dependency, connections are reset instead so that each \
         attempt is recorded.",
        )
        .alias("the {dependency} is down/unavailable/unreachable/offline/stopped")
        .alias("the {dependency} goes down/away/offline")
        .alias("the {dependency} becomes unavailable/unreachable")
        .known_as(
            "down unavailable unreachable offline outage away stopped fails lost disconnected",
        )
        .example("When the partner refuses connections")
        .read_and_run(manifest, ill(|()| Effect::Refuse), strike),
        phrase(
            "resets connections",
            "Resets open connections immediately, and new ones at their first call.",
        )
        .known_as("reset drops broken connection")
        .example("When the partner resets connections")
        .read_and_run(manifest, ill(|()| Effect::Reset), strike),
        phrase(
            "hangs",
            "Holds all requests and replies until the outage ends, then forwards them.",
        )
        .alias("the {dependency} stops responding")
        .alias("the {dependency} is/becomes unresponsive")
        .known_as("slow stuck unresponsive")
        .example("When the partner hangs")
        .read_and_run(manifest, ill(|()| Effect::Hang), strike),
        phrase(
            "drops all traffic",
            "Drops all requests. They get no reply, even after the outage ends.",
        )
        .alias("the {dependency} times out")
        .known_as("timeout times timed out silent drops blackhole hangs")
        .example("When the partner drops all traffic")
        .read_and_run(manifest, ill(|()| Effect::Swallow), strike),
        phrase(
            "is/becomes read-only",
            "Rejects writes with SQLSTATE 25006. Reads still succeed.",
        )
        .known_as("readonly failover replica")
        .example("When the database is read-only")
        .read_and_run(manifest, ill(|()| Effect::ReadOnly), strike),
        phrase(
            "responds/replies/fails with {int}",
            "Responds to every call with this HTTP status instead of forwarding it.",
        )
        .alias("the {dependency} returns {int}")
        .known_as("returns return responds responding replies error errors fails status throttles")
        .example("When the partner responds with 503")
        .read_and_run(manifest, ill(|code| Effect::Answer(status(code))), strike),
        phrase(
            "responds/replies/fails with {string}",
            "Responds to every call with this error, such as an SQLSTATE or an SQS error name, \
         instead of forwarding it.",
        )
        .known_as("returns return responds responding replies error errors fails status throttles")
        .alias("the {dependency} returns {string}")
        .example("When the database responds with \"53300\"")
        .read_and_run(manifest, ill(Effect::Answer), strike),
        phrase(
            "applies requests but drops the connection",
            "Forwards each call, then closes the connection without a reply.",
        )
        .example("When the partner applies requests but drops the connection")
        .read_and_run(manifest, ill(|()| Effect::LoseReply), strike),
        phrase(
            "applies requests but does not respond",
            "Forwards each call, but holds the reply until the outage ends.",
        )
        .example("When the partner applies requests but does not respond")
        .read_and_run(manifest, ill(|()| Effect::HoldReply), strike),
        phrase(
            "applies requests but responds with {int}",
            "Forwards each call, but replaces the reply with this HTTP status.",
        )
        .example("When the partner applies requests but responds with 502")
        .read_and_run(
            manifest,
            ill(|code| Effect::ReplaceReply(status(code))),
            strike,
        ),
        phrase(
            "applies requests but responds with {string}",
            "Forwards each call, but replaces the reply with this error.",
        )
        .example("When the queue applies requests but responds with \"InternalFailure\"")
        .read_and_run(manifest, ill(Effect::ReplaceReply), strike),
    ]
}

/// Returns the outages that affect the real server, and the step that ends an outage.
pub(super) fn of_the_server(manifest: &Arc<Manifest>) -> Vec<Step> {
    vec![
        phrase("freezes", "Suspends the dependency's server with SIGSTOP. The scenario gets a dedicated server.")
            .alias("the {dependency} is frozen/paused/suspended")
            .known_as("frozen paused pause")
            .example("When the database freezes")
            .read_and_run(manifest, ill(|()| Effect::Freeze), strike),
        phrase("crashes", "Kills the dependency's server. When the outage ends, the server restarts with the data \
         that it had acknowledged. The scenario gets a dedicated server.")
            .alias("the {dependency} is killed")
            .alias("the {dependency} dies")
            .known_as("crash kill sigkill")
            .example("When the database crashes")
            .read_and_run(manifest, ill(|()| Effect::Die), strike),
        Phrase::when(RESTARTS)
            .alias("the {dependency} restarts")
            .doc("Kills the dependency's server, starts it again and waits until it is reachable. Acknowledged writes survive. Any other outage of the dependency ends too.")
            .example("When the database is restarted")
            .read_and_run(manifest, |manifest: &Manifest, dependency: DependencyName| {
                let crash = unconditional_outage(manifest, dependency.clone(), Effect::Die, false);
                // The restart happens even if no call arrives while the server is down.
                crash.map(|crash| (dependency, crash.optional(true)))
            }, restart),
        Phrase::given("the {dependency} has a dedicated server")
            .of_a_fault()
            .doc("Gives the dependency a server that no other scenario uses. This step is only \
             needed if Rust code stops the server through `run_steps`.")
            .example("Given the database has a dedicated server")
            .run(async |world: &mut ScenarioWorld, dependency: DependencyName| {
                world.plan("which servers are dedicated")?.own(dependency);
                Ok(())
            }),
        Phrase::when("the {dependency} recovers")
            .alias("the {dependency} comes/is back( up)")
            .alias("the {dependency} is up/available( again)")
            .alias("the {dependency} is restored/started/resumed")
            .of_a_fault()
            .doc("Ends all outages of the dependency and waits until it is reachable.")
            .example("When the partner recovers")
            .run(heal),
    ]
}

#[track_caller]
fn phrase(way: &str, doc: &str) -> Phrase {
    let table = "An optional table can set `only`, `of`, `for`, `one message in`, `from`, `until` and `optional`.";
    let phrase = Phrase::given(format!("the {{dependency}} {way}"));
    phrase.also(StepKind::When).doc(format!("{doc} {table}"))
}

/// Returns the parser for a [`phrase`]. `effect` builds the effect from the step's own parameter.
fn ill<Own: Argument>(
    effect: fn(Own) -> Effect,
) -> impl Fn(&Manifest, DependencyName, Own, Option<Table>) -> Result<Fault, Vec<Objection>> + Clone
{
    let is_status = Own::KINDS.contains(&"int");
    move |manifest, dependency, own, table| {
        outage(
            manifest,
            dependency,
            (effect(own), is_status),
            table.as_ref(),
        )
    }
}

async fn strike(world: &mut ScenarioWorld, outage: Fault) -> StepResult {
    world.strike(outage).await
}

async fn restart(
    world: &mut ScenarioWorld,
    (dependency, crash): (DependencyName, Fault),
) -> StepResult {
    world.running().await?;
    world.strike(crash).await?;
    heal(world, dependency).await
}

pub(crate) async fn heal(world: &mut ScenarioWorld, dependency: DependencyName) -> StepResult {
    if world.running().await?.heal(&dependency).await == 0 {
        return Err(StepError::invalid(format!(
            "the {dependency} has no outage to recover from"
        )));
    }
    Ok(())
}

/// Builds an outage of all calls to a dependency that lasts until a step ends it.
pub(crate) fn unconditional_outage(
    manifest: &Manifest,
    dependency: DependencyName,
    effect: Effect,
    is_status: bool,
) -> Result<Fault, StepError> {
    outage(manifest, dependency, (effect, is_status), None)
        .map_err(|mut wrong| wrong.swap_remove(0).into())
}

fn status(code: i64) -> String {
    // `check_reply` rejects a status that is out of range.
    u16::try_from(code).unwrap_or(0).to_string()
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
struct Rows {
    calls: Calls,
    messages: BTreeSet<MessageName>,
    from: Option<Trigger>,
    until: Vec<Trigger>,
    may: bool,
}

/// Builds an outage from a step and its table, or returns all errors in them. `is_status` is true
/// if the step gives the error as an HTTP status.
fn outage(
    manifest: &Manifest,
    dependency: DependencyName,
    (effect, is_status): (Effect, bool),
    table: Option<&Table>,
) -> Result<Fault, Vec<Objection>> {
    let mut wrong = objections(check_effect(manifest, &dependency, &effect, is_status));
    if let Effect::Answer(reply) | Effect::ReplaceReply(reply) = &effect {
        wrong.extend(objections(check_reply(
            manifest,
            &dependency,
            reply,
            is_status,
        )));
    }
    let names = names(manifest);
    let mut outage = Rows {
        calls: Calls::to(dependency),
        messages: BTreeSet::new(),
        from: None,
        until: Vec::new(),
        may: false,
    };
    let rows = table.map_or(Some(Vec::new()), Table::pairs);
    if rows.is_none() {
        let error = StepError::invalid("an outage table must have two columns");
        wrong.push(error.with_help(ROWS).into());
    }
    for (row, (key, value)) in rows.into_iter().flatten().enumerate() {
        let read = read_row(manifest, &names, &mut outage, (key, value));
        wrong.extend(read.err().map(|error| Objection::from(error).at(row)));
    }
    let nobody_passes =
        outage.calls.of_passer && !matches!(outage.from, Some(Trigger::Passed { .. }));
    // Skip this error if `from` is already reported as invalid.
    if nobody_passes && wrong.is_empty() {
        let error =
            StepError::invalid("`triggering process` requires a `from` row that names a stage");
        wrong.push(
            error
                .with_help("add a row such as `| from | processing of M1 |`")
                .into(),
        );
    }
    if !wrong.is_empty() {
        return Err(wrong);
    }
    let whose = if outage.messages.is_empty() {
        Whose::Any
    } else {
        Whose::These(outage.messages.into_iter().collect())
    };
    Ok(Fault {
        trigger: outage.from,
        until: outage.until,
        may: outage.may,
        ..Fault::new(effect, Point::Dependency(outage.calls), whose, Times::Every)
    })
}

fn read_row(
    manifest: &Manifest,
    names: &TriggerNames,
    outage: &mut Rows,
    (key, value): (&str, &str),
) -> StepResult {
    match key {
        "only" => outage.calls.only = Some(value.to_owned()),
        "of" if value == "triggering process" => outage.calls.of_passer = true,
        "of" => outage.calls.of = Some(process(manifest, value)?),
        "for" => outage.messages.extend(messages(value)?),
        "one message in" => {
            let count = value.parse().ok().filter(|count| *count > 0);
            outage.calls.one_in = Some(count.ok_or_else(|| {
                StepError::invalid(format!("invalid count `{value}`: expected 1 or more"))
            })?);
        }
        "from" => outage.from = Some(moment(manifest, value, names)?),
        "until" => outage.until.push(moment(manifest, value, names)?),
        "optional" if matches!(value, "true" | "false") => outage.may = value == "true",
        "optional" => {
            return Err(
                StepError::invalid(format!("invalid value `{value}` for `optional`"))
                    .with_help("write `true` or `false`"),
            );
        }
        _ => {
            return Err(
                StepError::invalid(format!("unknown outage option `{key}`")).with_help(ROWS)
            );
        }
    }
    Ok(())
}

const ROWS: &str =
    "the options are `only`, `of`, `for`, `one message in`, `from`, `until` and `optional`";

fn check_effect(
    manifest: &Manifest,
    dependency: &DependencyName,
    effect: &Effect,
    is_status: bool,
) -> StepResult {
    let protocol = manifest.protocol_of(dependency);
    if let Effect::Answer(error) | Effect::ReplaceReply(error) = effect
        && protocol.can(Ability::AnswerListedCode)
    {
        return super::fault::check_code(protocol, error);
    }
    let fits = match effect {
        Effect::ReadOnly => protocol.can(Ability::ReadOnly),
        Effect::Freeze | Effect::Die => protocol.can(Ability::StopServer),
        Effect::Answer(_) | Effect::ReplaceReply(_) if is_status => {
            protocol.can(Ability::AnswerStatus)
        }
        Effect::Answer(_) | Effect::ReplaceReply(_) => protocol.can(Ability::AnswerCode),
        _ => true,
    };
    if fits {
        return Ok(());
    }
    Err(StepError::invalid(format!(
        "the protocol of `{dependency}` does not support the outage `{}`",
        effect.as_outage()
    ))
    .with_help("use a status code for HTTP, and a quoted error name for PostgreSQL, SQS or Redis"))
}

/// Returns the stage and total names that `from` and `until` can refer to.
pub(super) fn names(manifest: &Manifest) -> TriggerNames {
    TriggerNames {
        stages: manifest.stages.keys().cloned().collect(),
        totals: manifest
            .totals
            .iter()
            .filter(|(_, total)| total.witness.is_some())
            .map(|(name, _)| name.clone())
            .collect(),
    }
}

fn moment(manifest: &Manifest, text: &str, names: &TriggerNames) -> Result<Trigger, StepError> {
    let moment =
        Trigger::parse(text, names).map_err(|fault| StepError::invalid(fault.to_string()))?;
    match &moment {
        Trigger::Total { total, label, .. } => check_total(manifest, total, label.as_deref())?,
        Trigger::Passed {
            stage,
            message: Some(_),
            ..
        } if manifest.stages[stage].is_nobodys() => {
            return Err(StepError::invalid(format!(
                "stage `{stage}` is not associated with a message"
            ))
            .with_help(format!(
                "use `{stage}` without a message, or choose a stage that messages reach"
            )));
        }
        _ => {}
    }
    Ok(moment)
}

fn process(manifest: &Manifest, text: &str) -> Result<(RoleName, Option<u32>), StepError> {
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

/// Parses a list of messages. Unlike in step text, either commas or spaces can separate them.
fn messages(text: &str) -> Result<Vec<MessageName>, StepError> {
    let words = text.split([',', ' ']);
    let words: Vec<&str> = words
        .filter(|word| !word.is_empty() && *word != "and")
        .collect();
    read_messages(&words.join(", ").replace(", to, ", " to ")).ok_or_else(|| {
        StepError::invalid(format!(
            "invalid message list `{text}`: expected a list such as `M1, M2 and M3`"
        ))
    })
}

fn objections<T>(result: Result<T, StepError>) -> Vec<Objection> {
    result.err().map(Objection::from).into_iter().collect()
}
