//! Every key that may stand in a manifest, table by table, with the shape of its value. The
//! readers and the schema take their keys from here. Defaults and meanings stand in
//! `docs/manifest.md`, which a test holds against this file.
//!
//! In a shape `a|b` is either, `[a]` a list, `{a}` a table with free keys, `=a` the word itself,
//! `?` nothing; all else is the name of a kind of value or of a table.

use super::suggestion::nearest;

/// The keys of one kind of table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Keys {
    /// What the table is, as messages and the reference call it.
    pub(crate) table: &'static str,
    /// All it may hold.
    pub(crate) names: &'static [&'static str],
    /// What may stand under each key, in the same order.
    pub(crate) shapes: &'static [&'static str],
}

impl Keys {
    /// The key that was probably meant by one that there is not.
    pub(crate) fn meant(self, written: &str) -> Option<&'static str> {
        let known = || self.names.iter().copied();
        let nearest = nearest(written, known())?;
        known().find(|key| *key == nearest && *key != written)
    }
}

macro_rules! tables {
    ($($name:ident $table:literal { $($key:ident: $shape:literal),* $(,)? })*) => {
        $(pub(crate) const $name: Keys = Keys {
            table: $table,
            names: &[$(stringify!($key)),*],
            shapes: &[$($shape),*],
        };)*

        /// Every table.
        pub(crate) const ALL: &[Keys] = &[$($name),*];
    };
}

tables! {
    ROOT "manifest" {
        version: "number|=1", name: "text", build: "[text|[scalar]|command]",
        prepare: "[text|[scalar]|command]", dependencies: "{dependency}", processes: "{process}",
        settings: "{setting}", messages: "messages", stages: "{stage}", totals: "{total}",
        terminal: "{terminal}", replay: "text", order: "[order]", resting: "[text]",
        attempts: "attempts", operator: "{command}", observations: "{observation}",
        background: "background|[background]", consumption: "consumption", findings: "findings",
        explore: "explore", defects: "defects", limits: "limits", driver: "=processes|=containers",
        profiles: "{profile}", secrets: "secrets",
    }
    COMMAND "command" { command: "text|[scalar]", environment: "{scalar}" }
    DEPENDENCY "dependency" {
        protocol: "protocol",
        provide: "=embedded|=container|=stub|=process|=external", process: "text", url: "text",
        image: "text", port: "number", management_port: "number", environment: "{scalar}",
        allow_external: "flag", tls: "flag", ca: "text", region: "text",
        queues: "{queue|queue of Redis|queue of RabbitMQ|queue of PostgreSQL|?}", routes: "[route]",
    }
    QUEUE "queue" { attributes: "{scalar}", dead_letter: "dead_letter", consumed: "flag" }
    REDIS_QUEUE "queue of Redis" {
        list: "text", stream: "text", sorted_set: "text", group: "text", processing: "text|[text]",
        claim: "text", dead_letter: "text", consumed: "flag",
    }
    AMQP_QUEUE "queue of RabbitMQ" {
        name: "text", dead_letter: "text", consumed: "flag", declare: "flag",
    }
    TABLE_QUEUE "queue of PostgreSQL" {
        uses: "text", table: "text", id: "text", where: "text", waiting: "text", in_hand: "text",
        due: "text", claim: "text", calls: "text|[text]", put: "text", expire: "text",
        dead_letter: "text", consumed: "flag",
    }
    DEAD_LETTER "dead_letter" {
        queue: "text", max_receives: "scalar", attempts: "scalar", setbacks: "scalar",
    }
    ROUTE "route" {
        on: "text", write: "flag", store: "flag", job: "any", group: "any",
        idempotency: "idempotency", reply: "reply", replies: "[reply]",
    }
    IDEMPOTENCY "idempotency" { header: "text" }
    REPLY "reply" { status: "number", body: "=empty|=message|reply body" }
    REPLY_BODY "reply body" { text: "text" }
    PLACE "place" { body: "text", header: "text", attribute: "text", path: "text", key: "text" }
    SETTING "setting" { default: "scalar", doc: "text" }
    PROCESS "process" {
        command: "text|[scalar]", environment: "{scalar}", instances: "number", listens: "flag",
        ready: "=started|=listening|ready", restart: "=always|=never|restart",
        consumes: "text|[text]", ready_within: "duration", stop_within: "duration",
        memory: "scalar", container: "container",
    }
    RESTART "restart" { after: "duration" }
    CONTAINER "container" { image: "text", cpus: "float", address: "=kept|=fresh" }
    READY "ready" { http: "text", call: "call", output: "text" }
    CALL "call" {
        dependency: "text", statement: "text", transaction: "text",
        row: "=added|=claimed|=released|=finished", becomes: "text", action: "text", queue: "text",
        request: "text", command: "text|[scalar]", key: "text",
    }
    BACKGROUND "background" {
        process: "text", dependency: "text", statement: "text", transaction: "text",
        row: "=added|=claimed|=released|=finished", becomes: "text", action: "text", queue: "text",
        request: "text", command: "text|[scalar]", key: "text", backlog: "backlog",
        settle: "duration",
    }
    BACKLOG "backlog" {
        dependency: "text", query: "text", command: "text|[scalar]", environment: "{scalar}",
        process: "text", request: "text", json: "text",
    }
    CONSUMPTION "consumption" {
        process: "text", mode: "claim", ownerless: "claim", in_hand: "scalar", normal: "text",
        rests: "[text]", paused: "text", resumed: "[text]", stopped: "text", probes: "number",
    }
    MESSAGES "messages" {
        submit: "submit", recognise: "{=any-bind|=any-value|[place|bind]|place}", kinds: "{kind}",
    }
    SUBMIT "submit" {
        process: "text", queue: "text", request: "text", headers: "{scalar}", body: "any",
        job: "place", durable: "text",
    }
    BIND "bind" { statement: "text", bind: "number" }
    KIND "kind" { content: "text", type: "text", kills: "text" }
    STAGE "stage" {
        process: "text|[text]", before: "call", after: "call", checkpoint: "text",
        capture: "{capture}", when: "{scalar}", makes: "any", fleet: "flag", doc: "text",
    }
    CAPTURE "capture" {
        statement: "text", bind: "number", column: "text", body: "text", header: "text",
        attribute: "text", path: "text", key: "text",
    }
    TOTAL "total" { witness: "witness", claim: "claim", labels: "[text]", always: "number" }
    WITNESS "witness" { add: "[text]", subtract: "[text]", distinct: "flag", by: "text" }
    CLAIM "claim" { dependency: "text", query: "text" }
    TERMINAL "terminal" {
        stage: "text", requires_write: "flag", writes: "[text]", observation: "text",
        reads: "text", of: "text|[text]", every_job: "flag",
    }
    ORDER "order" { stage: "text", after: "text" }
    ATTEMPTS "attempts" { started: "text", exhausted: "exhausted" }
    EXHAUSTED "exhausted" {
        end: "text", by: "text", label: "text", limit: "scalar", counted: "text", content: "text",
        last_stage: "text",
    }
    OBSERVATION "observation" {
        dependency: "text", query: "text", operator: "text", path: "text", base64: "flag",
        process: "text", request: "text", json: "text",
    }
    PROFILE "profile" {
        tags: "text|[text]", name: "text|[text]", shard: "text", order: "text", jobs: "number",
        fail_fast: "number", repeat: "number", report: "text|[text]", keep: "text", reports: "text",
        real_time: "flag", driver: "=processes|=containers", seed: "number", verbose: "flag",
        quiet: "flag", color: "=auto|=always|=never",
    }
    FINDINGS "findings" {
        two_owners: "=off|=warn|=fail", redelivery: "=off|=warn|=fail",
        finished_dead_letter: "=off|=warn|=fail", early_delete: "=off|=warn|=fail",
    }
    EXPLORE "explore" { allowed: "[text]", ignore: "[text]" }
    DEFECTS "defects" {
        build: "[text|[scalar]|command]", environment: "{scalar}", file: "text", named: "{defect}",
    }
    DEFECT "defect" {
        what: "text", rules: "[scalar]", environment: "{scalar}", build: "[text|[scalar]|command]",
        prepares: "flag", scenarios: "[text]",
    }
    SECRETS "secrets" {
        environment: "[text]", columns: "[text]", headers: "[text]", members: "[text]",
    }
    LIMITS "limits" {
        step: "duration", scenario: "duration", quiet: "duration", linger: "duration",
        hidden: "duration", build: "duration",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reference_explains_every_key_of_every_table() {
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/manifest.md");
        let reference = std::fs::read_to_string(path).unwrap();
        for keys in ALL {
            let heading = format!(": `{}`", keys.table);
            let section = reference
                .split("\n## ")
                .find(|section| {
                    section
                        .lines()
                        .next()
                        .is_some_and(|line| line.ends_with(&heading))
                })
                .unwrap_or_else(|| panic!("docs/manifest.md has no section {heading}"));
            for key in keys.names {
                assert!(
                    section
                        .lines()
                        .any(|line| line.starts_with(&format!("| `{key}` |"))),
                    "docs/manifest.md does not explain `{key}` in {heading}"
                );
            }
        }
    }
}
