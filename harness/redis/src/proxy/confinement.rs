//! Keeps the system inside its database on an external server.
//!
//! Redis has no permissions for a database, and every connection starts in database 0. The proxy
//! therefore selects the rehearsal's database, and refuses the commands that reach beyond it. It
//! cannot see the commands of a script, so scripts need an account for which the server does that.

use super::client::ConnectionSettings;
use super::command::Command;
use super::value::RespValue;

/// Commands that can change another database, and that a script can run. An account cannot be
/// limited to `COPY` without its `DB` option.
const CROSS_DATABASE: [&str; 5] = ["COPY", "FLUSHALL", "MIGRATE", "MOVE", "SWAPDB"];

/// How a proxy logs in to an external server.
#[derive(Clone)]
pub(crate) struct Confinement {
    pub(super) login: ConnectionSettings,
    /// Whether the user of `login` was created with [`account_rules`].
    pub(super) has_account: bool,
}

impl Confinement {
    /// Returns the reason and a hint if `command` must not be forwarded.
    pub(super) fn refusal(&self, command: &Command) -> Option<(String, &'static str)> {
        let name = command.name.as_str();
        let only = |allowed: &str, hint| {
            let first = command.uppercase_argument(0)?;
            let is_allowed = allowed.split(' ').any(|word| word == first);
            (!is_allowed).then(|| (format!("it sent `{name} {first}`"), hint))
        };
        let never = |hint| Some((format!("it sent `{name}`"), hint));
        let remove = "remove the command";
        match name {
            "SELECT" => only(
                &self.login.database.to_string(),
                "take the database from the dependency's `url` placeholder",
            ),
            "EVAL" | "EVALSHA" | "FCALL" if !self.has_account => never(
                "let the user in `url` run `ACL SETUSER` (Redis 6.2 or later), which scripts need",
            ),
            "ACL" => only("CAT GENPASS WHOAMI", remove),
            "CLIENT" => only(
                "CACHING CAPA GETNAME GETREDIR ID INFO LIST MAINT_NOTIFICATIONS NO-EVICT NO-TOUCH \
                 REPLY SETINFO SETNAME TRACKING TRACKINGINFO",
                remove,
            ),
            "CLUSTER" => only("INFO KEYSLOT NODES SHARDS SLOTS", remove),
            "CONFIG" => only("GET", remove),
            "FUNCTION" => only("DUMP LIST STATS", remove),
            "SCRIPT" => only("EXISTS LOAD", remove),
            "BGREWRITEAOF" | "BGSAVE" | "DEBUG" | "FAILOVER" | "LATENCY" | "MODULE"
            | "REPLICAOF" | "SAVE" | "SHUTDOWN" | "SLAVEOF" | "SLOWLOG" => never(remove),
            _ if CROSS_DATABASE.contains(&name) => never(remove),
            _ => None,
        }
    }
}

/// Returns the rules for `ACL SETUSER` that keep an account in `database`.
pub(super) fn account_rules(database: u32) -> String {
    // Worker libraries read settings and list clients. A script can run neither command, so the
    // proxy sees every use.
    let denied = CROSS_DATABASE.join(" -");
    format!("on ~* &* +@all -@admin +config|get +client -{denied} -select +select|{database}")
}

/// Returns the commands of `user` in a reply to `ACL LOG`.
pub(super) fn denied_commands(log: &RespValue, user: &str) -> Vec<String> {
    let field = |entry: &RespValue, name: &str| {
        let mut pairs = entry.items().chunks(2);
        let pair = pairs.find(|pair| pair[0].text().is_some_and(|key| key == name))?;
        Some(String::from_utf8_lossy(pair.get(1)?.text()?).into_owned())
    };
    log.items()
        .iter()
        .filter(|entry| field(entry, "username").as_deref() == Some(user))
        .filter_map(|entry| Some(field(entry, "object")?.to_uppercase()))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_refused(line: &str, has_account: bool) -> bool {
        let login = ConnectionSettings {
            database: 3,
            ..ConnectionSettings::default()
        };
        let words: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        Confinement { login, has_account }
            .refusal(&Command::new(&words))
            .is_some()
    }

    #[test]
    fn refuses_only_commands_that_reach_beyond_the_database() {
        for line in [
            "flushall",
            "SELECT 0",
            "MOVE a 0",
            "config set a b",
            "CLIENT KILL x",
            "SCRIPT FLUSH",
        ] {
            assert!(is_refused(line, true), "{line}");
        }
        for line in [
            "FLUSHDB",
            "SELECT 3",
            "config get a",
            "CLIENT SETNAME x",
            "SET move 1",
        ] {
            assert!(!is_refused(line, true), "{line}");
        }
    }

    #[test]
    fn scripts_need_an_account() {
        assert!(!is_refused("EVAL x 0", true));
        assert!(is_refused("EVAL x 0", false));
    }
}
