//! Tracks the prepared statements and portals of a session by name. A *portal* is a prepared
//! statement together with its bind values.
//!
//! A *segment* is the batch of client messages in one round trip. When a message creates or closes
//! a statement or portal, this module records the change without waiting for the server. This lets
//! later messages in the same segment refer to the new name. If the server then rejects the
//! message, the change is undone.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, OnceLock};

use rehearsal_core::sql::{Cell, Sql, StatementKind, prepared_text};

use rehearsal_sql::Execution;

use super::columns::Columns;
use super::frame::lossy;
use super::message::{Format, Target, Value};
use super::value;
use super::{Bind, Statement};

/// A prepared statement.
#[derive(Clone, Debug)]
pub(super) struct Prepared {
    pub(super) sql: Sql,
    pub(super) kind: StatementKind,
    /// The OIDs of the parameter types. An OID is 0 if the client left the type unspecified and the
    /// server has not reported it yet.
    pub(super) oids: Vec<u32>,
    /// The result columns, once the server has described them.
    columns: OnceLock<Columns>,
}

/// A prepared statement with its bind values.
#[derive(Clone, Debug)]
struct Portal {
    prepared: Arc<Prepared>,
    binds: Vec<Bind>,
    /// The formats of the result columns.
    formats: Vec<Format>,
}

impl Prepared {
    fn new(text: &str, oids: Vec<u32>) -> Self {
        Self {
            sql: text.into(),
            kind: StatementKind::parse(text),
            oids,
            columns: OnceLock::new(),
        }
    }

    /// Returns the statement that `PREPARE name AS …` defines.
    fn from_prepare(statement: &Sql) -> Self {
        Self::new(
            prepared_text(statement.original()).unwrap_or_default(),
            Vec::new(),
        )
    }
}

/// Resolves an SQL statement such as `EXECUTE name(1, 2)`. Returns an execution of `prepared`
/// that has `arguments` as its bind values.
fn resolve_execute(execution: &Execution, prepared: &Prepared, arguments: &[Cell]) -> Execution {
    let binds = arguments
        .iter()
        .map(|argument| match argument {
            Cell::Literal(text) => Bind::Text(text.clone()),
            Cell::Parameter(number) => {
                let bind = number
                    .checked_sub(1)
                    .and_then(|at| execution.statement.binds.get(at));
                bind.cloned().unwrap_or(Bind::Null)
            }
            Cell::Other => Bind::Null,
        })
        .collect();
    Execution {
        statement: Statement::new(prepared.sql.clone(), binds),
        kind: prepared.kind.clone(),
        portal: execution.portal.clone(),
        returned: 0,
    }
}

/// The prepared statements and portals of one session.
#[derive(Debug, Default)]
pub(super) struct SessionNames {
    statements: HashMap<Vec<u8>, Arc<Prepared>>,
    portals: HashMap<Vec<u8>, Arc<Portal>>,
    /// The undo log for the current segment. Each change is paired with its client message's index.
    undo: Vec<(usize, Undo)>,
}

#[derive(Debug)]
enum Undo {
    Statement(Vec<u8>, Option<Arc<Prepared>>),
    Portal(Vec<u8>, Option<Arc<Portal>>),
}

impl SessionNames {
    /// Starts a new segment, which makes all earlier changes permanent.
    pub(super) fn begin_segment(&mut self) {
        self.undo.clear();
    }

    /// Undoes the current segment's changes, starting from the client message at index `step`.
    pub(super) fn undo_from(&mut self, step: usize) {
        while let Some((_, undo)) = self.undo.pop_if(|(changed_by, _)| *changed_by >= step) {
            match undo {
                Undo::Statement(name, previous) => {
                    set(&mut self.statements, name, previous);
                }
                Undo::Portal(name, previous) => {
                    set(&mut self.portals, name, previous);
                }
            }
        }
    }

    pub(super) fn parse(&mut self, step: usize, name: &[u8], text: &[u8], oids: Vec<u32>) {
        let text = String::from_utf8_lossy(text);
        let prepared = Prepared::new(&text, oids);
        self.put_statement(step, name, Some(Arc::new(prepared)));
    }

    pub(super) fn bind(
        &mut self,
        step: usize,
        portal: &[u8],
        statement: &[u8],
        values: &[Value<'_>],
        formats: Vec<Format>,
    ) {
        let prepared = self.statements.get(statement).map_or_else(
            || {
                // The proxy has not seen a statement with this name. The server will reject the
                // `Bind`, unless server-side code such as a function prepared the statement.
                let sql = format!("(statement `{}`)", lossy(statement)).into();
                Arc::new(Prepared {
                    sql,
                    kind: StatementKind::Plain,
                    oids: Vec::new(),
                    columns: OnceLock::new(),
                })
            },
            Arc::clone,
        );
        let binds = values
            .iter()
            .enumerate()
            .map(|(position, raw)| {
                value::decode(prepared.oids.get(position).copied().unwrap_or(0), *raw)
            })
            .collect();
        self.put_portal(
            step,
            portal,
            Some(Arc::new(Portal {
                prepared,
                binds,
                formats,
            })),
        );
    }

    /// Records the result columns of a statement.
    pub(super) fn set_columns(&self, name: &[u8], columns: Columns) {
        if let Some(prepared) = self.statements.get(name) {
            // Ignore the error if the columns are already set, because a prepared statement's
            // columns never change.
            let _ = prepared.columns.set(columns);
        }
    }

    pub(super) fn close(&mut self, step: usize, target: Target, name: &[u8]) {
        match target {
            Target::Statement => self.put_statement(step, name, None),
            Target::Portal => self.put_portal(step, name, None),
        }
    }

    /// Returns the statement and bind values that the server runs when the client executes
    /// `portal`.
    pub(super) fn resolve_portal(&self, portal: &[u8]) -> Execution {
        let Some(Portal {
            prepared, binds, ..
        }) = self.portals.get(portal).map(Arc::as_ref)
        else {
            // The proxy has not seen this portal. Either it is a cursor that was opened with SQL,
            // or it does not exist and the server will report an error.
            return Execution::unknown(format!("(portal `{}`)", lossy(portal)), Vec::new());
        };
        let execution = Execution {
            statement: Statement::new(prepared.sql.clone(), binds.clone()),
            kind: prepared.kind.clone(),
            portal: Some(portal.to_vec()),
            returned: 0,
        };
        self.resolve(execution, &HashMap::new())
    }

    /// Returns the result columns of `portal`, if the server has described its statement.
    pub(super) fn columns_of(&self, portal: &[u8]) -> Option<Columns> {
        let Portal {
            prepared, formats, ..
        } = &**self.portals.get(portal)?;
        Some(prepared.columns.get()?.with_formats(formats))
    }

    /// Returns the executions in a simple query. An `EXECUTE` may refer to a `PREPARE` earlier in
    /// the same query.
    pub(super) fn resolve_simple_query<'a>(
        &self,
        statements: impl Iterator<Item = &'a str>,
    ) -> VecDeque<Execution> {
        let mut prepared = HashMap::new();
        statements
            .map(|sql| {
                let execution =
                    Execution::new(Statement::new(sql, Vec::new()), StatementKind::parse(sql));
                if let StatementKind::Prepare { name } = &execution.kind {
                    prepared.insert(
                        name.clone(),
                        Prepared::from_prepare(&execution.statement.sql),
                    );
                }
                self.resolve(execution, &prepared)
            })
            .collect()
    }

    fn resolve(&self, execution: Execution, local: &HashMap<String, Prepared>) -> Execution {
        let StatementKind::Execute { name, arguments } = &execution.kind else {
            return execution;
        };
        let known = self.statements.get(name.as_bytes()).map(Arc::as_ref);
        match local.get(name).or(known) {
            Some(prepared) => resolve_execute(&execution, prepared, arguments),
            None => execution,
        }
    }

    /// Records the parameter types of a statement.
    pub(super) fn set_parameter_types(&mut self, statement: &[u8], oids: Vec<u32>) {
        if let Some(prepared) = self.statements.get_mut(statement) {
            Arc::make_mut(prepared).oids = oids;
        }
    }

    /// Forgets the unnamed statement and the unnamed portal. The server drops both when it runs a
    /// simple query.
    pub(super) fn drop_unnamed(&mut self) {
        self.statements.remove(&b""[..]);
        self.portals.remove(&b""[..]);
    }

    /// Drops all portals, because they do not outlive their transaction.
    pub(super) fn drop_portals(&mut self) {
        self.portals.clear();
    }

    /// Updates the stored statements and portals after an SQL statement such as `PREPARE` or
    /// `DEALLOCATE` has completed.
    pub(super) fn on_completed(&mut self, execution: &Execution) {
        match &execution.kind {
            StatementKind::Prepare { name } => {
                let prepared = Prepared::from_prepare(&execution.statement.sql);
                self.statements
                    .insert(name.clone().into_bytes(), Arc::new(prepared));
            }
            StatementKind::Deallocate(name) => {
                self.statements.remove(name.as_bytes());
            }
            StatementKind::DeallocateAll => self.statements.clear(),
            StatementKind::DiscardAll => {
                self.statements.clear();
                self.portals.clear();
            }
            _ => {}
        }
    }

    fn put_statement(&mut self, step: usize, name: &[u8], prepared: Option<Arc<Prepared>>) {
        let previous = set(&mut self.statements, name.to_vec(), prepared);
        self.undo
            .push((step, Undo::Statement(name.to_vec(), previous)));
    }

    fn put_portal(&mut self, step: usize, name: &[u8], portal: Option<Arc<Portal>>) {
        let previous = set(&mut self.portals, name.to_vec(), portal);
        self.undo
            .push((step, Undo::Portal(name.to_vec(), previous)));
    }
}

fn set<T>(map: &mut HashMap<Vec<u8>, T>, name: Vec<u8>, value: Option<T>) -> Option<T> {
    match value {
        Some(value) => map.insert(name, value),
        None => map.remove(&name),
    }
}
