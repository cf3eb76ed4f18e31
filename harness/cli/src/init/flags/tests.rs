//! Tests for generating a manifest from command-line options.

use super::*;

#[test]
fn configures_amqp_queues_and_variables() {
    let root = tempfile::tempdir().expect("a directory");
    let source = "os.environ['AMQP_URL'], os.environ['RABBITMQ_VHOST']";
    std::fs::write(root.path().join("app.py"), source).expect("a file");
    let draft = from_flags(&Flags {
        name: "shop".to_owned(),
        root: root.path().to_owned(),
        processes: vec!["worker=python3 app.py".to_owned()],
        queue: Some("amqp:jobs".to_owned()),
        ..Flags::default()
    });
    let text = draft.expect("a draft").to_yaml();
    for part in [
        "broker: { protocol: amqp, provide: embedded, queues: { jobs: {} } }",
        "${broker.url}",
        "${broker.vhost}",
        "submit: { queue: broker/jobs,",
    ] {
        assert!(text.contains(part), "no `{part}` in {text}");
    }
}

#[test]
fn configures_redis_lists_and_streams() {
    let root = tempfile::tempdir().expect("a directory");
    let draft = from_flags(&Flags {
        name: "shop".to_owned(),
        root: root.path().to_owned(),
        processes: vec!["worker=python3 app.py".to_owned()],
        queue: Some("redis:jobs,work:new+work:doing,views@counters".to_owned()),
        submit: Some("work-new".to_owned()),
        ..Flags::default()
    });
    let text = draft.expect("a draft").to_yaml();
    for part in [
        "jobs: { list: jobs }",
        "work-new: { list: \"work:new\", processing: \"work:doing\" }",
        "views: { stream: views, group: counters }",
        "submit: { queue: redis/work-new,",
        "consumes: [redis/jobs, redis/work-new, redis/views]",
    ] {
        assert!(text.contains(part), "no `{part}` in {text}");
    }
}

#[test]
fn only_entry_process_listens_and_prepare_gets_env() {
    let root = tempfile::tempdir().expect("a directory");
    let source = "import os\nport = os.environ[\"PORT\"]\n";
    std::fs::write(root.path().join("app.py"), source).expect("a file");
    let draft = from_flags(&Flags {
        name: "shop".to_owned(),
        root: root.path().to_owned(),
        processes: vec![
            "api=python3 app.py api".to_owned(),
            "worker=python3 app.py worker".to_owned(),
        ],
        database: Some("postgres".to_owned()),
        queue: Some("sqs:jobs".to_owned()),
        prepare: vec!["python3 app.py migrate".to_owned()],
        environment: vec![
            "REGION=here".to_owned(),
            "QUEUE=${queue.jobs.url}".to_owned(),
        ],
        submit: Some("POST /jobs".to_owned()),
        ..Flags::default()
    });
    let draft = draft.expect("a draft");
    let listening: Vec<&str> = draft
        .processes
        .iter()
        .filter(|process| process.listens)
        .map(|process| process.name.as_str())
        .collect();
    assert_eq!(listening, ["api"]);
    assert!(draft.notes.iter().any(|note| note.contains("$PORT")));
    let prepare = &draft.prepare[0].environment;
    assert!(prepare.contains(&("REGION".to_owned(), "here".to_owned())));
    assert!(!prepare.iter().any(|(name, _)| name == "QUEUE"));
}
