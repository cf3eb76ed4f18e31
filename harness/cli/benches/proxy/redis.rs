//! Sends one Redis command.

use crate::routes::Routes;
use crate::scripted;

const COMMAND: &[u8] = b"*3\r\n$5\r\nLPUSH\r\n$4\r\njobs\r\n$46\r\n{\"job\":\"0190f5a2-6d1c-7f3e-9a55-3c1c8b4a7d10\"}\r\n";

pub(crate) fn measure() {
    let script = scripted::Script {
        handshake: b"",
        handshake_reply: b"",
        command: COMMAND,
        reply: |_| b":1\r\n".to_vec(),
    };
    let routes = Routes::to(scripted::serve(script), rehearsal_redis::proxy::open);
    routes.compare("LPUSH", |address| scripted::connect(address, script));
}
