//! Text from a cluster in output. Owners of addresses, events and edited dumps may contain any
//! character, which must not forge a line, control a terminal or become part of a command.

use std::borrow::Cow;

/// Returns whether a character does something else than to show itself: control characters, line
/// separators, and the marks that reorder text.
pub fn is_unprintable(c: char) -> bool {
    c.is_control() || matches!(c, '\u{2028}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// Replaces each unprintable character, including a newline, by U+FFFD.
pub fn one_line(text: &str) -> Cow<'_, str> {
    if text.contains(is_unprintable) {
        text.replace(is_unprintable, "\u{fffd}").into()
    } else {
        text.into()
    }
}

/// Returns a name as one word of a command for a POSIX shell. A valid name stays unchanged.
pub fn quoted(name: &str) -> String {
    let name = one_line(name);
    // No quotes keep a program from taking this as an option, and no object has such a name.
    let name = match name.strip_prefix('-') {
        Some(rest) => format!("\u{fffd}{rest}"),
        None => name.into_owned(),
    };
    // Only a NUL cannot be quoted, and it has been replaced.
    shlex::try_quote(&name).unwrap_or_default().into_owned()
}

/// Escapes the unprintable characters that serde_json leaves as they are. JSON keeps its value,
/// because they can only occur within strings.
pub fn escape_json(json: &str) -> Cow<'_, str> {
    let needs_escape = |c: char| c >= '\u{7f}' && is_unprintable(c);
    if !json.contains(needs_escape) {
        return json.into();
    }
    let mut escaped = String::with_capacity(json.len());
    for c in json.chars() {
        if needs_escape(c) {
            escaped += &format!("\\u{:04x}", u32::from(c))
        } else {
            escaped.push(c)
        }
    }
    escaped.into()
}

/// Lists alternatives, such as `Pod, Node or IPPool`.
pub fn any_of(words: &[&str]) -> String {
    match words.split_last() {
        Some((last, rest)) if !rest.is_empty() => format!("{} or {last}", rest.join(", ")),
        _ => words.concat(),
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn only_names_that_need_it_are_changed() {
        assert_eq!(quoted("pod/shop/web-0.a_b"), "pod/shop/web-0.a_b");
        assert_eq!(quoted("w;touch x"), "'w;touch x'");
        assert_eq!(quoted("--server=x"), "'�-server=x'");
        assert_eq!(quoted(""), "''");
        assert_eq!(one_line("ü\n\t\u{1b}[31m\u{9b}\u{202e}"), "ü���[31m��");
    }

    proptest! {
        #[test]
        fn any_text_stays_one_word_and_one_json_string(
            text in "[a-c '\"`$;\\\\!\\x00-\\x1f\\x7f-\\x9f\u{2028}\u{202e}é]{0,12}"
        ) {
            let word = quoted(&text);
            prop_assert!(!word.contains(is_unprintable));
            prop_assert_eq!(shlex::split(&word), Some(vec![one_line(&text).into_owned()]));
            let json = serde_json::to_string(&text).expect("JSON");
            let json = escape_json(&json);
            prop_assert!(!json.contains(is_unprintable));
            prop_assert_eq!(serde_json::from_str::<String>(&json).expect("JSON"), text);
        }
    }
}
