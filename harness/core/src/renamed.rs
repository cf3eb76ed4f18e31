//! Old spellings of commands, flags, manifest keys and steps, and their replacements.
//!
//! An old spelling still works and prints one warning. This is the only file that contains them.

/// An old spelling and its replacement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rename {
    /// Where the name is valid. Each table defines the format.
    pub scope: &'static str,
    /// The old spelling.
    pub old: &'static str,
    /// The current spelling.
    pub new: &'static str,
}

const fn rename(scope: &'static str, old: &'static str, new: &'static str) -> Rename {
    Rename { scope, old, new }
}

/// The text of the warning for an old spelling.
pub fn warning(old: &str, new: &str) -> String {
    format!("`{old}` has been renamed to `{new}`")
}

/// Subcommands of `rehearse`. The scope is empty.
pub const COMMANDS: &[Rename] = &[
    rename("", "judge", "analyze"),
    rename("", "prove", "mutate"),
];

/// Long flags. The scope is the current name of the subcommand.
pub const FLAGS: &[Rename] = &[
    rename("explore", "--effect", "--fault"),
    rename("explore", "--of", "--target"),
    rename("init", "--outside", "--external"),
    rename("merge", "--figures", "--results-page"),
    rename("mutate", "--figures", "--results-page"),
    rename("mutate", "--meant-only", "--targeted-only"),
    rename("mutate", "--patience", "--idle-timeout"),
    rename("mutate", "--variant", "--mutant"),
];

/// Values of flags. The scope is the current subcommand and flag.
pub const FLAG_VALUES: &[Rename] = &[
    rename("explore --fault", "refused", "rejected"),
    rename("explore --fault", "twice", "duplicated"),
    rename("explore --fault", "delivered-twice", "redelivered"),
    rename("mutate --only", "claims", "totals"),
    rename("mutate --only", "defects", "code"),
    rename("mutate --only", "wire", "protocol"),
];

/// Manifest keys. The scope is the current path of the parent mapping, where `*` matches any name.
///
/// For a placeholder such as `${name}`, the scope is the path of the value that contains it.
pub const MANIFEST_KEYS: &[Rename] = &[
    rename("", "defects", "mutants"),
    rename("", "resting", "parked"),
    rename("attempts.exhausted", "end", "terminal"),
    rename("consumption", "in_hand", "in_flight"),
    rename("consumption", "ownerless", "orphaned_attempts"),
    rename("consumption", "rests", "paused_modes"),
    rename("dependencies.*.queues.*", "in_hand", "in_flight"),
    rename("dependencies.*.queues.*", "put", "insert"),
    rename(
        "dependencies.*.queues.*.dead_letter",
        "setbacks",
        "extra_receives",
    ),
    rename("limits", "hidden", "visibility"),
    rename("limits", "linger", "observe"),
    rename("limits", "quiet", "idle"),
    rename("messages", "recognise", "correlate"),
    rename("mutants.environment.*", "${defect}", "${mutant}"),
    rename("mutants.named.*", "what", "description"),
    rename("mutants.named.*.environment.*", "${defect}", "${mutant}"),
    rename("stages.*", "fleet", "global"),
    rename("stages.*", "makes", "creates"),
    rename("terminal.*", "of", "subscriber"),
    rename("terminal.*", "reads", "expected"),
    rename("totals.*", "claim", "reported"),
    rename("totals.*", "witness", "observed"),
];

// A step is matched as a whole, so it has no scope.

/// Steps, as Cucumber expressions. Each parameter of the new step also appears in the old one.
pub const STEPS: &[Rename] = &[];
