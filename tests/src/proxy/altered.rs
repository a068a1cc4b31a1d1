//! Requests and responses that the proxy changes.

use axum::body::Body;
use futures::{StreamExt as _, stream};
use serde_json::{Value, json};

/// Number of revisions that a watch repeats.
const REPEATED: u64 = 100;

/// Returns the URI of a watch that resumes from an earlier revision.
pub(super) fn earlier(uri: &str) -> String {
    const KEY: &str = "&resourceVersion=";
    let Some((start, revision)) = uri.rsplit_once(KEY) else {
        return uri.into();
    };
    match revision.parse::<u64>() {
        Ok(revision) => format!("{start}{KEY}{}", revision.saturating_sub(REPEATED)),
        Err(_) => uri.into(),
    }
}

/// Replaces the `spec` of every object in a response: of a single object, in a list, and in each
/// event of a watch.
pub(super) fn with_invalid_objects(body: Body) -> Body {
    let lines = stream::unfold(
        (body.into_data_stream(), Vec::new()),
        |(mut data, mut text)| async move {
            loop {
                if let Some(end) = text.iter().position(|byte| *byte == b'\n') {
                    let rest = text.split_off(end + 1);
                    return Some((Ok(invalid(&text)), (data, rest)));
                }
                match data.next().await {
                    Some(Ok(part)) => text.extend_from_slice(&part),
                    Some(Err(e)) => return Some((Err(e), (data, text))),
                    None if text.is_empty() => return None,
                    None => return Some((Ok(invalid(&text)), (data, Vec::new()))),
                }
            }
        },
    );
    Body::from_stream(lines)
}

fn invalid(text: &[u8]) -> Vec<u8> {
    let Ok(mut value) = serde_json::from_slice::<Value>(text) else {
        return text.into();
    };
    let specs: Vec<&mut Value> = if value["items"].is_array() {
        let items = value["items"].as_array_mut().into_iter().flatten();
        items.filter_map(|item| item.get_mut("spec")).collect()
    } else if value["object"].is_object() {
        Vec::from_iter(value.pointer_mut("/object/spec"))
    } else {
        Vec::from_iter(value.get_mut("spec"))
    };
    for spec in specs {
        *spec = json!({ "converted": "wrongly" });
    }
    let mut text = value.to_string().into_bytes();
    text.push(b'\n');
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_object_becomes_invalid() {
        let object = json!({ "metadata": { "name": "a" }, "spec": { "cidr": "10.0.0.0/26" } });
        let list = json!({ "items": [object, object] });
        for response in [
            object.clone(),
            list,
            json!({ "type": "ADDED", "object": object }),
        ] {
            let text = String::from_utf8(invalid(response.to_string().as_bytes())).expect("text");
            assert!(!text.contains("cidr") && text.contains("wrongly"), "{text}");
        }
    }

    #[test]
    fn only_watches_from_a_revision_begin_earlier() {
        let watch = "/api/v1/pods?watch=1&allowWatchBookmarks=true&resourceVersion=";
        assert_eq!(earlier(&format!("{watch}250")), format!("{watch}150"));
        let list = "/api/v1/pods?limit=500";
        assert_eq!(earlier(list), list);
    }
}
