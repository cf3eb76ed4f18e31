//! Checks the manifest and the plan before a rehearsal starts.
//!
//! One check warns if a queue could dead-letter a message that still has attempts left. Others warn
//! if the harness cannot verify that a job finished.

use nix::sys::signal::Signal;
use rehearsal_manifest::protocol::DeadLetter;
use rehearsal_manifest::{Manifest, Pattern, StageTrigger, Template};

use super::plan::Plan;
use crate::fault::{Effect, Fault, Point, Times};

const NO_TERMINAL_STATES: &str = "the manifest has no `terminal` section, so lost messages cannot be detected; add one, or use \
 `rehearse explore`, which compares the durable state instead";

/// Returns a warning if the manifest lacks the terminal states that the checker needs.
pub fn unchecked_warning(manifest: &Manifest) -> Option<String> {
    manifest
        .terminal
        .is_empty()
        .then(|| NO_TERMINAL_STATES.to_owned())
}

/// Returns the warnings to show with the verdict.
pub(super) fn warnings(manifest: &Manifest, plan: &Plan) -> Vec<String> {
    let mut warnings = redrive_warnings(manifest, plan);
    warnings.extend(manifest.unverified_terminal_warnings());
    warnings.extend(manifest.ambiguous_write_warnings());
    warnings
}

/// Returns a warning for each queue that could move a message to its dead-letter queue too early.
fn redrive_warnings(manifest: &Manifest, plan: &Plan) -> Vec<String> {
    let settings = plan.settings(manifest);
    let number = |template: &Template| -> Option<u64> {
        let rendered = template.render(&|name: &str| settings.get(name).cloned());
        rendered.ok()?.trim().parse().ok()
    };
    let policies = manifest.queues().filter_map(|(dependency, queue)| {
        let config = &manifest.dependencies[dependency].config;
        Some((queue, config.redrive_policy(queue)?))
    });
    policies
        .filter_map(|(queue, policy)| {
            let DeadLetter {
                max_receives,
                attempts,
                extra_receives,
                ..
            } = policy;
            let allowed = number(max_receives)?;
            let attempts = number(attempts.as_ref()?)?;
            let expected = extra_receives.as_ref().and_then(number).unwrap_or_default();
            let injected: u64 = plan
                .faults()
                .iter()
                .map(|fault| extra_receives_of(manifest, fault))
                .sum();
            // After the last attempt, the system must receive the message once more to notice that
            // no attempts are left.
            let needed = attempts + 1 + expected + injected;
            (allowed < needed).then(|| {
                format!(
                    "maxReceiveCount is {allowed} on {queue}, but a message may need {needed} \
                     receives (attempts: {attempts}, giving up: 1, extra receives: {}), so it can \
                     reach {} without failing; increase `max_receives`",
                    expected + injected,
                    policy.queue
                )
            })
        })
        .collect()
}

/// Returns how many additional deliveries of a message `fault` causes. Deliveries that the system
/// counts as failed attempts are excluded.
fn extra_receives_of(manifest: &Manifest, fault: &Fault) -> u64 {
    let uses_receive = match (&fault.effect, &fault.scope.point) {
        // After a graceful stop, the message is delivered again without using up an attempt. A
        // crash uses up an attempt instead.
        (Effect::Signal(Signal::SIGTERM | Signal::SIGINT) | Effect::Redeliver, _) => true,
        (Effect::LoseReply, Point::Stage { stage, .. }) => matches!(
            &manifest.stages[stage].trigger,
            StageTrigger::Call { pattern: pattern @ Pattern::Action { .. }, .. } if pattern.is_receive()
        ),
        _ => false,
    };
    match (uses_receive, &fault.scope.times) {
        (true, Times::First(_) | Times::Nth(_) | Times::Among(_)) => {
            u64::from(fault.scope.times.required_confirmations())
        }
        // With `Times::Every`, the number of additional deliveries is unknown.
        (true, Times::Every | Times::From(_)) | (false, _) => 0,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::time::Duration;

    use super::*;
    use rehearsal_core::message_filter::MessageFilter;

    const GOOD: &str = include_str!("../../../fixtures/manifests/good.yaml");

    /// Builds a manifest whose `orders` queue has `policy` as its `dead_letter` setting.
    fn shop(policy: &str) -> Manifest {
        let text = GOOD
            .replace(
                "      orders: {}",
                &format!("      orders: {{ dead_letter: {policy} }}\n      orders-dead: {{}}"),
            )
            .replace(
                "  attempt limit: { default: 3 }",
                "  attempt limit: { default: 3 }\n  max receives: { default: 10 }\n  extra receives: { default: 0 }",
            )
            .replace(
                "stages:\n",
                "stages:\n  received: { process: worker, after: { dependency: queue, action: ReceiveMessage } }\n",
            );
        Manifest::parse(Path::new("../fixtures/manifests/rehearsal.yaml"), &text)
            .unwrap_or_else(|error| panic!("{}", error.to_plain_text()))
    }

    fn full_policy() -> Manifest {
        shop(
            "{ queue: orders-dead, max_receives: \"${setting.max receives}\", \
             attempts: \"${setting.attempt limit}\", extra_receives: \"${setting.extra receives}\" }",
        )
    }

    fn plan(settings: &[(&str, &str)]) -> Plan {
        let mut plan = Plan::default();
        plan.declare(&"M1".into(), "plain");
        for (setting, value) in settings {
            plan.set(setting, *value);
        }
        plan
    }

    fn armed(effect: Effect, stage: &str, times: Times) -> Plan {
        let mut plan = plan(&[("max receives", "5")]);
        let fault = Fault::new(
            effect,
            Point::stage(stage),
            MessageFilter::Only(vec!["M1".into()]),
            times,
        );
        plan.arm(fault).unwrap();
        plan
    }

    #[test]
    fn warns_if_attempts_exceed_max_receives() {
        let manifest = full_policy();
        assert!(redrive_warnings(&manifest, &plan(&[])).is_empty());
        assert!(redrive_warnings(&manifest, &plan(&[("max receives", "4")])).is_empty());
        let warnings = redrive_warnings(&manifest, &plan(&[("max receives", "3")]));
        insta::assert_snapshot!(warnings.join("\n"));
        let warnings = redrive_warnings(&manifest, &plan(&[("attempt limit", "10")]));
        insta::assert_snapshot!(warnings[0]);
    }

    #[test]
    fn counts_declared_extra_receives() {
        let settings = |extra_receives| [("max receives", "6"), ("extra receives", extra_receives)];
        assert!(redrive_warnings(&full_policy(), &plan(&settings("2"))).is_empty());
        let warnings = redrive_warnings(&full_policy(), &plan(&settings("3")));
        insta::assert_snapshot!(warnings[0]);
    }

    #[test]
    fn counts_receives_used_by_faults() {
        let manifest = full_policy();
        for (effect, stage) in [
            (Effect::Signal(Signal::SIGTERM), "packed"),
            (Effect::Signal(Signal::SIGINT), "packed"),
            (Effect::Redeliver, "packed"),
            (Effect::LoseReply, "received"),
        ] {
            let warnings =
                |times| redrive_warnings(&manifest, &armed(effect.clone(), stage, times));
            assert!(warnings(Times::First(1)).is_empty(), "{effect}");
            insta::allow_duplicates! {
                insta::assert_snapshot!("two_extra_receives", warnings(Times::First(2))[0]);
                insta::assert_snapshot!("three_extra_receives", warnings(Times::Among([1, 3, 4].into()))[0]);
            }
            // With `Times::Every`, the number of additional deliveries is unknown.
            assert!(warnings(Times::Every).is_empty(), "{effect}");
        }
    }

    #[test]
    fn failed_attempt_is_not_an_extra_receive() {
        for (effect, stage) in [
            (Effect::Signal(Signal::SIGKILL), "packed"),
            (Effect::LoseReply, "packed"),
            (Effect::LoseRequest, "received"),
            (Effect::Delay(Duration::from_secs(1)), "received"),
        ] {
            let plan = armed(effect.clone(), stage, Times::First(4));
            assert!(
                redrive_warnings(&full_policy(), &plan).is_empty(),
                "{effect}"
            );
        }
    }

    #[test]
    fn skips_policy_without_attempts() {
        let manifest = shop("{ queue: orders-dead, max_receives: 1 }");
        assert!(redrive_warnings(&manifest, &plan(&[])).is_empty());
        let literal = shop("{ queue: orders-dead, max_receives: 1, attempts: 1 }");
        insta::assert_snapshot!(redrive_warnings(&literal, &plan(&[]))[0]);
    }
}
