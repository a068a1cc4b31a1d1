//! The encoding of a text.

use std::io::{self, ErrorKind, Read as _};

use encoding_rs_io::DecodeReaderBytes;

use super::error::{InputError, InputErrorKind};
use super::stream::Stream;

/// The byte order mark in UTF-8. It stays in the text, so that positions are those of the file.
pub(super) const BOM: &str = "\u{feff}";

/// Returns a text as UTF-8. In UTF-16, what is invalid becomes U+FFFD.
///
/// # Errors
/// The bytes cannot be read, or are UTF-32.
pub(super) fn decoded(mut bytes: Stream<'_>) -> io::Result<Stream<'_>> {
    // Without a mark, the zeros of the first two characters show the order: they are ASCII.
    let mark: &[u8] = match bytes.peek(4)? {
        [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] => {
            let why = "the text is UTF-32: save the file as UTF-8";
            return Err(io::Error::new(ErrorKind::InvalidData, why));
        }
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] => &[],
        [1..0x80, 0, 1..0x80, 0, ..] => &[0xff, 0xfe],
        [0, 1..0x80, 0, 1..0x80, ..] => &[0xfe, 0xff],
        _ => return Ok(bytes),
    };
    Ok(Stream::new(DecodeReaderBytes::new(mark.chain(bytes))))
}

/// Checks that a part of a text is UTF-8.
pub(super) fn checked(bytes: &[u8]) -> Result<&str, InputError> {
    str::from_utf8(bytes).map_err(|e| {
        let line = 1 + memchr::memchr_iter(b'\n', &bytes[..e.valid_up_to()]).count();
        let why = "the text is not valid UTF-8: save the file as UTF-8";
        InputError::new(InputErrorKind::NotText, line, why)
    })
}
