//! Adds the facts of its protocol, such as the footprint, to each call of a survey.

use std::collections::BTreeMap;
use std::sync::Arc;

use rehearsal_core::catalog::Catalog;
use rehearsal_core::ids::DependencyName;
use rehearsal_core::normalized::NormalizedCall;
use rehearsal_proxy::intercept::Call;
use rustc_hash::FxHashSet;

/// The catalog of each database, and the SQL calls that were examined with it.
#[derive(Default)]
pub(super) struct Examiner {
    catalogs: BTreeMap<DependencyName, Catalog>,
    /// A poll repeats its statement thousands of times.
    examined: FxHashSet<Arc<NormalizedCall>>,
}

impl Examiner {
    /// Returns whether the catalog of `database` has not been read since its schema last changed.
    pub(super) fn needs_catalog(&self, database: &DependencyName) -> bool {
        self.catalogs.get(database).is_none_or(Catalog::is_stale)
    }

    pub(super) fn set_catalog(&mut self, database: DependencyName, catalog: Catalog) {
        self.catalogs.insert(database, catalog);
        self.examined.clear();
    }

    /// Returns `normalized` with the facts of `call`.
    pub(super) fn examine(
        &mut self,
        call: &Call,
        normalized: &NormalizedCall,
    ) -> Arc<NormalizedCall> {
        let request = call.request.inner();
        let examine = |catalog: &Catalog| {
            Arc::new(NormalizedCall {
                facts: request.examine(&normalized.signature, catalog),
                ..normalized.clone()
            })
        };
        let sql = normalized.signature.sql().filter(|_| request.is_declared());
        let Some((sql, catalog)) = sql.zip(self.catalogs.get_mut(&call.dependency)) else {
            return examine(&Catalog::default());
        };
        if let Some(known) = self.examined.get(normalized) {
            return Arc::clone(known);
        }
        if catalog.observe(sql) {
            self.examined.clear();
        }
        let examined = examine(catalog);
        self.examined.insert(Arc::clone(&examined));
        examined
    }
}
