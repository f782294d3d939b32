//! Removes intended differences from responses.

use serde_json::Value;

/// Parses a body as JSON, or returns it as text.
pub(super) fn read(body: &str) -> Result<Value, String> {
    if body.starts_with('{') {
        return serde_json::from_str(body).map(of).map_err(|error| format!("{body}: {error}"));
    }
    Ok(Value::from(body))
}

/// Sorts nodes by their keys, because etcd returns them in any order, and removes the time between
/// two requests from remaining times.
pub(super) fn of(mut value: Value) -> Value {
    if let Value::Object(fields) = &mut value {
        for (name, field) in fields.iter_mut() {
            *field = match (name.as_str(), field.take()) {
                ("expiration", Value::String(_)) => Value::from("a time"),
                // The generated times are multiples of a hundred.
                ("ttl", Value::Number(ttl)) => {
                    Value::from(ttl.as_u64().unwrap_or(0).next_multiple_of(100))
                }
                (_, field) => of(field),
            };
        }
    }
    if let Value::Array(nodes) = &mut value {
        nodes.iter_mut().for_each(|node| *node = of(node.take()));
        nodes.sort_by_key(|node| node["key"].as_str().unwrap_or_default().to_owned());
    }
    value
}
