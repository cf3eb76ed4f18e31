//! Tests the `RabbitMQ` worker in `tests/amqp/` with every kind of fault and outage.

use serde_json::json;

use crate::foreign::run;
use crate::needs;
use crate::python::PythonFixture;
use crate::summary::assert_evidence;

const AMQP: PythonFixture = PythonFixture {
    directory: "amqp",
    imports: "import pika",
};

#[test]
fn scenarios_have_expected_verdicts() {
    let Some(scenarios) = needs::rabbitmq().then(|| run(&AMQP, "pika", &[])).flatten() else {
        return;
    };
    let not_passed = [
        (
            "automatic acknowledgement",
            "failed",
            json!({ "rule": "early-delete", "mentions": ["M1"] }),
        ),
        (
            "a publish without a confirm is dropped",
            "failed",
            json!({ "rule": "message-lost", "mentions": ["M1"], "entries": 2 }),
        ),
        (
            "the worker uses an undeclared queue",
            "error",
            json!({ "finding": "harness-error", "mentions": ["`other`", "`dependencies.broker.queues`"] }),
        ),
    ];
    for (name, verdict, evidence) in &not_passed {
        let scenario = scenarios
            .iter()
            .find(|scenario| scenario["name"] == *name)
            .expect(name);
        assert_eq!(scenario["verdict"], *verdict, "{scenario}");
        assert_evidence(scenario, evidence);
    }
    for scenario in scenarios {
        let is_listed = not_passed
            .iter()
            .any(|(name, ..)| scenario["name"] == *name);
        assert!(is_listed || scenario["verdict"] == "passed", "{scenario}");
    }
}
