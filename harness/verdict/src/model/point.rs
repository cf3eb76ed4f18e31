//! Crash points, and the tests that inject a fault at them.

use std::fmt;

use rehearsal_core::call::ReplyKind;
use rehearsal_core::ids::{DependencyName, RoleName};
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_core::redact::redactor;
use rehearsal_core::text::hex;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::model::fault_kind::{FaultClass, FaultKind};

/// The moment just before or after a call. Its identity contains no message ID or other literal,
/// so it is the same in every rehearsal and on every machine.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct CrashPoint {
    /// The process that makes the call.
    pub process: RoleName,
    #[serde(serialize_with = "serialize_masked")]
    pub call: NormalizedCall,
    /// The kind of reply after which the point lies, or `None` if it lies before the call.
    pub reply: Option<ReplyKind>,
    /// The number of the occurrence, counted from 1 since the start of the `phase`.
    pub nth: u32,
    pub phase: Phase,
}

fn serialize_masked<S: serde::Serializer>(
    call: &NormalizedCall,
    serializer: S,
) -> Result<S::Ok, S::Error> {
    // A test's ID is a digest of this form, so it must not depend on the database's catalog.
    NormalizedCall::new(call.dependency.clone(), call.signature.clone())
        .masked()
        .serialize(serializer)
}

/// The part of a rehearsal in which a crash point lies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Phase {
    Startup,
    /// After startup and before the workload.
    Idle,
    /// From the submission of the first message on.
    Work,
    /// After the first fault of a pair.
    Recovery,
}

/// The place at which a fault is injected.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Site {
    Call(CrashPoint),
    /// A dependency, before any message is submitted.
    BeforeWorkload(DependencyName),
    /// A dependency, after all work is done.
    AfterWorkload(DependencyName),
    /// A field of the first message's body.
    Field(BadField),
}

/// A top-level field of a queue message that is missing or has the wrong type.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct BadField {
    /// The process that consumes the message.
    pub process: RoleName,
    pub dependency: DependencyName,
    pub name: String,
    pub is_missing: bool,
}

/// The messages that a rehearsal submits.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Load {
    /// See [`TestCase::kind`].
    pub kind: Option<String>,
    pub messages: u32,
    /// See [`TestCase::against`].
    pub against: Option<String>,
    /// Whether the messages race, so that the system may refuse one of them.
    pub is_race: bool,
    /// The number of the only message that the fault makes impossible, if it is one of several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub victim: Option<u32>,
}

impl Load {
    /// The number of messages in a test with a victim.
    pub(crate) const WITH_VICTIM: u32 = 5;
    /// The victim has messages before it and behind it.
    pub(crate) const VICTIM: u32 = 3;

    pub fn is_sample(&self) -> bool {
        self.kind
            .as_deref()
            .is_some_and(rehearsal_manifest::sample::is_sample)
    }

    /// Returns the kind of the message with this number.
    pub fn kind_of(&self, number: u32) -> Option<&str> {
        let second = self.against.as_ref().filter(|_| number == 2);
        second.or(self.kind.as_ref()).map(String::as_str)
    }
}

/// One test: a fault to inject at one site.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each applies to other faults"
)]
pub struct TestCase {
    /// The kind of fault.
    pub fault: FaultKind,
    /// The place at which the fault is injected.
    pub site: Site,
    /// The kind of message, if the manifest has several.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// In a race: the kind of the second message, if it is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub against: Option<String>,
    /// In a race: whether both jobs run in one process, so that they share its memory.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub in_one_process: bool,
    /// In a race: whether the only other actor is the job that the held one has enqueued.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub races_its_job: bool,
    /// In a race: whether the held actor is a server's own poller, which only a second instance can overtake.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub races_its_twin: bool,
    /// For a kill: whether the call is held until the process has acknowledged its work anyway, by a commit
    /// or by a reply to its client. With two messages, the second is submitted during the hold.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub awaits_acknowledgment: bool,
    /// The site as the user sees it, without its process, such as `after "DeleteMessage"`.
    pub location: String,
    /// The locations of the equivalent crash points that this test covers too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub merged: Vec<String>,
    /// The crash points that `merged` describes. Saved results do not have them.
    #[serde(skip)]
    pub equivalents: Vec<CrashPoint>,
    /// The number of messages to submit.
    pub messages: u32,
    /// Whether to inject the fault every time the crash point is reached.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub every: bool,
    /// The second fault of a pair.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub then: Option<Box<TestCase>>,
}

/// The identity of a test: the kind, site and frequency of each of its faults. Unlike the test's
/// description, it does not depend on which other calls the system makes.
///
/// The fields are the `(fault, site, every)` of each fault, the messages, and whether the test has
/// `in_one_process`, `races_its_job` or `awaits_acknowledgment`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TestKey(Vec<(FaultKind, Site, bool)>, Load, bool);

impl CrashPoint {
    /// Describes the point as briefly as possible while telling it apart from all of `others`.
    pub(crate) fn location(&self, others: &[Self]) -> String {
        let others = || others.iter().filter(|other| other.process == self.process);
        let is_unique = |name: &String| {
            others().all(|other| other.call == self.call || !other.call.names().contains(name))
        };
        let name = self.call.names().into_iter().find(is_unique);
        let name = name.map_or_else(
            || format!("\"{}\" on {}", self.call, self.call.dependency),
            |name| format!("\"{name}\""),
        );
        let name = redactor().stable(&name);
        let has_reply =
            |kind| others().any(|other| other.call == self.call && other.reply == Some(kind));
        let reply = match self.reply {
            Some(ReplyKind::Empty)
                if has_reply(ReplyKind::Data) || has_reply(ReplyKind::Messages) =>
            {
                " with an empty reply"
            }
            Some(ReplyKind::Data) if has_reply(ReplyKind::Messages) => " with no message",
            _ => "",
        };
        let side = if self.reply.is_some() {
            "after"
        } else {
            "before"
        };
        let nth = match self.nth {
            1 => String::new(),
            nth => format!(" (call {nth})"),
        };
        let phase = match self.phase {
            Phase::Startup => " at startup",
            Phase::Idle => " while idle",
            Phase::Work | Phase::Recovery => "",
        };
        format!("{side} {name}{reply}{nth}{phase}")
    }
}

impl Site {
    /// Returns the site as saved results have it, which is without secrets.
    fn masked(&self) -> Self {
        let mut site = self.clone();
        if let Self::Call(point) = &mut site {
            point.call = point.call.masked();
        }
        site
    }

    pub fn crash_point(&self) -> Option<&CrashPoint> {
        match self {
            Self::Call(point) => Some(point),
            Self::BeforeWorkload(_) | Self::AfterWorkload(_) | Self::Field(_) => None,
        }
    }

    /// Returns the dependency that is called or restarted.
    pub fn dependency(&self) -> &DependencyName {
        match self {
            Self::Call(point) => &point.call.dependency,
            Self::BeforeWorkload(name) | Self::AfterWorkload(name) => name,
            Self::Field(field) => &field.dependency,
        }
    }

    /// Returns the name of the process, or of the dependency if that is restarted around the workload.
    pub fn owner(&self) -> &str {
        match self {
            Self::Call(CrashPoint { process, .. }) | Self::Field(BadField { process, .. }) => {
                process.as_str()
            }
            Self::BeforeWorkload(name) | Self::AfterWorkload(name) => name.as_str(),
        }
    }
}

impl TestCase {
    /// Returns the value that identifies this test in saved results and across shards.
    pub fn key(&self) -> TestKey {
        let parts = self
            .parts()
            .map(|part| (part.fault, part.site.masked(), part.every));
        TestKey(
            parts.collect(),
            self.load(),
            self.in_one_process || self.races_its_job || self.awaits_acknowledgment,
        )
    }

    pub fn load(&self) -> Load {
        Load {
            kind: self.kind.clone(),
            messages: self.messages,
            against: self.against.clone(),
            is_race: (self.fault.class() == FaultClass::Race || self.awaits_acknowledgment)
                && self.messages > 1,
            victim: (self.fault.has_victim() && self.messages == Load::WITH_VICTIM)
                .then_some(Load::VICTIM),
        }
    }

    /// Returns whether a submission races with a second submission of the same message.
    pub fn races_its_repeat(&self) -> bool {
        self.fault == FaultKind::Race
            && self.messages == 1
            && !self.races_at_startup()
            && !self.races_its_job
    }

    /// Returns whether two instances of a process race while they start.
    pub fn races_at_startup(&self) -> bool {
        self.fault == FaultKind::Race && self.points().any(|point| point.phase == Phase::Startup)
    }

    /// Returns the owner of the site, followed by the kind of message if there are several.
    pub fn subject(&self) -> String {
        let kind = self.kind.iter().map(|kind| format!(" ({kind})"));
        kind.fold(self.site.owner().to_owned(), |text, kind| text + &kind)
    }

    /// Returns a short form of [`Self::key`] for `--point`: eight hexadecimal digits for each fault,
    /// joined by `-`.
    ///
    /// The first four digits of a fault depend only on the outline of its call, such as the verb and
    /// the table. `--point` can therefore still find a test after a fix has changed its statement.
    pub fn id(&self) -> String {
        let ids = self.parts().map(|part| {
            let outline = part.site.crash_point().map(|point| {
                let mut name = point.call.masked().names().swap_remove(0);
                if part.awaits_acknowledgment {
                    name = format!("{name}, held for {} messages", part.messages);
                }
                if part.races_its_job {
                    name += ", against its job";
                }
                (
                    &point.process,
                    &point.call.dependency,
                    name,
                    point.reply,
                    point.nth,
                    point.phase,
                )
            });
            digest(&(
                part.fault,
                outline,
                part.every,
                &part.kind,
                &part.against,
                // The two flags can share a value, because the first applies only to requests and
                // the second only to jobs.
                part.races_its_repeat() || part.in_one_process,
            )) + &digest(&part.site)
        });
        ids.collect::<Vec<_>>().join("-")
    }

    /// Returns this test, followed by the second fault if it is a pair.
    pub fn parts(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(self.then.as_deref())
    }

    /// Returns the crash point of this test, followed by the equivalent ones.
    pub(crate) fn points(&self) -> impl Iterator<Item = &CrashPoint> {
        self.site.crash_point().into_iter().chain(&self.equivalents)
    }

    /// Returns whether the system may respond to the fault by giving up on a message.
    pub fn is_persistent(&self) -> bool {
        let outlasts_retries = self.fault == FaultKind::Outage && self.site.crash_point().is_some();
        self.every || self.fault.hits_retries() || self.fault.dooms_job() || outlasts_retries
    }
}

/// The number of digits in each half of an ID. Two tests need different second halves only if their
/// calls have the same outline, which is rare.
const HALF_ID: usize = 4;

fn digest(value: &impl Serialize) -> String {
    let json = serde_json::to_vec(value).expect("a site is always serializable");
    // Each byte gives two hexadecimal digits.
    hex(&Sha256::digest(json)[..HALF_ID / 2])
}

/// Returns the test with this ID, or else the only test whose calls have the same outline.
pub(crate) fn select(tests: Vec<TestCase>, id: &str) -> Option<TestCase> {
    let outlines = |id: &str| -> Vec<String> {
        let parts = id.split('-').filter(|part| part.len() == 2 * HALF_ID);
        parts
            .map(|part| part.chars().take(HALF_ID).collect())
            .collect()
    };
    let mut similar = tests;
    similar.retain(|test| outlines(&test.id()) == outlines(id));
    if similar.len() > 1 {
        similar.retain(|test| test.id() == id);
    }
    similar.pop()
}

impl fmt::Display for TestCase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {} {}", self.fault, self.subject(), self.location)?;
        if self.every {
            f.write_str(", every time")?;
        }
        match &self.then {
            Some(then) => write!(f, ", then {then}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::for_tests::test;

    const INSERT: &str = "insert into parcels (id) values (?)";
    const UPSERT: &str = "insert into parcels (id) values (?) on conflict do nothing";

    #[test]
    fn identity_depends_on_the_fault_and_site_but_not_on_the_description() {
        let kill = test(FaultKind::Kill, INSERT);
        let renamed = TestCase {
            location: "before the insert".to_owned(),
            ..kill.clone()
        };
        assert_eq!((renamed.key(), renamed.id()), (kill.key(), kill.id()));
        let repeated = TestCase {
            every: true,
            ..kill.clone()
        };
        for other in [
            test(FaultKind::Rejected, INSERT),
            test(FaultKind::Kill, UPSERT),
            repeated,
        ] {
            assert!(
                other.key() != kill.key() && other.id() != kill.id(),
                "{other}"
            );
        }
    }

    #[test]
    fn id_does_not_depend_on_the_facts_of_the_call() {
        let examined = test(FaultKind::Kill, INSERT);
        let mut bare = examined.clone();
        if let Site::Call(point) = &mut bare.site {
            point.call.facts = rehearsal_core::normalized::Facts::default();
        }
        assert_eq!(bare.id(), examined.id());
    }

    #[test]
    fn id_of_a_pair_joins_the_ids_of_its_faults() {
        let [first, second] = [INSERT, "DELETE"].map(|call| test(FaultKind::Kill, call));
        let expected = format!("{}-{}", first.id(), second.id());
        let pair = TestCase {
            then: Some(Box::new(second)),
            ..first
        };
        assert_eq!(pair.id(), expected);
    }

    #[test]
    fn id_finds_its_test_after_a_fix_unless_that_is_ambiguous() {
        let [insert, upsert, other] =
            [INSERT, UPSERT, "DELETE"].map(|sql| test(FaultKind::Kill, sql));
        let find =
            |tests: &[&TestCase]| select(tests.iter().copied().cloned().collect(), &insert.id());
        assert_eq!(find(&[&insert, &upsert]), Some(insert.clone()));
        assert_eq!(find(&[&other, &upsert]), Some(upsert.clone()));
        assert_eq!(find(&[&upsert, &upsert]), None);
        assert_eq!(find(&[&other]), None);
        assert_eq!(select(vec![insert.clone()], &insert.id()[..HALF_ID]), None);
    }
}
