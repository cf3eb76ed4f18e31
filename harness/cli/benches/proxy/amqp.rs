//! Publishes a message and waits for the broker to confirm it.

use crate::routes::Routes;
use crate::scripted;

const BODY: &[u8; 46] = br#"{"job":"0190f5a2-6d1c-7f3e-9a55-3c1c8b4a7d10"}"#;

/// Encodes a frame on channel 1.
fn frame(kind: u8, payload: &[&[u8]]) -> Vec<u8> {
    let payload = payload.concat();
    let size = u8::try_from(payload.len()).expect("the payload must be shorter than 256 bytes");
    [&[kind, 0, 1, 0, 0, 0, size], &payload[..], &[0xCE]].concat()
}

fn method(class: u8, method: u8, fields: &[u8]) -> Vec<u8> {
    frame(1, &[&[0, class, 0, method], fields])
}

pub(crate) fn measure() {
    // The client sends the protocol header, then `channel.open` and `confirm.select`.
    let handshake = [
        b"AMQP\0\0\x09\x01".to_vec(),
        method(20, 10, &[0]),
        method(85, 10, &[0]),
    ];
    let handshake_reply = [method(20, 11, &[0; 4]), method(85, 11, &[])];
    let publish = [
        method(60, 40, b"\0\0\0\x04jobs\0"),
        frame(
            2,
            &[
                &[0, 60, 0, 0],
                &46_u64.to_be_bytes(),
                b"\x90\0\x10application/json\x02",
            ],
        ),
        frame(3, &[BODY]),
    ];
    let script = scripted::Script {
        handshake: handshake.concat().leak(),
        handshake_reply: handshake_reply.concat().leak(),
        command: publish.concat().leak(),
        reply: |number| frame(1, &[&[0, 60, 0, 80], &number.to_be_bytes(), &[0]]),
    };
    let routes = Routes::to(scripted::serve(script), rehearsal_amqp::proxy::open);
    routes.compare("basic.publish", |address| {
        scripted::connect(address, script)
    });
}
