//! The configuration of the embedded server.

use super::installation::Version;

/// The settings in `postgresql.conf`.
///
/// Committed data must survive a SIGKILL of the server, but it does not need to survive a crash of
/// the machine. Therefore `fsync` is off and `synchronous_commit` is on. `full_page_writes` is on
/// because SIGKILL can interrupt a write that spans two memory pages.
const SETTINGS: &[(&str, &str)] = &[
    ("listen_addresses", "'127.0.0.1'"),
    ("unix_socket_directories", "''"),
    ("password_encryption", "'scram-sha-256'"),
    ("max_connections", "600"),
    // The next two settings determine the sizes of two lock tables in shared memory. Keep the
    // tables small, because every query on `pg_locks` scans them. Each table still has room for
    // 10,400 locks, compared with 6,400 on a server with default settings.
    ("max_locks_per_transaction", "16"),
    ("max_pred_locks_per_transaction", "16"),
    // Lowering `max_pred_locks_per_transaction` also lowers this limit, so restore its usual value.
    ("max_pred_locks_per_relation", "31"),
    ("max_prepared_transactions", "50"),
    ("shared_buffers", "'64MB'"),
    // Shared memory in `/dev/shm` would be left behind when the server is killed. With `mmap`, the
    // shared memory is stored in the data directory and is removed with that directory.
    ("dynamic_shared_memory_type", "mmap"),
    ("fsync", "off"),
    ("synchronous_commit", "on"),
    ("full_page_writes", "on"),
    ("wal_level", "minimal"),
    ("max_wal_senders", "0"),
    ("max_wal_size", "'256MB'"),
    ("checkpoint_timeout", "'1h'"),
    // Detect killed clients quickly. Otherwise a statement that is waiting for a lock would still
    // run after its client has died.
    ("client_connection_check_interval", "'100ms'"),
    // If a client process is suspended and never resumed, this timeout ends its open transactions.
    ("idle_in_transaction_session_timeout", "'60s'"),
    // Autovacuum would take locks at times that the scenario does not control.
    ("autovacuum", "off"),
    ("jit", "off"),
    ("logging_collector", "off"),
    ("log_checkpoints", "off"),
    // The `connection_log` module parses these log lines.
    ("log_connections", "on"),
    ("log_line_prefix", "'%m [%p] '"),
    ("timezone", "'UTC'"),
    ("log_timezone", "'UTC'"),
    ("lc_messages", "'C'"),
];

/// The content of `pg_hba.conf`. It allows password logins from this machine.
pub(super) const HBA: &str = "host all all 127.0.0.1/32 scram-sha-256\n";

/// Returns the content of `postgresql.conf`.
pub(super) fn render(version: &Version) -> String {
    let head = format!("# Written by rehearse for Postgres {version}.\n");
    SETTINGS.iter().fold(head, |render, (name, value)| {
        format!("{render}{name} = {value}\n")
    })
}
