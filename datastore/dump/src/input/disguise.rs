//! Changes that terminals, logs and chat programs make to every line of a text. They are not
//! undone here, because objects are read again from their place in the file, but named.

/// What people paste in place of a space.
pub(super) const NO_BREAK_SPACE: char = '\u{a0}';

/// The error for a line that is indented with [`NO_BREAK_SPACE`].
pub(super) const NO_BREAK_SPACES: &str = "the text is indented with no-break spaces, as after \
    copying from a web page or a chat: pass it through `perl -pe 's/\\xc2\\xa0/ /g'`";

/// What to do about [`has_bare_cr`]. Some such texts can be read, so it only explains a failure.
pub(crate) const CONVERT_BARE_CR: &str = "Pass the text through `tr '\\r' '\\n'`";

/// What is wrong with a text for which [`has_bare_cr`] holds.
pub(crate) const BARE_CR: &str = "its lines end in a bare carriage return";

const COLOURS: &str = "the text has the colour codes of a terminal: pass it through \
    `perl -pe 's/\\e\\[[0-9;]*[mK]//g'`";

/// Returns why the objects at the start of a text cannot be read, and what to do about it.
pub(crate) fn recognise(start: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(start);
    let mut lines = text
        .trim_start_matches('\u{feff}')
        .lines()
        .skip_while(|line| !line.contains("apiVersion"));
    let first = lines.next()?;
    if first.contains("\u{1b}[") {
        return Some(COLOURS.into());
    }
    if let Some(words) = words_of_time_stamp(first) {
        return Some(format!(
            "each line starts with a time stamp, as in the log of a job: pass the lines of the \
             dump through `cut -d ' ' -f {}-`",
            words + 1
        ));
    }
    let mut indentations = [first].into_iter().chain(lines).map(indentation);
    let first_indented = indentations.find(|blanks| blanks.chars().count() > 1)?;
    (first_indented.contains(NO_BREAK_SPACE)).then(|| NO_BREAK_SPACES.into())
}

/// Returns whether most lines at the start of a text end in CR without LF.
pub(crate) fn has_bare_cr(start: &[u8]) -> bool {
    let start = start.trim_ascii();
    let count = |byte| memchr::memchr_iter(byte, start).count();
    count(b'\r') > 2 * count(b'\n')
}

fn indentation(line: &str) -> &str {
    &line[..line.len() - line.trim_start().len()]
}

/// Returns the number of words at the start of a line that make up a date and time, or a time.
fn words_of_time_stamp(line: &str) -> Option<usize> {
    let has_shape = |word: &str, shape: &str| {
        let word = word.trim_start_matches('[').chars();
        let masked = word.map(|c| if c.is_ascii_digit() { '0' } else { c });
        masked.take(shape.len()).eq(shape.chars())
    };
    let mut words = line.split(' ');
    let first = words.next()?;
    if has_shape(first, "0000-00-00T00:00") || has_shape(first, "00:00:00") {
        return Some(1);
    }
    (has_shape(first, "0000-00-00") && has_shape(words.next()?, "00:00")).then_some(2)
}
