//! Assertions on how long a message takes to get from one stage to another.

use std::time::Duration;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{MessageName, StageName};
use rehearsal_gherkin::{Row, StepDefinition, StepError};
use rustc_hash::FxHashMap;

use super::{Messages, ScenarioWorld, Step, StepResult};

pub(super) fn definitions() -> Vec<Step> {
    vec![
        StepDefinition::then("{messages} reached {stage} within {duration} of {stage}")
            .with_synonyms("soon quickly promptly seconds later deadline latency after time")
            .doc(
                "Checks that the message reached the first stage within this time of last \
                 reaching the second. The check applies each time the first stage was reached. \
                 Fails if the first stage never followed the second. If the second stage was \
                 never reached, the scenario is inconclusive.",
            )
            .example("Then M1 reached committed within 2s of received")
            .run(
                async |world: &mut ScenarioWorld,
                       messages: Messages,
                       later: StageName,
                       limit: Duration,
                       earlier: StageName| {
                    check(world, &messages, &earlier, &later, Bound::within(limit)).await
                },
            ),
        StepDefinition::then("{messages} reached {stage} no sooner than {duration} after {stage}")
            .with_synonyms(
                "waits waited backoff back-off delay delayed pause earliest least sooner later",
            )
            .doc(
                "Checks that the message reached the first stage at least this long after last \
                 reaching the second. The check applies each time the first stage was reached. \
                 If the first stage never followed the second, the scenario is inconclusive.",
            )
            .example("Then M1 reached received no sooner than 1s after released")
            .run(
                async |world: &mut ScenarioWorld,
                       messages: Messages,
                       later: StageName,
                       limit: Duration,
                       earlier: StageName| {
                    check(world, &messages, &earlier, &later, Bound::not_before(limit)).await
                },
            ),
    ]
}

async fn check(
    world: &mut ScenarioWorld,
    messages: &[MessageName],
    earlier: &StageName,
    later: &StageName,
    bound: Bound,
) -> StepResult {
    world.check_submitted(messages).await?;
    let history = world.wait_until_idle().await?.history();
    let mut all = history.read(|entries| Intervals::by_message(entries, later, earlier));
    messages.iter().try_for_each(|message| {
        let intervals = all.entry(message.clone()).or_default();
        intervals.check(message, later, earlier, bound)
    })
}

/// An upper or lower limit on the time that a message takes between two stages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Bound {
    limit: Duration,
    at_most: bool,
}

impl Bound {
    fn within(limit: Duration) -> Self {
        let at_most = true;
        Self { limit, at_most }
    }

    fn not_before(limit: Duration) -> Self {
        let at_most = false;
        Self { limit, at_most }
    }

    fn allows(self, gap: Duration) -> bool {
        if self.at_most {
            gap <= self.limit
        } else {
            gap >= self.limit
        }
    }

    fn describe(self) -> String {
        let prefix = if self.at_most { "at most" } else { "at least" };
        format!("{prefix} {}", seconds(self.limit))
    }
}

/// The time from a message's latest visit to the earlier stage until it reached the later stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Gap {
    /// The sequence number of the history entry for the earlier stage.
    from: u64,
    /// The sequence number of the history entry for the later stage.
    to: u64,
    length: Duration,
}

/// The intervals between two stages for one message.
#[derive(Debug, Default, PartialEq, Eq)]
struct Intervals {
    /// When the message last reached the earlier stage, as `(sequence number, microseconds)`.
    earlier: Option<(u64, u64)>,
    gaps: Vec<Gap>,
}

impl Intervals {
    fn by_message(
        entries: &[Entry],
        later: &StageName,
        earlier_stage: &StageName,
    ) -> FxHashMap<MessageName, Self> {
        let mut all: FxHashMap<MessageName, Self> = FxHashMap::default();
        for entry in entries {
            let Event::Stage {
                stage,
                message: Some(hit_message),
                ..
            } = &entry.event
            else {
                continue;
            };
            // Measure before updating `earlier`. If both stages are the same, the gap is then the
            // time between two consecutive hits.
            if stage == later
                && let Some(intervals) = all.get_mut(hit_message)
                && let Some((from, at)) = intervals.earlier
            {
                intervals.gaps.push(Gap {
                    from,
                    to: entry.seq,
                    length: Duration::from_micros(entry.at_us.saturating_sub(at)),
                });
            }
            if stage == earlier_stage {
                all.entry(hit_message.clone()).or_default().earlier =
                    Some((entry.seq, entry.at_us));
            }
        }
        all
    }

    fn check(
        &self,
        message: &MessageName,
        later: &StageName,
        earlier: &StageName,
        bound: Bound,
    ) -> StepResult {
        // A later stage that never followed has missed an upper limit. With a lower limit, or
        // without the earlier stage, there is nothing to measure.
        if self.gaps.is_empty() {
            return Err(match self.earlier {
                Some((at, _)) if bound.at_most => StepError::failed(format!(
                    "{message} reached {earlier} (history: {at}) but did not reach {later} afterwards"
                )),
                _ => StepError::inconclusive(format!(
                    "{message} did not reach `{later}` after `{earlier}`, so there is no interval \
                     to check"
                )),
            });
        }
        let Some(gap) = self.gaps.iter().find(|gap| !bound.allows(gap.length)) else {
            return Ok(());
        };
        let expected = bound.describe();
        let actual = seconds(gap.length);
        let name = format!("time from {earlier} to {later} of {message}");
        let text = format!(
            "{name}: expected {expected}, got {actual} (history: {} to {})",
            gap.from, gap.to
        );
        Err(StepError::mismatch(
            text,
            vec![Row::new(name, expected, actual)],
        ))
    }
}

fn seconds(duration: Duration) -> String {
    format!("{:.3} s", duration.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::check::story::HistoryBuilder;

    const SECOND: Duration = Duration::from_secs(1);

    /// Checks a sequence of events and returns the verdict. Each event is a time in seconds, a
    /// stage and a message.
    fn verdict(hits: &[(u64, &str, &str)], bound: Bound) -> &'static str {
        let mut story = HistoryBuilder::new();
        for (_, stage, message) in hits {
            story = story.reached(stage, message);
        }
        let mut entries = story.entries();
        for (entry, (second, ..)) in entries.iter_mut().skip(1).zip(hits) {
            entry.at_us = second * 1_000_000;
        }
        let message = MessageName::from("M1");
        let later = "shipped".into();
        let earlier = "tried".into();
        let mut all = Intervals::by_message(&entries, &later, &earlier);
        let intervals = all.remove(&message).unwrap_or_default();
        match intervals.check(&message, &later, &earlier, bound) {
            Ok(()) => "passed",
            Err(StepError::Failed { .. }) => "failed",
            Err(StepError::Inconclusive(_)) => "inconclusive",
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn measures_from_latest_earlier_hit() {
        let story = [
            (1, "tried", "M1"),
            (2, "tried", "M2"),
            (8, "tried", "M1"),
            (9, "shipped", "M2"),
            (10, "shipped", "M1"),
        ];
        assert_eq!(verdict(&story, Bound::within(2 * SECOND)), "passed");
        assert_eq!(verdict(&story, Bound::within(SECOND)), "failed");
        assert_eq!(verdict(&story, Bound::not_before(2 * SECOND)), "passed");
        let late = Bound::not_before(3 * SECOND);
        assert_eq!(verdict(&story, late), "failed");
    }

    #[test]
    fn checks_every_hit() {
        let story = [
            (1, "tried", "M1"),
            (2, "shipped", "M1"),
            (3, "tried", "M1"),
            (9, "shipped", "M1"),
        ];
        assert_eq!(verdict(&story, Bound::within(2 * SECOND)), "failed");
        let late = Bound::not_before(2 * SECOND);
        assert_eq!(verdict(&story, late), "failed");
    }

    #[test]
    fn missing_stage_fails_only_upper_bound() {
        let story = [(1, "shipped", "M1"), (2, "tried", "M1")];
        assert_eq!(verdict(&story, Bound::within(SECOND)), "failed");
        let wait = Bound::not_before(SECOND);
        assert_eq!(verdict(&story, wait), "inconclusive");
        let other = [(1, "shipped", "M1"), (2, "tried", "M2")];
        assert_eq!(verdict(&other, Bound::within(SECOND)), "inconclusive");
    }
}
