//! Runs the commands in the `expect` file of each directory in `tests/cases/`.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::{env, fs, iter};

use tempfile::TempDir;

use crate::needs;
use crate::python::{PythonFixture, copy_dir, output_text};

const CASES: PythonFixture = PythonFixture {
    directory: "cases",
    imports: "import celery, confluent_kafka, psycopg2, redis",
};
/// The directory with the modules that the programs of several cases import.
const SHARED: &str = "shared";

const MARIADB: &str = "/usr/sbin/mariadbd";

/// Returns the path of a program that `.ci/run --full` installs from conda-forge.
fn installed(program: &str) -> PathBuf {
    Path::new(env!("CARGO_TARGET_TMPDIR"))
        .with_file_name("stores/bin")
        .join(program)
}

fn assert_holds(test: &str) {
    let case = CASES.source().join(test.replace('_', "-"));
    let has_servers = needs::redis()
        && (!case.join("Dockerfile").exists() || needs::docker())
        && (!case.join("worker.c").exists() || needs::musl())
        && (!case.join("main.go").exists() || needs::go())
        && (!case.join("worker.rb").exists() || needs::ruby())
        && (!test.starts_with("rails_") || needs::rails())
        && (!case.join("noexec").exists() || needs::mounts())
        && (!case.join("fill").exists() || needs::mounts())
        && (!test.starts_with("java_") && !test.starts_with("kafka") || needs::java())
        && (!case.join("package.json").exists() && !case.join("app.js").exists() || needs::node())
        && (!test.ends_with("rabbitmq") || needs::rabbitmq())
        && (!test.ends_with("containers") || needs::docker());
    if test.starts_with("mysql_") {
        with_each_mysql(test, |_, expect| expect.to_owned());
    } else if test == "s3_servers" {
        let programs = ["minio", "weed"].map(installed);
        if needs::missing_store(&[&programs[0], &programs[1]]).is_none() {
            run_case(test, &programs, |_, expect| expect.to_owned());
        }
    } else if has_servers {
        run_case(test, &[], |_, expect| expect.to_owned());
    }
}

fn with_each_mysql(test: &str, adapt: fn(&Path, &str) -> String) {
    for server in [PathBuf::from(MARIADB), installed("mysqld")] {
        if needs::missing_store(&[Path::new(MARIADB), &server]).is_none() {
            run_case(test, &[server], adapt);
        }
    }
}

/// Runs a case with `programs` first in its `PATH`. `adapt` can change its copy and its commands.
#[expect(
    clippy::print_stdout,
    reason = "the test runner shows this output after a failure"
)]
fn run_case(test: &str, programs: &[PathBuf], adapt: fn(&Path, &str) -> String) {
    let Some(path) = CASES.path() else { return };
    let copy = TempDir::new().unwrap();
    let links = TempDir::new().unwrap();
    copy_dir(&CASES.source().join(SHARED), copy.path());
    copy_dir(&CASES.source().join(test.replace('_', "-")), copy.path());
    for program in programs {
        symlink(program, links.path().join(program.file_name().unwrap())).unwrap();
    }
    let path = env::join_paths(iter::once(links.path().to_owned()).chain(env::split_paths(&path)))
        .unwrap();
    let expect = fs::read_to_string(copy.path().join("expect")).unwrap();
    for line in adapt(copy.path(), &expect).lines() {
        let (code, script) = line.split_once(' ').unwrap();
        let output = Command::new("bash")
            .args(["-c", script])
            .current_dir(copy.path())
            .env("PATH", &path)
            .env("REHEARSE", env!("CARGO_BIN_EXE_rehearse"))
            .env("REPOSITORY", concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
            .output()
            .unwrap();
        let printed = output_text(&output);
        // Many scripts send the findings to a file, so a failure would not show them.
        let report = fs::read_to_string(copy.path().join("reports/latest/report.txt"));
        println!("$ {script}\n{}", report.unwrap_or_default());
        assert_eq!(
            output.status.code(),
            code.parse().ok(),
            "{script} with {programs:?}\n{printed}"
        );
        // A failed control run has the same exit code as the finding that a case expects.
        assert!(
            code != "1"
                || !printed.contains("even without faults, the system")
                || script.contains("without faults"),
            "{script}\n{printed}"
        );
    }
}

/// Replaces PostgreSQL with MySQL, and keeps only the commands that look for races.
fn port_races(case: &Path, expect: &str) -> String {
    fs::rename(case.join("store_mysql.py"), case.join("store.py")).unwrap();
    for manifest in ["broken.yaml", "fixed.yaml"].map(|name| case.join(name)) {
        let text = fs::read_to_string(&manifest).unwrap();
        fs::write(
            manifest,
            text.replace("protocol: postgres", "protocol: mysql"),
        )
        .unwrap();
    }
    let is_race = |command: &&str| command.contains("--fault race") && !command.contains("lag-");
    expect
        .lines()
        .filter(is_race)
        .collect::<Vec<_>>()
        .join("\n")
}

#[test]
fn races_are_found_on_mysql() {
    if needs::redis() {
        for case in [
            "lost_update",
            "fan_in_write_skew",
            "enqueue_before_commit",
            "order_and_cancel",
        ] {
            with_each_mysql(case, port_races);
        }
    }
}

/// Gives statuses, tables, columns and queues names that mean nothing, or suggest something else.
fn rename(case: &Path, expect: &str) -> String {
    const NAMES: [(&str, &str); 9] = [
        ("status", "farbe"),
        ("'done'", "'failing'"),
        ("in_progress", "erledigt"),
        ("exports", "error_log"),
        ("letters", "audit"),
        ("priority", "state"),
        ("remark", "total"),
        ("schedules", "cache"),
        ("jobs", "dead"),
    ];
    let renamed = |text: &str| {
        let text = NAMES
            .iter()
            .fold(text.to_owned(), |text, (old, new)| text.replace(old, new));
        text.replace("--dead", "--jobs")
    };
    let files: Vec<_> = fs::read_dir(case).unwrap().map(Result::unwrap).collect();
    for file in files.iter().filter(|file| file.path().is_file()) {
        let text = renamed(&fs::read_to_string(file.path()).unwrap());
        fs::write(
            case.join(renamed(&file.file_name().to_string_lossy())),
            text,
        )
        .unwrap();
    }
    renamed(expect)
}

#[test]
fn renaming_changes_no_verdict() {
    if needs::redis() {
        for case in [
            "stuck_status_spelling",
            "recorded_failure_is_a_finding",
            "permanent_error_ends_early",
            "minutely_sender_never_runs",
            "startup_schedules_twice",
        ] {
            run_case(case, &[], rename);
        }
    }
}

#[test]
fn containment_works_inside_a_default_container() {
    if needs::docker() && needs::musl() && needs::redis() {
        run_case("wrapped_static_reaches_real_server", &[], |_, _| {
            "1 ./in-container ./beside-servers 11092 /rehearse explore --fault kill --manifest wrapped.yaml > output.txt\n\
             0 grep 'verdict: failed' output.txt".into()
        });
    }
}

#[test]
fn files_are_kept_inside_a_default_container() {
    if needs::docker() && needs::redis() {
        run_case("shell_job_deletes_file", &[], |_, _| {
            "3 ./in-container ./unchanged /rehearse run > output.txt\n\
             0 grep -F 'files: { allow: [\"./uploads\"] }' output.txt"
                .into()
        });
    }
}

#[test]
fn files_are_kept_for_an_ordinary_user() {
    if needs::mounts() && needs::redis() {
        run_case("shell_job_deletes_file", &[], |_, expect| {
            // The build directory may be closed to that user.
            let set_up = "0 cp $REHEARSE rehearse && chown -R nobody .\n";
            let as_user =
                "setpriv --reuid nobody --regid nogroup --clear-groups env HOME=$PWD ./rehearse";
            format!("{set_up}{}", expect.replace("$REHEARSE", as_user))
        });
    }
}

#[test]
fn mysql_runs_in_a_container() {
    if needs::docker() && needs::missing_store(&[Path::new(MARIADB)]).is_none() {
        run_case("mysql_faults", &[], |_, _| {
            "0 ./container $REHEARSE explore --fault kill,restart --manifest container.yaml".into()
        });
    }
}

macro_rules! cases {
    ($($name:ident,)*) => {
        $(#[test]
        fn $name() {
            assert_holds(stringify!($name));
        })*

        #[test]
        fn every_directory_has_a_test() {
            let entries = fs::read_dir(CASES.source()).unwrap().map(Result::unwrap);
            for entry in entries.filter(|entry| entry.path().is_dir() && entry.file_name() != SHARED) {
                let name = entry.file_name().into_string().unwrap().replace('-', "_");
                assert!([$(stringify!($name)),*].contains(&&*name), "{name}");
            }
        }
    };
}

cases! {
    batch_mail_retry,
    gate_fails_but_reports_pass,
    gate_hides_new_duplicate,
    gate_rejects_harmless_change,
    missing_expiry_not_named,
    password_in_invalid_url,
    shards_deleted_before_merge,
    go_keeps_its_addresses,
    noexec_tmp_reaches_real_server,
    wrapped_static_reaches_real_server,
    bad_payload,
    race_called_trade_off_mail,
    job_saves_stale_row,
    pickled_id_changes_length,
    stuck_status_spelling,
    recorded_failure_is_a_finding,
    permanent_error_ends_early,
    gate_harmless_column,
    gate_job_always_raises,
    mysql_rename_table,
    celery_binding_key_is_no_damage,
    presigned_url_expires,
    init_fails_on_startup_job,
    tables_made_at_startup,
    stale_prepare_cache,
    bullmq_delayed_job,
    minutely_sender_never_runs,
    refused_request_blocks_queue,
    startup_schedules_twice,
    scenario_mistake_blamed_on_system,
    exit_code_step_does_not_wait,
    expected_stop_called_unexpected,
    failure_hides_its_cause,
    output_queue_breaks_queue_steps,
    stub_cannot_send_headers,
    clock_millisecond_timer,
    dead_connection,
    forked_worker,
    scheduled_command,
    lease_outlives_long_steps,
    name_drawn_at_startup,
    scratch_read_at_startup,
    compose_volumes_unchanged,
    harvest_deletes_own_uploads,
    job_changes_file_in_home,
    job_changes_own_sqlite_file,
    log_is_bookkeeping,
    prepare_writes_files,
    rails_server_pid_file,
    server_takes_own_unix_socket,
    shell_job_deletes_file,
    write_is_refused,
    gate_new_task_untested,
    harvest_django,
    harvest_requests,
    harvest_sqlalchemy,
    request_with_timeout,
    retry_waits_in_memory,
    streaq_polls_often,
    slow_cron_repairs,
    slow_poll_beside_heartbeat,
    slow_poll_of_unknown_table,
    submit_command_races,
    sweeper_repairs_late,
    heartbeat_outlives_crash,
    forked_ruby_worker,
    bullmq_job_scheduler,
    bullmq_shared_variable,
    bullmq_stalled_job_runs_twice,
    bullmq_race_expires_lock,
    bullmq_resent_enqueue,
    asynq_early_enqueue,
    river_early_enqueue,
    java_delayed_task,
    java_spring_rabbitmq,
    graphile_worker_welcome,
    pg_boss_credit,
    bullmq_typescript_shop,
    init_stubs_own_port,
    init_with_many_polls,
    java_tool_options,
    sqs_url_with_account,
    call_without_timeout,
    child_killed,
    lock_left_behind,
    submit_gives_up_during_restart,
    enqueue_before_commit,
    fan_in_write_skew,
    lost_update,
    order_and_cancel,
    batch_in_threads,
    two_holds,
    checks_that_cannot_fail,
    crash_is_not_a_crash,
    dead_letter_still_in_flight,
    fault_line_ignored,
    outage_that_nobody_met,
    per_process_setting,
    rival_computes_longer,
    route_typo_blamed_on_system,
    rq_defaults_inconclusive,
    heartbeat_is_not_a_timer,
    celery_defaults,
    celery_on_rabbitmq,
    hour_long_lease,
    late_second_charge,
    time_in_containers,
    unrelated_container_logs_in,
    compose_static_worker,
    container_reaches_host,
    clock_c11_wait,
    library_files,
    jump_out_of_wait,
    signal_exit_meets_the_clock,
    init_same_container_port,
    init_wrong_variable_kinds,
    prepare_needs_redis,
    stream_in_lua,
    mysql_ddl_commits,
    mysql_prepared_autocommit,
    mysql_lastrowid_as_reference,
    mysql_skip_locked_queue,
    mysql_hidden_values,
    mysql_clients,
    mysql_faults,
    s3_random_key_orphan,
    s3_conditional_put,
    s3_multipart_cleanup,
    s3_retry_drops_setting,
    s3_servers,
    mysql_other_schema,
    external_postgres,
    external_redis,
    external_rabbitmq,
    external_sqs,
    secrets_in_reports,
    secret_that_the_program_loads,
    init_copies_connection_strings,
    kill_while_a_process_starts,
    refused_connection_is_forgotten,
    temporary_disk_fills_up,
    kafka_concurrent_commits,
    kafka_external,
    kafka_in_containers,
    kafka_output_topic,
    kafka_rust_rdkafka,
    kafka_aiokafka_defaults,
    kafka_shop,
    kafka_five_messages,
    kafka_auto_commit,
    kafka_dead_letter_topic,
    kafka_inbox_table,
    kafkajs_missing_await,
    kafkajs_silent_backoff,
    kafka_retry_without_idempotence,
    kafka_spring_default_error_handler,
    kafka_transactional_copy,
}
