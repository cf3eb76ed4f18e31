//! Assertions on the time between two stages of a message.

use std::time::Duration;

use rehearsal_checker::history::{Entry, Event};
use rehearsal_core::ids::{MessageName, StageName};
use rehearsal_gherkin::{Phrase, Row, StepError};
use rustc_hash::FxHashMap;

use super::{Messages, ScenarioWorld, Step, StepResult};

pub(super) fn pack() -> Vec<Step> {
    vec![
        Phrase::then("{messages} reached {stage} within {duration} of {stage}")
            .known_as("soon quickly promptly seconds later deadline latency after time")
            .doc(
                "Checks that each hit of the first stage came at most this long after the latest \
             hit of the second. Fails if the first stage never followed. If the second stage \
             was never reached, the scenario is inconclusive.",
            )
            .example("Then M1 reached committed within 2s of received")
            .run(
                async |world: &mut ScenarioWorld,
                       messages: Messages,
                       later: StageName,
                       limit: Duration,
                       earlier: StageName| {
                    judge(world, &messages, (&earlier, &later), Bound::within(limit)).await
                },
            ),
        Phrase::then("{messages} reached {stage} no sooner than {duration} after {stage}")
            .known_as(
                "waits waited backoff back-off delay delayed pause earliest least sooner later",
            )
            .doc(
                "Checks that each hit of the first stage came at least this long after the latest \
             hit of the second. If the first stage never followed the second, the scenario is \
             inconclusive.",
            )
            .example("Then M1 reached received no sooner than 1s after released")
            .run(
                async |world: &mut ScenarioWorld,
                       messages: Messages,
                       later: StageName,
                       limit: Duration,
                       earlier: StageName| {
                    judge(
                        world,
                        &messages,
                        (&earlier, &later),
                        Bound::not_before(limit),
                    )
                    .await
                },
            ),
    ]
}

async fn judge(
    world: &mut ScenarioWorld,
    messages: &[MessageName],
    (earlier, later): (&StageName, &StageName),
    rule: Bound,
) -> StepResult {
    world.check_known(messages).await?;
    let history = world.at_rest().await?.history();
    let mut all = history.read(|entries| Between::of_each(entries, later, earlier));
    messages.iter().try_for_each(|message| {
        let between = all.entry(message.clone()).or_default();
        between.judge(message, later, earlier, rule)
    })
}

/// An upper or lower limit on the time between two stage hits.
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

    fn words(self) -> String {
        let bound = if self.at_most { "at most" } else { "at least" };
        format!("{bound} {}", seconds(self.limit))
    }
}

/// The interval from the latest hit of the earlier stage to a hit of the later stage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Gap {
    from: u64,
    to: u64,
    length: Duration,
}

/// The intervals between two stages for one message.
#[derive(Debug, Default, PartialEq, Eq)]
struct Between {
    /// The sequence number and time, in microseconds, of the latest hit of the earlier stage.
    earlier: Option<(u64, u64)>,
    gaps: Vec<Gap>,
}

impl Between {
    fn of_each(
        entries: &[Entry],
        later: &StageName,
        of: &StageName,
    ) -> FxHashMap<MessageName, Self> {
        let mut all: FxHashMap<MessageName, Self> = FxHashMap::default();
        for entry in entries {
            let Event::Stage {
                stage,
                message: Some(by),
                ..
            } = &entry.event
            else {
                continue;
            };
            if stage == later
                && let Some(between) = all.get_mut(by)
                && let Some((from, at)) = between.earlier
            {
                between.gaps.push(Gap {
                    from,
                    to: entry.seq,
                    length: Duration::from_micros(entry.at_us.saturating_sub(at)),
                });
            }
            if stage == of {
                all.entry(by.clone()).or_default().earlier = Some((entry.seq, entry.at_us));
            }
        }
        all
    }

    fn judge(
        &self,
        message: &MessageName,
        later: &StageName,
        earlier: &StageName,
        rule: Bound,
    ) -> StepResult {
        if self.gaps.is_empty() {
            return Err(match self.earlier {
                Some((at, _)) if rule.at_most => StepError::failed(format!(
                    "{message} reached {earlier} (history: {at}) but did not reach {later} afterwards"
                )),
                _ => StepError::unproven(format!(
                    "{message} never reached {later} after {earlier}, so there is no interval \
                     to check"
                )),
            });
        }
        let Some(gap) = self.gaps.iter().find(|gap| !rule.allows(gap.length)) else {
            return Ok(());
        };
        let (expected, seen) = (rule.words(), seconds(gap.length));
        let name = format!("time from {earlier} to {later} of {message}");
        let text = format!(
            "{name}: expected {expected}, got {seen} (history: {} to {})",
            gap.from, gap.to
        );
        Err(StepError::differs(
            text,
            vec![Row::new(name, expected, seen)],
        ))
    }
}

fn seconds(duration: Duration) -> String {
    format!("{:.3} s", duration.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rehearsal_checker::judge::story::Story;

    const SECOND: Duration = Duration::from_secs(1);

    /// Checks stage hits, given as second, stage and message, and returns the verdict.
    fn found(passages: &[(u64, &str, &str)], rule: Bound) -> &'static str {
        let mut story = Story::new();
        for (_, stage, message) in passages {
            story = story.passed(stage, message);
        }
        let mut entries = story.entries();
        for (entry, (second, ..)) in entries.iter_mut().skip(1).zip(passages) {
            entry.at_us = second * 1_000_000;
        }
        let (message, later, earlier) = (MessageName::from("M1"), "shipped".into(), "tried".into());
        let mut all = Between::of_each(&entries, &later, &earlier);
        let between = all.remove(&message).unwrap_or_default();
        match between.judge(&message, &later, &earlier, rule) {
            Ok(()) => "passed",
            Err(StepError::Failed { .. }) => "failed",
            Err(StepError::Unproven(_)) => "inconclusive",
            Err(other) => panic!("{other}"),
        }
    }

    #[test]
    fn the_time_since_the_last_passage_before_it_counts() {
        let story = [
            (1, "tried", "M1"),
            (2, "tried", "M2"),
            (8, "tried", "M1"),
            (9, "shipped", "M2"),
            (10, "shipped", "M1"),
        ];
        assert_eq!(found(&story, Bound::within(2 * SECOND)), "passed");
        assert_eq!(found(&story, Bound::within(SECOND)), "failed");
        assert_eq!(found(&story, Bound::not_before(2 * SECOND)), "passed");
        let late = Bound::not_before(3 * SECOND);
        assert_eq!(found(&story, late), "failed");
    }

    #[test]
    fn every_passage_is_looked_at() {
        let story = [
            (1, "tried", "M1"),
            (2, "shipped", "M1"),
            (3, "tried", "M1"),
            (9, "shipped", "M1"),
        ];
        assert_eq!(found(&story, Bound::within(2 * SECOND)), "failed");
        let late = Bound::not_before(2 * SECOND);
        assert_eq!(found(&story, late), "failed");
    }

    #[test]
    fn what_never_came_fails_a_limit_and_proves_no_wait() {
        let story = [(1, "shipped", "M1"), (2, "tried", "M1")];
        assert_eq!(found(&story, Bound::within(SECOND)), "failed");
        let wait = Bound::not_before(SECOND);
        assert_eq!(found(&story, wait), "inconclusive");
        let other = [(1, "shipped", "M1"), (2, "tried", "M2")];
        assert_eq!(found(&other, Bound::within(SECOND)), "inconclusive");
    }
}
