//! Checks answers of the agent against the schemas of its OpenAPI document.

use std::cell::RefCell;

use boon::{Compiler, Draft, Schemas};
use serde_json::Value;

/// Checks an answer against the schema that the document has for a success of this operation.
#[track_caller]
pub(crate) fn fits(document: &Value, method: &str, path: &str, kind: &str, answer: &Value) {
    let escape = |text: &str| text.replace('~', "~0").replace('/', "~1");
    let pointer = format!("/paths/{}/{method}/responses/200/content/{}/schema", escape(path), escape(kind));
    fits_at(document, &pointer, answer);
}

/// Checks a value against the schema at this JSON pointer of the document.
#[track_caller]
pub(crate) fn fits_at(document: &Value, pointer: &str, value: &Value) {
    const URL: &str = "urn:gossip:openapi";
    thread_local! {
        /// All agents have the same document, so each test compiles it once.
        static COMPILED: RefCell<Option<(Compiler, Schemas)>> = const { RefCell::new(None) };
    }
    COMPILED.with_borrow_mut(|compiled| {
        let (compiler, schemas) = compiled.get_or_insert_with(|| {
            let mut compiler = Compiler::new();
            compiler.set_default_draft(Draft::V2020_12);
            compiler.add_resource(URL, document.clone()).expect("the URL is valid");
            (compiler, Schemas::new())
        });
        let schema = compiler.compile(&format!("{URL}#{pointer}"), schemas).expect("the document has this schema");
        if let Err(problems) = schemas.validate(value, schema) {
            panic!("{pointer}: {problems:#} in {value}");
        }
    });
}
