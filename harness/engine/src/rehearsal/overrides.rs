//! Settings and environment variables that apply to only one role or instance.

use std::collections::BTreeMap;

use rehearsal_core::ids::{Incarnation, RoleName};

/// A role, and optionally the number of one of its instances.
type Instances = (RoleName, Option<u32>);

/// Per-process settings and environment variables.
#[derive(Clone, Debug, Default)]
pub struct Overrides {
    settings: BTreeMap<Instances, BTreeMap<String, String>>,
    environment: BTreeMap<Instances, BTreeMap<String, String>>,
}

impl Overrides {
    /// Overrides one of the manifest's settings for a role, or for one instance of it.
    pub fn set(&mut self, role: RoleName, instance: Option<u32>, setting: &str, value: &str) {
        let values = self.settings.entry((role, instance)).or_default();
        values.insert(format!("setting.{setting}"), value.to_owned());
    }

    /// Sets an environment variable for a role, or for one instance of it.
    pub fn set_variable(&mut self, role: RoleName, instance: Option<u32>, name: &str, value: &str) {
        let variables = self.environment.entry((role, instance)).or_default();
        variables.insert(name.to_owned(), value.to_owned());
    }

    /// Returns the overridden placeholder values for an incarnation.
    pub(super) fn settings_of(
        &self,
        incarnation: &Incarnation,
    ) -> impl Iterator<Item = (&String, &String)> {
        values_for(&self.settings, incarnation)
    }

    /// Returns the overridden environment variables for an incarnation.
    pub(super) fn variables_of(
        &self,
        incarnation: &Incarnation,
    ) -> impl Iterator<Item = (&String, &String)> {
        values_for(&self.environment, incarnation)
    }
}

/// Returns the role's values, then the instance's values. In a map, the instance's values therefore
/// win.
fn values_for<'a>(
    values: &'a BTreeMap<Instances, BTreeMap<String, String>>,
    incarnation: &Incarnation,
) -> impl Iterator<Item = (&'a String, &'a String)> {
    let role = incarnation.role.clone();
    let role_values = values.get(&(role.clone(), None));
    let instance_values = values.get(&(role, Some(incarnation.instance)));
    role_values.into_iter().chain(instance_values).flatten()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn instance_overrides_role() {
        let mut overrides = Overrides::default();
        overrides.set("packer".into(), Some(2), "limit", "5");
        overrides.set("packer".into(), None, "limit", "4");
        overrides.set_variable("packer".into(), Some(1), "ZONE", "a");
        let values_for = |instance| {
            let incarnation = Incarnation {
                role: "packer".into(),
                instance,
                start: 1,
            };
            let settings: BTreeMap<_, _> = overrides.settings_of(&incarnation).collect();
            let limit = settings[&"setting.limit".to_owned()].clone();
            (limit, overrides.variables_of(&incarnation).count())
        };
        assert_eq!(values_for(1), ("4".to_owned(), 1));
        assert_eq!(values_for(2), ("5".to_owned(), 0));
        let other = Incarnation {
            role: "shop".into(),
            instance: 2,
            start: 1,
        };
        assert_eq!(overrides.settings_of(&other).count(), 0);
    }
}
