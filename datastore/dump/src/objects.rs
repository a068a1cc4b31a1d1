//! Parsing of the objects in a piece of a dump.

use std::hash::{BuildHasher as _, Hash};
use std::sync::LazyLock;

use hashbrown::DefaultHashBuilder;
use serde_json::{Map, Value};

use crate::input::error::{InputError, InputErrorKind};
use crate::input::parse;
use crate::input::piece::{Head, List, TextFormat};
use crate::mark::tracked;

/// Returns the objects of a piece, which may be a whole list. Items of a list of one kind may omit
/// their kind and `apiVersion`; only for such items `head` is called, which returns those of the
/// surrounding list.
pub(crate) fn objects(
    text: &str,
    form: TextFormat,
    head: &dyn Fn() -> Result<Head, InputError>,
) -> Result<Vec<Map<String, Value>>, InputError> {
    contents(text, form, head).map(|contents| contents.objects)
}

/// The objects of a piece, and the lists in the piece that contain them.
#[derive(Default)]
pub(crate) struct Contents {
    pub objects: Vec<Map<String, Value>>,
    pub lists: Vec<List>,
}

/// Does the same as [`objects`], and returns the lists as well.
pub(crate) fn contents(
    text: &str,
    form: TextFormat,
    head: &dyn Fn() -> Result<Head, InputError>,
) -> Result<Contents, InputError> {
    let value = parse::value(text, form)?;
    let mut contents = Contents::default();
    expand(value, head, &mut contents)?;
    Ok(contents)
}

fn expand(
    value: Value,
    head: &dyn Fn() -> Result<Head, InputError>,
    contents: &mut Contents,
) -> Result<(), InputError> {
    let Value::Object(mut map) = value else {
        let start: String = value.to_string().chars().take(40).collect();
        let why = format!("this text is not a Kubernetes object: {start}");
        return Err(InputError::new(error_kind_of_non_object(&value), 1, why));
    };
    let list = Head::from_fields(&map);
    if map.contains_key("items") && list.kind.as_ref().is_none_or(|kind| kind.ends_with("List")) {
        contents.lists.push(List {
            head: list.clone(),
            metadata: map.remove("metadata").unwrap_or_default(),
            items: map["items"].as_array().map_or(0, Vec::len) as u64,
        });
        return match map.remove("items") {
            Some(Value::Array(items)) => items
                .into_iter()
                .try_for_each(|item| expand(item, &|| Ok(list.clone()), contents)),
            Some(Value::Null) => Ok(()),
            _ => Err(InputError::syntax(1, "items is not a list")),
        };
    }
    if (list.kind.is_none() || list.api_version.is_none())
        && let Some((kind, api_version)) = head()?.item_type()
        && list.kind.is_none_or(|stated| stated == kind)
    {
        map.insert("kind".into(), kind.into());
        map.entry("apiVersion").or_insert(api_version.into());
    }
    contents.objects.push(map);
    Ok(())
}

/// Returns what it means that a value is not an object with a kind: objects are lost if it is a
/// part of one, or has them in a form that is not read.
pub(crate) fn error_kind_of_non_object(value: &Value) -> InputErrorKind {
    fn has_tracked(value: &Value) -> bool {
        value["kind"].as_str().and_then(tracked).is_some()
    }
    fn hides(value: &Value) -> bool {
        match value {
            Value::Array(all) => all.iter().any(hides),
            Value::Object(fields) => {
                let is_object = has_tracked(value) || fields.contains_key("spec");
                is_object && fields.contains_key("metadata") || fields.values().any(hides)
            }
            _ => false,
        }
    }
    // A line of other text turns all compact JSON after it into one scalar.
    let is_text = value
        .as_str()
        .is_some_and(|text| text.contains("apiVersion"));
    if is_text || value["apiVersion"].is_string() || has_tracked(value) || hides(value) {
        InputErrorKind::ObjectsLost
    } else {
        InputErrorKind::NotKubernetes
    }
}

/// Returns the hash of a value. Its key is random for each process, because tenants choose names.
pub(crate) fn hash(value: &impl Hash) -> u64 {
    static KEY: LazyLock<DefaultHashBuilder> = LazyLock::new(DefaultHashBuilder::default);
    KEY.hash_one(value)
}
