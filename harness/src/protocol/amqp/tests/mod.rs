//! The parser and the tap without a broker. `tests/amqp/` has what needs a real one.

mod parser;
mod tap;

#[test]
fn a_server_s_log_says_who_came_to_a_virtual_host() {
    let line = |port, vhost| {
        format!(
            "12:00:00 [info] <0.1.0> connection <0.1.0> (127.0.0.1:{port} -> 127.0.0.1:5672): \
             user 'a' authenticated and granted access to vhost '{vhost}'\n"
        )
    };
    let log = line(7, "run-1") + &line(8, "run-10");
    assert_eq!(
        crate::dependency::amqp::server::admitted(&log, "run-1"),
        [7].into()
    );
}
