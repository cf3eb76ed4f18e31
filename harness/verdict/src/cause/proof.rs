//! What a cause consists of, and how one is chosen from those that prove themselves.

use rehearsal_manifest::presets::Shape;

use super::kafka::Client;
use super::race::Race;
use super::subject::Subject;
use super::suspects::Suspects;
use super::symptoms::Symptoms;
use crate::compare::Difference;
use crate::judge::damage::Window;
use crate::model::flow::{Flow, FlowCall};
use crate::model::outcome::{FollowUp, ReasonId};

/// A kind of bug. `K` names the causes of its table.
pub(super) struct Cause<K: 'static = Shape> {
    /// One of these is enough. They must not blame different calls for the same evidence.
    pub(super) proofs: &'static [Proof],
    /// The causes that this one accounts for, if the same evidence proves them too.
    pub(super) supersedes: &'static [K],
    /// Returns one line that names the cause and its calls.
    pub(super) explain: fn(&Subject<'_>) -> String,
    /// Returns the usual fix, and what it trades away.
    pub(super) fix: fn(&Subject<'_>) -> String,
}

/// A way to prove a cause. Each function returns the call that is to blame.
#[derive(Clone, Copy)]
pub(super) enum Proof {
    /// The test has this reason. The call that got its only fault is to blame, if there is one.
    Reason(ReasonId),
    /// The outcome of the test shows it in another way. This is as strong as a reason.
    Test(for<'a> fn(&'a Flow, &Window<'_>) -> Option<Blame<'a>>),
    /// The calls of a race show it, whatever the damage.
    Race(for<'a> fn(&Race<'a, '_>) -> Option<&'a FlowCall>),
    /// The calls of a race explain one difference.
    RaceDamage(for<'a> fn(&Race<'a, '_>, &Difference) -> Option<&'a FlowCall>),
    /// The calls around any other fault explain its symptom.
    Window(for<'a> fn(&Suspects<'a, '_>, &Symptoms<'a, '_>) -> Option<&'a FlowCall>),
    /// The calls of a Kafka client show it.
    Kafka(for<'a> fn(&Client<'a>) -> Option<&'a FlowCall>),
}

/// The call that is to blame, if a proof names one.
#[derive(Clone, Copy)]
pub(super) struct Blame<'a>(pub(super) Option<&'a FlowCall>);

/// What the causes are asked to explain. Each kind has its own proofs.
#[derive(Clone, Copy)]
pub(super) enum Evidence<'e, 'a> {
    Test(&'a Flow, &'e Window<'e>),
    Race(&'e Race<'a, 'e>),
    RaceDamage(&'e Race<'a, 'e>, &'e Difference),
    Window(&'e Suspects<'a, 'e>, &'e Symptoms<'a, 'e>),
    Kafka(&'e Client<'a>),
}

/// A cause that has proved itself.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Proven<'a, K = Shape> {
    pub(crate) shape: K,
    pub(crate) blamed: Option<&'a FlowCall>,
}

impl Proof {
    fn check<'a>(self, evidence: Evidence<'_, 'a>) -> Option<Blame<'a>> {
        let call = match (self, evidence) {
            (Self::Reason(id), Evidence::Test(flow, window)) => {
                let example = window.example();
                let is_at_fault =
                    example.test.then.is_none() && example.follow_up != Some(FollowUp::Failed);
                let target = || flow.target(&example.test).filter(|_| is_at_fault);
                return example.has_reason(id).then(|| Blame(target()));
            }
            (Self::Test(prove), Evidence::Test(flow, window)) => return prove(flow, window),
            (Self::Race(prove), Evidence::Race(race)) => prove(race),
            (Self::RaceDamage(prove), Evidence::RaceDamage(race, damage)) => prove(race, damage),
            (Self::Window(prove), Evidence::Window(suspects, symptoms)) => {
                prove(suspects, symptoms)
            }
            (Self::Kafka(prove), Evidence::Kafka(client)) => prove(client),
            _ => None,
        };
        call.map(|call| Blame(Some(call)))
    }
}

/// Returns the only one of `causes` that `evidence` proves, apart from those that a proven one supersedes.
/// Their order has no effect.
pub(super) fn choose<'a, K: Copy + PartialEq + 'static>(
    causes: impl IntoIterator<Item = (K, &'static Cause<K>)>,
    evidence: Evidence<'_, 'a>,
) -> Option<Proven<'a, K>> {
    let proven = causes.into_iter().filter_map(|(shape, cause)| {
        let Blame(blamed) = cause
            .proofs
            .iter()
            .find_map(|proof| proof.check(evidence))?;
        Some((Proven { shape, blamed }, cause.supersedes))
    });
    let proven: Vec<_> = proven.collect();
    let is_superseded = |shape| proven.iter().any(|(_, others)| others.contains(&shape));
    let mut left = proven.iter().filter(|(one, _)| !is_superseded(one.shape));
    let (only, _) = left.next()?;
    left.next().is_none().then_some(*only)
}
