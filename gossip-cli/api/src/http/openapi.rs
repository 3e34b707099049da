//! The OpenAPI document, generated from the routes and their types.

use std::borrow::Cow;

use schemars::generate::SchemaSettings;
use schemars::transform::{RecursiveTransform, Transform as _};
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

use super::codec::{Lines, Text};
use super::routes::{ROUTES, Route};
use super::types::Error;
use crate::change::{Bytes, Change};

const ABOUT: &str = "The API that a gossip agent serves on its Unix socket and, with --http, on a TCP port. That \
                     port requires the header Authorization: Bearer TOKEN, unless an --insecure agent has no token. The \
                     --http-read-only port serves only the status page, probes, metrics, status, info, members, rtt, \
                     the agent card and this document. To block requests from web pages, TCP ports reject requests \
                     with an Origin header, and loopback ports also reject requests whose Host is neither localhost \
                     nor an IP address. Writes require a Content-Type: application/json or X-Gossip-Request header.";
const MARK: &str = "Any value. Protects against cross-site request forgery. Not required on the Unix socket, or with \
                    Content-Type: application/json.";
const REFUSED: &str = "The request was rejected: 400 invalid input, 401 missing or incorrect token, 403 client not \
                       allowed, 404 not found, 405 method not allowed, 409 not possible in the current state, 412 the \
                       key does not match the condition, 413 too large, 503 busy or not ready.";

/// Returns the OpenAPI 3.1 document of all [`ROUTES`]. `config` is a configuration as JSON, such as the default one: the
/// document lists its keys and their types.
pub fn openapi(config: &Value) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|it| it.definitions_path = "/components/schemas".into());
    // A request may leave out a field with a default. An answer has all fields that are not skipped.
    let mut requests = settings.clone().with_transform(RecursiveTransform(tidy)).into_generator();
    let mut answers = settings.for_serialize().with_transform(RecursiveTransform(of_answer)).into_generator();
    let mut paths = json!({});
    for route in ROUTES {
        paths[route.path][route.method.to_lowercase()] = operation(route, &mut requests, &mut answers);
    }
    let error = answers.subschema_for::<Error>();
    let mut schemas = answers.take_definitions(true);
    schemas.extend(requests.take_definitions(true));
    let mut config = schema_like(config);
    if let Some(kind) = config.pointer_mut("/properties/agent/properties/committee/type") {
        *kind = json!(["array", "integer"]);
    }
    schemas.insert("Config".into(), config);
    let licence = env!("CARGO_PKG_LICENSE");
    json!({
        "openapi": "3.1.1",
        "info": {
            "title": "gossip agent",
            "version": env!("CARGO_PKG_VERSION"),
            "license": { "name": licence, "identifier": licence },
            "description": ABOUT,
        },
        "paths": paths,
        // The token is optional, since the socket and a port without --http-token-file need none.
        "security": [{}, { "token": [] }],
        "components": {
            "securitySchemes": { "token": { "type": "http", "scheme": "bearer" } },
            "parameters": { "mark": {
                "name": "X-Gossip-Request", "in": "header", "required": true, "description": MARK,
                "schema": { "type": "string" },
            } },
            "responses": { "Refused": { "description": REFUSED, "content": { "application/json": { "schema": error } } } },
            "schemas": schemas,
        },
    })
}

fn operation(route: &Route, requests: &mut SchemaGenerator, answers: &mut SchemaGenerator) -> Value {
    let mut request = (route.request)(requests);
    RecursiveTransform(tidy).transform(&mut request);
    let comment = request.remove("description").unwrap_or_default();
    let comment = comment.as_str().unwrap_or_default();
    let (summary, description) = comment.split_once("\n\n").unwrap_or((comment, ""));
    let mut operation = json!({
        "operationId": route.id,
        "summary": summary.trim_end_matches('.'),
        "responses": {
            "200": { "description": "Done.", "content": { route.media_type: { "schema": (route.answer)(answers) } } },
            "default": { "$ref": "#/components/responses/Refused" },
        },
    });
    if !description.is_empty() {
        operation["description"] = description.into();
    }
    if route.has_body {
        operation["requestBody"] =
            json!({ "required": true, "content": { "application/json": { "schema": request } } });
    } else {
        let mark = (route.method != "GET").then(|| json!({ "$ref": "#/components/parameters/mark" }));
        operation["parameters"] = parameters(request).chain(mark).collect();
    }
    if route.has_raw_body() {
        let file = json!({ "schema": { "type": "string", "format": "binary" } });
        operation["requestBody"] = json!({ "required": true, "content": { (super::routes::BYTES): file } });
    }
    operation
}

/// Describes each field of a request as a parameter of the query.
fn parameters(mut request: Schema) -> impl Iterator<Item = Value> {
    let fields = request.get_mut("properties").and_then(Value::as_object_mut).map(std::mem::take);
    fields.unwrap_or_default().into_iter().map(|(name, mut schema)| {
        // Only a `String` is required. An option may be null here, and flags and lists have other types.
        let required = schema["type"] == "string";
        forbid_null(&mut schema);
        let description = schema.as_object_mut().and_then(|schema| schema.remove("description"));
        let description = description.unwrap_or_else(|| "".into());
        json!({ "name": name, "in": "query", "required": required, "description": description, "schema": schema })
    })
}

/// Returns a schema for values with the fields and types of this one. It allows further fields.
fn schema_like(value: &Value) -> Value {
    match value {
        Value::Null => json!({}),
        Value::Bool(_) => json!({ "type": "boolean" }),
        Value::Number(number) => json!({ "type": if number.is_f64() { "number" } else { "integer" } }),
        Value::String(_) => json!({ "type": "string" }),
        Value::Array(_) => json!({ "type": "array" }),
        Value::Object(fields) => {
            let fields: Value = fields.iter().map(|(name, field)| (name.clone(), schema_like(field))).collect();
            json!({ "type": "object", "properties": fields })
        }
    }
}

/// Joins the lines of each paragraph of a comment, and drops a default that only means "unset".
fn tidy(schema: &mut Schema) {
    if let Some(Value::String(text)) = schema.get_mut("description") {
        *text = text.split("\n\n").map(|paragraph| paragraph.replace('\n', " ")).collect::<Vec<_>>().join("\n\n");
    }
    if schema.get("default").is_some_and(Value::is_null) {
        schema.remove("default");
    }
}

/// Makes the schema of an answer exact: it has no other fields, and no null in a field that is left out.
fn of_answer(schema: &mut Schema) {
    tidy(schema);
    let required = schema.get("required").and_then(Value::as_array).cloned().unwrap_or_default();
    let Some(Value::Object(fields)) = schema.get_mut("properties") else { return };
    let optional = fields.iter_mut().filter(|(name, _)| !required.iter().any(|known| known == *name));
    optional.for_each(|(_, field)| forbid_null(field));
    schema.insert("additionalProperties".into(), false.into());
}

/// Turns the schema of an `Option<T>` into that of `T`.
fn forbid_null(schema: &mut Value) {
    let Some(schema) = schema.as_object_mut() else { return };
    if let Some(Value::Array(types)) = schema.get("type") {
        let first = types.first().cloned().unwrap_or_default();
        schema.insert("type".into(), first);
    } else if let Some(Value::Array(forms)) = schema.remove("anyOf") {
        schema.extend(forms.first().and_then(Value::as_object).cloned().unwrap_or_else(Map::new));
    }
}

impl<T: JsonSchema> JsonSchema for Lines<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        format!("Lines_of_{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        generator.subschema_for::<T>()
    }
}

impl JsonSchema for Text {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> Cow<'static, str> {
        "Text".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        String::json_schema(generator)
    }
}

// `Bytes` and `Change` convert themselves to JSON without derived code, so their schemas cannot be derived either.

fn hex() -> Value {
    json!({ "type": "string", "pattern": "^([0-9a-fA-F]{2})*$", "description": "Bytes as pairs of hexadecimal digits." })
}

impl JsonSchema for Bytes {
    fn schema_name() -> Cow<'static, str> {
        "Bytes".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        json_schema!({ "description": "Text, or bytes that are not UTF-8 text.", "anyOf": [
            { "type": "string" },
            {
                "type": "object", "properties": { "value_hex": hex() }, "required": ["value_hex"],
                "additionalProperties": false,
            },
        ] })
    }
}

impl JsonSchema for Change {
    fn schema_name() -> Cow<'static, str> {
        "TypedChange".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        let form = |types: &[&str], field: &str, value: Value, about: &str| {
            let properties = Map::from_iter([("type".into(), json!({ "enum": types })), (field.into(), value)]);
            json!({
                "type": "object", "description": about, "properties": properties, "required": ["type", field],
                "additionalProperties": false,
            })
        };
        let number = |about: &str| {
            json!({
                "description": format!("{about} Beyond 2^53 it may be a string of digits."),
                "anyOf": [{ "type": "integer" }, { "type": "string", "pattern": "^-?[0-9]+$" }],
            })
        };
        let (count, signed) =
            (number("The magnitude is at most 18446744073709551615."), number("A signed 64-bit integer."));
        let edit = generator.subschema_for::<crate::change::Edit>().into();
        let fields = generator.subschema_for::<std::collections::BTreeMap<String, Option<Self>>>().into();
        let [text, flag, unsigned] =
            [String::json_schema, bool::json_schema, u64::json_schema].map(|of| of(generator).into());
        json_schema!({ "description": "An update to a typed value.", "oneOf": [
            form(&["register"], "value", text, "Sets a string, usually in a field of a map. Use PUT to set a key."),
            form(&["register"], "value_hex", hex(), "Sets bytes."),
            form(&["counter"], "value", count, "Adds to a counter. A negative amount decrements it."),
            form(&["set", "strict-set"], "value", edit, "Adds and removes elements. If an element is added and \
                                                         removed concurrently, the add wins in a set, and the removal \
                                                         wins in a strict set."),
            form(&["flag", "strict-flag"], "value", flag, "Turns a flag on or off. If both happen concurrently, a \
                                                           flag ends up on and a strict flag ends up off. A strict \
                                                           flag is initially on."),
            form(&["max", "min"], "value", signed, "Keeps the higher number (max) or the lower one (min)."),
            form(&["sketch"], "value", unsigned, "Records a number in a quantile sketch."),
            form(&["map"], "value", fields, "Updates fields, and removes those that are null. Maps can be nested up \
                                             to eight levels deep."),
        ] })
    }
}
