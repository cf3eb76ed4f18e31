//! Reads `rollout`: how a release replaces the version before it.

use super::command::{COMMAND, Command, read_commands};
use crate::keys::keys;
use crate::reader::context::Context;
use crate::reader::placeholders::Placeholders;
use crate::reader::table::Table;
use crate::yaml::node::Node;

/// The `rollout` section.
#[derive(Clone, Debug, Default)]
pub struct Rollout {
    /// The commands that bring the database of an earlier version up to date. `None` leaves that to `prepare`.
    pub migrate: Option<Vec<Command>>,
}

keys! {
    RolloutKeys: "rollout", "Releases";

    /// The commands that a deploy runs on the database of the version before. Set this if `prepare` works
    /// only on an empty database, or adds its rows again. See `command`.
    MIGRATE("migrate") {
        shape: List(&COMMAND),
        default: Described("the `prepare` commands"),
        example: r#"[{ command: [bin/shop, migrate], environment: { DATABASE_URL: "${database.url}" } }]"#,
    }
}

/// The title of the `rollout.migrate` commands in error messages.
pub(crate) const MIGRATE: &str = "`rollout.migrate`";

pub(crate) fn read_rollout<'n>(cx: &mut Context<'n>, node: &'n Node) -> Option<Rollout> {
    let table = Table::read(cx, node, RolloutKeys::ALL, "`rollout`")?;
    let migrate = table.if_set(cx, RolloutKeys::MIGRATE, |cx, node, _| {
        let placeholders = Placeholders::for_prepare(&cx.names);
        read_commands(cx, node, MIGRATE, &placeholders)
    });
    Some(Rollout { migrate: migrate? })
}
