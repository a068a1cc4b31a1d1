//! Layout of tables and folded text.

use super::*;

fn table() -> TextTable<4> {
    let mut table = TextTable::new([
        text("NAME", 0),
        number("COUNT", 1),
        text("REASON", 2),
        text("DETAIL", WIDE),
    ]);
    table.row([
        "a".into(),
        "7".into(),
        "its pod does not exist".into(),
        "x".into(),
    ]);
    table.row(["much-longer".into(), "12".into(), String::new(), "y".into()]);
    table
}

fn screen(width: Option<usize>) -> Screen {
    Screen {
        width,
        headers: true,
        ..Screen::default()
    }
}

#[test]
fn control_characters_are_replaced_except_colours() {
    let red = "\u{1b}[31mleaked\u{1b}[0m\tx\n";
    assert_eq!(printable(red), red);
    assert_eq!(
        printable("a\u{1b}]0;title\u{7}b\u{1b}[2Jc\r\u{9b}1md\u{1b}[8mx\u{1b}[31"),
        "a�]0;title�b�[2Jc�\\u009b1md�[8mx�[31"
    );
}

#[test]
fn least_important_columns_are_left_out_first() {
    let lines = |width| table().render(&screen(width));
    assert_eq!(
        lines(None),
        "NAME         COUNT  REASON\n\
         a                7  its pod does not exist\n\
         much-longer     12\n"
    );
    assert_eq!(lines(Some(42)), lines(None), "42 columns are enough");
    assert_eq!(
        lines(Some(41)),
        "NAME         COUNT\na                7\nmuch-longer     12\n"
    );
    assert_eq!(lines(Some(17)), "NAME\na\nmuch-longer\n");
    assert_eq!(lines(Some(5)), "NAME\na\nmuch…\n", "shortened");
}

#[test]
fn long_texts_are_folded_before_their_column_is_left_out() {
    let mut table = TextTable::new([text("NAME", 0), folded("REASON", 1), number("COUNT", 0)]);
    let reason = "the pod does not exist, and no node reports the address";
    table.row(["a".into(), reason.into(), "7".into()]);
    table.row(["b".into(), "short".into(), "12".into()]);
    assert_eq!(
        table.render(&screen(Some(40))),
        "NAME  REASON                       COUNT\n\
         a     the pod does not exist, and      7\n      \
         no node reports the address\n\
         b     short                           12\n"
    );
    assert_eq!(
        table.render(&screen(Some(32))),
        "NAME  COUNT\na         7\nb        12\n"
    );
    assert_eq!(table.render(&screen(None)).lines().count(), 3);
}

#[test]
fn a_long_word_in_a_folded_column_continues_on_the_next_line() {
    let mut table = TextTable::new([folded("OWNER", 0), number("COUNT", 0)]);
    let owner = "pod monitoring/prometheus-operator-7d9c6bb8f4-5xkqz";
    table.row([owner.into(), "7".into()]);
    assert_eq!(
        table.render(&screen(Some(27))),
        "OWNER                 COUNT\n\
         pod                       7\n\
         monitoring/prometheu\n\
         s-operator-7d9c6bb8f\n\
         4-5xkqz\n"
    );
    assert_eq!(break_cell("日本語", 5), ["日本", "語"]);
    assert_eq!(break_cell("日本", 1), ["日", "本"]);
}

#[test]
fn wide_shows_everything_and_headers_are_optional() {
    let wide = Screen {
        wide: true,
        headers: false,
        ..Screen::default()
    };
    assert_eq!(
        table().render(&wide),
        "a             7  its pod does not exist  x\nmuch-longer  12                          y\n"
    );
}

#[test]
fn texts_are_folded_between_words() {
    assert_eq!(
        screen(Some(24)).fold("one two three four five six", 2),
        "  one two three four\n  five six\n"
    );
    assert_eq!(screen(None).fold("one  two", 0), "one two\n");
}

#[test]
fn text_from_a_cluster_forges_neither_a_line_nor_a_colour() {
    let forged = "gone\n10.9.0.9\t\u{1b}[32min-use";
    let mut table = TextTable::new([text("OWNER", 0), number("COUNT", 0)]);
    table.row([forged.into(), "7".into()]);
    assert_eq!(
        table.render(&screen(None)),
        "OWNER                      COUNT\ngone�10.9.0.9��[32min-use      7\n"
    );
    assert_eq!(screen(None).fold(forged, 0), "gone 10.9.0.9 �[32min-use\n");
}
