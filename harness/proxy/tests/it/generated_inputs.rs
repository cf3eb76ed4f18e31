//! Property tests for the parser of checkpoint requests. No input may make it panic or hang.
//! `PROPTEST_CASES` sets the number of cases (default 256).

use bytes::Bytes;
use proptest::prelude::*;
use rehearsal_proxy::call::ProtocolRequest as _;
use rehearsal_proxy::http::HttpRequest;

proptest! {
    #[test]
    fn announcement_parser_never_panics(
        path in "/?[a-z%/0-9+ä]{0,20}|\\PC*",
        query in prop::option::of("[a-z=&%0-9+]{0,30}|\\PC*"),
        body in prop_oneof![
            prop::collection::vec(any::<u8>(), 0..60),
            "\\{\"(job|message_id|stage)\": ?(\"[a-z]*\"|[0-9]{0,5}|\\[\\]|null)\\}"
                .prop_map(String::into_bytes),
        ],
    ) {
        let request = HttpRequest {
            method: "POST".to_owned(),
            path,
            query,
            headers: Vec::new().into(),
            body: Bytes::from(body),
            is_truncated: false,
        };
        let _ = request.announcement();
    }
}
