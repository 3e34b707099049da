//! Decoding of numbers.

use gossip_api::current::{Publish, Request as _};

#[test]
fn a_whole_number_may_have_a_point_or_an_exponent() {
    let read = |text: &str| {
        let body = format!(r#"{{"topic":"t","timeout_ms":{text}}}"#);
        Publish::decode("", body.as_bytes()).ok().map(|request| request.timeout_ms)
    };
    for (text, expected) in [("5000", 5000), ("5000.0", 5000), ("5e3", 5000), ("0", 0), ("-0.0", 0)] {
        assert_eq!(read(text), Some(Some(expected)), "{text}");
    }
    assert_eq!(read("18446744073709551615"), Some(Some(u64::MAX)));
    assert_eq!(read("null"), Some(None));
    for text in ["1.5", "-1", "1e300", "\"5\"", "true"] {
        assert_eq!(read(text), None, "{text}");
    }
}
