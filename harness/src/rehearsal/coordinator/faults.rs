//! Arming faults, and the one rule of landing: a fault lands when its effect is seen, at most
//! once for each time that it was triggered.

use std::collections::BTreeSet;

use super::Coordinator;
use super::state::State;
use crate::fault::armed::Armed;
use crate::fault::{Effect, Fault, Point, Times, Whose};
use crate::history::Event;
use crate::ids::{CallId, FaultId, Incarnation, MessageName, RoleName, StageName};
use crate::manifest::Binding;
use crate::model::Landings;
use crate::tap::Side;

impl State {
    pub(super) fn landings(&self, fault: FaultId) -> Landings {
        self.model.read(|model| model.landings(fault))
    }

    /// The faults that hits trigger, each with what became of it.
    pub(super) fn faults_at_hits(&self) -> impl Iterator<Item = (&Armed, Landings)> {
        let faults = self.faults.at_hits();
        faults.map(|armed| (armed, self.landings(armed.id)))
    }

    /// Those of them that have to strike and were never triggered.
    pub(super) fn unmet(&self) -> impl Iterator<Item = &Armed> {
        self.faults_at_hits()
            .filter(|(armed, landings)| landings.triggered == 0 && !armed.fault.may)
            .map(|(armed, _)| armed)
    }
}

impl Coordinator {
    /// Arms a fault. One that lasts has yet to begin: see [`Coordinator::inject`].
    pub(in crate::rehearsal) fn arm(&self, fault: Fault) -> FaultId {
        if matches!(fault.scope.point, Point::Call { .. }) {
            self.begin_survey();
        }
        let side = self.side_of(&fault);
        let mut state = self.state();
        let (text, expected) = (fault.to_string(), fault.expected(state.declared.len()));
        let outage = fault.outage().map(|calls| calls.dependency.clone());
        let fault = state.faults.arm(fault, side);
        self.0.history.append(Event::Armed {
            fault,
            text,
            expected,
            outage,
        });
        fault
    }

    /// A stage that a process announces has no call, and so no boundaries of one.
    fn side_of(&self, fault: &Fault) -> Option<Side> {
        let stage = match &fault.scope.point {
            _ if fault.effect == Effect::AskOn => return None,
            Point::Call { side, .. } => return Some(*side),
            Point::Stage { stage, .. } => &self.0.manifest.stages[stage],
            _ => return fault.effect.side(),
        };
        let announced = matches!(stage.binding, Binding::Checkpoint(_));
        match fault.effect {
            // What was received is known with the reply: it waits there.
            Effect::Delay(_) | Effect::Reappear if stage.is_at_receive(Side::After) => {
                Some(Side::After)
            }
            Effect::Reappear => (!announced).then_some(Side::Before),
            _ => fault.effect.side(),
        }
    }

    pub(super) fn record_trigger(
        &self,
        fault: FaultId,
        call: Option<CallId>,
        message: Option<MessageName>,
    ) {
        self.0.history.append(Event::Triggered {
            fault,
            call,
            message,
        });
    }

    /// Records what was seen of a fault's effect, or why nothing was.
    pub(super) fn witness(&self, fault: FaultId, seen: Result<String, String>) {
        match seen {
            Ok(evidence) => self.land(fault, evidence),
            Err(reason) => self.miss(fault, reason),
        }
    }

    /// The same for several faults that asked for one thing.
    pub(super) fn witness_all(&self, faults: Vec<FaultId>, seen: &Result<String, String>) {
        for fault in faults {
            self.witness(fault, seen.clone());
        }
    }

    pub(super) fn land(&self, fault: FaultId, evidence: String) {
        // Held while appending: two calls may show the same outage at once.
        let state = self.state();
        let landings = state.landings(fault);
        if landings.landed < landings.triggered {
            self.0.history.append(Event::Landed { fault, evidence });
        }
    }

    pub(in crate::rehearsal) fn miss(&self, fault: FaultId, reason: String) {
        self.0.history.append(Event::Missed { fault, reason });
    }

    /// A process is about to be cut off from everything.
    pub(in crate::rehearsal) fn begin_cut(&self, incarnation: &Incarnation) -> FaultId {
        let point = Point::Network(incarnation.clone());
        let fault = self.arm(Fault::new(Effect::CutOff, point, Whose::Any, Times::Every));
        self.switch_on(fault);
        fault
    }

    /// It was seen to be cut off.
    pub(in crate::rehearsal) fn cut(&self, fault: FaultId, incarnation: &Incarnation) {
        self.0.history.append(Event::CutOff {
            incarnation: incarnation.clone(),
        });
        self.land(fault, format!("{incarnation} is in no network"));
    }

    /// It is reached again.
    pub(in crate::rehearsal) fn reached(&self, role: &RoleName, instance: u32) {
        self.0.history.append(Event::Reached {
            role: role.clone(),
            instance,
        });
        self.switch_off_all(|fault| {
            matches!(&fault.scope.point, Point::Network(of) if of.role == *role && of.instance == instance)
        });
    }

    /// The stages at which faults wait that never came about, though they had to.
    pub(crate) fn awaited_stages(&self) -> Vec<StageName> {
        let state = self.state();
        let stages = state
            .unmet()
            .filter_map(|armed| match &armed.fault.scope.point {
                Point::Stage { stage, .. } => Some(stage.clone()),
                _ => None,
            });
        stages.collect::<BTreeSet<_>>().into_iter().collect()
    }

    /// Whether all faults landed but for some that need not come to it.
    pub(in crate::rehearsal) fn lacks_what_may_be(&self) -> bool {
        let state = self.state();
        let missing = state.faults_at_hits();
        let mut missing = missing.filter(|(_, it)| it.landed == 0).peekable();
        missing.peek().is_some() && missing.all(|(armed, _)| armed.fault.may)
    }

    /// Whether a fault that has to strike has not been triggered yet.
    pub(in crate::rehearsal) fn awaits_fault(&self) -> bool {
        self.state().unmet().next().is_some()
    }

    /// Whether some fault was triggered whose effect was not seen yet.
    pub(in crate::rehearsal) fn has_faults_at_work(&self) -> bool {
        self.state().faults_at_hits().any(|(_, it)| it.at_work > 0)
    }

    /// Whether some fault waits for submissions of the client: it may be told from others
    /// only while it is the only one.
    pub(in crate::rehearsal) fn waits_for_submissions(&self) -> bool {
        let mut state = self.state();
        let mut faults = state.faults.waiting_for_hits();
        faults.any(|armed| armed.fault.scope.point == Point::Submission)
    }
}
