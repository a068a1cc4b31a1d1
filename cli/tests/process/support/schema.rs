//! The check that the schema of `ipamctl` describes a result.

use serde_json::Value;

/// Checks a value against the parts of JSON schema that the schema of the program uses.
pub fn check(value: &Value, schema: &Value, root: &Value) -> Result<(), String> {
    if let Some(name) = schema["$ref"].as_str() {
        let target = root
            .pointer(&name[1..])
            .ok_or(format!("{name} is not defined"))?;
        return check(value, target, root);
    }
    for list in ["oneOf", "anyOf"] {
        if let Some(options) = schema[list].as_array() {
            let errors: Vec<String> = options
                .iter()
                .filter_map(|option| check(value, option, root).err())
                .collect();
            if errors.len() == options.len() {
                return Err(errors.join("; "));
            }
        }
    }
    if let Some(constant) = schema.get("const")
        && constant != value
    {
        return Err(format!("{value} is not {constant}"));
    }
    let kinds: Vec<&str> = match &schema["type"] {
        Value::Array(kinds) => kinds.iter().filter_map(Value::as_str).collect(),
        kind => kind.as_str().into_iter().collect(),
    };
    let kind = match value {
        Value::Null => "null",
        Value::Bool(_) => "boolean",
        Value::Number(_) => "integer",
        Value::String(_) => "string",
        Value::Array(_) => "array",
        Value::Object(_) => "object",
    };
    if !kinds.is_empty() && !kinds.contains(&kind) {
        return Err(format!("{value} is not of type {kinds:?}"));
    }
    for item in value.as_array().into_iter().flatten() {
        check(item, schema.get("items").unwrap_or(&Value::Null), root)?;
    }
    if let (Some(object), Some(known)) = (value.as_object(), schema["properties"].as_object()) {
        for name in schema["required"].as_array().into_iter().flatten() {
            let name = name.as_str().unwrap_or_default();
            object.get(name).ok_or(format!("{name} is missing"))?;
        }
        for (name, value) in object {
            let schema = known.get(name).ok_or(format!("{name} is not described"))?;
            check(value, schema, root).map_err(|e| format!("{name}: {e}"))?;
        }
    }
    Ok(())
}

/// Asserts that the schema describes the result of a command.
pub fn assert_described(value: &Value) {
    let schema = ipamctl::schema::schema();
    check(value, &schema, &schema).unwrap_or_else(|e| panic!("{e}: {value:#}"));
}
