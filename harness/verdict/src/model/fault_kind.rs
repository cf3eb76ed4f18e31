//! The table of the faults that `explore` can inject.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::model::guarantee::Guarantee;

/// The table of faults, in the order in which reports list them.
///
/// A row has the fault's help, variant, name, family, [guarantee](Guarantee) and [traits](Trait). The
/// family is a module in `verdict/src/fault`, and one in `explore/src/inject`. Each defines a unit struct
/// with the variant's name, and `faults!(select kind)` returns a reference to that of the calling crate.
#[macro_export]
macro_rules! faults {
    (@define [] $($(#[doc = $help:literal])+ $variant:ident $name:literal $family:ident $guarantee:ident [$($trait:ident),*];)+) => {
        /// A value of `--fault`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub enum FaultKind {
            $($(#[doc = $help])+ #[serde(rename = $name)] $variant,)+
        }

        const ROWS: &[Row] = &[$(Row {
            kind: FaultKind::$variant,
            name: $name,
            help: concat!($($help),+),
            guarantee: Guarantee::$guarantee,
            traits: &[$(Trait::$trait),*],
        },)+];
    };
    (@select [$kind:expr] $($(#[doc = $help:literal])+ $variant:ident $name:literal $family:ident $guarantee:ident $traits:tt;)+) => {
        match $kind {
            $($crate::FaultKind::$variant => &$family::$variant,)+
        }
    };
    ($rule:ident $($kind:expr)?) => { faults! { @$rule [$($kind)?]
        /// The process gets SIGKILL.
        Kill "kill" crash Crash [Default, StopsProcess, Instant];
        /// The process gets SIGTERM during a slow call. It gets SIGKILL if it does not exit within
        /// `stop_within` after that call.
        Terminate "terminate" crash Shutdown [StopsProcess, Instant];
        /// The connection drops before the call arrives.
        LostRequest "lost-request" error Error [FailsCall, Instant];
        /// The call takes effect, but the connection drops before the reply arrives. The client's own retry
        /// gets its reply.
        LostReply "lost-reply" error Error [Default, FailsCall, Instant];
        /// The dependency returns a transient error, such as HTTP 503 or SQLSTATE 40001.
        Rejected "rejected" error Error [Default, FailsCall, Instant];
        /// The call and every retry get a transient error, until the caller gives up.
        Unavailable "unavailable" error Error [FailsCall, HitsRetries];
        /// The call and every retry take effect but get no reply, until the caller gives up.
        Unanswered "unanswered" error Error [FailsCall, HitsRetries];
        /// The dependency receives a write twice.
        Duplicated "duplicated" repeat Repeat [Instant];
        /// The lease expires while the call is held, and a second instance processes the message.
        Redelivered "redelivered" repeat Repeat [Default, Overlaps];
        /// The call is held while other jobs and requests run.
        Race "race" race Race [Default];
        /// The process is suspended until a second instance has processed the message.
        Paused "paused" repeat Repeat [Overlaps];
        /// A dependency crashes and restarts: before the workload, after a write, or after the workload.
        Restart "restart" server Error [];
        /// An HTTP, SMTP or S3 service never answers. The caller must give up within `limits.idle`, or
        /// within 11 minutes if that is longer and time can be skipped.
        Hang "hang" error Hang [Default, FailsCall];
        /// A request or an `insert` fails on every attempt, with HTTP 400, SMTP 550 or SQLSTATE 23514.
        PermanentError "permanent-error" doom BadAmongGood [Default, FailsCall, HitsRetries, DoomsJob];
        /// A top-level field of a queue message is missing or has another type. Fields with the message's key
        /// are kept.
        BadMessage "bad-message" doom BadAmongGood [DoomsJob];
        /// Only the child process that makes the call gets SIGKILL, as when it runs out of memory. The test has
        /// two messages, so that it also hits a reused child.
        KillChild "kill-child" crash Crash [KillsChild];
        /// An AMQP broker cancels the subscriptions, as when the node of a queue fails. A message follows.
        CancelConsumer "cancel-consumer" server Error [];
        /// A Kafka group moves the partitions of a busy process to another instance.
        Rebalance "rebalance" repeat Repeat [Overlaps];
        /// Two kinds of message on one queue update the same column, and the one that `messages.kinds` lists
        /// later is delivered first. FIFO queues and Kafka are left out.
        Reordered "reordered" race Race [Default, SystemWide];
        /// A dependency refuses connections for `limits.outage`, from a job's first call to it, with three jobs
        /// waiting. If no job calls a database or a broker, its outage hits the idle system. A process that
        /// exits restarts when the dependency returns.
        Outage "outage" downtime Outage [Default, FailsCall, SystemWide];
        /// A worker gets SIGKILL just before it finishes its job, and restarts after five skipped minutes. The
        /// test uses the first kind of message that the worker gets.
        LongKill "long-kill" downtime Crash [Default, StopsProcess, SystemWide];
        /// An HTTP service answers 429 with `Retry-After: 1`.
        RateLimited "rate-limited" error Error [Default, FailsCall, OncePerCall];
        /// An SQS batch succeeds, but its reply lists the last entry as failed.
        PartialBatch "partial-batch" error Error [Default, FailsCall, OncePerCall];
        /// A mail server refuses every recipient with 550, at `RCPT TO`.
        RefusedRecipient "permanent-error-recipient" doom BadAmongGood [Default, FailsCall, HitsRetries, DoomsJob, OncePerCall];
        /// Five messages wait at once, and a service refuses the third for good. Each queue gets one test.
        RefusedAmongGood "permanent-error-among-good" doom BadAmongGood [Default, FailsCall, HitsRetries, DoomsJob, HasVictim, SystemWide];
        /// Five messages wait at once. At every attempt, the third kills the process or the child that runs it,
        /// before its first request or else before its last write. Each queue gets one test.
        Poison "poison" doom Poison [Default, StopsProcess, HitsRetries, DoomsJob, HasVictim, SystemWide];
        /// A worker with three jobs waiting gets SIGTERM while it waits for the reply to its first request, or else
        /// to its last write. It gets SIGKILL after `stop_within`. Each worker gets one test.
        Shutdown "shutdown" crash Shutdown [Default, StopsProcess, SystemWide];
    }};
}

faults!(define);

struct Row {
    kind: FaultKind,
    name: &'static str,
    help: &'static str,
    guarantee: Guarantee,
    traits: &'static [Trait],
}

/// A fact about a fault on which rules depend. The method of [`FaultKind`] that reads each explains it.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Trait {
    Default,
    StopsProcess,
    KillsChild,
    FailsCall,
    HitsRetries,
    Overlaps,
    DoomsJob,
    Instant,
    SystemWide,
    OncePerCall,
    HasVictim,
}

/// What a fault means to a job. A fix usually covers a whole class, and timing can decide which of its
/// faults shows the damage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FaultClass {
    Crash,
    Error,
    Repeat,
    Race,
    Hang,
}

impl FaultClass {
    pub const ALL: [Self; 5] = [
        Self::Crash,
        Self::Error,
        Self::Repeat,
        Self::Race,
        Self::Hang,
    ];

    /// Returns the name that an accepted file uses.
    pub fn name(self) -> &'static str {
        match self {
            Self::Crash => "crash",
            Self::Error => "error",
            Self::Repeat => "repeat",
            Self::Race => "race",
            Self::Hang => "hang",
        }
    }
}

impl fmt::Display for FaultClass {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for FaultClass {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|class| class.name() == text);
        found.ok_or_else(|| {
            let known = Self::ALL.map(Self::name).join(", ");
            format!("unknown kind of fault `{text}`; expected one of: {known}")
        })
    }
}

impl FaultKind {
    /// All kinds, in the order in which reports list them.
    pub const ALL: [Self; ROWS.len()] = Self::select(None);

    /// The faults that cause most of the bugs that teams report.
    pub const DEFAULT: [Self; count(Trait::Default)] = Self::select(Some(Trait::Default));

    /// Returns the first `N` kinds that have the `wanted` trait.
    const fn select<const N: usize>(wanted: Option<Trait>) -> [Self; N] {
        let mut kinds = [Self::Kill; N];
        let mut found = 0;
        let mut index = 0;
        while found < N {
            kinds[found] = ROWS[index].kind;
            found += match wanted {
                Some(wanted) => ROWS[index].has(wanted) as usize,
                None => 1,
            };
            index += 1;
        }
        kinds
    }

    fn row(self) -> &'static Row {
        &ROWS[self as usize]
    }

    /// Returns the default faults. `every` is whether each is to be injected on every attempt.
    pub fn defaults(every: bool) -> impl Iterator<Item = Self> {
        Self::DEFAULT
            .into_iter()
            .filter(move |kind| !every || kind.can_follow())
    }

    /// Returns the name used on the command line.
    pub fn name(self) -> &'static str {
        self.row().name
    }

    /// Says what happens, in Markdown.
    pub fn help(self) -> &'static str {
        self.row().help.trim_start()
    }

    /// Returns the guarantee that the tests of this fault check.
    pub fn guarantee(self) -> Guarantee {
        self.row().guarantee
    }

    pub fn class(self) -> FaultClass {
        match self.guarantee() {
            Guarantee::Crash | Guarantee::Poison | Guarantee::Shutdown => FaultClass::Crash,
            Guarantee::Error
            | Guarantee::BadAmongGood
            | Guarantee::Outage
            | Guarantee::UnknownOutcome => FaultClass::Error,
            Guarantee::Repeat | Guarantee::Lease => FaultClass::Repeat,
            Guarantee::Race => FaultClass::Race,
            Guarantee::Hang => FaultClass::Hang,
        }
    }

    /// Returns the default faults that `guarantee` needs.
    pub fn needed_by(guarantee: Guarantee) -> Vec<Self> {
        match guarantee {
            Guarantee::UnknownOutcome => vec![Self::Kill, Self::LostReply],
            // The control runs decide this one, and a run needs at least one test.
            Guarantee::Lease => vec![Self::Redelivered],
            _ => Self::defaults(false)
                .filter(|fault| fault.guarantee() == guarantee)
                .collect(),
        }
    }

    /// Returns the faults that a value of `--fault` selects. The name of a fault also selects the default faults
    /// that extend that name, and takes precedence over the name of a guarantee.
    ///
    /// # Errors
    /// If `name` is neither that of a fault nor that of a guarantee.
    pub fn selected_by(name: &str) -> Result<Vec<Self>, String> {
        let extends = |fault: &Self| fault.name().starts_with(&format!("{name}-"));
        let mut guarantees = Guarantee::ALL.into_iter();
        match name.parse::<Self>() {
            Ok(fault) => Ok(Self::defaults(false)
                .filter(extends)
                .chain([fault])
                .collect()),
            Err(error) => guarantees
                .find(|one| one.name() == name)
                .map(Self::needed_by)
                .ok_or_else(|| {
                    let guarantees = Guarantee::ALL.map(Guarantee::name).join(", ");
                    format!("{error}; or a guarantee: {guarantees}")
                }),
        }
    }

    /// Returns whether the fault stops the process. For such a fault, two crash points are
    /// equivalent if nothing is committed between them.
    pub fn stops_process(self) -> bool {
        self.row().has(Trait::StopsProcess)
    }

    /// Returns whether the fault stops the process, or the child process that makes the call.
    pub fn kills(self) -> bool {
        self.stops_process() || self.row().has(Trait::KillsChild)
    }

    /// Returns whether the caller sees its call fail, and keeps running.
    pub fn fails_call(self) -> bool {
        self.row().has(Trait::FailsCall)
    }

    /// Returns whether the fault holds one instance while another one gets its message.
    pub fn overlaps(self) -> bool {
        self.row().has(Trait::Overlaps)
    }

    /// Returns whether the fault also hits every retry of its call.
    pub fn hits_retries(self) -> bool {
        self.row().has(Trait::HitsRetries)
    }

    /// Returns whether the fault makes it impossible for the job to succeed.
    pub fn dooms_job(self) -> bool {
        self.row().has(Trait::DoomsJob)
    }

    /// Returns whether the fault is over at once. Only such a fault can be repeated every time, or
    /// be the second of a pair.
    pub fn can_follow(self) -> bool {
        self.row().has(Trait::Instant)
    }

    /// Returns whether the fault has a few tests for the whole system, and not one for each call.
    pub fn is_system_wide(self) -> bool {
        self.row().has(Trait::SystemWide)
    }

    /// Returns whether the fault is tested only at the first round of a loop.
    pub(crate) fn is_once_per_call(self) -> bool {
        self.row().has(Trait::OncePerCall)
    }

    /// Returns whether the fault hits one message among five.
    pub(crate) fn has_victim(self) -> bool {
        self.row().has(Trait::HasVictim)
    }

    /// Returns whether `faults` are the default ones, perhaps with some more. Adding a fault must not
    /// change where the others are injected, but `all` asks for every test.
    pub(crate) fn extend_default(faults: &[Self]) -> bool {
        let include = |wanted: &[Self]| {
            let mut at_calls = wanted
                .iter()
                .filter(|fault| !fault.is_system_wide() && !fault.is_once_per_call());
            at_calls.all(|fault| faults.contains(fault))
        };
        include(&Self::DEFAULT) && !include(&Self::ALL)
    }
}

impl Row {
    const fn has(&self, wanted: Trait) -> bool {
        let mut index = 0;
        while index < self.traits.len() && self.traits[index] as u8 != wanted as u8 {
            index += 1;
        }
        index < self.traits.len()
    }
}

/// Returns the number of faults that have the `wanted` trait.
const fn count(wanted: Trait) -> usize {
    let mut count = 0;
    let mut index = 0;
    while index < ROWS.len() {
        count += ROWS[index].has(wanted) as usize;
        index += 1;
    }
    count
}

impl fmt::Display for FaultKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl FromStr for FaultKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let found = Self::ALL.into_iter().find(|fault| fault.name() == text);
        found.ok_or_else(|| {
            let known: Vec<&str> = Self::ALL.into_iter().map(Self::name).collect();
            format!(
                "unknown fault `{text}`; expected one of: {}",
                known.join(", ")
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_fault_names() {
        for fault in FaultKind::ALL {
            assert_eq!(fault.name().parse(), Ok(fault));
        }
        let error = "kil"
            .parse::<FaultKind>()
            .expect_err("the name is misspelled");
        assert!(error.contains("one of: kill"), "{error}");
    }

    #[test]
    fn a_name_selects_a_fault_with_its_extensions_or_a_guarantee() {
        use FaultKind::{Kill, LongKill, PermanentError, Race, RefusedAmongGood, RefusedRecipient};
        let selected = |name| FaultKind::selected_by(name).unwrap();
        assert_eq!(selected("kill"), [Kill]);
        assert_eq!(selected("race"), [Race]);
        assert_eq!(selected("crash"), [Kill, LongKill]);
        assert_eq!(
            selected("permanent-error"),
            [RefusedRecipient, RefusedAmongGood, PermanentError]
        );
        assert!(
            Guarantee::ALL
                .iter()
                .all(|one| !selected(one.name()).is_empty())
        );
        assert!(FaultKind::selected_by("permanent").is_err());
    }

    #[test]
    fn one_more_fault_extends_the_default() {
        let more = [&FaultKind::DEFAULT[..], &[FaultKind::Terminate]].concat();
        assert!(FaultKind::extend_default(&more));
        assert!(!FaultKind::extend_default(&[FaultKind::PermanentError]));
        assert!(!FaultKind::extend_default(&FaultKind::ALL));
    }
}
