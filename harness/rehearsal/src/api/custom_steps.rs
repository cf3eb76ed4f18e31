//! Adapts functions marked with `cucumber`'s `#[given]`, `#[when]` and `#[then]` to the step
//! library.

use cucumber::codegen::{StepConstructor, WorldInventory, inventory};
use cucumber::gherkin::{self as syntax, LineCol, Span, StepType};
use cucumber::step::Context;
use regex::Regex;
use rehearsal_gherkin::{StepError, StepKind, StepText};

use super::handle::{Rehearsal, serve};
use crate::steps::{ScenarioWorld, Step};

/// Returns all steps that are registered for the Cucumber `World` type `W`.
pub(super) fn collect<W: WorldInventory + AsMut<Rehearsal>>() -> Vec<Step> {
    let mut steps: Vec<Step> = steps_of_kind::<W, W::Given>(StepKind::Given)
        .chain(steps_of_kind::<W, W::When>(StepKind::When))
        .chain(steps_of_kind::<W, W::Then>(StepKind::Then))
        .collect();
    // Sort for a stable order, because the order of registration depends on the linker.
    steps.sort_by(|one, other| one.expression.cmp(&other.expression));
    steps
}

fn steps_of_kind<W, C>(kind: StepKind) -> impl Iterator<Item = Step>
where
    W: cucumber::World + AsMut<Rehearsal>,
    C: inventory::Collect + StepConstructor<W>,
{
    inventory::iter::<C>.into_iter().map(move |constructor| {
        let (location, regex, function) = constructor.inner();
        let action = async move |world: &mut ScenarioWorld, step: &StepText| {
            run(world, function, context(&regex(), step)).await
        };
        Step::custom(kind, &regex(), &location.to_string(), action)
    })
}

async fn run<W>(
    world: &mut ScenarioWorld,
    function: cucumber::Step<W>,
    context: Context,
) -> Result<(), StepError>
where
    W: cucumber::World + AsMut<Rehearsal>,
{
    let saved_state = world.custom_state().take();
    let mut state: Box<W> = match saved_state.and_then(|state| state.downcast().ok()) {
        Some(state) => state,
        None => W::new().await.map(Box::new).map_err(|error| {
            StepError::harness_error(format!(
                "cannot initialize the `World` for custom steps: {error}"
            ))
        })?,
    };
    // `cucumber`'s macros turn a returned `Err` into a panic, which `serve` catches.
    let result = serve(world, async |handle| {
        *W::as_mut(&mut state) = handle;
        function(&mut state, context).await;
    })
    .await;
    *world.custom_state() = Some(state);
    result
}

/// Builds the context that `cucumber`'s own runner would pass to a step function.
fn context(regex: &Regex, step: &StepText) -> Context {
    let captures = regex.captures(&step.text);
    let captures = captures.expect("the step library matched this text");
    let names = regex.capture_names().map(|name| name.map(str::to_owned));
    let values = captures
        .iter()
        .map(|group| group.map_or("", |group| group.as_str()).to_owned());
    let position = |line| LineCol { line, col: 1 };
    let table = step.table.as_ref().map(|table| syntax::Table {
        rows: table.rows.clone(),
        span: Span::default(),
        position: position(step.line + 1),
    });
    Context {
        matches: names.zip(values).collect(),
        step: syntax::Step {
            keyword: step.keyword.clone(),
            ty: match step.kind {
                StepKind::Given => StepType::Given,
                StepKind::When => StepType::When,
                StepKind::Then => StepType::Then,
            },
            value: step.text.clone(),
            docstring: step.doc_string.as_ref().map(|text| text.content.clone()),
            table,
            span: Span::default(),
            position: position(step.line),
        },
    }
}
