//! Parsing of the objects in a piece of a dump.

use std::hash::{DefaultHasher, Hash, Hasher as _};

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use super::lenient::Lenient;
use super::piece::{Head, List, TextFormat};

/// Parses the text of one object.
pub(super) fn parse<T: DeserializeOwned>(text: &str, form: TextFormat) -> Result<T, String> {
    match form {
        TextFormat::Json => serde_json::from_str(text).map_err(|e| e.to_string()),
        TextFormat::Document => yaml_serde::from_str(text).map_err(|e| e.to_string()),
        TextFormat::Entry(_) => {
            let mut list: Vec<T> = yaml_serde::from_str(text).map_err(|e| e.to_string())?;
            list.pop().ok_or_else(|| "is not an object".into())
        }
    }
}

/// Returns the objects of a piece, which may be a whole list. Items of a list of one kind may omit
/// their kind and `apiVersion`; only for such items `head` is called, which returns those of the
/// surrounding list.
pub(super) fn objects(
    text: &str,
    form: TextFormat,
    head: &dyn Fn() -> Result<Head, String>,
) -> Result<Vec<Map<String, Value>>, String> {
    contents(text, form, head).map(|contents| contents.objects)
}

/// The objects of a piece, and the lists in the piece that contain them.
#[derive(Default)]
pub(super) struct Contents {
    pub objects: Vec<Map<String, Value>>,
    pub lists: Vec<List>,
}

/// Does the same as [`objects`], and returns the lists as well.
pub(super) fn contents(
    text: &str,
    form: TextFormat,
    head: &dyn Fn() -> Result<Head, String>,
) -> Result<Contents, String> {
    let Lenient(value) = parse(text, form)?;
    let mut contents = Contents::default();
    expand(value, head, &mut contents)?;
    Ok(contents)
}

fn expand(
    value: Value,
    head: &dyn Fn() -> Result<Head, String>,
    contents: &mut Contents,
) -> Result<(), String> {
    let Value::Object(mut map) = value else {
        return Err(format!(
            "this text is not a Kubernetes object: {}",
            value.to_string().chars().take(40).collect::<String>()
        ));
    };
    let text = |field: &str| map.get(field).and_then(Value::as_str).map(str::to_owned);
    let list = Head {
        kind: text("kind"),
        api_version: text("apiVersion"),
    };
    if map.contains_key("items") && list.kind.as_ref().is_none_or(|kind| kind.ends_with("List")) {
        contents.lists.push(List {
            kind: list.kind.clone(),
            metadata: map.remove("metadata").unwrap_or_default(),
            items: map["items"].as_array().map_or(0, Vec::len) as u64,
        });
        return match map.remove("items") {
            Some(Value::Array(items)) => items
                .into_iter()
                .try_for_each(|item| expand(item, &|| Ok(list.clone()), contents)),
            Some(Value::Null) => Ok(()),
            _ => Err("items is not a list".into()),
        };
    }
    if (list.kind.is_none() || list.api_version.is_none())
        && let Some((kind, api_version)) = head()?.of_items()
        && list.kind.is_none_or(|stated| stated == kind)
    {
        map.insert("kind".into(), kind.into());
        map.entry("apiVersion").or_insert(api_version.into());
    }
    contents.objects.push(map);
    Ok(())
}

/// Returns the hash of a value.
pub(super) fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
