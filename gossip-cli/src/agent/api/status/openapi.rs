//! The OpenAPI document. It is generated ahead of time, because its generator is several times as large as its text.

use serde_json::Value;

const DOCUMENT: &str = include_str!("openapi.json");

pub(in crate::agent::api) fn show() -> Value {
    let mut document: Value = serde_json::from_str(DOCUMENT).unwrap_or_default();
    document["info"]["version"] = env!("CARGO_PKG_VERSION").into();
    document
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::File;

    #[test]
    fn the_document_is_that_of_the_present_types() {
        let mut generated = gossip_api::current::openapi(&serde_json::to_value(File::default()).unwrap());
        if std::env::var_os("GOSSIP_WRITE_OPENAPI").is_some() {
            generated["info"]["version"] = "".into();
            return std::fs::write("src/agent/api/status/openapi.json", format!("{generated:#}\n")).unwrap();
        }
        assert!(show() == generated, "run: GOSSIP_WRITE_OPENAPI=1 cargo test --workspace --lib status::openapi");
    }
}
