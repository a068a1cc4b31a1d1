//! Logs, which are read once and may have any length.

use std::fs::File;
use std::io::{self, BufRead, Read};
use std::ops::ControlFlow::Continue;
use std::path::Path;

use super::files::{InputFile, in_folder, name_of};
use super::packing::{Member, Origin, unpack};
use super::stream::Stream;

/// Passes each text of a file, folder or archive to `each`, with its name, or the reason why it
/// cannot be read. `-` is standard input. Nothing is copied to a temporary file.
///
/// # Errors
/// The path cannot be opened.
pub fn read_log(
    path: &Path,
    each: &mut dyn FnMut(&str, io::Result<&mut dyn BufRead>),
) -> io::Result<()> {
    let mut each = |member: Member<'_>| {
        match member.text {
            Ok(mut text) => each(member.name, Ok(&mut text)),
            Err(e) => each(member.name, Err(e)),
        }
        Continue(())
    };
    let mut piped = |reader: &mut dyn Read| {
        let bytes = Stream::new(reader);
        unpack(&name_of(path), Origin::Piped, bytes, u64::MAX, &mut each);
    };
    if path == Path::new("-") {
        piped(&mut io::stdin().lock());
    } else if path.is_dir() {
        in_folder(path).for_each(|file| file.members(&mut each));
    } else if path.is_file() {
        InputFile::open(path, u64::MAX)?.members(&mut each);
    } else {
        piped(&mut File::open(path)?);
    }
    Ok(())
}
