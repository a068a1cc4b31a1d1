use std::io::Read;

use proptest::prelude::*;
use serde_json::{Value, json};

use super::*;
use crate::input::limits::NESTING;
use crate::input::parse::value;

/// Delivers a text in parts of this size.
struct Parts<'a>(&'a [u8], usize);

impl Read for Parts<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let most = buffer.len().min(self.1);
        self.0.read(&mut buffer[..most])
    }
}

/// What a text consists of.
#[derive(Debug, Default)]
struct Found {
    objects: Vec<Value>,
    /// The frames and the texts of the objects.
    joined: String,
    noise: Vec<usize>,
    kinds: Vec<String>,
}

fn split_in_parts(text: &str, size: usize) -> Result<Found, InputError> {
    let mut found = Found::default();
    let done = cut(
        &mut Stream::new(Parts(text.as_bytes(), size)),
        &mut |piece| {
            match piece {
                Piece::Frame(text) => found.joined += text,
                Piece::Object(object) => {
                    let there = &text[object.bytes.start as usize..object.bytes.end as usize];
                    assert_eq!(there != object.text, object.is_resolved, "{there}");
                    found.joined += there;
                    let parsed = value(object.text, object.form);
                    found
                        .objects
                        .push(parsed.map_err(|error| error.offset_by(object.start))?);
                }
                Piece::End(_, list) => found.kinds.extend(list.head.kind),
                Piece::Noise(_, line, _) => found.noise.push(line),
            }
            Ok(())
        },
    );
    match done {
        Ok(()) => Ok(found),
        Err(Stop::Invalid(error) | Stop::Refused(error)) => Err(error),
    }
}

fn split(text: &str) -> Result<Found, InputError> {
    split_in_parts(text, 7)
}

#[track_caller]
fn objects(text: &str) -> Value {
    split(text)
        .unwrap_or_else(|e| panic!("{e:?}: {text}"))
        .objects
        .into()
}

#[test]
fn frames_and_entries_at_any_indentation_join_to_the_text() {
    for (all, n) in [("", ""), ("", "  "), ("    ", ""), ("  ", "  ")] {
        let text = format!(
            "# c\n---\napiVersion: v1\nitems:\n# note\n{n}- a: 1\n{n}  b: |\n{n}    - x\n\n{n}    \
             y\n{n}- a: 2\nkind: List\nmetadata: {{}}\n---\nitems: []\nkind: PodList\n"
        );
        let text: String = text.lines().map(|line| format!("{all}{line}\n")).collect();
        let found = split(&text).expect("valid");
        assert_eq!(
            found.objects,
            [json!({"a": 1, "b": "- x\n\ny\n"}), json!({"a": 2})]
        );
        assert_eq!(found.kinds, ["List", "PodList"]);
        assert_eq!(found.joined, text);
    }
}

/// kubectl writes a line break of a string before the indentation of the next line.
#[test]
fn unicode_line_break_may_follow_a_line_feed_in_a_string() {
    for (line_break, parsed) in [
        ("\u{85}", "\n"),
        ("\u{2028}", "\u{2028}"),
        ("\u{2029}", "\u{2029}"),
        ("\u{2029}\u{2028}", "\u{2029}\u{2028}"),
    ] {
        // The second line looks like a shell prompt.
        for line in ["y", "<me@example.org> y"] {
            let inside = json!({"a": format!("x\n{parsed}{line}"), "b": 1});
            let at_end = json!({"a": format!("x\n{parsed}")});
            let text = format!(
                "items:\n- a: |-\n    x\n{line_break}    {line}\n  b: 1\n\
                 - a: |+\n    x\n{line_break}\
                 - a: |+\n    x\n{line_break}\
                 kind: List\n---\na: |-\n  x\n{line_break}  {line}\nb: 1\n"
            );
            assert_eq!(objects(&text), json!([inside, at_end, at_end, inside]));
            assert_eq!(split(&text).expect("valid").joined, text);
        }
    }
}

#[test]
fn unicode_line_break_does_not_end_a_long_inner_list() {
    let filler = "x".repeat(SHORT);
    let text = format!(
        "items:\n- items:\n  - a: |-\n      x\n\u{2028}      y\n  - a: {filler}\n  kind: PodList\n\
         kind: List\n"
    );
    assert_eq!(
        objects(&text),
        json!([{"a": "x\n\u{2028}y"}, {"a": filler}])
    );
}

#[test]
fn unicode_line_break_hides_nothing_after_the_entries() {
    for hidden in ["- a: 2", "metadata: {continue: c}"] {
        let text = format!("items:\n- a: 1\nkind: List\n\u{2028}{hidden}\n");
        assert_eq!(split(&text).expect_err("invalid").line, 4, "{hidden}");
    }
}

#[test]
fn every_syntax_yields_its_objects_one_by_one() {
    for text in [
        r#"{"items":[{"a":1},{"a":2}],"kind":"List"}"#,
        r#"[{"a":1},{"a":2}]"#,
        r#"[{"items":[{"a":1}]},{"items":[{"a":2}]}]"#,
        r#"{"a":1}{"a":2}"#,
        "{\"a\":1}\r\n{\"a\":2}\r\n",
        "{\"items\":[{\"a\":1}]}---\n{\"items\":[{\"a\":2}]}",
        "\u{feff}{\"a\":1}\n\u{feff}a: 2\n",
        "\u{feff}a: 1\n\u{feff}a: 2\n",
        "# c\n--- {items: [ # it's [\n {a: 1,}, # \"\n {'a': 2},\n], kind: \"List\",}\n",
        "- a: 1\n- a: 2\n",
        "  - a: 1\n  -\n    a: 2",
        " kind: List\nitems:\n- a: 1\n- a: 2\n",
        "\"items\":\n- a: 1\n- a: 2\n\"kind\": List\n",
        "items: [{a: 1},\n  {a: 2}] # c\nkind: List\n",
        "items:\n  [{a: 1}, {a: 2}]\nkind: List\n",
        "a: 1\n---\n\n---\n{a: 2}\n...\n",
    ] {
        assert_eq!(objects(text), json!([{"a": 1}, {"a": 2}]), "{text}");
    }
}

#[test]
fn noise_and_logs_are_skipped() {
    let text = "me@host:~$ kubectl get\nWarning: old\n{\"a\":1}me@host:~$ \n\
                ==== START logs for container c of pod n/p ====\n{\"a\": \"log\n---\n\
                no end==== END logs for container c of pod n/p ====\na: 2\n$ \n";
    let found = split(text).expect("valid");
    assert_eq!(found.objects, [json!({"a": 1}), json!({"a": 2})]);
    assert_eq!(found.noise, [1, 2, 3, 4, 9]);
}

#[test]
fn aliases_reach_the_latest_anchor_of_earlier_items() {
    let want = json!([
        {"a": {"b": [1]}, "c": "*x"},
        {"a": {"b": [1]}, "d": {"b": [1], "e": 2}},
        {"a": {"b": [1], "e": 2}, "c": 3, "d": 3},
        {"a": 3},
    ]);
    for text in [
        "items:\n- a: &x\n    b:\n    - 1\n  c: '*x'\n- a: *x\n  d: &y\n    <<: *x\n    e: 2\n\
         - {a: *y, c: &x 3, d: *x}\n- a: *x\nkind: List\n",
        "[{a: &x {b: [1]}, c: \"*x\"}, {a: *x, d: &y {<<: *x, e: 2}}, {a: *y, c: &x 3, d: *x}, {a: *x}]",
    ] {
        assert_eq!(objects(text), want);
    }
    assert_eq!(
        objects("x: &x {a: 1}\nitems:\n- *x\nkind: List\n"),
        json!([{"a": 1}])
    );
    assert!(split("- &x {a: 1}\n---\n- *x\n").is_err_and(|e| e.message.contains("unknown anchor")));
}

#[test]
fn flaws_have_the_line_of_the_file() {
    let item = "{\n\"a\": 1,\n\"b\": \"[\"\n},\n";
    let json = |third: &str, rest: &str| {
        format!("\n{{\"items\": [\n{item}{item}{third}{item}{{}}],\n{rest}}}\n")
    };
    let fine = "\"kind\": \"List\"";
    for (text, line, why) in [
        (
            json(&item.replace("1,", "1"), fine),
            13,
            "at line 13 column 1",
        ),
        (
            json(&item.replace("\"a\"", "\"a"), fine),
            13,
            "control character",
        ),
        (
            json(&item.replace("},", "}"), fine),
            15,
            "expected `,` or `]`",
        ),
        (
            json(&item.replace("},", ","), fine),
            15,
            "key must be a string",
        ),
        (
            json(item, "\"kind\": \"A\", \"kind\": \"B\""),
            20,
            "duplicate key",
        ),
        (json(item, "\"kind\" \"A\""), 20, "at line 20"),
        (
            "{\"items\": [{\"a\": 1}, {\"a\" 2}]}".into(),
            1,
            "line 1 column 27",
        ),
        (format!("[\n{item}"), 5, "truncated"),
        ("{\"items\":[{\"a\":1}]}}".into(), 1, ""),
        (
            "\n\nitems:\n- a: 1\n- a: 1\n  b: c: d\nkind: List\n".into(),
            6,
            "at line 6 column 7",
        ),
        ("a: 1\n---\nitems:\n- a: 1\n".into(), 4, "truncated"),
        ("- a: 1\nb: 2\n".into(), 2, "neither an item"),
        (
            "{}\n==== START logs for container c of pod n/p ====\nx\n".into(),
            2,
            "truncated",
        ),
        (format!("\n{}", "[".repeat(NESTING + 2)), 2, "nesting"),
        ("- a: 1\n\tb: 2\n".into(), 2, "with a tab"),
        (
            "Title\n{}\nitems: []\nkind: List\n".into(),
            2,
            "remove the text above",
        ),
        (" \n".into(), 0, "empty"),
    ] {
        let error = split(&text).expect_err(&text);
        assert!(
            error.line == line && error.message.contains(why),
            "{error:?}: {text}"
        );
    }
}

fn any_value() -> impl Strategy<Value = Value> {
    let text = prop_oneof![
        Just("items".to_owned()),
        "[-\"'\\\\{}\\[\\],:#&*|a \n\u{e9}]{0,6}"
    ];
    let leaf = prop_oneof![
        any::<bool>().prop_map(Value::from),
        text.clone().prop_map(Value::from)
    ];
    leaf.prop_recursive(3, 20, 4, move |inner| {
        let fields = prop::collection::btree_map(text.clone(), inner.clone(), 0..4);
        prop_oneof![
            prop::collection::vec(inner, 0..4).prop_map(Value::from),
            fields.prop_map(|fields| json!(fields)),
        ]
    })
}

proptest! {
    /// Whatever the objects contain, and wherever the input is interrupted.
    #[test]
    fn finds_the_objects_of_a_list(
        items in prop::collection::vec(prop::collection::btree_map("[a-c]|items", any_value(), 0..3), 0..4),
        other in any_value(),
        size in 1usize..20,
    ) {
        let items: Vec<Value> = items.into_iter().map(|i| json!(i)).collect();
        let list = json!({ "before": other, "items": items, "kind": "List", "metadata": {"a": other} });
        let yaml = yaml_serde::to_string(&list).expect("YAML");
        for text in [list.to_string(), format!("{list:#}"), yaml] {
            let found = split_in_parts(&text, size).map(|found| found.objects);
            prop_assert_eq!(found.as_ref(), Ok(&items), "{}", text);
        }
    }
}
