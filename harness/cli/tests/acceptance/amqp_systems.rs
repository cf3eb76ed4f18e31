//! A worker on `RabbitMQ` (`tests/amqp/`), through every fault and outage.

use crate::foreign::run;
use crate::needs;
use crate::python::Programs;

const AMQP: Programs = Programs {
    folder: "amqp",
    imports: "import pika",
};

/// The scenarios that must not pass: name, verdict, and what the report says.
const NOT_PASSED: [(&str, &str, &str); 3] = [
    (
        "automatic acknowledgement",
        "failed",
        "deleted before any end",
    ),
    (
        "a publish without a confirm is dropped",
        "failed",
        "all its copies were deleted",
    ),
    (
        "a queue that the manifest lacks",
        "error",
        "uses a queue `other`",
    ),
];

#[test]
fn each_scenario_gets_its_verdict() {
    let Some(scenarios) = needs::rabbitmq().then(|| run(&AMQP, "pika", &[])).flatten() else {
        return;
    };
    for (name, ..) in NOT_PASSED {
        assert!(scenarios.iter().any(|it| it["name"] == name), "{name}");
    }
    for scenario in scenarios {
        let listed = NOT_PASSED
            .into_iter()
            .find(|(name, ..)| scenario["name"] == *name);
        let (_, verdict, says) = listed.unwrap_or(("", "passed", ""));
        assert_eq!(scenario["verdict"], verdict, "{scenario}");
        assert!(scenario.to_string().contains(says), "{scenario}");
    }
}
